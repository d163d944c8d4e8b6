//! A minimal IRC connection that sends and receives lines.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use anyhow::{Context, Result, bail};
use chat_protocol::Line;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    time::timeout,
};

/// Maximum time that a write to the socket may block.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// A parsed line from the server.
#[derive(Clone, Debug, Default)]
pub struct ReceivedLine {
    pub tags: BTreeMap<String, String>,
    pub source: String,
    pub verb: String,
    pub params: Vec<String>,
    /// The unparsed line, without its line ending.
    pub(crate) text: String,
}

impl ReceivedLine {
    fn parse(text: &str) -> Result<Self> {
        // The server's lines may be longer than `Line::parse` allows for clients: strip the tags
        // first.
        let (tags, rest) = match text.strip_prefix('@') {
            Some(tagged) => tagged.split_once(' ').unwrap_or((tagged, "")),
            None => ("", text),
        };
        let line = Line::parse(rest.as_bytes()).with_context(|| format!("cannot parse the line {text:?}"))?;
        let tags = chat_protocol::Tags::from_raw(tags);
        let tags = tags
            .iter()
            .map(|tag| (tag.key.to_owned(), chat_protocol::tags::unescape(tag.value).into_owned()))
            .collect();
        Ok(Self {
            tags,
            source: line.source.unwrap_or_default().to_owned(),
            verb: line.verb.to_owned(),
            params: line.params.iter().map(|param| (*param).to_owned()).collect(),
            text: text.to_owned(),
        })
    }

    pub fn param(&self, index: usize) -> &str {
        self.params.get(index).map_or("", String::as_str)
    }

    /// Returns the nick part of the line's source, `nick!user@host`.
    pub fn nick(&self) -> &str {
        self.source.split('!').next().unwrap_or_default()
    }
}

/// A TCP connection to a chat node.
pub struct Connection {
    reader: BufReader<OwnedReadHalf>,
    writer: OwnedWriteHalf,
    line: String,
}

impl Connection {
    pub async fn open(address: SocketAddr, within: Duration) -> Result<Self> {
        let stream = timeout(within, TcpStream::connect(address))
            .await
            .with_context(|| format!("cannot connect to {address} within {within:?}"))?
            .with_context(|| format!("cannot connect to {address}"))?;
        stream.set_nodelay(true)?;
        let (reader, writer) = stream.into_split();
        Ok(Self { reader: BufReader::new(reader), writer, line: String::new() })
    }

    /// Connects, requests `capabilities` and registers as `nick`. Returns once the server has sent its MOTD.
    pub async fn open_and_register(
        address: SocketAddr,
        nick: &str,
        capabilities: &str,
        within: Duration,
    ) -> Result<Self> {
        let mut connection = Self::open(address, within).await?;
        connection.send(&format!("CAP REQ :{capabilities}")).await?;
        connection.send(&format!("NICK {nick}")).await?;
        connection.send(&format!("USER {nick} 0 * :{nick}")).await?;
        connection.send("CAP END").await?;
        connection.wait_for_reply(&["376", "422"], within).await?;
        Ok(connection)
    }

    /// Joins a channel, and waits for the end of its `NAMES` list.
    pub async fn join(&mut self, channel: &str, time_limit: Duration) -> Result<()> {
        self.send(&format!("JOIN {channel}")).await?;
        self.wait_for_reply(&["366"], time_limit).await.map(drop)
    }

    pub async fn send(&mut self, line: &str) -> Result<()> {
        self.write(&format!("{line}\r\n")).await
    }

    /// Writes `lines` to the socket. Each line must already end in CRLF.
    pub(crate) async fn write(&mut self, lines: &str) -> Result<()> {
        timeout(WRITE_TIMEOUT, self.writer.write_all(lines.as_bytes()))
            .await
            .with_context(|| format!("the server did not read a line within {WRITE_TIMEOUT:?}"))?
            .context("the connection broke")
    }

    /// Reads and parses the next line, without a timeout.
    ///
    /// This method is cancel safe: a partially read line is kept for the next call.
    pub(crate) async fn next(&mut self) -> Result<ReceivedLine> {
        loop {
            let read = self.reader.read_line(&mut self.line).await.context("the connection broke")?;
            if read == 0 {
                bail!("the server closed the connection");
            }
            if !self.line.ends_with('\n') {
                continue;
            }
            let line = std::mem::take(&mut self.line);
            let line = line.trim_end_matches(['\r', '\n']);
            if !line.is_empty() {
                return ReceivedLine::parse(line);
            }
        }
    }

    /// Waits for a line whose command or numeric is one of `verbs`.
    pub async fn wait_for_reply(&mut self, verbs: &[&str], time_limit: Duration) -> Result<ReceivedLine> {
        self.wait_for(&verbs.join(" or "), time_limit, |line| verbs.contains(&line.verb.as_str())).await
    }

    /// Waits for a `PRIVMSG` with the given text.
    pub async fn wait_for_message(&mut self, text: &str, time_limit: Duration) -> Result<ReceivedLine> {
        let has_text = |line: &ReceivedLine| line.verb == "PRIVMSG" && line.param(1) == text;
        self.wait_for(&format!("the message {text:?}"), time_limit, has_text).await
    }

    /// Reads lines until one matches `predicate`, and replies to PINGs in the meantime.
    ///
    /// `time_limit` applies to the whole wait. `description` describes the expected line in error messages.
    pub async fn wait_for(
        &mut self,
        description: &str,
        time_limit: Duration,
        mut predicate: impl FnMut(&ReceivedLine) -> bool,
    ) -> Result<ReceivedLine> {
        let mut last = String::from("nothing");
        let found = timeout(time_limit, async {
            loop {
                let line = self.next().await?;
                if line.verb == "PING" {
                    self.send(&format!("PONG :{}", line.param(0))).await?;
                }
                if predicate(&line) {
                    return anyhow::Ok(line);
                }
                last = format!("{} {}", line.verb, line.params.join(" "));
            }
        });
        match found.await {
            Ok(result) => result.with_context(|| format!("while waiting for {description}")),
            Err(_) => bail!("{description} did not arrive within {time_limit:?}; the last line was: {last}"),
        }
    }
}
