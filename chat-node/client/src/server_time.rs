//! Finds out how a room dates its messages.

use std::{
    net::SocketAddr,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result};
use chat_protocol::time::UnixMillis;

use crate::irc::Connection;

const WAIT: Duration = Duration::from_secs(10);

/// Writes a message to a channel, and returns the time that the room gave it. The nick `name` must be unused.
pub async fn of_new_message(address: SocketAddr, channel: &str, name: &str) -> Result<SystemTime> {
    let mut connection = Connection::registered(address, name, "server-time echo-message", WAIT).await?;
    connection.join(channel, WAIT).await?;
    connection.send(&format!("PRIVMSG {channel} :what time is it?")).await?;
    let echo =
        connection.wait_for("the echo", WAIT, |line| line.verb == "PRIVMSG" && line.nick() == name).await?;
    connection.send("QUIT").await?;
    let UnixMillis(time_ms) = echo.tags.get("time").context("a message has no time")?.parse()?;
    Ok(SystemTime::UNIX_EPOCH + Duration::from_millis(time_ms))
}
