//! Finds the nodes whose clients read what a request causes.
//!
//! Only messages and read markers leave nodes out. Any other request wakes all, and a node that wakes reads all shards.
//! So a client that joins, signs in or resumes finds everything on its node that was acknowledged before.

use chat_state::{
    command::{ChannelCommand, Command, DirectoryCommand, Target},
    entry::Request,
    hint::Hint,
    ids::UserId,
};

use crate::{replicas::Replicas, worker::Worker};

/// More readers are on nearly all nodes, so looking them up would cost more than it saves.
const MAX_READERS: usize = 16;

impl Worker {
    /// The nodes that have a reader of one of these requests, as far as this replica knows, and this node.
    pub fn hint_for(&self, requests: &[Request]) -> Hint {
        let Some(own) = self.incarnation else { return Hint::All };
        let mut hint = Hint::Nodes(vec![own]);
        let nodes = self.replicas.directory().nodes().count();
        if nodes == 1 {
            return hint;
        }
        for request in requests {
            let is_known = self.replicas.add_readers(request, &mut hint).is_some();
            if !is_known || !matches!(&hint, Hint::Nodes(named) if named.len() < nodes) {
                return Hint::All;
            }
        }
        hint
    }
}

impl Replicas {
    /// Returns `None` if the request may concern any node.
    fn add_readers(&self, request: &Request, hint: &mut Hint) -> Option<()> {
        let sender = request.origin?.user;
        match &request.command {
            Command::Channel(ChannelCommand::Message { target: Target::Channel { channel, .. }, .. }) => {
                let members = &self.shard(channel.shard).channel(*channel)?.members;
                self.add_users(members.keys().copied(), hint)
            }
            Command::Channel(ChannelCommand::Message { target: Target::User { user }, .. }) => {
                self.add_person(sender, hint)?;
                self.add_person(*user, hint)
            }
            Command::Directory(DirectoryCommand::MarkRead { .. }) => self.add_person(sender, hint),
            _ => None,
        }
    }

    /// All users of an account can ask for its direct messages and read markers.
    fn add_person(&self, user: UserId, hint: &mut Hint) -> Option<()> {
        if let Some(account) = self.directory().account_of(user) {
            self.add_users(self.directory().users_of_account(&account.name).into_iter(), hint)?;
        }
        self.add_users([user].into_iter(), hint)
    }

    fn add_users(&self, users: impl ExactSizeIterator<Item = UserId>, hint: &mut Hint) -> Option<()> {
        if users.len() > MAX_READERS {
            return None;
        }
        let directory = self.directory();
        for user in users.filter_map(|user| directory.user(user)) {
            for session in &user.sessions {
                if let Some(node) = directory.session(*session).and_then(|session| session.incarnation) {
                    hint.add(node);
                }
                #[cfg(feature = "mutations")]
                if chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::SecondSessionUnhinted)
                {
                    break;
                }
            }
        }
        Some(())
    }
}
