//! Incarnations of nodes: a registration starts one. The next registration of the same member ends
//! it, as does dropping the node.

use std::sync::Arc;

use crate::{
    directory::{Directory, Node, apply::Effect},
    event::EventKind,
    ids::{FeatureLevel, Incarnation, Index, Lineage, MemberId, SessionId},
    outcome::{Outcome, Refusal},
};

/// Number of ended incarnations that are remembered, so that their late copies are not taken for
/// new ones.
const MAX_ENDED_INCARNATIONS: usize = 256;

impl Directory {
    /// Registers a node. A copy of a registration is `Repeated`; [`Directory::incarnation_of`] then
    /// has the result of the first one.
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
            // The node could not read the entries that the room may write.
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

    /// Makes this the state of a new room, whose log continues behind `index`. The nodes of the old room are gone:
    /// their sessions can be resumed, and their tolerance no longer counts.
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

    /// Ends an incarnation: no more proposals of it are accepted, and all its sessions are
    /// detached. This includes sessions that cannot resume, so that their users do not vanish
    /// because a node died. It ignores the limits on detached sessions, since the clients did not
    /// cause this.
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
