//! Reads a channel's history with `CHATHISTORY`, as a new client does.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use crate::{
    irc::{Connection, ReceivedLine},
    record::SeenMessage,
};

/// Number of messages requested with each `CHATHISTORY` command.
const PAGE_SIZE: usize = 500;
/// Number of pages that the client requests at full speed before it slows down. This is slightly below the
/// burst that the server's rate limit allows.
const BURST_PAGES: usize = 10;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Connects as `nick` and returns the channel's full history, oldest message first.
pub async fn read_all(address: SocketAddr, channel: &str, nick: &str) -> Result<Vec<SeenMessage>> {
    read(address, channel, nick, usize::MAX).await
}

/// Connects as `nick` and returns at least the latest `count` messages of the channel's history, oldest message first.
pub async fn read_latest(
    address: SocketAddr,
    channel: &str,
    nick: &str,
    count: usize,
) -> Result<Vec<SeenMessage>> {
    read(address, channel, nick, count).await
}

/// Connects as `nick` and returns the latest page of the channel's history, oldest message first.
pub async fn read_latest_page(address: SocketAddr, channel: &str, nick: &str) -> Result<Vec<SeenMessage>> {
    read(address, channel, nick, 1).await
}

async fn read(
    address: SocketAddr,
    channel: &str,
    nick: &str,
    min_messages: usize,
) -> Result<Vec<SeenMessage>> {
    let capabilities = "message-tags server-time batch draft/chathistory";
    let mut connection = Connection::open_and_register(address, nick, capabilities, TIMEOUT).await?;
    connection.join(channel, TIMEOUT).await?;
    let mut pages: Vec<Vec<SeenMessage>> = Vec::new();
    let mut before = "*".to_owned();
    while pages.iter().map(Vec::len).sum::<usize>() < min_messages {
        let request = match &*before {
            "*" => format!("CHATHISTORY LATEST {channel} * {PAGE_SIZE}"),
            msgid => format!("CHATHISTORY BEFORE {channel} msgid={msgid} {PAGE_SIZE}"),
        };
        if pages.len() > BURST_PAGES {
            sleep(Duration::from_millis(250)).await;
        }
        connection.send(&request).await?;
        let page = read_page(&mut connection, TIMEOUT).await?;
        let Some(oldest) = page.first() else { break };
        ensure!(oldest.msgid != before, "CHATHISTORY BEFORE {before} returned that same message");
        before.clone_from(&oldest.msgid);
        pages.push(page);
    }
    connection.send("QUIT").await?;
    Ok(pages.into_iter().rev().flatten().collect())
}

async fn read_page(connection: &mut Connection, within: Duration) -> Result<Vec<SeenMessage>> {
    let mut page = Vec::new();
    let is_last = |line: &ReceivedLine| {
        if line.verb == "PRIVMSG" && line.tags.contains_key("batch") {
            page.push(SeenMessage {
                msgid: line.tags.get("msgid").cloned().unwrap_or_default(),
                sender: line.nick().to_owned(),
                text: line.param(1).to_owned(),
            });
        }
        line.verb == "FAIL" || (line.verb == "BATCH" && line.param(0).starts_with('-'))
    };
    let last = connection.wait_for("the end of a page of history", within, is_last).await?;
    ensure!(last.verb != "FAIL", "the server rejected CHATHISTORY: {}", last.params.join(" "));
    Ok(page)
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncWriteExt, net::TcpListener};

    use super::*;

    #[tokio::test]
    async fn pings_do_not_prolong_the_wait_for_a_page() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut connection = Connection::open(listener.local_addr().unwrap(), TIMEOUT).await.unwrap();
        let (mut socket, _) = listener.accept().await.unwrap();
        let pinging = async {
            for _ in 0..100 {
                socket.write_all(b"PING :there\r\n").await.unwrap();
                sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::select! {
            biased;
            page = read_page(&mut connection, Duration::from_millis(200)) => {
                let error = page.unwrap_err().to_string();
                assert!(error.starts_with("the end of a page of history did not arrive"), "{error}");
            }
            () = pinging => panic!("the wait outlasted the PINGs"),
        }
    }
}
