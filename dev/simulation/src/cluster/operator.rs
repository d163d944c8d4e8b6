//! A model of the Kubernetes operator. It bootstraps the room once, and retries each member removal until it
//! completes.

use std::collections::BTreeMap;

use chat_state::ids::MemberId;

use super::SimHost;
use crate::env::Env;

/// Interval between two reconciliations of the simulated operator.
const RECONCILE_INTERVAL_MS: u64 = 500;

#[derive(Default)]
pub(crate) struct SimOperator {
    next_reconcile_ms: u64,
    bootstrapped: bool,
    /// The Raft members that are being removed, keyed by member ID, with the reason for each removal.
    leaving_members: BTreeMap<u64, RemovalReason>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RemovalReason {
    /// The room is being scaled down. The node later rejoins as a new member.
    ScaleDown,
    /// The member's disk was lost.
    DiskLost,
}

impl SimOperator {
    pub(crate) fn is_idle(&self) -> bool {
        self.bootstrapped && self.leaving_members.is_empty()
    }

    pub(crate) fn remove_member(&mut self, member: MemberId, reason: RemovalReason) {
        self.leaving_members.insert(member.0, reason);
    }

    pub(crate) fn reconcile(&mut self, hosts: &[SimHost], now_ms: u64, env: &mut Env) {
        if now_ms < self.next_reconcile_ms {
            return;
        }
        self.next_reconcile_ms = now_ms + RECONCILE_INTERVAL_MS;
        if !self.bootstrapped {
            self.bootstrap(&hosts[0]);
            return;
        }
        self.leaving_members.retain(|member, reason| {
            let mut known = None;
            for process in hosts.iter().filter_map(|host| host.process.as_ref()) {
                let Some(node) = process.control.node().filter(|node| node.me.0 != *member) else { continue };
                match node.members().get(member) {
                    // Only the directory shard's leader is trusted here, because a lagging node may not know
                    // of the member yet.
                    None if process.inspect(|_| node.directory().is_confirmed_leader(node.me.0)) => {
                        return false;
                    }
                    None => {}
                    Some(info) => known = known.or(Some((process, info.leaving))),
                }
            }
            if let Some((process, false)) = known {
                env.trace_event(format_args!("member {member:016x} is removed: {reason:?}"));
                let member = MemberId(*member);
                // The command is repeated at each reconciliation until a node has executed it.
                process
                    .spawn_command(move |control| async move { drop(control.remove_member(member).await) });
            }
            true
        });
    }

    /// Sends a bootstrap request to the node on `host`, and updates `self.bootstrapped` from the node's
    /// current state.
    fn bootstrap(&mut self, host: &SimHost) {
        let Some(process) = &host.process else { return };
        let Some(member) = process.control.member_id() else { return };
        self.bootstrapped = process.control.node().is_some();
        process.spawn_command(move |control| async move { drop(control.bootstrap(member).await) });
    }
}
