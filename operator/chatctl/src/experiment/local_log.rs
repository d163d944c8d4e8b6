//! The log backend of a local room: a Valkey server, or Raft on the chat nodes' disks.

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

use super::{admin::admin_request, local_node::LocalNode};

/// Returns the log configuration for a room. For a stateless room, also starts a Valkey server and returns
/// its process.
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
    admin_request(first, |admin| {
        let member = wait_until("the first node reports its member ID", || admin.member())?;
        admin.bootstrap(&member).context("cannot bootstrap the room")
    })
    .await
}

/// Requests the removal of `node` from the Raft membership through the admin address `other`. Returns `true`
/// once `node` is no longer a member.
pub(super) async fn try_remove_member(node: &LocalNode, other: SocketAddr) -> Result<bool> {
    let member = match (node.membership(), &node.status) {
        (Some(Membership::Removed), _) => return Ok(true),
        (Some(Membership::Joining | Membership::Member | Membership::Leaving), Some(status)) => {
            status.member.clone()
        }
        // The node may be admitted at any moment, and stopping it would then leave a dead member.
        _ => return Ok(false),
    };
    match admin_request(other, move |admin| admin.remove_member(&member)).await {
        Err(AdminError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(true),
        // The caller retries, for example after an election.
        Ok(()) | Err(AdminError::Refused { .. } | AdminError::NoAnswer { .. }) => Ok(false),
        Err(error) => Err(error).context("cannot remove a node from the room"),
    }
}
