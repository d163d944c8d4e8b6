//! Clients that fill a room's log until its disk is full.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context, Result, bail};
use tokio::time::timeout;

use crate::irc::Connection;

const TIMEOUT: Duration = Duration::from_secs(90);

/// Connects and registers a client that does not use session resumption.
pub async fn connect_guest(address: SocketAddr, nick: &str) -> Result<Connection> {
    let capabilities = "message-tags echo-message batch standard-replies draft/chathistory";
    let connection = Connection::open_and_register(address, nick, capabilities, TIMEOUT).await;
    connection.with_context(|| format!("cannot register {nick}"))
}

/// Floods a dedicated channel with large messages until the server rejects one with `READ_ONLY`. Returns the
/// parameters of that `FAIL` reply.
///
/// Sends as fast as the rate limit allows.
pub async fn flood_until_read_only(address: SocketAddr, client_id: usize) -> Result<String> {
    let mut connection = connect_guest(address, &format!("flooder{client_id}")).await?;
    let channel = format!("#flood{client_id}");
    connection.send(&format!("JOIN {channel}")).await?;
    let filler = "x".repeat(4000);
    let refused = async {
        loop {
            connection.send(&format!("@+filler={filler} PRIVMSG {channel} :more")).await?;
            let answer = connection.wait_for_reply(&["PRIVMSG", "FAIL"], TIMEOUT).await?;
            // A message that was in flight when the disk became full is stored once there is space.
            if answer.verb == "FAIL" && answer.param(1) != "UNKNOWN_RESULT" {
                return anyhow::Ok(answer);
            }
        }
    };
    let refused = timeout(Duration::from_secs(180), refused).await.context("the disk did not fill up")?;
    let answer = refused.with_context(|| format!("no response to a message of flooder{client_id}"))?;
    if answer.param(1) != "READ_ONLY" {
        bail!("flooder{client_id} was rejected, but not with READ_ONLY: {}", answer.params.join(" "));
    }
    Ok(answer.params.join(" "))
}
