//! The room's accounts, and a client that writes as one of them.

use std::{fs, io::Write, net::SocketAddr, ops::Range, path::Path};

use anyhow::{Result, ensure};

use crate::load::{ANSWERED_WITHIN, connection::Connection};

pub(super) const ACCOUNTS: usize = 10_000;
pub(super) const CHANNELS: usize = 500;
pub(super) const CHANNELS_PER_ACCOUNT: usize = 10;

const WORDS_PER_MESSAGE: usize = 18;
/// Different words, which decides how well the messages can be compressed.
const VOCABULARY: u64 = 5_000;

const PASSWORD: &str = "benchmark";
/// Its hash with a single iteration. With the usual number, signing in would take longer than writing.
const HASH: &str = "SCRAM-SHA-256$1:YmVuY2htYXJrLXNhbHQtMQ==$ZkIxGirVI9YsM8l7aNJ+vhBn+VndXtJswmP6nPS/qb0=:9GRIzBcJe/6vGsZSAXe5d1EAf3UwWmNXTfhgiVekd6I=";

/// A word of the vocabulary.
pub(super) fn word(number: u64) -> [u8; 6] {
    let word = (number % VOCABULARY).wrapping_mul(0x9e37_79b1);
    std::array::from_fn(|digit| b"0123456789abcdef"[(word >> (4 * digit) & 15) as usize])
}

/// Writes the files of managed accounts.
pub(super) fn create_accounts(directory: &Path) -> Result<()> {
    fs::create_dir(directory)?;
    Ok((0..ACCOUNTS).try_for_each(|account| fs::write(directory.join(format!("person{account}")), HASH))?)
}

/// It writes to its channels in turn.
pub(super) struct Writer {
    connection: Connection,
    /// The beginning of the acknowledgements of its messages.
    prefix: String,
    channels: Range<usize>,
    sent: usize,
    random: u64,
}

impl Writer {
    /// [`Self::wait_until_ready`] must follow. `seed` chooses its words.
    pub(super) fn connect(server: SocketAddr, account: usize, seed: u64, is_always_on: bool) -> Result<Self> {
        let (mut connection, nick) = (Connection::open(server)?, format!("person{account}"));
        let first = account * CHANNELS_PER_ACCOUNT % CHANNELS;
        let channels = first..first + CHANNELS_PER_ACCOUNT;
        let names: Vec<_> = channels.clone().map(|channel| format!("#room{channel}")).collect();
        let always_on = if is_always_on { "PRIVMSG NickServ :SET ALWAYS-ON ON\r\n" } else { "" };
        // A client that asks for history itself is not sent what it has missed.
        connection.queue(&format!(
            "CAP REQ :echo-message batch draft/chathistory\r\nPASS {nick}:{PASSWORD}\r\nNICK {nick}\r\n\
             USER bench 0 * :bench\r\nCAP END\r\n{always_on}JOIN {}\r\nPING ready\r\n",
            names.join(",")
        ));
        connection.flush()?;
        let random = (seed * ACCOUNTS as u64 + account as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Ok(Self { connection, prefix: format!(":{nick}!"), channels, sent: 0, random })
    }

    pub(super) fn wait_until_ready(&mut self) -> Result<()> {
        self.connection.wait_for_line(" PONG ", ANSWERED_WITHIN).map(drop)
    }

    pub(super) fn send(&mut self, count: usize) -> Result<()> {
        let lines = &mut self.connection.unsent;
        for _ in 0..count {
            write!(lines, "PRIVMSG #room{} :", self.channels.start + self.sent % self.channels.len())?;
            self.sent += 1;
            for _ in 0..WORDS_PER_MESSAGE {
                self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                lines.extend(word(self.random >> 33));
                lines.push(b' ');
            }
            lines.extend(b"\r\n");
        }
        Ok(self.connection.flush()?)
    }

    pub(super) fn wait_for_own(&mut self, mut count: usize) -> Result<()> {
        let is_last = |line: &str| {
            if line.starts_with(&self.prefix) {
                count -= usize::from(line.contains(" PRIVMSG #"));
            } else if !line.starts_with(":person") {
                ensure!(!line.contains("FAIL "), "the node refused a message");
            }
            Ok(count == 0)
        };
        self.connection.wait_for("acknowledgements", ANSWERED_WITHIN, is_last).map(drop)
    }

    pub(super) fn quit(mut self) -> Result<()> {
        self.connection.queue("QUIT\r\n");
        self.connection.wait_for_line("ERROR ", ANSWERED_WITHIN).map(drop)
    }
}
