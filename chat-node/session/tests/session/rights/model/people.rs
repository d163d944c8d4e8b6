//! Who is who: devices, visits, nicks, and guests who become accounts.

use super::{Account, Expected, Model, Person, Session, Visit, VisitNumber};
use crate::rights::steps::{Device, MANAGED, Name};

/// How a visit ends.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Ending {
    Goodbye,
    Disconnected,
}

impl Model {
    pub(crate) fn account_named(&self, name: &str) -> Option<Person> {
        self.accounts.iter().find(|(_, account)| account.name == name).map(|(person, _)| *person)
    }

    pub(crate) fn holder_of(&self, nick: &str) -> Option<VisitNumber> {
        self.visits.iter().find(|(_, visit)| visit.nick == nick).map(|(number, _)| *number)
    }

    pub(crate) fn visit_of(&self, device: Device) -> Visit {
        self.visits[&self.sessions[&device].visit]
    }

    /// `None` for a guest.
    pub(crate) fn account_name(&self, person: Person) -> Option<Name> {
        self.accounts.get(&person).map(|account| account.name)
    }

    pub(crate) fn devices(&self, is_wanted: impl Fn(&Session) -> bool) -> Vec<Device> {
        self.sessions.iter().filter(|(_, session)| is_wanted(session)).map(|(device, _)| *device).collect()
    }

    /// The person, if it is an account that its owner can change.
    pub(super) fn registered(&self, person: Person) -> Option<Person> {
        self.account_name(person).filter(|name| *name != MANAGED).map(|_| person)
    }

    pub(super) fn nicks_of(&self, person: Person) -> Vec<Name> {
        self.visits.values().filter(|visit| visit.person == person).map(|visit| visit.nick).collect()
    }

    pub(super) fn connect(&mut self, device: Device, nick: Name, name: Option<Name>) -> Option<Expected> {
        let account = match name {
            Some(name) => Some(self.account_named(name)?),
            None => None,
        };
        if self.account_named(nick).is_some_and(|owner| Some(owner) != account) {
            return None;
        }
        let visit = match self.holder_of(nick) {
            // Clients that sign in with the same nick share it.
            Some(visit) => (Some(self.visits[&visit].person) == account).then_some(visit)?,
            None => {
                let visit = VisitNumber(self.next_number());
                let guest = Person(self.next_number());
                let person = account.unwrap_or(guest);
                self.visits.insert(visit, Visit { person, guest, nick });
                self.accounts.entry(person).and_modify(|account| account.visits += 1);
                visit
            }
        };
        self.sessions.insert(device, Session { visit, is_connected: true, due: Vec::new() });
        Some(if account.is_some() { Expected::SignedIn } else { Expected::NotSignedIn })
    }

    pub(super) fn change_nick(&mut self, visit: VisitNumber, nick: Name) -> Option<()> {
        let owner = self.account_named(nick);
        let is_own = owner == Some(self.visits[&visit].person);
        match self.holder_of(nick) {
            // The owner takes the nick back from its other visit.
            Some(holder) if is_own && holder != visit => self.end_visit(holder, Ending::Disconnected),
            None if is_own || owner.is_none() => {}
            _ => return None,
        }
        self.visits.get_mut(&visit)?.nick = nick;
        Some(())
    }

    pub(super) fn register(&mut self, visit: VisitNumber) -> Option<Expected> {
        let Visit { person, nick, .. } = self.visits[&visit];
        if self.accounts.contains_key(&person) {
            return (!self.awaits_upgrade).then_some(Expected::NotSignedIn);
        }
        self.may_sign_in(visit)?;
        let account = Person(self.next_number());
        self.accounts.insert(account, Account { name: nick, ..Account::default() });
        self.sign_in(visit, nick)
    }

    /// "A guest who signs in or registers becomes that account, with the conversations of that visit. To use another
    /// account, connect again."
    pub(super) fn sign_in(&mut self, visit: VisitNumber, name: Name) -> Option<Expected> {
        let (person, account) = (self.visits[&visit].person, self.account_named(name)?);
        if !self.accounts.contains_key(&person) {
            self.may_sign_in(visit)?;
            self.visits.get_mut(&visit)?.person = account;
            self.hand_over_messages(person, account);
            self.hand_over_channels(visit, account);
        } else if person != account {
            return Some(Expected::NotSignedIn);
        }
        for channel in self.channels.values_mut() {
            channel.claim_rank(visit, account);
        }
        Some(Expected::SignedIn)
    }

    pub(super) fn quit(&mut self, device: Device) {
        self.end_session(device, Ending::Goodbye);
    }

    pub(super) fn lose_connections(&mut self) {
        for session in self.sessions.values_mut() {
            session.is_connected = false;
        }
    }

    pub(super) fn pass_resume_window(&mut self) {
        for channel in self.channels.values_mut() {
            channel.awaits_return = false;
        }
        self.end_empty_channels();
        for device in self.devices(|session| !session.is_connected) {
            self.end_session(device, Ending::Disconnected);
        }
    }

    pub(super) fn end_session(&mut self, device: Device, ending: Ending) {
        let visit = self.sessions.remove(&device).expect("the device has a session").visit;
        if self.devices(|session| session.visit == visit).is_empty() {
            self.end_visit(visit, ending);
        }
    }

    /// "`QUIT` and a lost connection end none" of the rights.
    fn end_visit(&mut self, visit: VisitNumber, ending: Ending) {
        let Visit { person, guest, nick } = self.visits.remove(&visit).expect("the visit goes on");
        self.sessions.retain(|_, session| session.visit != visit);
        self.hand_over_preferences(guest, person);
        if person == guest {
            self.departed.insert(person, nick);
        } else if self.nicks_of(person).is_empty() {
            self.accounts.entry(person).and_modify(|account| account.spans_upgrade = false);
        }
        for channel in self.channels.values_mut() {
            if channel.members.remove(&visit).is_some() && channel.members.is_empty() {
                channel.awaits_return = ending == Ending::Disconnected;
            }
            channel.invitations.remove(&guest);
        }
        self.end_empty_channels();
    }
}
