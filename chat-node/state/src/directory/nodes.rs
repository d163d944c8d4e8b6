//! Node registration. Each registration starts an incarnation, which is one run of a node's process. The
//! incarnation ends when the same member registers again or the node is dropped.

use std::sync::Arc;

use crate::{
    directory::{Directory, Node, apply::Effect},
    event::EventKind,
    ids::{FeatureLevel, Incarnation, Index, Lineage, MemberId, SessionId},
    outcome::{Outcome, Refusal},
};

/// Maximum number of ended node registrations that are remembered, so that a delayed duplicate is not
/// mistaken for a new registration.
const MAX_ENDED_INCARNATIONS: usize = 256;

impl Directory {
    /// Registers a chat node, and ends any earlier registration of the same member.
    ///
    /// A duplicate registration returns `Repeated`. The node can then look up the original result with
    /// [`Directory::incarnation_of`].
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

    /// Prepares a restored state to continue in the log of a new room, after `index`.
    ///
    /// Unregisters all nodes of the old room and clears their failure tolerance setting. Their sessions are
    /// detached and can be resumed.
    pub fn move_to_new_log(&mut self, index: Index, lineage: Lineage) {
        for incarnation in self.state.nodes.keys().copied().collect::<Vec<_>>() {
            self.end_incarnation(incarnation);
        }
        self.tolerance = None;
        self.state.common.move_to_new_log(index, lineage);
    }

    pub(super) fn drop_node(&mut self, incarnation: Incarnation) -> Result<Vec<SessionId>, Refusal> {
        if !self.state.nodes.contains_key(&incarnation) {
            return Err(Refusal::NoChange);
        }
        Ok(self.end_incarnation(incarnation))
    }

    /// Unregisters a node incarnation and detaches all of its sessions. Returns the detached sessions.
    ///
    /// The directory rejects further proposals from the incarnation. Even sessions that cannot resume are
    /// detached, so that their users do not vanish when a node dies. The limits on detached sessions are
    /// ignored, because the clients are not at fault.
    fn end_incarnation(&mut self, incarnation: Incarnation) -> Vec<SessionId> {
        let Some(node) = self.state.nodes.remove(&incarnation) else { return Vec::new() };
        self.state.common.producers.drop_node(incarnation);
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
                "Server went away".clone_into(&mut session.disconnect_reason);
                let user = self.state.users.get(&session.user);
                let address = user.map_or("", |user| self.hidden_hosts.address_of(session.user, user));
                self.detached.insert(*id, address);
            }
        }
        attached
    }
}
