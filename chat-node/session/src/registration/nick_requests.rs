//! Requests for nicks whose owners are closing. Each is parked until the directory releases the
//! nick, then sent again.

use chat_protocol::Folded;
use chat_state::{
    command::{Command, DirectoryCommand},
    entry::{Origin, Proposal},
    event::EventKind,
    ids::{ShardId, UserId},
    outcome::{Outcome, Refusal},
};

use crate::{
    connection::pending::{Pending, Requester},
    replicas::Replicas,
    worker::Worker,
};

/// A nick request parked until the nick is released.
pub(super) struct NickRequest {
    origin: Option<Origin>,
    command: Command,
}

impl Worker {
    /// Parks an Open, a NICK or a mailbox that asks for the nick of a closing user, whether the user closes
    /// because of this request or for another reason. Returns whether the request was parked.
    pub(crate) fn park_nick_request(
        &mut self,
        proposal: &Proposal,
        outcome: &Outcome,
        requester: &mut Option<Requester>,
        ours: bool,
    ) -> bool {
        let Command::Directory(command) = &proposal.command else { return false };
        let Some(owner) = self.replicas.closing_owner(command, outcome) else { return false };
        match command {
            command if command.opens().is_some_and(|open| ours && self.is_own_request(open.request)) => {}
            DirectoryCommand::Nick { .. } | DirectoryCommand::OpenMailbox { .. } => {
                let Some(Requester { id, pending: Some(pending) }) = requester.take() else { return false };
                self.connections.get_mut(id).pending.push_front(pending);
            }
            _ => return false,
        }
        let nick_request = NickRequest { origin: proposal.origin, command: proposal.command.clone() };
        self.registrations.nick_requests.entry(owner).or_default().push(nick_request);
        true
    }

    /// The owner's nick was released: sends the parked requests again, in the order they arrived.
    pub(crate) fn retry_nick_requests(&mut self, owner: UserId) {
        for NickRequest { origin, command } in
            self.registrations.nick_requests.remove(&owner).unwrap_or_default()
        {
            let waits = match (&origin, &command) {
                (Some(origin), _) => self.is_still_pending(*origin),
                (None, Command::Directory(command)) => {
                    command.opens().is_some_and(|open| self.registrations.opening.contains_key(&open.request))
                }
                (None, _) => false,
            };
            if waits {
                self.request(ShardId::DIRECTORY, origin, command);
            }
        }
    }

    fn is_still_pending(&self, origin: Origin) -> bool {
        let Some(id) = self.connections.of_session(origin.session) else { return false };
        let asks = |pending: &Pending| pending.shard.is_directory() && pending.request == origin.request;
        self.connections.get(id).pending.iter().any(asks)
    }
}

impl Replicas {
    /// The owner of the requested nick, if the nick is about to be released.
    fn closing_owner(&self, command: &DirectoryCommand, outcome: &Outcome) -> Option<UserId> {
        let nick = match command {
            DirectoryCommand::Nick { nick } | DirectoryCommand::OpenMailbox { account: nick, .. } => nick,
            command => &command.opens()?.nick,
        };
        match outcome {
            Outcome::Applied(event) => match &event.kind {
                EventKind::Closing { user, .. } => Some(*user),
                _ => None,
            },
            Outcome::Refused(Refusal::NickInUse) => self
                .directory()
                .nick_owner(Folded::new(nick).as_str())
                .filter(|owner| self.directory().closing_user(*owner).is_some()),
            _ => None,
        }
    }
}
