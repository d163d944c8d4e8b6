//! Model of the operator. It bootstraps the room once, and removes members until they are gone.

use std::collections::BTreeMap;

use chat_state::ids::MemberId;

use super::SimHost;
use crate::env::Env;

/// Time between two reconciles.
const RECONCILE_MS: u64 = 500;

#[derive(Default)]
pub(crate) struct SimOperator {
    next_reconcile_ms: u64,
    bootstrapped: bool,
    /// Members to be removed, and why.
    leaving_members: BTreeMap<u64, RemovalReason>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RemovalReason {
    /// The room is scaled down for a while.
    ScaleDown,
    /// The member's disk is lost.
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
        self.next_reconcile_ms = now_ms + RECONCILE_MS;
        if !self.bootstrapped {
            self.bootstrap(&hosts[0]);
            return;
        }
        self.leaving_members.retain(|member, reason| {
            let mut known = None;
            for process in hosts.iter().filter_map(|host| host.process.as_ref()) {
                let Some(node) = process.control.node().filter(|node| node.me.0 != *member) else { continue };
                match node.members().get(member) {
                    // A node that lags may not know yet.
                    None if process.inspect(|_| node.directory().leads(node.me.0)) => return false,
                    None => {}
                    Some(of) => known = known.or(Some((process, of.leaving))),
                }
            }
            if let Some((process, false)) = known {
                env.note(format_args!("member {member:016x} is removed: {reason:?}"));
                let member = MemberId(*member);
                // The command is repeated until a node has carried it out.
                process
                    .spawn_command(move |control| async move { drop(control.remove_member(member).await) });
            }
            true
        });
    }

    /// Requests the bootstrap from the first node until the room is bootstrapped.
    fn bootstrap(&mut self, first: &SimHost) {
        let Some(process) = &first.process else { return };
        let Some(member) = process.control.member() else { return };
        self.bootstrapped = process.control.node().is_some();
        process.spawn_command(move |control| async move { drop(control.bootstrap(member).await) });
    }
}
