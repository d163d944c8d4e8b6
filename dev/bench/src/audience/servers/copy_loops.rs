//! One bare copy loop in place of each chat node: the physical limit for a broadcast.

use std::{net::SocketAddr, sync::Arc};

use anyhow::Result;
use harness::{process::Process, reserve};
use rustls::ClientConfig;

use crate::{
    audience::{
        Shared,
        members::broadcast_text,
        plan::{LARGE_CHANNEL, nick},
    },
    fanout::bare_loop,
    load::{RESPONSE_TIMEOUT, connection::Connection, tls},
};

/// The listen backlog of Rust's `TcpListener` is at least 128.
pub(super) const MAX_IN_FLIGHT: usize = 128;

pub(in crate::audience) struct CopyLoops {
    pub(super) processes: Vec<Process>,
    pub(super) addresses: Vec<SocketAddr>,
    tls: Option<Arc<ClientConfig>>,
    publishers: Vec<Connection>,
}

impl CopyLoops {
    pub(super) fn start(shared: &Shared) -> Result<Self> {
        let certificates = shared.certificates.as_ref().map(tempfile::TempDir::path);
        let addresses: Vec<_> = (0..shared.settings.nodes).map(|_| reserve()).collect();
        let mut processes = Vec::new();
        for &address in &addresses {
            let mut process = bare_loop::start(address, certificates)?;
            process.wait_until_listening(address)?;
            processes.push(process);
        }
        let tls = certificates.map(tls::client_config).transpose()?.map(Arc::new);
        Ok(Self { processes, addresses, tls, publishers: Vec::new() })
    }

    /// Connects a publisher to each loop. A loop accepts no reader after that.
    pub(in crate::audience) fn connect_publishers(&mut self) -> Result<()> {
        for &address in &self.addresses {
            let mut publisher = Connection::open(address)?;
            if let Some(config) = &self.tls {
                publisher = publisher.with_layer(tls::client_layer(config)?);
            }
            publisher.queue(bare_loop::PUBLISHER_GREETING);
            publisher.wait_for_line(bare_loop::WELCOME, RESPONSE_TIMEOUT)?;
            self.publishers.push(publisher);
        }
        Ok(())
    }

    /// Sends the broadcast `number` to every loop, as a line of the length that a stock client gets from a chat node.
    pub(in crate::audience) fn publish(&mut self, number: u64) -> Result<()> {
        let (nick, text) = (nick(0), broadcast_text(number));
        let line = format!(":{nick}!~{nick}@aaaaaa.bbbbbb.cccccc.hidden PRIVMSG {LARGE_CHANNEL} :{text}\r\n");
        for publisher in &mut self.publishers {
            publisher.queue(&line);
            publisher.flush()?;
        }
        Ok(())
    }
}
