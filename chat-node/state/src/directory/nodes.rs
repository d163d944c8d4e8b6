//! Node registration. Each registration starts an incarnation, which is one run of a node's process. The
//! incarnation ends when the same member registers again or the node is dropped.

use std::sync::Arc;

use chat_features::FeatureLevel;

use crate::{
    command::QuitCause,
    compatibility::NODE_LOST_REASON,
    directory::{Directory, Node, apply::Effect},
    event::EventKind,
    ids::{Incarnation, Index, Lineage, MemberId, SessionId},
    outcome::{Outcome, Refusal},
};

/// Maximum number of past node registrations to remember.
///
/// They are used to recognize a delayed duplicate of a registration request, which would otherwise look like
/// a new registration.
const MAX_ENDED_INCARNATIONS: usize = 256;

impl Directory {
    /// Registers a chat node, replacing any earlier registration of the same `member`.
    ///
    /// A retry with the same `nonce` returns `Repeated`. The node can then look up the ID that it was
    /// assigned with [`Directory::incarnation_of`].
    pub(super) fn register_node(
        &mut self,
        member: MemberId,
        nonce: u64,
        level: FeatureLevel,
    ) -> Result<Effect, Outcome> {
        if self.incarnation_of(member, nonce).is_some()
            || self.state.ended_incarnations.contains(&(member, nonce))
        {
            return Err(Outcome::Repeated);
        }
        if level < self.level() {
            // The node would be unable to read entries of the room's feature level.
            return Err(Outcome::Refused(Refusal::Malformed));
        }
        let earlier: Vec<Incarnation> = self
            .nodes()
            .filter(|(_, node)| node.member == member)
            .map(|(incarnation, _)| incarnation)
            .collect();
        let mut detached = Vec::new();
        for ended in earlier {
            detached.extend(self.end_incarnation(ended));
        }
        let incarnation = Incarnation(self.state.common.next_position().0);
        let registered_at_ms = self.time_ms();
        self.state.nodes.insert(incarnation, Node { member, nonce, level, registered_at_ms });
        self.state.common.producers.register(incarnation);
        Ok((None, EventKind::NodeRegistered { incarnation, detached }))
    }

    /// Prepares a state that was restored from a backup for use in a new room.
    ///
    /// The new room's log continues after `index`, and `lineage` is its generation number. All nodes of the
    /// old room are unregistered, and the setting for tolerated node failures is cleared. The sessions of
    /// those nodes are marked as disconnected and can be resumed.
    pub fn move_to_new_log(&mut self, index: Index, lineage: Lineage) {
        for incarnation in self.state.nodes.keys().copied().collect::<Vec<_>>() {
            self.end_incarnation(incarnation);
        }
        self.tolerance = None;
        self.access_sources.reset_versions();
        self.files.mark_restored(lineage);
        self.state.common.move_to_new_log(index, lineage);
    }

    pub(super) fn drop_node(&mut self, incarnation: Incarnation) -> Result<Vec<SessionId>, Refusal> {
        if !self.state.nodes.contains_key(&incarnation) {
            return Err(Refusal::NoChange);
        }
        Ok(self.end_incarnation(incarnation))
    }

    /// Unregisters a node process (an incarnation), so that its further proposals are rejected.
    ///
    /// Marks all of the node's sessions as disconnected, and returns them. This includes sessions that cannot
    /// be resumed, so that their users do not vanish when a node dies. The limits on disconnected sessions do
    /// not apply, because the clients are not at fault.
    fn end_incarnation(&mut self, incarnation: Incarnation) -> Vec<SessionId> {
        let Some(node) = self.state.nodes.remove(&incarnation) else { return Vec::new() };
        self.state.common.producers.drop_node(incarnation);
        self.memory_shortages.remove(&incarnation);
        self.storage_shortages.remove(&incarnation);
        self.state.ended_incarnations.push((node.member, node.nonce));
        if self.state.ended_incarnations.len() > MAX_ENDED_INCARNATIONS {
            self.state.ended_incarnations.remove(0);
        }
        let attached: Vec<SessionId> = self
            .sessions()
            .filter(|(_, session)| session.incarnation == Some(incarnation))
            .map(|(id, _)| id)
            .collect();
        for id in &attached {
            if let Some(session) = self.state.sessions.get_mut(id) {
                let session = Arc::make_mut(session);
                session.incarnation = None;
                NODE_LOST_REASON.clone_into(&mut session.disconnect_reason);
                session.disconnect_cause = QuitCause::Outage;
                let user = self.state.users.get(&session.user);
                let address = user.map_or("", |user| self.hidden_hosts.address_of(session.user, user));
                self.detached.insert(*id, address);
            }
        }
        attached
    }
}
