//! Probes the timestamps that a room assigns to messages.

use std::{
    net::SocketAddr,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result};
use chat_protocol::time::UnixMillis;

use crate::irc::Connection;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Sends a message to `channel`, and returns the `server-time` timestamp of its echo. `nick` must not be in
/// use.
pub async fn probe_timestamp(address: SocketAddr, channel: &str, nick: &str) -> Result<SystemTime> {
    let mut connection =
        Connection::open_and_register(address, nick, "server-time echo-message", TIMEOUT).await?;
    connection.join(channel, TIMEOUT).await?;
    connection.send(&format!("PRIVMSG {channel} :what time is it?")).await?;
    let echo = connection
        .wait_for("the echo", TIMEOUT, |line| line.verb == "PRIVMSG" && line.nick() == nick)
        .await?;
    connection.send("QUIT").await?;
    let UnixMillis(time_ms) = echo.tags.get("time").context("the echoed message has no time tag")?.parse()?;
    Ok(SystemTime::UNIX_EPOCH + Duration::from_millis(time_ms))
}
