//! The log of a room on this host: in a Valkey server, or on the disks of its nodes.

use std::{fs, net::SocketAddr, path::Path};

use anyhow::{Context, Result};
use contract::{
    config::{LogConfig, StoreLog},
    status::Membership,
};
use harness::{
    admin::{AdminError, StatusCode},
    node::raft_log,
    process::Process,
    valkey, wait_until,
};
use operator::api::Mode;

use super::{admin::ask, local_node::LocalNode};

/// Returns the configuration of the log, and its store if it has one.
pub(super) fn start(
    mode: &Mode,
    directory: &Path,
    nodes: &[LocalNode],
) -> Result<(LogConfig, Option<Process>)> {
    match mode {
        Mode::Stateful(stateful) => {
            let nodes = nodes.iter().map(|node| &node.spec);
            Ok((raft_log(nodes, stateful.shards, stateful.tolerate.node_failures), None))
        }
        Mode::Stateless(stateless) => {
            let (address, url_file) = (harness::reserve(), directory.join("url"));
            let store =
                valkey::start(address, directory, &["--appendonly", "yes", "--appendfsync", "everysec"])?;
            fs::write(&url_file, format!("redis://{address}\n"))?;
            let log =
                StoreLog { shards: stateless.shards, room: "experiment".to_owned(), url_file, ca_file: None };
            Ok((LogConfig::Valkey(log), Some(store)))
        }
    }
}

pub(super) async fn bootstrap(first: SocketAddr) -> Result<()> {
    ask(first, |admin| {
        let member = wait_until("the first node reports its member ID", || admin.member())?;
        admin.bootstrap(&member).context("cannot bootstrap the room")
    })
    .await
}

/// Asks the room, through another node, to do without this one. Returns whether it does.
pub(super) async fn has_handed_over(node: &LocalNode, other: SocketAddr) -> Result<bool> {
    let member = match (node.membership(), &node.status) {
        (Some(Membership::Removed), _) => return Ok(true),
        (Some(Membership::Joining | Membership::Member | Membership::Leaving), Some(status)) => {
            status.member.clone()
        }
        // It may be admitted at any moment, and would then be missed.
        _ => return Ok(false),
    };
    match ask(other, move |admin| admin.remove_member(&member)).await {
        Err(AdminError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(true),
        // The request is repeated, for example after an election.
        Ok(()) | Err(AdminError::Refused { .. } | AdminError::NoAnswer { .. }) => Ok(false),
        Err(error) => Err(error).context("cannot remove a node from the room"),
    }
}
