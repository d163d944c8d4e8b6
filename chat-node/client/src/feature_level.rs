//! Finds out whether a room already accepts a feature of a newer version.

use std::{net::SocketAddr, time::Duration};

use anyhow::Result;

use crate::irc::Connection;

const WAIT: Duration = Duration::from_secs(10);

/// Whether the room accepts this channel mode. `name` must be unused: the nick and the channel of
/// the test get it.
pub async fn accepts_mode(address: SocketAddr, name: &str, letter: char) -> Result<bool> {
    let mut connection = Connection::registered(address, name, "message-tags", WAIT).await?;
    connection.join(&format!("#{name}"), WAIT).await?;
    connection.send(&format!("MODE #{name} +{letter}")).await?;
    // 472 is ERR_UNKNOWNMODE.
    let answer = connection.reply(&["MODE", "472"], WAIT).await?;
    connection.send("QUIT").await?;
    Ok(answer.verb == "MODE")
}
