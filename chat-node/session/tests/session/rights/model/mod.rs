//! The rules of `docs/rights.md`, with nothing of the product in them.
//!
//! - `enter.rs`, `read.rs`, `change.rs`: the three tables.
//! - `redact.rs`: the deletion of one message. `peace.rs`: who may write to a person.
//! - `people.rs`: who is who, from a connection to the end of a visit.
//! - `moderate.rs`: what members do to a channel.
//!
//! A function that returns `None` has changed nothing: the step is impossible, or the rules leave its effect open.

mod change;
mod enter;
mod moderate;
mod peace;
mod people;
mod read;
mod redact;

use std::collections::{BTreeMap, BTreeSet};

use self::{enter::Channel, peace::Preferences, read::Message};
pub(crate) use self::{
    enter::{Obstacle, Right},
    read::{Conversation, MessageNumber},
};
use crate::rights::steps::{Action, DECLARED, Device, Form, MANAGED, Name, Rank, Step};

/// An account, or a guest for one visit. No number is used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Person(usize);

/// The stay of a person under one nick at a time, on one device or several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VisitNumber(usize);

#[derive(Default)]
pub(crate) struct Model {
    /// Whether the room is still below the feature level that has the rules.
    pub(crate) awaits_upgrade: bool,
    pub(crate) accounts: BTreeMap<Person, Account>,
    pub(crate) visits: BTreeMap<VisitNumber, Visit>,
    pub(crate) sessions: BTreeMap<Device, Session>,
    pub(crate) channels: BTreeMap<Name, Channel>,
    /// The last nicks of guests who have left.
    departed: BTreeMap<Person, Name>,
    messages: Vec<Message>,
    preferences: BTreeMap<Person, Preferences>,
    /// Numbers everything, and so also tells what is older.
    counter: usize,
}

#[derive(Default)]
pub(crate) struct Account {
    pub(crate) name: Name,
    /// What the web client joins again.
    pub(crate) channels: BTreeSet<Name>,
    /// Joined before the upgrade, when nobody kept that list.
    pub(crate) earlier_channels: BTreeSet<Name>,
    predates_upgrade: bool,
    /// Its present or next visit may have begun before the upgrade, and so have messages of its own.
    spans_upgrade: bool,
    pub(crate) visits: usize,
}

#[derive(Clone, Copy)]
pub(crate) struct Visit {
    pub(crate) person: Person,
    /// Who it is without an account.
    guest: Person,
    pub(crate) nick: Name,
}

pub(crate) struct Session {
    pub(crate) visit: VisitNumber,
    pub(crate) is_connected: bool,
    /// Messages that the client must be sent, at once or when it resumes.
    pub(crate) due: Vec<MessageNumber>,
}

/// What the client that takes a step must see of it.
#[derive(Debug)]
pub(crate) enum Expected {
    /// The effect shows in later steps.
    Nothing,
    SignedIn,
    NotSignedIn,
    /// With the rights without which it would have been refused.
    Joined(Vec<Right>),
    /// For any of these reasons.
    NotJoined(Vec<Obstacle>),
    /// Without a conversation, the message is refused.
    Said(MessageNumber, Form, Option<Conversation>),
    /// With the clients that must be told. Without any, the deletion is refused.
    Redacted(MessageNumber, Vec<Device>),
    /// Who must be told, and of which conversation.
    Erased(BTreeSet<(Device, Conversation)>),
}

impl Model {
    pub(crate) fn new(awaits_upgrade: bool) -> Self {
        let mut model = Self { awaits_upgrade, ..Self::default() };
        let managed = Person(model.next_number());
        model.accounts.insert(managed, Account { name: MANAGED, ..Account::default() });
        let access = BTreeMap::from([(managed, Rank::Op)]);
        model.channels.insert(DECLARED, Channel { access, ..Channel::default() });
        model
    }

    pub(crate) fn apply(&mut self, step: Step) -> Option<Expected> {
        if self.awaits_upgrade && !is_same_before_upgrade(step) {
            return None;
        }
        match step {
            Step::Connect { device, nick, account } => return self.connect(device, nick, account),
            Step::By(device, action) => return self.act(device, action),
            Step::Resume(device) => {
                self.sessions.get_mut(&device).filter(|session| !session.is_connected)?.is_connected = true;
            }
            Step::ResetPassword(name) => self.sign_out(self.account_named(name)?, None),
            Step::DropAccount(name) => self.drop_account(self.droppable(self.account_named(name)?)?),
            Step::ResumeWindowPasses => self.pass_resume_window(),
            Step::Restart | Step::FailOver => self.lose_connections(),
            Step::Upgrade => {
                self.awaits_upgrade.then_some(())?;
                self.awaits_upgrade = false;
                self.lose_connections();
                for account in self.accounts.values_mut() {
                    account.earlier_channels = std::mem::take(&mut account.channels);
                    (account.predates_upgrade, account.spans_upgrade) = (true, true);
                }
            }
        }
        Some(Expected::Nothing)
    }

    fn act(&mut self, device: Device, action: Action) -> Option<Expected> {
        let visit = self.sessions.get(&device).filter(|session| session.is_connected)?.visit;
        let person = self.visits[&visit].person;
        match action {
            Action::Quit => self.quit(device),
            Action::LoseConnection => self.sessions.get_mut(&device)?.is_connected = false,
            Action::Nick(nick) => self.change_nick(visit, nick)?,
            Action::Register => return self.register(visit),
            Action::Identify(name) | Action::Authenticate(name) => return self.sign_in(visit, name),
            Action::ChangePassword | Action::RemoveCertificate => {
                self.sign_out(self.registered(person)?, Some(device));
            }
            Action::Drop => self.drop_account(self.droppable(person)?),
            Action::DropEverything => return Some(self.drop_everything(self.droppable(person)?)),
            Action::DropEverythingAndFailOver => {
                self.drop_everything(self.droppable(person)?);
                self.lose_connections();
            }
            Action::Say(target) => return self.say(visit, target),
            Action::Redact(target, later) => return self.redact(device, target, later),
            Action::Prefer(preference, is_set) => self.prefer(visit, preference, is_set)?,
            Action::Join(name, key) => return self.join(visit, name, key),
            Action::Part(name) => self.part(visit, name)?,
            Action::Moderate(name, moderation) => self.moderate(visit, name, moderation)?,
        }
        Some(Expected::Nothing)
    }

    fn next_number(&mut self) -> usize {
        self.counter += 1;
        self.counter
    }
}

/// Whether an earlier feature level stores enough of the step for the rules to hold after the upgrade.
fn is_same_before_upgrade(step: Step) -> bool {
    use crate::rights::steps::Moderation::{Access, Register};
    match step {
        Step::By(_, action) => matches!(
            action,
            Action::Quit
                | Action::LoseConnection
                | Action::Say(_)
                | Action::Register
                | Action::Join(..)
                | Action::Part(_)
                | Action::Moderate(_, Register | Access(..))
        ),
        Step::ResetPassword(_) | Step::DropAccount(_) => false,
        _ => true,
    }
}
