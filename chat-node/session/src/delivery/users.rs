//! Handles directory shard events about a user: nick, away status, real name and modes.

use std::sync::Arc;

use chat_protocol::{LineWriter, numeric};
use chat_state::{
    command::{Command, DirectoryCommand, ProviderCommand},
    entry::Proposal,
    event::{Event, EventKind},
    ids::ShardId,
};

use crate::{connection::pending_commands::ReplyTarget, lines::Body, worker::Worker};

impl Worker {
    pub(super) fn handle_user_event(
        &mut self,
        shard: ShardId,
        proposal: &Proposal,
        event: &Arc<Event>,
        requester: Option<ReplyTarget>,
    ) {
        match &event.kind {
            EventKind::NickChanged { user, prefix, nick } => {
                let receivers = self.presence_recipients(*user);
                self.send_to_all(shard, event, &receivers, requester, &Body::Nick { prefix, nick });
            }
            EventKind::AwayChanged { user, prefix, message } => {
                let body = Body::Away { prefix, message: message.as_deref() };
                self.away_changed(requester, proposal);
                // The requester gets the numeric instead.
                let receivers = self.user_change_recipients(*user);
                self.broadcast(shard, event, &receivers, requester.map(|requester| requester.id), &body);
            }
            EventKind::Noted => self.away_changed(requester, proposal),
            EventKind::RealNameChanged { user, prefix, real_name } => {
                let receivers = self.user_change_recipients(*user);
                self.send_to_all(shard, event, &receivers, requester, &Body::SetName { prefix, real_name });
            }
            EventKind::UserModesChanged { user, modes } => {
                if modes.invisible {
                    self.invisible.insert(*user);
                } else {
                    self.invisible.remove(user);
                }
                self.user_modes_changed(requester, proposal);
            }
            EventKind::ServerOperatorChanged { user, is_operator } => {
                if let Command::Directory(DirectoryCommand::Provider(
                    ProviderCommand::RevokeServerOperator { .. },
                )) = proposal.command
                {
                    for id in self.connections.of_user(*user).to_vec() {
                        self.send_user_modes(ReplyTarget::for_recipient(id, None), "-o");
                    }
                }
                if let Some(requester) = requester {
                    if *is_operator {
                        self.reply_to(requester).send_numeric(numeric::RPL_YOUREOPER, &[]);
                    }
                    self.send_user_modes(requester, if *is_operator { "+o" } else { "-o" });
                }
            }
            _ => {}
        }
    }

    fn away_changed(&mut self, requester: Option<ReplyTarget>, proposal: &Proposal) {
        let (Some(requester), Command::Directory(DirectoryCommand::Away { message })) =
            (requester, &proposal.command)
        else {
            return;
        };
        if message.is_some() {
            self.reply_to(requester).send_numeric(numeric::RPL_NOWAWAY, &[]);
        } else {
            self.reply_to(requester).send_numeric(numeric::RPL_UNAWAY, &[]);
        }
    }

    fn user_modes_changed(&mut self, requester: Option<ReplyTarget>, proposal: &Proposal) {
        let (Some(requester), Command::Directory(DirectoryCommand::UserModes { set, clear })) =
            (requester, &proposal.command)
        else {
            return;
        };
        let mut text = String::new();
        for (sign, modes) in [('+', set), ('-', clear)] {
            let letters: String = [(modes.bot, 'B'), (modes.invisible, 'i')]
                .into_iter()
                .filter_map(|(on, letter)| on.then_some(letter))
                .collect();
            if !letters.is_empty() {
                text.push(sign);
                text.push_str(&letters);
            }
        }
        self.send_user_modes(requester, &text);
    }

    /// Sends a MODE line that notifies a client of changes to its user modes.
    pub(crate) fn send_user_modes(&mut self, target: ReplyTarget, changes: &str) {
        let nick = self.client_name(target.id);
        self.reply_to(target).reply(|_, out| {
            LineWriter::begin(out).command(&nick, "MODE").param(&nick).trailing(changes);
        });
    }
}
