//! The servers of one run: a chat room, another IRC server, or bare copy loops.
//!
//! - `chat_room.rs` configures and starts a room.
//! - `accounts.rs` prepares the web clients' accounts, which `identity_provider.rs` vouches for.
//! - `peers.rs` starts ngircd and InspIRCd.
//! - `copy_loops.rs` starts the bare copy loops.

mod accounts;
mod chat_room;
mod copy_loops;
mod identity_provider;
mod peers;

use std::net::SocketAddr;

use anyhow::{Result, bail};
use harness::process::Process;

pub(super) use self::{
    accounts::Accounts,
    chat_room::{ChatRoom, Log, SHARDS},
    peers::Peer,
};
use self::{copy_loops::CopyLoops, peers::PeerServer};
use super::{Shared, Variant};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServerKind {
    ChatNode { log: Log, workers: u16 },
    Peer(Peer),
    BareLoop,
}

/// Running servers. Dropping this value kills them.
pub(super) enum Servers {
    Room(Box<ChatRoom>),
    Peer(PeerServer),
    BareLoops(CopyLoops),
}

impl Servers {
    pub(super) fn start(shared: &Shared, variant: Variant) -> Result<Self> {
        Ok(match variant.server {
            ServerKind::ChatNode { log, workers } => {
                Self::Room(Box::new(ChatRoom::start(shared, variant, log, workers)?))
            }
            ServerKind::Peer(peer) => Self::Peer(PeerServer::start(peer)?),
            ServerKind::BareLoop => Self::BareLoops(CopyLoops::start(shared)?),
        })
    }

    pub(super) fn room(&mut self) -> Option<&mut ChatRoom> {
        if let Self::Room(room) = self { Some(room) } else { None }
    }

    /// Returns the address at which the clients reach each server.
    pub(super) fn client_addresses(&self) -> Vec<SocketAddr> {
        match self {
            Self::Room(room) => room.client_addresses.clone(),
            Self::Peer(server) => vec![server.address],
            Self::BareLoops(loops) => loops.addresses.clone(),
        }
    }

    /// Returns how many clients may connect at a time without overflowing a server's listen backlog.
    pub(super) fn max_in_flight(&self) -> usize {
        match self {
            Self::Room(_) => usize::MAX,
            Self::Peer(server) => server.peer.max_in_flight(),
            Self::BareLoops(_) => copy_loops::MAX_IN_FLIGHT,
        }
    }

    /// Returns the IDs of the running servers' processes, without a store.
    pub(super) fn process_ids(&self) -> Vec<u32> {
        match self {
            Self::Room(room) => room.process_ids(),
            Self::Peer(server) => vec![server.process.id()],
            Self::BareLoops(loops) => loops.processes.iter().map(Process::id).collect(),
        }
    }

    /// Fails if a server has exited by itself.
    pub(super) fn check_running(&mut self) -> Result<()> {
        let processes = match self {
            Self::Room(room) => return room.check_running(),
            Self::Peer(server) => std::slice::from_mut(&mut server.process),
            Self::BareLoops(loops) => &mut loops.processes,
        };
        match processes.iter_mut().find_map(Process::exit_status) {
            Some(status) => bail!("a server exited with {status}"),
            None => Ok(()),
        }
    }
}
