//! Generates random steps from a seed. The generator reads the model only to favor steps that have an effect.

mod revocations;

use chat_log::random::SplitMix64;

pub(crate) use self::revocations::Story;
use super::{
    model::Model,
    steps::{
        Action, CHANNELS, Change, DECLARED, Device, Key, Mask, Moderation, NICKS, Name, Preference, Proof,
        REGULAR, Rank, SignIn, Step, is_channel,
    },
};

/// The nicks that clients register as accounts. The remaining nicks stay available to guests.
const REGISTERED: &[Name] = NICKS.split_at(4).0;
const MAX_DEVICES: usize = 8;

pub(crate) struct StepGenerator {
    random: SplitMix64,
    devices: usize,
    keys: usize,
    /// The channel that most steps use. Concentrating on one channel makes it likely that rules interact.
    busy_channel: Name,
    focus: Focus,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Focus {
    Everything,
    /// Like `Everything`, but the account [`REGULAR`] also connects and quits repeatedly.
    ManyPresences,
    /// Mostly repeated attempts to join one channel while moderators change it, with few messages.
    Joining,
}

impl StepGenerator {
    pub(crate) fn new(seed: u64, focus: Focus) -> Self {
        let busy_channel = CHANNELS[(seed / 2 % 3) as usize];
        Self { random: SplitMix64::new(seed), devices: 0, keys: 0, busy_channel, focus }
    }

    /// Generates a scene: a short sequence of related steps.
    pub(crate) fn scene(&mut self, model: &Model) -> Vec<Step> {
        // Leave out the `REGULAR` account, which only its dedicated steps may change.
        let is_regular =
            |device: &Device| model.account_name(model.presence_of(*device).user) == Some(REGULAR);
        let mut connected = model.devices(|session| session.is_connected);
        connected.retain(|device| !is_regular(device));
        let lost = model.devices(|session| !session.is_connected);
        if !lost.is_empty() && self.chance(4 * lost.len()) {
            return vec![Step::Resume(self.pick(&lost))];
        }
        if model.sessions.len() < MAX_DEVICES && (connected.len() < 2 || self.chance(18)) {
            return self.connect_and_join(model);
        }
        if connected.is_empty() {
            return vec![Step::ResumeWindowPasses];
        }
        let (device, account) = (self.pick(&connected), self.account(model));
        let archived =
            model.channels.iter().find(|(_, channel)| channel.is_archived()).map(|(name, _)| *name);
        match archived {
            Some(name) if self.chance(15) => return self.end_archive(name, &connected),
            None if self.chance(2) => return self.archive(model, &connected, device),
            _ => {}
        }
        match self.below(100) {
            _ if self.focus != Focus::Joining => {}
            0..30 => return self.moderation(model, &connected),
            30..60 => return self.return_to_channel(model, device),
            60..70 => return self.moderate_one_user(model, &connected, device),
            70..73 => return self.reuse_account_name(model, &connected),
            _ => {}
        }
        let action = match self.below(220) {
            0..40 => return self.talk(model, device),
            40..48 => return self.redaction(model, &connected),
            48..54 => return self.change_preference(model, device, &connected),
            54..100 => return self.moderation(model, &connected),
            100..134 => self.join(model),
            134..142 => Action::Part(self.channel()),
            142..160 => Action::Quit,
            160..165 => Action::LoseConnection,
            165..173 => Action::Nick(self.nick()),
            173..179 if REGISTERED.contains(&model.presence_of(device).nick) => Action::Register,
            173..184 => Action::SignIn(SignIn(account, self.pick(&[Proof::NickServ, Proof::Plain]))),
            184..188 => {
                self.pick(&[Action::ChangePassword, Action::ChangePassword, Action::RemoveCertificate])
            }
            188..191 => self.pick(&[Action::Drop, Action::DropEverything]),
            191 => self.pick(&[Action::DropEverything, Action::DropEverythingAndFailOver]),
            192..195 => {
                return vec![Step::Administer(
                    self.pick(&[Change::ResetPassword(account), Change::DropAccount(account)]),
                )];
            }
            195..198 => return vec![Step::ResumeWindowPasses],
            198..200 => return vec![self.pick(&[Step::Restart, Step::FailOver])],
            200..210 => return self.change_ownership(model, &connected),
            210..213 => return self.post_by_hook(device),
            213..217 => return self.restrict_messages(model, &connected, device),
            _ => {
                let conversation = self.pick(&[self.busy_channel, account]);
                let level = self.pick(&["all", "mentions", "none"]);
                Action::Prefer(Preference::Notify { conversation, level }, self.chance(75))
            }
        };
        vec![Step::By(device, action)]
    }

    /// Generates steps in which [`REGULAR`] connects, sends messages and quits. The first call also registers
    /// the account.
    pub(crate) fn regular_user_steps(&mut self, model: &Model) -> Vec<Step> {
        let device = self.new_device();
        let account = model.account_named(REGULAR).map(|_| REGULAR);
        let channel = self.channel();
        let actions = [
            Action::Join(channel, None),
            Action::Say(channel),
            Action::Say(self.nick_in_use(model)),
            Action::Quit,
        ];
        let actions = account.is_none().then_some(Action::Register).into_iter().chain(actions);
        let connect = Step::connect(device, REGULAR, account);
        [connect].into_iter().chain(actions.map(|action| Step::By(device, action))).collect()
    }

    /// Generates the two final step sequences of a run.
    ///
    /// In the first, every account connects once more, so that messages stored for offline accounts are
    /// checked too. In the second, [`REGULAR`] deletes its account and erases its messages.
    pub(crate) fn final_steps(&mut self, model: &Model) -> [Vec<Step>; 2] {
        let lost = model.devices(|session| !session.is_connected);
        let (mut arrivals, mut erasure): (Vec<_>, _) =
            (lost.into_iter().map(Step::Resume).collect(), Vec::new());
        for name in model.accounts.values().map(|account| account.name) {
            let device = self.new_device();
            arrivals.push(Step::connect(device, name, Some(name)));
            arrivals.extend(CHANNELS.map(|channel| Step::By(device, Action::Join(channel, None))));
            erasure.extend((name == REGULAR).then_some(Step::By(device, Action::DropEverything)));
        }
        [arrivals, erasure]
    }

    fn connect_and_join(&mut self, model: &Model) -> Vec<Step> {
        let (device, name, other_nick) = (self.new_device(), self.account(model), self.nick());
        let unregistered = self.pick(REGISTERED);
        let (nick, account, first) = match self.below(10) {
            0..3 if model.account_named(unregistered).is_none() => {
                (unregistered, None, Some(Action::Register))
            }
            0..6 => (name, Some(name), None),
            6 => (other_nick, Some(name), None),
            _ => (other_nick, None, None),
        };
        let actions = first.into_iter().chain([self.join(model)]).map(|action| Step::By(device, action));
        [Step::connect(device, nick, account)].into_iter().chain(actions).collect()
    }

    /// Generates steps in which the client usually parts or reconnects, and then tries to join again.
    fn return_to_channel(&mut self, model: &Model, device: Device) -> Vec<Step> {
        let presence = model.presence_of(device);
        let (next, account) = (self.new_device(), model.account_name(presence.user));
        let mut steps = match self.below(4) {
            0 => vec![Step::By(device, Action::Part(self.busy_channel))],
            1 => Vec::new(),
            _ => vec![Step::By(device, Action::Quit), Step::connect(next, presence.nick, account)],
        };
        let join = self.join(model);
        steps.extend([device, next].map(|device| Step::By(device, join)));
        steps
    }

    /// Generates steps in which a moderator invites, bans and kicks one user, while that user keeps joining
    /// and reconnecting.
    fn moderate_one_user(&mut self, model: &Model, connected: &[Device], mut device: Device) -> Vec<Step> {
        let (name, presence) = (self.busy_channel, model.presence_of(device));
        let (moderator, nick) = (moderator(model, name, connected), presence.nick);
        let account = model.account_name(presence.user);
        let mask = self.pick(&[Mask::Nick(nick), account.map_or(Mask::Nick(nick), Mask::Account)]);
        let moderate = |moderation| Step::By(moderator, Action::Moderate(name, moderation));
        let mut steps = vec![moderate(Moderation::InviteOnly(true))];
        for _ in 0..6 {
            match self.below(8) {
                0..3 => steps.push(moderate(Moderation::Invite(nick))),
                3 => steps.push(moderate(Moderation::Kick(nick))),
                4 => steps.push(moderate(Moderation::Ban(mask, self.chance(50)))),
                5 => steps.push(Step::By(device, Action::Part(name))),
                _ => steps.extend([true, false].map(|is_set| moderate(Moderation::Ban(mask, is_set)))),
            }
            let join = self.join(model);
            if self.chance(70) {
                steps.push(Step::By(device, join));
            }
            if self.chance(70) {
                steps.push(Step::By(device, Action::Quit));
                device = self.new_device();
                steps.push(Step::connect(device, nick, account));
            }
        }
        steps
    }

    /// Generates steps in which an account is granted a permission and then deleted. Another client then
    /// registers the same name and tries to join.
    fn reuse_account_name(&mut self, model: &Model, connected: &[Device]) -> Vec<Step> {
        let (name, nick) = (self.busy_channel, self.pick(REGISTERED));
        let moderator = moderator(model, name, connected);
        let ban = Moderation::Ban(Mask::Account(nick), true);
        let rules = self.pick(&[
            [Moderation::InviteOnly(true), Moderation::InviteException(nick, true)],
            [Moderation::InviteOnly(true), Moderation::Invite(nick)],
            [Moderation::InviteOnly(true), Moderation::Access(nick, Some(Rank::Op))],
            [ban, Moderation::BanException(nick, true)],
        ]);
        let mut steps = rules.map(|rule| Step::By(moderator, Action::Moderate(name, rule))).to_vec();
        steps.extend(self.replace_account(model, nick).0);
        steps
    }

    /// Generates steps in which the account `nick` is deleted, and a new client registers the name and tries to
    /// join. Also returns that client.
    fn replace_account(&mut self, model: &Model, nick: Name) -> (Vec<Step>, Device) {
        let mut steps = vec![Step::Administer(Change::DropAccount(nick))];
        let owners = model.devices(|session| Some(session.presence) == model.holder_of(nick));
        steps.extend(owners.into_iter().map(|owner| Step::By(owner, Action::Quit)));
        let device = self.new_device();
        steps.push(Step::connect(device, nick, None));
        steps.extend([Action::Register, self.join(model)].map(|action| Step::By(device, action)));
        (steps, device)
    }

    /// Generates an attempt to keep, transfer or drop a channel. Some attempts come from the next owner of the
    /// founder's name.
    fn change_ownership(&mut self, model: &Model, connected: &[Device]) -> Vec<Step> {
        let (channel, account) = (self.channel(), self.account(model));
        let founder = model.channels.get(channel).and_then(|found| model.account_name(found.founder()?));
        let transfer = Moderation::Transfer(account);
        let change =
            self.pick(&[Moderation::Keep, Moderation::Keep, transfer, transfer, Moderation::Unregister]);
        let (mut steps, device) = match (self.below(10), founder) {
            (0, _) => return self.drop_and_restore(channel, connected),
            (1 | 2, _) => return vec![Step::TransferChannel { channel, account }],
            (3, Some(founder)) if founder != REGULAR => self.replace_account(model, founder),
            (4 | 5, _) => (Vec::new(), self.pick(connected)),
            _ => (Vec::new(), moderator(model, channel, connected)),
        };
        steps.push(Step::By(device, Action::Moderate(channel, change)));
        if change == Moderation::Unregister && self.chance(50) {
            steps.push(Step::By(device, Action::Moderate(channel, Moderation::Restore)));
        }
        steps
    }

    /// Generates steps in which a server operator drops a channel, and a client and perhaps a server operator try to
    /// restore it.
    fn drop_and_restore(&mut self, name: Name, connected: &[Device]) -> Vec<Step> {
        let attempt = Step::By(self.pick(connected), Action::Moderate(name, Moderation::Restore));
        let mut steps = vec![Step::DropChannel(name), attempt];
        steps.extend(self.chance(50).then_some(Step::RestoreChannel(name)));
        steps
    }

    /// Generates an attempt to archive a channel, followed by attempts to write to it and to delete from it.
    fn archive(&mut self, model: &Model, connected: &[Device], device: Device) -> Vec<Step> {
        let name = self.channel();
        let by = if self.chance(85) { moderator(model, name, connected) } else { device };
        vec![
            Step::By(by, Action::Say(name)),
            Step::By(by, Action::Moderate(name, Moderation::Archive)),
            Step::By(device, Action::Join(name, None)),
            Step::By(by, Action::Say(name)),
            Step::By(self.pick(&[by, device]), Action::Redact(name, 1)),
        ]
    }

    /// Generates steps in which every client tries to reopen an archived channel, or a server operator deletes it. The
    /// clients then try to join.
    fn end_archive(&mut self, name: Name, connected: &[Device]) -> Vec<Step> {
        let by_all = |action| connected.iter().map(move |device| Step::By(*device, action));
        let attempts = if self.chance(25) {
            self.drop_and_restore(name, connected)
        } else {
            by_all(Action::Moderate(name, Moderation::Reopen)).collect()
        };
        attempts.into_iter().chain(by_all(Action::Join(name, None))).collect()
    }

    /// Generates steps in which `+H` or `+M` changes, and a client then joins the channel and writes to it.
    fn restrict_messages(&mut self, model: &Model, connected: &[Device], device: Device) -> Vec<Step> {
        let (name, is_set) = (self.channel(), self.chance(75));
        let mode =
            self.pick(&[Moderation::RestrictBroadcasts(is_set), Moderation::OnlyAccountsSpeak(is_set)]);
        let by = if self.chance(85) { moderator(model, name, connected) } else { device };
        vec![
            Step::By(by, Action::Moderate(name, mode)),
            Step::By(device, Action::Join(name, None)),
            Step::By(device, Action::Say(name)),
        ]
    }

    /// Generates steps in which a hook posts a message, and a client may try to delete it.
    fn post_by_hook(&mut self, device: Device) -> Vec<Step> {
        let name = self.pick(&[DECLARED, DECLARED, DECLARED, self.busy_channel]);
        let mut steps = vec![Step::By(device, Action::Join(name, None)), Step::PostByHook(name)];
        steps.extend(self.chance(60).then_some(Step::By(device, Action::Redact(name, 0))));
        steps
    }

    /// Generates one to three messages. In a direct conversation, some may be replies.
    fn talk(&mut self, model: &Model, device: Device) -> Vec<Step> {
        let targets = [
            self.channel(),
            self.channel(),
            self.nick_in_use(model),
            self.nick_in_use(model),
            self.pick(&NICKS),
        ];
        let target = self.pick(&targets);
        let mut lines = vec![Step::By(device, Action::Say(target))];
        if !is_channel(target) {
            let others = model.devices(|session| Some(session.presence) == model.holder_of(target));
            let answer = Action::Say(model.presence_of(device).nick);
            lines.extend(others.first().map(|other| Step::By(*other, answer)));
        }
        (0..=self.below(3)).map(|_| self.pick(&lines)).collect()
    }

    /// Generates a `REDACT` step, usually for a message that the client can read.
    fn redaction(&mut self, model: &Model, connected: &[Device]) -> Vec<Step> {
        let target = self.channel();
        let (other, target) =
            (self.pick(connected), if self.chance(50) { target } else { self.nick_in_use(model) });
        let device = self.pick(&[moderator(model, target, connected), other, other]);
        let (readable, count) = (model.history(device, target).unwrap_or_default(), model.message_count());
        let later = if readable.is_empty() || self.chance(15) {
            self.below(10)
        } else {
            count - 1 - self.pick(&readable)
        };
        vec![Step::By(device, Action::Redact(target, later))]
    }

    /// Generates steps in which one user changes a privacy preference, and another then messages or invites
    /// that user.
    fn change_preference(&mut self, model: &Model, device: Device, connected: &[Device]) -> Vec<Step> {
        let other = self.pick(connected);
        let (nick, presence) = (model.presence_of(device).nick, model.presence_of(other));
        let mask = self.pick(&[
            Mask::Nick(presence.nick),
            Mask::Account(model.account_name(presence.user).unwrap_or(presence.nick)),
        ]);
        let closing = (Preference::AccountsOnly, self.chance(70));
        let changes = [
            closing,
            closing,
            (Preference::Accept(presence.nick), self.chance(70)),
            (Preference::Silence(mask), self.chance(40)),
        ];
        let (preference, is_set) = self.pick(&changes);
        let invitation = Action::Moderate(self.channel(), Moderation::Invite(nick));
        let attempt = self.pick(&[Action::Say(nick), Action::Say(nick), invitation]);
        vec![Step::By(device, Action::Prefer(preference, is_set)), Step::By(other, attempt)]
    }

    fn join(&mut self, model: &Model) -> Action {
        let name = self.channel();
        let key = model.channels.get(name).and_then(|channel| channel.key.as_ref()).map(|(key, _)| *key);
        if self.chance(10) {
            return Action::JoinAndKeep(name);
        }
        Action::Join(name, self.pick(&[key, key, None, None, Some(Key(0))]))
    }

    fn moderation(&mut self, model: &Model, connected: &[Device]) -> Vec<Step> {
        let name = self.channel();
        let Some(channel) = model.channels.get(name) else { return Vec::new() };
        let device = if self.chance(85) { moderator(model, name, connected) } else { self.pick(connected) };
        let (mut account, mut nick, is_set) = (self.account(model), self.nick_in_use(model), self.chance(65));
        let invited: Vec<_> =
            model.presences.values().filter(|presence| channel.is_invited(presence.user)).collect();
        if !invited.is_empty() && self.chance(30) {
            let presence = self.pick(&invited);
            (account, nick) = (model.account_name(presence.user).unwrap_or(account), presence.nick);
        }
        let bans: Vec<Mask> = channel.bans.keys().copied().collect();
        let moderation = match self.below(40) {
            0..8 if channel.access.is_empty() => Moderation::Register,
            0..6 => {
                let rank = self.pick(&[Rank::Voice, Rank::Voice, Rank::HalfOp, Rank::Op, Rank::Admin]);
                Moderation::Access(account, is_set.then_some(rank))
            }
            6 if !is_set => Moderation::Unregister,
            6..13 => Moderation::Invite(nick),
            13 => Moderation::Invite(account),
            14..19 => Moderation::Kick(self.pick(&[nick, account])),
            19..24 => Moderation::InviteOnly(is_set),
            24..27 => {
                self.keys += 1;
                Moderation::Key(is_set.then_some(Key(self.keys)))
            }
            27 => Moderation::AccountsOnly(is_set),
            35 => Moderation::OnlyAccountsSpeak(is_set),
            28 => Moderation::Limit((!is_set).then_some(2)),
            29..35 if self.below(4) < bans.len() => Moderation::Ban(self.pick(&bans), false),
            29..35 => Moderation::Ban(self.pick(&[Mask::Nick(nick), Mask::Account(account)]), true),
            36..38 => Moderation::BanException(account, is_set),
            _ => Moderation::InviteException(account, is_set),
        };
        vec![Step::By(device, Action::Moderate(name, moderation))]
    }

    fn new_device(&mut self) -> Device {
        self.devices += 1;
        Device(self.devices)
    }

    fn channel(&mut self) -> Name {
        let share = if self.focus == Focus::Joining { 95 } else { 60 };
        if self.chance(share) { self.busy_channel } else { self.pick(&CHANNELS) }
    }

    fn nick(&mut self) -> Name {
        self.pick_name(NICKS.into_iter().filter(|nick| *nick != REGULAR))
    }

    fn nick_in_use(&mut self, model: &Model) -> Name {
        self.pick_name(model.presences.values().map(|presence| presence.nick))
    }

    fn account(&mut self, model: &Model) -> Name {
        self.pick_name(model.accounts.values().map(|account| account.name).filter(|name| *name != REGULAR))
    }

    fn pick_name(&mut self, names: impl Iterator<Item = Name>) -> Name {
        let names: Vec<Name> = names.collect();
        self.pick(if names.is_empty() { &NICKS } else { &names })
    }

    fn pick<T: Copy>(&mut self, among: &[T]) -> T {
        among[self.below(among.len())]
    }

    fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.index(bound)
    }
}

/// Returns a step in which a client takes a nick as its display name, or removes that name. `turn` selects both.
pub(crate) fn display_name_step(model: &Model, turn: usize) -> Option<Step> {
    let connected = model.devices(|session| session.is_connected);
    let device = *connected.get(turn % connected.len().max(1))?;
    Some(Step::By(device, Action::SetDisplayName(NICKS.get(turn % (NICKS.len() + 1)).copied())))
}

/// Returns the connected client with the highest rank in the channel `name`.
fn moderator(model: &Model, name: Name, connected: &[Device]) -> Device {
    let rank = |device: &&Device| {
        let channel = model.channels.get(name)?;
        let member = channel.members.get(&model.sessions[*device].presence)?;
        Some((member.rank(), channel.access.get(&model.presence_of(**device).user)))
    };
    *connected.iter().max_by_key(rank).expect("somebody is connected")
}
