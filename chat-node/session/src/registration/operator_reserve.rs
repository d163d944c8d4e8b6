//! Lets server operators connect to a node that is full or out of memory.
//!
//! The listeners keep a few connection slots for this purpose. They cannot tell who is connecting, so this
//! module disconnects every client in such a slot that does not sign in as a server operator in time.

use chat_state::{
    command::{SignInProof, SignedIn},
    ids::UserId,
};

use crate::{
    close::CloseReason,
    connection::Phase,
    types::ConnectionId,
    worker::{Worker, backlog::MemoryPressure},
};

/// Time for which a client may use a slot of the operator reserve without having signed in, in milliseconds.
pub const OPERATOR_RESERVE_TIMEOUT_MS: u64 = 10_000;

impl Worker {
    /// Records that a new connection uses a slot that is reserved for server operators.
    pub fn restrict_to_server_operators(&mut self, id: ConnectionId) {
        self.connections.get_mut(id).is_in_operator_reserve = true;
    }

    /// Returns whether a registering client has signed in to an account that may become a server operator.
    pub(super) fn has_signed_in_to_operator_account(&self, id: ConnectionId) -> bool {
        let Phase::Registering(registration) = &self.connections.get(id).phase else { return false };
        match &registration.signed_in {
            None => false,
            // The claims of a new token are stored only when the session is opened.
            Some(SignedIn { account, proof: SignInProof::Attested(user) }) => {
                self.token_may_grant_server_operator(account, &user.attestation.facts)
            }
            Some(SignedIn { account, .. }) => {
                let account = self.replicas.directory().account(account);
                account.is_some_and(|account| self.may_be_server_operator(account))
            }
        }
    }

    /// Returns whether `user` is a server operator, or is signed in to an account that may become one.
    pub(crate) fn is_or_may_become_server_operator(&self, user: UserId) -> bool {
        let account = self.replicas.directory().account_of(user);
        self.is_server_operator(user) || account.is_some_and(|account| self.may_be_server_operator(account))
    }

    /// Returns whether the connection uses a slot of the operator reserve to which it is not entitled.
    pub(crate) fn must_leave_operator_reserve(&self, id: ConnectionId) -> bool {
        let connection = self.connections.get(id);
        if !connection.is_in_operator_reserve {
            return false;
        }
        match &connection.phase {
            Phase::Registering(_) => {
                self.now.monotonic_ms >= connection.connected_ms + OPERATOR_RESERVE_TIMEOUT_MS
            }
            Phase::Ready(identity) => !self.is_or_may_become_server_operator(identity.user),
            _ => false,
        }
    }

    /// Closes a connection for which the node has no regular slot.
    pub(crate) fn reject_for_lack_of_capacity(&mut self, id: ConnectionId) {
        if self.memory_pressure() == MemoryPressure::Low {
            self.counters.rejected_node_full += 1;
            self.close(id, CloseReason::NodeFull);
        } else {
            self.counters.rejected_low_memory += 1;
            self.close(id, CloseReason::LowMemory);
        }
    }
}
