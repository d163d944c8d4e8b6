//! The data with which a room is filled. It is written in numbered batches, each by its own accounts.
//!
//! The accounts are managed accounts, because registering an account hashes a password for 20 ms.

use std::{fmt, io::Write, net::SocketAddr};

use anyhow::{Result, ensure};
use clap::ValueEnum;

use crate::{
    history::writer::sign_in,
    load::commands::{quit, request, run_commands},
};

/// Number of accounts that all talk to each other, as in `history --conversations`.
const GROUP_SIZE: usize = 21;
/// A batch has fewer than the 200 connections that a node accepts even when it is low on memory.
const GROUPS_PER_BATCH: usize = 9;
const MASKS_PER_ACCOUNT: usize = 30;
const CHANNELS_PER_ACCOUNT: usize = 100;

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum Kind {
    /// Direct conversations. Each has a message and a read marker from both accounts.
    Conversations,
    /// Accounts that each store 30 silenced masks, which fill only the directory shard.
    Accounts,
    /// Channel members. Each account is always-on, and joins 100 channels.
    Members,
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.to_possible_value().expect("no variant is skipped").get_name())
    }
}

#[derive(Clone, Copy)]
pub(super) struct Content {
    pub(super) kind: Kind,
    accounts_per_batch: usize,
    /// Number of batches after which every account has been used.
    batches_per_round: usize,
}

impl Content {
    /// Plans the content, with about as many accounts as are needed to fill nodes with this memory limit.
    pub(super) fn new(kind: Kind, memory_mib: u16) -> Self {
        let (accounts_per_batch, accounts_per_mib) = match kind {
            Kind::Conversations => (GROUPS_PER_BATCH * GROUP_SIZE, 224),
            Kind::Accounts => (180, 128),
            Kind::Members => (120, 80),
        };
        let batches_per_round = (usize::from(memory_mib) * accounts_per_mib).div_ceil(accounts_per_batch);
        Self { kind, accounts_per_batch, batches_per_round }
    }

    pub(super) fn account_count(self) -> usize {
        self.batches_per_round * self.accounts_per_batch
    }

    /// Returns the number of conversations, accounts or members that one batch adds.
    pub(super) fn items_per_batch(self) -> usize {
        match self.kind {
            Kind::Conversations => self.accounts_per_batch * (GROUP_SIZE - 1) / 2,
            Kind::Accounts => self.accounts_per_batch,
            Kind::Members => self.accounts_per_batch * CHANNELS_PER_ACCOUNT,
        }
    }

    /// Returns the account of a batch's `client`. The accounts of a batch are spread over the whole room.
    ///
    /// Each round shifts the clients by different distances, so that accounts meet new peers.
    fn account(self, batch: usize, client: usize) -> usize {
        let shift = batch / self.batches_per_round * (client % GROUP_SIZE);
        client * self.batches_per_round + (batch + shift) % self.batches_per_round
    }

    fn client_of(self, account: usize) -> usize {
        account / self.batches_per_round
    }

    /// Returns the other accounts in the group of `account`.
    fn peers(self, batch: usize, account: usize) -> impl Iterator<Item = usize> {
        let first = self.client_of(account) / GROUP_SIZE * GROUP_SIZE;
        let group = (first..first + GROUP_SIZE).map(move |client| self.account(batch, client));
        group.filter(move |peer| *peer != account)
    }

    /// Returns the channels of `account`. The clients of a batch share no channel, so they receive no presence.
    fn channels(self, account: usize) -> impl Iterator<Item = String> {
        let client = self.client_of(account);
        (0..CHANNELS_PER_ACCOUNT).map(move |number| format!("#team{client}-topic{number}"))
    }

    /// Writes a batch. `address_of` returns the node to which a client connects.
    pub(super) fn write(self, address_of: impl Fn(usize) -> SocketAddr, batch: usize) -> Result<()> {
        let reuses_accounts = matches!(self.kind, Kind::Conversations);
        ensure!(reuses_accounts || batch < self.batches_per_round, "all accounts are used up");
        let connect = |client| {
            let account = self.account(batch, client);
            Ok((account, sign_in(address_of(client), account)?))
        };
        let clients = &mut (0..self.accounts_per_batch).map(connect).collect::<Result<Vec<_>>>()?;
        match self.kind {
            Kind::Conversations => {
                // All recipients must be connected before the first message, or the room creates mailboxes.
                run_commands(clients, |_, _| Ok(()))?;
                run_commands(clients, |account, lines| {
                    self.peers(batch, account).try_for_each(|peer| {
                        write!(lines, "PRIVMSG person{peer} :{}\r\n", message_text(account, peer))
                    })
                })?;
                let now = jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string();
                run_commands(clients, |account, lines| {
                    self.peers(batch, account)
                        .try_for_each(|peer| write!(lines, "MARKREAD person{peer} timestamp={now}\r\n"))
                })?;
            }
            Kind::Accounts => run_commands(clients, |account, lines| {
                (0..MASKS_PER_ACCOUNT).try_for_each(|number| {
                    write!(lines, "SILENCE +*!*@{account:040}.{number:040}.example\r\n")
                })
            })?,
            Kind::Members => run_commands(clients, |account, lines| {
                lines.extend(b"CAP REQ :no-implicit-names\r\nPRIVMSG NickServ :SET ALWAYS-ON ON\r\n");
                let channels: Vec<_> = self.channels(account).collect();
                channels.chunks(10).try_for_each(|names| write!(lines, "JOIN {}\r\n", names.join(",")))
            })?,
        }
        quit(clients)
    }

    /// Signs in to one account of an acknowledged batch, and checks that the room has the account's data.
    pub(super) fn verify(self, address: SocketAddr, batch: usize) -> Result<()> {
        let account = self.account(batch, batch % self.accounts_per_batch);
        let mut clients = [(account, sign_in(address, account)?)];
        let connection = &mut clients[0].1;
        let joins = request(connection, "", " JOIN ")?;
        match self.kind {
            Kind::Conversations => {
                for peer in self.peers(batch, account).take(3) {
                    let latest = format!("CHATHISTORY LATEST person{peer} * 50\r\n");
                    let messages = request(connection, &latest, " PRIVMSG ")?;
                    let is_stored = |text: String| messages.iter().any(|line| line.ends_with(&text));
                    ensure!(
                        is_stored(message_text(account, peer)) && is_stored(message_text(peer, account)),
                        "person{account} and person{peer} have the messages {messages:?}"
                    );
                    let markers = request(connection, &format!("MARKREAD person{peer}\r\n"), " timestamp=")?;
                    ensure!(markers.len() == 1, "person{account} has no read marker for person{peer}");
                }
            }
            Kind::Accounts => {
                let masks = request(connection, "SILENCE\r\n", ".example")?;
                ensure!(masks.len() == MASKS_PER_ACCOUNT, "person{account} has the masks {masks:?}");
            }
            Kind::Members => {
                ensure!(
                    joins.len() == CHANNELS_PER_ACCOUNT,
                    "person{account} is in {} channels",
                    joins.len()
                );
            }
        }
        quit(&mut clients)
    }
}

fn message_text(from: usize, to: usize) -> String {
    format!("from {from} to {to}: is the deployment finished yet?")
}
