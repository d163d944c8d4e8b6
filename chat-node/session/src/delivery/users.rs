//! Events of the directory about a user: nick, away status, real name, modes and read markers.

use std::sync::Arc;

use chat_protocol::{LineWriter, Source, numeric};
use chat_state::{
    command::{Command, DirectoryCommand, ProviderCommand},
    entry::Proposal,
    event::{Event, EventKind},
    ids::ShardId,
};

use crate::{connection::pending::Asker, lines::Body, worker::Worker};

impl Worker {
    pub(super) fn handle_user_event(
        &mut self,
        shard: ShardId,
        proposal: &Proposal,
        event: &Arc<Event>,
        own: Option<Asker>,
    ) {
        match &event.kind {
            EventKind::NickChanged { user, prefix, nick } => {
                let receivers = self.told_in_all_channels(*user);
                self.send_to_all(shard, event, &receivers, own, &Body::Nick { prefix, nick });
            }
            EventKind::AwayChanged { user, prefix, message } => {
                let body = Body::Away { prefix, message: message.as_deref() };
                self.away_changed(own, proposal);
                // The requester gets the numeric instead.
                let receivers = self.told_of_details(*user);
                self.broadcast(shard, event, &receivers, own.map(|own| own.id), &body);
            }
            EventKind::Noted => self.away_changed(own, proposal),
            EventKind::RealNameChanged { user, prefix, real_name } => {
                let receivers = self.told_of_details(*user);
                self.send_to_all(shard, event, &receivers, own, &Body::SetName { prefix, real_name });
            }
            EventKind::UserModesChanged { user, modes } => {
                if modes.invisible {
                    self.invisible.insert(*user);
                } else {
                    self.invisible.remove(user);
                }
                self.user_modes_changed(own, proposal);
            }
            EventKind::ServerOperatorChanged { user, is_operator } => {
                if let Command::Directory(DirectoryCommand::Provider(ProviderCommand::EndServerOperator {
                    ..
                })) = proposal.command
                {
                    let told = self.connections.of_user(*user).to_vec();
                    told.into_iter().for_each(|id| self.send_user_modes(Asker::among(id, None), "-o"));
                }
                if let Some(own) = own {
                    if *is_operator {
                        self.answer(own).numeric(numeric::RPL_YOUREOPER, &[]);
                    }
                    self.send_user_modes(own, if *is_operator { "+o" } else { "-o" });
                }
            }
            EventKind::ReadMarked { user, target } => self.read_marked(*user, target, own),
            _ => {}
        }
    }

    fn away_changed(&mut self, own: Option<Asker>, proposal: &Proposal) {
        let (Some(own), Command::Directory(DirectoryCommand::Away { message })) = (own, &proposal.command)
        else {
            return;
        };
        if message.is_some() {
            self.answer(own).numeric(numeric::RPL_NOWAWAY, &[]);
        } else {
            self.answer(own).numeric(numeric::RPL_UNAWAY, &[]);
        }
    }

    fn user_modes_changed(&mut self, own: Option<Asker>, proposal: &Proposal) {
        let (Some(own), Command::Directory(DirectoryCommand::UserModes { set, clear })) =
            (own, &proposal.command)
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
        self.send_user_modes(own, &text);
    }

    /// Tells a client that its own modes have changed.
    pub(crate) fn send_user_modes(&mut self, own: Asker, changes: &str) {
        let nick = self.client_name(own.id);
        self.answer(own).reply(|_, out| {
            LineWriter::begin(out).command(Source::Server(&nick), "MODE").param(&nick).trailing(changes);
        });
    }
}
