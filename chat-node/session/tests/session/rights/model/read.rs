//! The table "Read", and the messages that it is about.

use std::collections::{BTreeMap, BTreeSet};

use super::{Expected, Model, Person, Visit, VisitNumber};
use crate::rights::steps::{Device, Form, Name, is_channel};

/// Messages are numbered in the order in which they were written.
pub(crate) type MessageNumber = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Conversation {
    Channel(Name),
    /// The lower number first.
    Direct(Person, Person),
}

pub(super) struct Message {
    pub(super) from: Side,
    pub(super) to: Option<Side>,
    pub(super) delivered_to: BTreeSet<VisitNumber>,
    /// The visit to whose nick a direct message was written.
    pub(super) addressed: Option<VisitNumber>,
    pub(super) form: Form,
    /// With its account.
    pub(super) is_erased: bool,
    pub(super) is_redacted: bool,
    pub(super) predates_upgrade: bool,
}

/// The sender or the recipient of a message.
#[derive(Clone, Copy)]
pub(super) struct Side {
    pub(super) person: Person,
    pub(super) nick: Name,
    /// The person at that time: a guest may have become an account since.
    pub(super) original: Person,
}

impl Message {
    pub(super) fn generated(from: Side, to: Option<Side>) -> Self {
        Self {
            from,
            to,
            form: Form::Generated,
            delivered_to: BTreeSet::new(),
            addressed: None,
            is_erased: false,
            is_redacted: false,
            predates_upgrade: false,
        }
    }

    pub(super) fn sides(&mut self) -> impl Iterator<Item = &mut Side> {
        self.to.iter_mut().chain([&mut self.from])
    }

    /// The other side, if this is a direct message of the person.
    pub(super) fn other_than(&self, person: Person) -> Option<Side> {
        let to = self.to.filter(|_| !self.is_erased)?;
        if self.from.person == person { Some(to) } else { (to.person == person).then_some(self.from) }
    }
}

impl Model {
    /// What a client reads under the name of a channel or a nick. `None` if it may not ask.
    pub(crate) fn history(&self, device: Device, target: Name) -> Option<Vec<MessageNumber>> {
        if is_channel(target) {
            self.channel_history(device, target)
        } else {
            Some(self.direct_history(device, target))
        }
    }

    /// "A search finds the texts that the person may read."
    pub(crate) fn searchable(&self, device: Device) -> BTreeSet<MessageNumber> {
        let channels = self.channels.keys().filter_map(|name| self.channel_history(device, name));
        let people = self.direct_conversations(device).into_values().map(|(_, numbers)| numbers);
        channels.chain(people).flatten().filter(|number| self.is_text(*number)).collect()
    }

    fn is_shown(&self, number: MessageNumber) -> bool {
        !self.is_erased(number) && self.messages[number].form != Form::Generated
    }

    pub(crate) fn is_text(&self, number: MessageNumber) -> bool {
        self.is_shown(number) && self.messages[number].form != Form::Reaction
    }

    pub(crate) fn message_count(&self) -> usize {
        self.messages.len()
    }

    /// "Its members, also what is older than their join." `None` for others.
    pub(crate) fn channel_history(&self, device: Device, name: &str) -> Option<Vec<MessageNumber>> {
        let channel = self.channels.get(name)?;
        channel.members.get(&self.sessions[&device].visit)?;
        Some(channel.history.iter().copied().filter(|number| self.is_shown(*number)).collect())
    }

    /// "Both persons": all conversations with those whom the nick names.
    fn direct_history(&self, device: Device, nick: Name) -> Vec<MessageNumber> {
        let owner = self.account_named(nick);
        let mut numbers: Vec<MessageNumber> = (self.direct_conversations(device).into_iter())
            .filter(|(other, (last_nick, _))| {
                Some(*other) == owner || self.listed_under(*other, last_nick).contains(&nick)
            })
            .flat_map(|(_, (_, numbers))| numbers)
            .filter(|number| self.is_shown(*number))
            .collect();
        numbers.sort_unstable();
        numbers
    }

    /// A nick that names nobody any more may find one of the reader's conversations that ended under it.
    pub(crate) fn ended_under(&self, device: Device, nick: Name) -> Vec<Vec<MessageNumber>> {
        if self.holder_of(nick).is_some() || !self.direct_history(device, nick).is_empty() {
            return Vec::new();
        }
        let has_ended = |(other, (_, numbers)): &(Person, (Name, Vec<MessageNumber>))| {
            let last = &self.messages[numbers[numbers.len() - 1]];
            last.to.iter().chain([&last.from]).any(|side| side.person == *other && side.nick == nick)
        };
        let ended = self.direct_conversations(device).into_iter().filter(has_ended);
        ended.map(|(_, (_, all))| all.into_iter().filter(|number| self.is_shown(*number)).collect()).collect()
    }

    /// For each conversation that has had messages, the names under one of which it is listed, and whether it must be: it
    /// has a text.
    pub(crate) fn targets(&self, device: Device) -> Vec<(Vec<Name>, bool)> {
        let has_text = |numbers: &[MessageNumber]| numbers.iter().any(|number| self.is_text(*number));
        let channels = self.channels.iter().filter(|(name, channel)| {
            self.channel_history(device, name).is_some()
                && channel.history.iter().any(|number| !self.messages[*number].is_erased)
        });
        let channels = channels.map(|(name, channel)| (vec![*name], has_text(&channel.history)));
        let people = self.direct_conversations(device).into_iter();
        channels
            .chain(
                people.map(|(other, (last_nick, all))| (self.listed_under(other, last_nick), has_text(&all))),
            )
            .collect()
    }

    /// "The other person's present nick, the name of an absent account, or the last nick of a guest who has left."
    /// A deleted account has only its nick in the last message.
    fn listed_under(&self, person: Person, in_last_message: Name) -> Vec<Name> {
        let present = self.nicks_of(person);
        if !present.is_empty() {
            return present;
        }
        vec![self.account_name(person).or(self.departed.get(&person).copied()).unwrap_or(in_last_message)]
    }

    /// By the other person, with its nick in the last message.
    fn direct_conversations(&self, device: Device) -> BTreeMap<Person, (Name, Vec<MessageNumber>)> {
        let reader = self.visit_of(device).person;
        let mut conversations = BTreeMap::<Person, (Name, Vec<MessageNumber>)>::new();
        for (number, message) in self.messages.iter().enumerate() {
            if let Some(other) = message.other_than(reader) {
                let (nick, numbers) = conversations.entry(other.person).or_default();
                *nick = other.nick;
                numbers.push(number);
            }
        }
        conversations
    }

    /// Whether the client may get the message without asking: at once, when it resumes, or when it signs in.
    pub(crate) fn may_be_sent(&self, device: Device, number: MessageNumber) -> bool {
        let message = &self.messages[number];
        message.delivered_to.contains(&self.sessions[&device].visit)
            || message.other_than(self.visit_of(device).person).is_some()
    }

    pub(crate) fn is_erased(&self, number: MessageNumber) -> bool {
        self.messages[number].is_erased || self.messages[number].is_redacted
    }

    pub(super) fn say(&mut self, visit: VisitNumber, target: Name) -> Option<Expected> {
        let (from, number) = (self.side(visit), self.messages.len());
        let form = match number % 7 {
            2 if !self.awaits_upgrade => Form::Multiline,
            5 if !self.awaits_upgrade => Form::Reaction,
            _ => Form::Line,
        };
        let mut message =
            Message { form, predates_upgrade: self.awaits_upgrade, ..Message::generated(from, None) };
        let mut conversation = None;
        if is_channel(target) {
            let channel = self.channels.get_mut(target)?;
            let may_speak = |rank: &&Option<_>| {
                rank.is_some() || !channel.only_accounts_speak || self.accounts.contains_key(&from.person)
            };
            if let Some(rank) = channel.members.get(&visit).filter(may_speak) {
                // Whom a ban silences is no part of these rules.
                (rank.is_some() || channel.bans.is_empty()).then_some(())?;
                channel.history.push(number);
                message.delivered_to.extend(channel.members.keys());
                conversation = Some(Conversation::Channel(target));
            }
        } else {
            let holder = self.holder_of(target);
            let to = match holder {
                Some(holder) => self.side(holder),
                None => {
                    let person = self.account_named(target)?;
                    Side { person, nick: target, original: person }
                }
            };
            if self.may_write_to(visit, to.person, holder)? {
                (message.to, message.addressed) = (Some(to), holder);
                message.delivered_to.extend(holder.into_iter().chain([visit]));
                conversation = Some(Conversation::between(from.person, to.person));
            }
        }
        for session in self.sessions.values_mut() {
            session.due.extend(message.delivered_to.contains(&session.visit).then_some(number));
        }
        self.messages.push(message);
        Some(Expected::Said(number, form, conversation))
    }

    pub(super) fn side(&self, visit: VisitNumber) -> Side {
        let Visit { person, nick, .. } = self.visits[&visit];
        Side { person, nick, original: person }
    }

    pub(super) fn hand_over_messages(&mut self, guest: Person, account: Person) {
        for side in self.messages.iter_mut().flat_map(Message::sides).filter(|side| side.person == guest) {
            side.person = account;
        }
    }
}

impl Conversation {
    pub(super) fn between(one: Person, other: Person) -> Self {
        Self::Direct(one.min(other), one.max(other))
    }
}
