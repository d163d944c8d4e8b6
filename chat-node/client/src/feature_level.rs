//! Probes whether a room has enabled a feature that was added in a newer version.

use std::{net::SocketAddr, time::Duration};

use anyhow::Result;

use crate::irc::Connection;

const WAIT: Duration = Duration::from_secs(10);

/// Returns whether the server accepts the channel mode `letter`.
///
/// The probe uses `name` as its nick and as its channel name, so `name` must be unused.
pub async fn accepts_mode(address: SocketAddr, name: &str, letter: char) -> Result<bool> {
    let mut connection = Connection::registered(address, name, "message-tags", WAIT).await?;
    connection.join(&format!("#{name}"), WAIT).await?;
    connection.send(&format!("MODE #{name} +{letter}")).await?;
    // 472 is ERR_UNKNOWNMODE.
    let answer = connection.reply(&["MODE", "472"], WAIT).await?;
    connection.send("QUIT").await?;
    Ok(answer.verb == "MODE")
}
