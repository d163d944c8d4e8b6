//! Probes whether a room has enabled a feature that was added in a newer version.

use std::{net::SocketAddr, time::Duration};

use anyhow::Result;

use crate::irc::Connection;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns whether the server accepts the channel mode `letter`.
///
/// The probe uses `name` as its nick and as its channel name, so `name` must be unused.
pub async fn accepts_mode(address: SocketAddr, name: &str, letter: char) -> Result<bool> {
    let mut connection = Connection::open_and_register(address, name, "message-tags", TIMEOUT).await?;
    connection.join(&format!("#{name}"), TIMEOUT).await?;
    connection.send(&format!("MODE #{name} +{letter}")).await?;
    // 472 is ERR_UNKNOWNMODE.
    let answer = connection.wait_for_reply(&["MODE", "472"], TIMEOUT).await?;
    connection.send("QUIT").await?;
    Ok(answer.verb == "MODE")
}
