//! The row "a message" of the table "Change".

use super::{
    Expected, Model,
    read::{Message, Side},
};
use crate::rights::steps::{Device, Name, Rank, is_channel};

impl Model {
    /// "Its author, while it can read the message; in a channel also half-operators and above."
    pub(super) fn redact(&mut self, device: Device, target: Name, later: usize) -> Option<Expected> {
        let (visit, number) = (self.sessions[&device].visit, self.messages.len().checked_sub(later + 1)?);
        let (from, original) = (self.side(visit), &self.messages[number]);
        // Open: how far the earlier visits of an account are known; which of several ended conversations a nick finds.
        (!original.predates_upgrade && self.ended_under(device, target).is_empty()).then_some(())?;
        let members = self.channels.get(target).map(|channel| &channel.members);
        let rank = members.and_then(|members| *members.get(&visit)?);
        let is_readable = self.history(device, target).is_some_and(|history| history.contains(&number));
        if !is_readable || (original.from.person != from.person && rank < Some(Rank::HalfOp)) {
            return Some(Expected::Redacted(number, Vec::new()));
        }
        let to = original.to.map(|Side { person, .. }| {
            let nicks = self.nicks_of(person);
            let nick =
                if nicks.contains(&target) { target } else { nicks.first().copied().unwrap_or(target) };
            Side { person, nick, original: person }
        });
        // The clients of a deleted account stay as guests, and still show the message.
        let former = original.addressed.filter(|_| to.is_some_and(|to| self.nicks_of(to.person).is_empty()));
        let told = self.devices(|session| {
            let person = self.visits[&session.visit].person;
            let is_reader = match members {
                Some(members) => members.contains_key(&session.visit),
                None => to.into_iter().chain([from]).any(|side| side.person == person),
            };
            session.is_connected && (is_reader || former == Some(session.visit))
        });
        self.messages[number].is_redacted = true;
        if is_channel(target) {
            self.channels.get_mut(target)?.history.push(self.messages.len());
        }
        self.messages.push(Message::generated(from, to));
        Some(Expected::Redacted(number, told))
    }
}
