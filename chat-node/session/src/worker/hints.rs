//! Computes delivery hints: the nodes that must be woken because their clients are affected by a request.
//!
//! Only messages and read markers wake a subset of the nodes. Any other request wakes all nodes, and a woken
//! node reads all shards. A client that joins, signs in or resumes therefore sees everything that was
//! acknowledged earlier.

use chat_state::{
    command::{ChannelCommand, Command, DirectoryCommand, Target},
    entry::Request,
    hint::Hint,
    ids::UserId,
};

use crate::{replicas::Replicas, worker::Worker};

/// Maximum number of recipients whose nodes are looked up. More recipients span nearly all nodes, so the
/// lookup would not pay off.
const MAX_HINTED_RECIPIENTS: usize = 16;

impl Worker {
    /// Returns the nodes to wake for `requests`: this node, and every node known to serve a recipient.
    pub fn hint_for(&self, requests: &[Request]) -> Hint {
        let Some(own) = self.incarnation else { return Hint::All };
        let mut hint = Hint::Nodes(vec![own]);
        let nodes = self.replicas.directory().nodes().count();
        if nodes == 1 {
            return hint;
        }
        for request in requests {
            let is_known = self.replicas.add_recipient_nodes(request, &mut hint).is_some();
            if !is_known || !matches!(&hint, Hint::Nodes(named) if named.len() < nodes) {
                return Hint::All;
            }
        }
        hint
    }
}

impl Replicas {
    /// Adds the nodes that serve the request's recipients to `hint`. Returns `None` if all nodes must be
    /// woken.
    fn add_recipient_nodes(&self, request: &Request, hint: &mut Hint) -> Option<()> {
        let sender = request.origin?.user;
        match &request.command {
            Command::Channel(ChannelCommand::Message { target: Target::Channel { channel, .. }, .. }) => {
                let members = &self.shard(channel.shard).channel(*channel)?.members;
                self.add_user_nodes(members.keys().copied(), hint)
            }
            Command::Channel(ChannelCommand::Message { target: Target::User { user }, .. }) => {
                self.add_account_nodes(sender, hint)?;
                self.add_account_nodes(*user, hint)
            }
            Command::Directory(DirectoryCommand::MarkRead { .. }) => self.add_account_nodes(sender, hint),
            _ => None,
        }
    }

    /// Adds the nodes that serve `user` or any other user of the same account to `hint`.
    ///
    /// All users of an account can request its direct messages and read markers. Returns `None` if there are
    /// too many users.
    fn add_account_nodes(&self, user: UserId, hint: &mut Hint) -> Option<()> {
        if let Some(account) = self.directory().account_of(user) {
            self.add_user_nodes(self.directory().users_of_account(&account.name).into_iter(), hint)?;
        }
        self.add_user_nodes([user].into_iter(), hint)
    }

    fn add_user_nodes(&self, users: impl ExactSizeIterator<Item = UserId>, hint: &mut Hint) -> Option<()> {
        if users.len() > MAX_HINTED_RECIPIENTS {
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
