//! The table "Change".

use std::collections::BTreeSet;

use super::{Conversation, Expected, Model, Person, people::Ending, read::Message};
use crate::rights::steps::{Device, Rank};

impl Model {
    /// "The account's other clients are disconnected, cannot resume, and must sign in again."
    pub(super) fn sign_out(&mut self, account: Person, except: Option<Device>) {
        for device in self.devices(|session| self.visits[&session.visit].person == account) {
            if Some(device) != except {
                self.end_session(device, Ending::Disconnected);
            }
        }
    }

    /// Messages from before the upgrade name only a visit. Open: whether that visit reads them once its account is
    /// gone, and whether others then find them under the nick of a later visit.
    pub(super) fn droppable(&self, person: Person) -> Option<Person> {
        let account = &self.accounts[&self.registered(person)?];
        let sides = self.messages.iter().filter_map(|message| Some([message.from, message.to?])).flatten();
        let nicks: BTreeSet<_> = sides.filter(|side| side.person == person).map(|side| side.nick).collect();
        let is_open = (account.spans_upgrade && !self.nicks_of(person).is_empty())
            || (account.predates_upgrade && nicks.len() > 1);
        (!is_open).then_some(person)
    }

    /// "The account ends with its rights and registrations. Its clients stay as the guests that they were before
    /// signing in. What it wrote stays."
    pub(super) fn drop_account(&mut self, account: Person) {
        self.accounts.remove(&account);
        for (number, visit) in self.visits.iter_mut().filter(|(_, visit)| visit.person == account) {
            // A resume may repeat what the client could read until now.
            for message in self.messages.iter_mut().filter(|message| message.other_than(account).is_some()) {
                message.delivered_to.insert(*number);
            }
            visit.person = visit.guest;
            let sides = self.messages.iter_mut().flat_map(Message::sides);
            sides.filter(|side| side.original == visit.guest).for_each(|side| side.person = visit.guest);
        }
        for channel in self.channels.values_mut() {
            channel.invitations.remove(&account);
            if channel.access.remove(&account) == Some(Rank::Founder) {
                channel.access.clear();
            }
        }
        self.end_empty_channels();
    }

    /// "The same, and all its messages are erased, from every visit: from history, from resumes and from open pages."
    pub(super) fn drop_everything(&mut self, account: Person) -> Expected {
        let written: Vec<bool> = self.messages.iter().map(|message| message.from.person == account).collect();
        let own = self.devices(|session| self.visits[&session.visit].person == account);
        self.drop_account(account);
        let mut open_pages = BTreeSet::new();
        for device in self.devices(|session| session.is_connected) {
            for name in self.channels.keys() {
                let history = self.channel_history(device, name).unwrap_or_default();
                if history.iter().any(|number| written[*number]) {
                    open_pages.insert((device, Conversation::Channel(name)));
                }
            }
            let reader = self.visit_of(device).person;
            let mut of_account = self.messages.iter().filter(|message| message.from.person == account);
            if !own.contains(&device) && of_account.any(|message| message.other_than(reader).is_some()) {
                open_pages.insert((device, Conversation::between(account, reader)));
            }
        }
        for (message, is_written) in self.messages.iter_mut().zip(written) {
            message.is_erased |= is_written;
        }
        Expected::Erased(open_pages)
    }
}
