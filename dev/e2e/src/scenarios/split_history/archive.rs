//! A long history in one channel of each shard: writes it, and reads it back.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use anyhow::{Context, Result, ensure};
use chat_entry::ids::channel_shard;
use clients::{history, irc::Connection, random::Random};
use futures::future::try_join_all;
use tokio::time::timeout;

pub(super) const SHARDS: u16 = 16;
/// Each message has a tag of random letters, of which three quarters remain after compression.
const TAG_BYTES: usize = 4_000;
const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
/// Messages that a writer sends before it waits for their echoes.
const WINDOW: usize = 16;
const WITHIN: Duration = Duration::from_secs(90);
const RESEND_AFTER: Duration = Duration::from_secs(10);
const CAPABILITIES: &str = "message-tags echo-message standard-replies chatroom.dev/id";

pub(super) fn channels() -> impl Iterator<Item = String> {
    (1..=SHARDS).filter_map(|shard| {
        (0..).map(|n| format!("#c{n}")).find(|name| channel_shard(name, SHARDS).0 == shard)
    })
}

pub(super) struct Archive {
    /// Of each channel. Their texts are their numbers.
    pub(super) messages: usize,
    readings: usize,
}

impl Archive {
    /// Writes messages that take at least so many bytes on a disk.
    pub(super) async fn write(addresses: &[SocketAddr], bytes: u64) -> Result<Self> {
        let messages =
            (usize::try_from(bytes)? / usize::from(SHARDS) / (TAG_BYTES / 4 * 3)).next_multiple_of(WINDOW);
        let write = async |(n, channel): (usize, String)| {
            let mut connection = Connection::registered(
                addresses[n % addresses.len()],
                &format!("author{n}"),
                CAPABILITIES,
                WITHIN,
            )
            .await?;
            connection.join(&channel, WITHIN).await?;
            let mut random = Random::new(n as u64);
            // Longer than a compressed block, within which alone a repetition would save space.
            let mut tag = |_| (0..TAG_BYTES).map(|_| char::from(LETTERS[random.below(64)])).collect();
            let tags: Vec<String> = (0..WINDOW).map(&mut tag).collect();
            for first in (0..messages).step_by(WINDOW) {
                let stored =
                    timeout(WITHIN, store(&mut connection, &channel, (first..).zip(&tags).collect())).await;
                stored
                    .with_context(|| format!("message {first} of {messages} in {channel} is not stored"))??;
            }
            connection.send("QUIT").await
        };
        try_join_all(channels().enumerate().map(write)).await?;
        Ok(Self { messages, readings: 0 })
    }

    /// Pages back to the first message of every channel, on whichever nodes the Service chooses.
    pub(super) async fn read(&mut self, addresses: &[SocketAddr]) -> Result<()> {
        self.readings += 1;
        let Self { messages, readings } = *self;
        let read = async |(n, channel): (usize, String)| {
            let found =
                history::whole(addresses[n % addresses.len()], &channel, &format!("pager{readings}-{n}"))
                    .await?;
            let mut numbers: Vec<_> = found.iter().map(|message| message.text.parse().ok()).collect();
            // A message that was refused and sent again is later in its window.
            numbers.chunks_mut(WINDOW).for_each(<[_]>::sort_unstable);
            let is_whole = numbers.into_iter().eq((0..messages).map(Some));
            ensure!(is_whole, "{channel} has {} messages instead of its {messages} in order", found.len());
            Ok(())
        };
        try_join_all(channels().enumerate().map(read)).await.map(drop)
    }
}

/// Sends messages until each is acknowledged: the load may be too much for the host at times.
async fn store(connection: &mut Connection, channel: &str, mut tags: BTreeMap<usize, &String>) -> Result<()> {
    loop {
        for (number, tag) in &tags {
            let id = number + 1;
            connection
                .send(&format!("@chatroom.dev/id={id};+filler={tag} PRIVMSG {channel} :{number}"))
                .await?;
        }
        while let Ok(answer) = connection.reply(&["PRIVMSG", "NOTE"], RESEND_AFTER).await {
            let id = answer.tags.get("chatroom.dev/id").map_or(answer.param(2), String::as_str);
            tags.remove(&(id.parse::<usize>()? - 1));
            if tags.is_empty() {
                return Ok(());
            }
        }
    }
}
