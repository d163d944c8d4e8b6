//! Generates short runs in which one account, the *subject*, gains rights, loses them, and tries to get them back.

use super::{Focus, StepGenerator};
use crate::rights::{
    model::{Channel, Model},
    steps::{
        Action, Change, DECLARED, Device, Group, Key, MANAGED, MANAGED_ACCOUNTS, Mask, Moderation, Name,
        PROVIDED, Proof, Rank, SHARED, Setting, SignIn, Step,
    },
};

const SELF_REGISTERED: Name = "ann";
const OTHER_NICKS: [Name; 4] = ["gus", "ida", "joe", "dan"];
const MAX_SESSIONS: usize = 6;
const ROUNDS: usize = 3;

type Scene = fn(&mut Story, &Model) -> Vec<Step>;

const ROUND: &[Scene] = &[
    Story::connect_moderator,
    Story::enter,
    Story::grant,
    Story::enter,
    Story::use_rights,
    Story::vary,
    Story::vary,
    Story::revoke,
    Story::connect_moderator,
    Story::talk,
    Story::resume,
    Story::try_to_enter,
    Story::try_to_enter,
    Story::vary,
    Story::restore,
    Story::resume,
    Story::try_to_enter,
];

/// A run in which the account [`MANAGED`] moderates one channel, and all other clients belong to the subject or to guests.
pub(crate) struct Story {
    pub(crate) channel: Name,
    subject: Name,
    generator: StepGenerator,
    /// The remaining scenes, in reverse order.
    scenes: Vec<Scene>,
    moderator: Device,
    /// The steps that would end the source of the latest grant.
    revocations: Vec<Step>,
    /// The step that undoes the latest revocation.
    restoration: Option<Step>,
}

impl Story {
    pub(crate) fn new(seed: u64) -> Self {
        let mut generator = StepGenerator::new(seed, Focus::Everything);
        let mut scenes: Vec<Scene> = ROUND.repeat(ROUNDS).into_iter().rev().collect();
        scenes.push(Self::set_up);
        Self {
            channel: generator.pick(&["#a", "#a", DECLARED]),
            subject: generator.pick(&[SELF_REGISTERED, MANAGED_ACCOUNTS[1], PROVIDED, PROVIDED]),
            moderator: generator.new_device(),
            generator,
            scenes,
            revocations: Vec::new(),
            restoration: None,
        }
    }

    pub(crate) fn next_scene(&mut self, model: &Model) -> Option<Vec<Step>> {
        self.scenes.pop().map(|scene| scene(self, model))
    }

    fn set_up(&mut self, _: &Model) -> Vec<Step> {
        let restriction = self.generator.pick(&[
            Moderation::InviteOnly(true),
            Moderation::InviteOnly(true),
            Moderation::Key(Some(Key(1))),
            Moderation::AccountsOnly(true),
        ]);
        let is_registering = self.subject == SELF_REGISTERED;
        self.some_of(&[
            (100, Step::connect(self.moderator, MANAGED, Some(MANAGED))),
            (100, Step::By(self.moderator, Action::JoinAndKeep(self.channel))),
            (90, self.moderate(restriction)),
            (50, self.moderate(Moderation::Secret(true))),
            (40, set(Setting::Required)),
            (if is_registering { 100 } else { 60 }, set(Setting::SharedPassword)),
            (if is_registering { 0 } else { 50 }, set(Setting::Allow)),
        ])
    }

    fn connect_moderator(&mut self, model: &Model) -> Vec<Step> {
        let connect = if model.sessions.contains_key(&self.moderator) {
            Step::Resume(self.moderator)
        } else {
            self.moderator = self.generator.new_device();
            Step::connect(self.moderator, MANAGED, Some(MANAGED))
        };
        vec![connect, self.join(self.moderator)]
    }

    /// Adds a device of the subject, with credentials that usually work.
    fn enter(&mut self, model: &Model) -> Vec<Step> {
        let group = self.generator.pick(&[Group::Staff, Group::Admins, Group::Admins, Group::Admins]);
        let proof = if self.subject == PROVIDED { Proof::NewToken(group) } else { Proof::Plain };
        let (mut steps, device) = self.sign_in(model, proof);
        let lacks_password = model.account_named(self.subject).is_none() && self.subject == PROVIDED;
        let actions = self.some_of(&[
            (if lacks_password { 60 } else { 0 }, Action::ChangePassword),
            (25, Action::AddCertificate),
            (25, Action::AlwaysOn(true)),
            (50, Action::SubscribeToPushes),
            (40, Action::Join(self.channel, None)),
        ]);
        steps.extend(actions.into_iter().map(|action| Step::By(device, action)));
        steps
    }

    /// Tries any credentials that the subject has ever had.
    fn try_to_enter(&mut self, model: &Model) -> Vec<Step> {
        let mut proofs = vec![
            Proof::Plain,
            Proof::Scram,
            Proof::Pass,
            Proof::NickServ,
            Proof::Certificate,
            Proof::PreviousPassword,
        ];
        proofs.extend(self.token_owners(model).into_iter().map(Proof::DeviceToken));
        proofs.extend(model.tokens.of_provider.keys().rev().take(4).copied().map(Proof::OldToken));
        if self.subject == PROVIDED {
            proofs.extend([Group::Staff, Group::Admins].map(Proof::NewToken));
        }
        let proof = self.generator.pick(&proofs);
        let (mut steps, device) = self.sign_in(model, proof);
        let oper = self.generator.pick(&[Action::Oper, Action::OperWithPassword(self.subject)]);
        steps.extend(self.some_of(&[
            (30, Step::By(device, oper)),
            (80, self.join(device)),
            (50, Step::By(device, Action::Quit)),
        ]));
        steps
    }

    /// Connects a new device, which signs in immediately or after entering as a guest.
    fn sign_in(&mut self, model: &Model, proof: Proof) -> (Vec<Step>, Device) {
        let (device, sign_in) = (self.generator.new_device(), SignIn(self.subject, proof));
        let is_new = model.account_named(self.subject).is_none();
        let mut leaving =
            model.devices(|session| is_new && Some(session.presence) == model.holder_of(self.subject));
        if model.sessions.len() >= MAX_SESSIONS {
            leaving.push(self.device(model));
        }
        let mut steps: Vec<_> =
            leaving.into_iter().flat_map(|old| [Step::Resume(old), Step::By(old, Action::Quit)]).collect();
        if is_new && self.subject == SELF_REGISTERED && proof == Proof::Plain {
            steps.extend([connect_guest(model, device, self.subject), Step::By(device, Action::Register)]);
        } else if proof == Proof::NickServ || (proof != Proof::Pass && self.generator.chance(30)) {
            steps.extend([
                connect_guest(model, device, free_nick(model)),
                Step::By(device, Action::SignIn(sign_in)),
            ]);
        } else {
            let nick = self.generator.pick(&[self.subject, self.subject, free_nick(model)]);
            steps.push(Step::Connect { device, nick, sign_in: Some(sign_in) });
        }
        (steps, device)
    }

    fn grant(&mut self, model: &Model) -> Vec<Step> {
        let (channel, subject) = (self.channel, self.subject);
        let kind_count = match subject {
            SELF_REGISTERED => 5,
            PROVIDED => 13,
            _ => 9,
        };
        let setting = match self.generator.below(kind_count) {
            0..5 => return self.grant_in_channel(model),
            5 | 6 => Setting::ServerOperator(subject),
            7 | 8 => Setting::ChannelOperator(channel, subject),
            9 | 10 => Setting::ServerOperatorRule,
            _ => Setting::ChannelOperatorRule(channel),
        };
        self.revocations = vec![Step::Administer(Change::Unset(setting))];
        if matches!(setting, Setting::ServerOperatorRule | Setting::ChannelOperatorRule(_)) {
            let demotion = self.present_claims(Group::Staff);
            self.revocations.extend([demotion, Step::ResumeWindowPasses]);
        }
        if matches!(setting, Setting::ChannelOperator(..) | Setting::ChannelOperatorRule(_)) {
            return vec![set(Setting::Declared(channel)), set(setting)];
        }
        let guest = self.generator.new_device();
        self.some_of(&[(100, set(setting)), (50, connect_guest(model, guest, free_nick(model)))])
    }

    fn grant_in_channel(&mut self, model: &Model) -> Vec<Step> {
        let (channel, account, nick) = (self.channel, self.subject, self.nick(model));
        let rank = self.generator.pick(&[Rank::Voice, Rank::HalfOp, Rank::Op, Rank::Op, Rank::Admin]);
        let (grant, revocation) = self.generator.pick(&[
            (Moderation::Invite(nick), Moderation::Kick(account)),
            (Moderation::Invite(account), Moderation::Ban(Mask::Account(account), true)),
            (Moderation::InviteException(account, true), Moderation::InviteException(account, false)),
            (Moderation::Access(account, Some(rank)), Moderation::Access(account, None)),
            (Moderation::Access(account, Some(Rank::Op)), Moderation::Access(account, Some(Rank::Voice))),
        ]);
        if !model.has(Setting::Declared(channel)) && self.generator.chance(15) {
            self.revocations = vec![Step::TransferChannel { channel, account: MANAGED }];
            return vec![Step::TransferChannel { channel, account }];
        }
        self.revocations = vec![self.moderate(revocation), self.moderate(Moderation::Kick(nick))];
        vec![self.moderate(grant)]
    }

    /// Lets the clients become server operators and join. Some then lose their connections or quit.
    fn use_rights(&mut self, model: &Model) -> Vec<Step> {
        let may_oper =
            model.has(Setting::ServerOperator(self.subject)) || model.has(Setting::ServerOperatorRule);
        let oper_percent = if may_oper { 70 } else { 0 };
        let mut steps = Vec::new();
        for device in self.devices(model) {
            let appointment = Moderation::Op(model.presence_of(device).nick, true);
            steps.extend(self.some_of(&[
                (oper_percent, Step::By(device, Action::Oper)),
                (oper_percent, Step::By(device, Action::OperWithPassword(self.subject))),
                (15, Step::By(device, Action::Join(self.channel, Some(Key(1))))),
                (90, self.join(device)),
                (oper_percent / 2, Step::By(device, Action::Moderate(self.channel, appointment))),
                (15, self.moderate(appointment)),
                (20, Step::By(device, Action::LoseConnection)),
                (25, Step::By(device, Action::Quit)),
            ]));
        }
        steps
    }

    /// Generates a step that could preserve a right beyond its source.
    fn vary(&mut self, model: &Model) -> Vec<Step> {
        let (device, nick) = (self.device(model), self.nick(model));
        let by = self.generator.pick(&[self.moderator, device]);
        let moderate = |moderation| Step::By(by, Action::Moderate(self.channel, moderation));
        match self.generator.below(20) {
            0 => vec![self.generator.pick(&[Step::Restart, Step::FailOver]), Step::Resume(self.moderator)],
            1 => [false, true].map(|is_set| moderate(Moderation::InviteOnly(is_set))).to_vec(),
            2 => vec![Step::By(device, Action::Nick(free_nick(model)))],
            3 => vec![Step::By(device, Action::Part(self.channel)), self.join(device)],
            4 => vec![Step::By(device, Action::Deoper)],
            5 => vec![moderate(Moderation::Op(nick, false))],
            6 => vec![moderate(Moderation::Archive)],
            7 => vec![moderate(Moderation::Kick(self.generator.pick(&[nick, MANAGED])))],
            8 => [Change::Lock(self.subject), Change::Unlock(self.subject)].map(Step::Administer).to_vec(),
            9 => vec![connect_guest(model, self.generator.new_device(), free_nick(model))],
            10 => vec![Step::By(device, Action::AlwaysOn(false))],
            11..14 if model.channels.values().any(Channel::is_archived) => {
                vec![moderate(Moderation::Reopen)]
            }
            _ => Vec::new(),
        }
    }

    fn revoke(&mut self, model: &Model) -> Vec<Step> {
        let candidates = if self.generator.chance(35) {
            self.revocations.clone()
        } else {
            self.account_revocations(model)
        };
        let step = self.generator.pick(&candidates);
        let Step::Administer(change) = step else { return vec![step] };
        let inverse = match change {
            Change::Set(setting) => Some(Change::Unset(setting)),
            Change::Unset(setting) => Some(Change::Set(setting)),
            Change::Lock(name) => Some(Change::Unlock(name)),
            Change::Suspend(name) => Some(Change::Unsuspend(name)),
            Change::BanAccount(name) => Some(Change::UnbanAccount(name)),
            _ => None,
        };
        self.restoration = inverse.map(Step::Administer);
        let device = self.device(model);
        let mut steps = match self.generator.below(6) {
            0 => vec![Step::AdministerAndRestart(change)],
            1 if model.sessions.contains_key(&device) => vec![
                Step::By(device, Action::Part(self.channel)),
                Step::AdministerDuringJoin(change, device, self.channel),
            ],
            _ => vec![step],
        };
        match change {
            Change::TakeOver(name) => {
                let owners = model.devices(|session| {
                    session.is_connected && Some(session.presence) == model.holder_of(name)
                });
                steps.splice(
                    ..0,
                    owners.first().map(|owner| Step::By(*owner, Action::Nick(free_nick(model)))),
                );
            }
            Change::Set(Setting::Allow) => steps.insert(0, self.present_claims(Group::Alumni)),
            Change::ReplaceSharedPassword => {
                let sign_in = Some(SignIn(SHARED, Proof::PreviousPassword));
                steps.push(Step::Connect {
                    device: self.generator.new_device(),
                    nick: free_nick(model),
                    sign_in,
                });
            }
            Change::Suspend(name) | Change::BanAccount(name) | Change::Lock(name) => {
                let changes =
                    self.some_of(&[(15, Change::ResetPassword(name)), (15, Change::DropAccount(name))]);
                steps.extend(changes.into_iter().map(Step::Administer));
            }
            _ => {}
        }
        steps
    }

    /// Returns the steps that could end sessions or credentials of the subject or of guests.
    fn account_revocations(&mut self, model: &Model) -> Vec<Step> {
        let (subject, device, nick) = (self.subject, self.device(model), self.nick(model));
        let mut changes =
            [Change::Suspend(subject), Change::BanAccount(subject), Change::Kill(nick)].repeat(2);
        changes.extend([Change::ResetPassword(subject), Change::BanAddress(device), Change::SignOutAllUsers]);
        let mut actions = vec![Action::SignOutEverywhere];
        actions.extend(self.token_owners(model).first().copied().map(Action::SignOut));
        let mut steps = vec![Step::ResumeWindowPasses];
        if MANAGED_ACCOUNTS.contains(&subject) {
            changes.extend([Change::Lock(subject); 3]);
        } else {
            changes.extend([Change::DropAccount(subject); 2]);
            actions.extend([Action::ChangePassword, Action::RemoveCertificate, Action::Drop]);
        }
        if !model.has(Setting::Required) {
            changes.push(Change::Set(Setting::Required));
        } else if model.has(Setting::SharedPassword) {
            changes.extend([Change::ReplaceSharedPassword, Change::Unset(Setting::SharedPassword)].repeat(2));
        }
        if subject == SELF_REGISTERED {
            changes.extend([Change::TakeOver(subject); 4]);
        }
        if subject == PROVIDED {
            changes.extend([Change::Set(Setting::Allow); 2]);
        }
        steps.extend(changes.into_iter().map(Step::Administer));
        steps.extend(actions.into_iter().map(|action| Step::By(device, action)));
        steps
    }

    fn restore(&mut self, _: &Model) -> Vec<Step> {
        self.restoration.take().into_iter().collect()
    }

    fn talk(&mut self, _: &Model) -> Vec<Step> {
        let say = |target| Step::By(self.moderator, Action::Say(target));
        self.some_of(&[(100, say(self.channel)), (40, say(self.channel)), (50, say(self.subject))])
    }

    /// Resumes most detached sessions, and tries some that have ended.
    fn resume(&mut self, model: &Model) -> Vec<Step> {
        let percent = |device| if model.sessions.contains_key(device) { 60 } else { 10 };
        let attempts: Vec<_> =
            model.known_devices.iter().map(|device| (percent(device), Step::Resume(*device))).collect();
        self.some_of(&attempts)
    }

    fn present_claims(&mut self, group: Group) -> Step {
        let sign_in = Some(SignIn(PROVIDED, Proof::NewToken(group)));
        Step::Connect { device: self.generator.new_device(), nick: PROVIDED, sign_in }
    }

    fn moderate(&self, moderation: Moderation) -> Step {
        Step::By(self.moderator, Action::Moderate(self.channel, moderation))
    }

    fn join(&self, device: Device) -> Step {
        Step::By(device, Action::Join(self.channel, None))
    }

    /// Returns the devices that received the subject's latest device tokens, newest first.
    fn token_owners(&self, model: &Model) -> Vec<Device> {
        let tokens = model.tokens.of_devices.iter().rev().filter(|(_, token)| token.name == self.subject);
        tokens.map(|(owner, _)| *owner).take(3).collect()
    }

    /// Returns the connected clients other than the moderator.
    fn devices(&self, model: &Model) -> Vec<Device> {
        let mut devices = model.devices(|session| session.is_connected);
        devices.retain(|device| *device != self.moderator);
        devices
    }

    /// Picks one of [`Self::devices`], or else a device without a session, whose steps are skipped.
    fn device(&mut self, model: &Model) -> Device {
        let devices = self.devices(model);
        if devices.is_empty() { self.generator.new_device() } else { self.generator.pick(&devices) }
    }

    fn nick(&mut self, model: &Model) -> Name {
        let nicks = model.presences.values().map(|presence| presence.nick).filter(|nick| *nick != MANAGED);
        self.generator.pick_name(nicks.chain([self.subject]))
    }

    /// Selects each item with its probability, which is given in percent.
    fn some_of<T: Copy>(&mut self, items: &[(usize, T)]) -> Vec<T> {
        items.iter().filter(|(percent, _)| self.generator.chance(*percent)).map(|(_, item)| *item).collect()
    }
}

fn set(setting: Setting) -> Step {
    Step::Administer(Change::Set(setting))
}

/// Connects a guest, with the shared password if the room asks for it.
fn connect_guest(model: &Model, device: Device, nick: Name) -> Step {
    let needs_password = model.has(Setting::Required) && model.has(Setting::SharedPassword);
    Step::Connect { device, nick, sign_in: needs_password.then_some(SignIn(SHARED, Proof::Pass)) }
}

fn free_nick(model: &Model) -> Name {
    OTHER_NICKS.into_iter().find(|nick| model.holder_of(nick).is_none()).unwrap_or(OTHER_NICKS[0])
}
