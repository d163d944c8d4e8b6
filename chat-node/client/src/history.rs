//! Reads a channel's history with `CHATHISTORY`, as a new client does.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Result, bail};
use tokio::time::sleep;

use crate::{irc::Connection, record::SeenMessage};

/// Messages per request.
const PAGE: usize = 500;
/// Requests sent without a delay; the node's rate limit allows a few more.
const AT_ONCE: usize = 10;
const WAIT: Duration = Duration::from_secs(10);

/// The whole history, oldest message first.
pub async fn whole(address: SocketAddr, channel: &str, name: &str) -> Result<Vec<SeenMessage>> {
    read(address, channel, name, usize::MAX).await
}

/// The last page of the history, oldest message first.
pub async fn end(address: SocketAddr, channel: &str, name: &str) -> Result<Vec<SeenMessage>> {
    read(address, channel, name, 1).await
}

async fn read(address: SocketAddr, channel: &str, name: &str, most_pages: usize) -> Result<Vec<SeenMessage>> {
    let capabilities = "message-tags server-time batch draft/chathistory";
    let mut connection = Connection::registered(address, name, capabilities, WAIT).await?;
    connection.send(&format!("JOIN {channel}")).await?;
    connection.wait_for(WAIT, |line| line.verb == "366").await?;
    let mut pages: Vec<Vec<SeenMessage>> = Vec::new();
    let mut before = "*".to_owned();
    while pages.len() < most_pages {
        let request = match &*before {
            "*" => format!("CHATHISTORY LATEST {channel} * {PAGE}"),
            msgid => format!("CHATHISTORY BEFORE {channel} msgid={msgid} {PAGE}"),
        };
        if pages.len() > AT_ONCE {
            sleep(Duration::from_millis(250)).await;
        }
        connection.send(&request).await?;
        let page = page(&mut connection).await?;
        match page.first() {
            None => break,
            Some(oldest) => before.clone_from(&oldest.msgid),
        }
        pages.push(page);
    }
    connection.send("QUIT").await?;
    Ok(pages.into_iter().rev().flatten().collect())
}

async fn page(connection: &mut Connection) -> Result<Vec<SeenMessage>> {
    let mut page = Vec::new();
    loop {
        let line = connection.wait_for(WAIT, |_| true).await?;
        match line.verb.as_str() {
            "PRIVMSG" if line.tags.contains_key("batch") => page.push(SeenMessage {
                msgid: line.tags.get("msgid").cloned().unwrap_or_default(),
                sender: line.nick().to_owned(),
                text: line.param(1).to_owned(),
            }),
            "BATCH" if line.param(0).starts_with('-') => return Ok(page),
            "FAIL" => bail!("the server refused CHATHISTORY: {}", line.params.join(" ")),
            _ => {}
        }
    }
}
