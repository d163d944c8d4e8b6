//! Executes steps against the real session layer by sending IRC commands.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use chat_features::FeatureLevel;
use chat_protocol::Line;
use chat_session::{ClientInfo, ConnectionId, Framing, HookAddressees, HookPost, HookRate};
use chat_state::{
    command::Fingerprint,
    settings::{DeclaredChannel, Settings},
};
use contract::{config::ConnectionLimits, duration::Span};

use super::{
    model::MessageNumber,
    steps::{Action, DECLARED, Device, Form, Key, MANAGED, Mask, Moderation, NICKS, Name, Preference, Step},
};
use crate::harness::room::Room;

/// The resume window. It is longer than a whole run, so only [`Step::ResumeWindowPasses`] lets it expire.
const RESUME_WINDOW_MS: u64 = 60 * 60 * 1000;
const YEAR_S: u64 = 365 * 24 * 60 * 60;
/// Time to wait for background jobs after a step that triggers them. The jobs remove signed-out users, erase
/// messages, and drop channel registrations at a rate of one shard per second.
const BACKGROUND_JOBS_MS: u64 = 6000;
const LEVEL_BEFORE_RULES: FeatureLevel = FeatureLevel(4);

const CAPABILITIES: &str =
    "sasl batch message-tags server-time echo-message standard-replies draft/chathistory chatroom.dev/resume";
/// Capabilities that the room offers only after its feature level was raised.
const LATER_CAPABILITIES: &str = "chatroom.dev/channels chatroom.dev/preferences \
    draft/multiline draft/message-redaction draft/event-playback soju.im/search";
const SERVER_OPERATOR: Name = "root";
/// The device of the server operator, whose connection lasts for a single step.
const OPERATOR_DEVICE: Device = Device(0);

pub(crate) struct Clients {
    pub(crate) room: Room,
    pub(crate) all: BTreeMap<Device, Client>,
    passwords: BTreeMap<Name, String>,
    passwords_made: usize,
    msgids: BTreeMap<MessageNumber, String>,
    /// The lines sent in all steps so far, for the failure report.
    pub(crate) sent: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Client {
    pub(crate) connection: Option<ConnectionId>,
    token: String,
    /// The notification level of each conversation, as the server last listed them.
    pub(crate) notification_levels: BTreeMap<String, String>,
    /// The lines that the client has received since the last check.
    pub(crate) inbox: Vec<Received>,
}

impl Client {
    fn track_notification_levels(&mut self, line: &Received) {
        if line.params_after("BATCH", &["+preferences"]).is_some() {
            self.notification_levels.clear();
        }
        let (conversation, level) = match line.params_after("PREFERENCE", &[]).as_deref() {
            Some(&["NOTIFY", conversation, level]) => (conversation, level),
            Some(&["MUTE", conversation]) => (conversation, "none"),
            _ => return,
        };
        self.notification_levels.insert(conversation.to_owned(), level.to_owned());
    }
}

pub(crate) struct Received(String);

impl Received {
    pub(crate) fn line(&self) -> Line<'_> {
        Line::parse(self.0.as_bytes()).expect("the server writes valid lines")
    }

    /// Returns the remaining parameters if the line's command is `verb` and its parameters start with
    /// `first`.
    pub(crate) fn params_after(&self, verb: &str, first: &[&str]) -> Option<Vec<&str>> {
        // The substring check avoids parsing most lines.
        let line = self.0.contains(verb).then(|| self.line()).filter(|line| line.is_command(verb))?;
        let (head, rest) = line.params.as_slice().split_at_checked(first.len())?;
        (head == first).then(|| rest.to_vec())
    }

    pub(crate) fn message(&self) -> Option<MessageNumber> {
        // RPL_TOPIC has the channel's current topic, which outlasts the stored change.
        if self.params_after("332", &[]).is_some() {
            return None;
        }
        let reaction = || self.0.split_once("+draft/react=")?.1.split(' ').next();
        self.0
            .rsplit_once(" :message ")
            .and_then(|(_, rest)| rest.split(' ').next())
            .or_else(reaction)?
            .parse()
            .ok()
    }
}

pub(crate) fn contains_line(lines: &[Received], verb: &str, first: &[&str]) -> bool {
    lines.iter().any(|line| line.params_after(verb, first).is_some())
}

pub(crate) fn quote(lines: &[Received]) -> String {
    lines.iter().map(|line| format!("\n    {}", line.0)).collect()
}

/// Values from the model that are needed to turn a step into IRC commands.
#[derive(Clone, Copy, Default)]
pub(crate) struct Context {
    pub(crate) nick: Name,
    pub(crate) account: Name,
    pub(crate) message: MessageNumber,
    pub(crate) form: Form,
}

impl Clients {
    pub(crate) fn new(shards: u16, awaits_upgrade: bool) -> Self {
        let settings = Settings {
            channels: vec![DeclaredChannel { name: DECLARED.into(), topic: String::new() }],
            resume_window_ms: RESUME_WINDOW_MS,
            history_max_age_ms: YEAR_S * 1000,
            ..Settings::default()
        };
        let limits = ConnectionLimits {
            command_burst: 1_000_000,
            ping_after: Span::from_secs(YEAR_S),
            ..ConnectionLimits::default()
        };
        let level = if awaits_upgrade { LEVEL_BEFORE_RULES } else { FeatureLevel::SUPPORTED };
        let room = Room::new(shards, settings, limits, level, |config| {
            config.server_operators = vec![SERVER_OPERATOR.into()];
            config.channel_operators.insert(DECLARED.into(), vec![MANAGED.into()]);
        });
        let mut clients = Self {
            room,
            all: BTreeMap::new(),
            passwords: BTreeMap::new(),
            passwords_made: 0,
            msgids: BTreeMap::new(),
            sent: Vec::new(),
        };
        clients.manage(SERVER_OPERATOR);
        clients.manage(MANAGED);
        clients
    }

    pub(crate) fn execute(&mut self, step: Step, context: Context) {
        match step {
            Step::Connect { device, nick, account } => self.connect(device, nick, account),
            Step::By(device, action) => self.act(device, action, context),
            Step::Resume(device) => self.resume(device),
            Step::ResetPassword(MANAGED) => self.manage(MANAGED),
            Step::ResetPassword(account) => {
                let password = self.new_password(account);
                self.as_server_operator(&format!("NS PASSWD {account} {password}"));
            }
            Step::DropAccount(account) => {
                self.as_server_operator(&format!("NS DROP {account}"));
            }
            Step::TransferChannel { channel, account } => {
                self.as_server_operator(&format!("CS TRANSFER {channel} {account}"));
            }
            Step::DropChannel(channel) => self.as_server_operator(&format!("CS DROP {channel}")),
            Step::PostByHook(channel) => self.post_by_hook(channel, context.message),
            Step::ResumeWindowPasses => {
                self.sent.push("the resume window passes".into());
                // The window begins when a background job has seen the session without a connection.
                self.room.advance_time(1000);
                self.room.now.monotonic_ms += RESUME_WINDOW_MS;
                self.room.now.unix_ms += RESUME_WINDOW_MS;
                self.room.advance_time(2000);
            }
            Step::Restart => self.replace_node("restart", Room::restart),
            Step::FailOver => self.replace_node("fail over", Room::fail_over),
            Step::Upgrade => {
                self.room.level = FeatureLevel::SUPPORTED;
                self.replace_node("upgrade", Room::restart);
            }
        }
        if needs_background_jobs(step) {
            self.room.advance_time(BACKGROUND_JOBS_MS);
        }
    }

    fn act(&mut self, device: Device, action: Action, Context { nick, account, message, form }: Context) {
        match action {
            Action::Quit => self.send(device, "QUIT"),
            Action::LoseConnection => self.disconnect(device),
            Action::Nick(nick) => self.send(device, &format!("NICK {nick}")),
            Action::SetDisplayName(name) => self.send(device, &format!("SETNAME {}", name.unwrap_or("*"))),
            Action::Register => {
                // A rejected attempt must not replace the password that the test remembers for an existing
                // account.
                let password =
                    if nick == account { self.passwords[nick].clone() } else { self.new_password(nick) };
                self.send(device, &format!("NS REGISTER {password}"));
            }
            Action::Identify(name) => {
                self.send(device, &format!("NS IDENTIFY {name} {}", self.passwords[name]));
            }
            Action::Authenticate(name) => self.authenticate(device, name),
            Action::ChangePassword => {
                let password = self.new_password(account);
                self.send(device, &format!("NS PASSWD {password}"));
            }
            Action::RemoveCertificate => {
                self.send(device, "NS CERT ADD");
                self.send(device, "NS CERT DEL");
            }
            Action::Drop | Action::DropEverything | Action::DropEverythingAndFailOver => {
                let everything = if action == Action::Drop { "" } else { " EVERYTHING" };
                self.send(device, &format!("NS DROP {account}{everything}"));
                if action == Action::DropEverythingAndFailOver {
                    self.replace_node("fail over", Room::fail_over);
                }
            }
            Action::Say(target) => self.say(device, target, message, form),
            Action::Redact(target, _) => {
                let msgid = self.msgids.get(&message).map_or("none", String::as_str);
                self.send(device, &format!("REDACT {target} {msgid}"));
            }
            Action::Prefer(preference, is_set) => {
                let sign = if is_set { '+' } else { '-' };
                let line = match preference {
                    Preference::AccountsOnly => format!("MODE {nick} {sign}R"),
                    Preference::Notify { conversation, level } => {
                        format!("NOTIFY {conversation} {}", if is_set { level } else { "default" })
                    }
                    Preference::Accept(guest) => format!("ACCEPT {sign}{guest}"),
                    Preference::Silence(Mask::Nick(other)) => format!("SILENCE {sign}{other}!*@*"),
                    Preference::Silence(Mask::Account(other)) => format!("SILENCE {sign}~a:{other}"),
                };
                self.send(device, &line);
            }
            Action::Join(name, None) => self.send(device, &format!("JOIN {name}")),
            Action::Join(name, Some(Key(key))) => self.send(device, &format!("JOIN {name} key{key}")),
            Action::JoinAndKeep(name) => self.send(device, &format!("@chatroom.dev/keep=yes JOIN {name}")),
            Action::Part(name) => self.send(device, &format!("PART {name}")),
            Action::Moderate(name, moderation) => self.send(device, &moderation_line(name, moderation)),
        }
    }

    fn say(&mut self, device: Device, target: Name, message: MessageNumber, form: Form) {
        let text = format!("PRIVMSG {target} :message {message} @here");
        let lines = match form {
            Form::Multiline => vec![
                format!("BATCH +b draft/multiline {target}"),
                format!("@batch=b PRIVMSG {target} :the first line"),
                format!("@batch=b {text}"),
                "BATCH -b".to_owned(),
            ],
            Form::Reaction => vec![format!("@+reply=1.0-1;+draft/react={message} TAGMSG {target}")],
            Form::Topic => vec![format!("TOPIC {target} :message {message} @here")],
            Form::Line | Form::Generated => vec![text],
        };
        lines.iter().for_each(|line| self.send(device, line));
        self.record_msgid(device, message);
    }

    fn post_by_hook(&mut self, channel: Name, message: MessageNumber) {
        self.sent.push(format!("a hook posts message {message} to {channel}"));
        let post = HookPost {
            request: message as u64,
            // Sharing a name with the hook must give an account no permissions.
            hook: NICKS[0].into(),
            channel: channel.into(),
            text: format!("message {message} @here").into(),
            // A list of addressees must not change who can read or delete the message.
            addressees: message.is_multiple_of(2).then(|| {
                HookAddressees { here: true, names: NICKS.join(" "), ..HookAddressees::default() }.into()
            }),
            idempotency_key: None,
            rate: HookRate { per_minute: u16::MAX, burst: u16::MAX },
        };
        self.room.worker.post_hook_message(self.room.now, post);
        self.room.run_until_idle();
        for device in self.all.keys().copied().collect::<Vec<_>>() {
            self.receive(device);
            self.record_msgid(device, message);
        }
    }

    /// Records the msgid of `message` if the device has just received it.
    fn record_msgid(&mut self, device: Device, message: MessageNumber) {
        let inbox = &self.all[&device].inbox;
        let echo =
            inbox.iter().position(|line| line.message() == Some(message)).map_or(&[][..], |at| &inbox[..=at]);
        let msgid = echo.iter().rev().find_map(|line| line.line().tags.get("msgid"));
        self.msgids.extend(msgid.map(|msgid| (message, msgid.into_owned())));
    }

    fn open(&mut self, device: Device) {
        let connection = self.room.connect_as(ClientInfo {
            // Each device has its own address, so that no per-address limit applies and no rank is restored
            // by address.
            host: format!("device{}.example", device.0),
            secure: true,
            framing: Framing::Tcp,
            certificate: Some(Fingerprint([1; 32])),
            is_gateway: false,
            must_resume: false,
        });
        self.all.entry(device).or_default().connection = Some(connection);
        self.ask(device, &format!("CAP REQ :{CAPABILITIES}"));
        self.ask(device, &format!("CAP REQ :{LATER_CAPABILITIES}"));
    }

    fn connect(&mut self, device: Device, nick: Name, account: Option<Name>) {
        self.open(device);
        self.send(device, &format!("NICK {nick}"));
        self.ask(device, "USER user 0 * :User");
        if let Some(account) = account {
            self.authenticate(device, account);
        }
        self.send(device, "CAP END");
    }

    fn authenticate(&mut self, device: Device, account: Name) {
        let plain = STANDARD.encode(format!("\0{account}\0{}", self.passwords[account]));
        self.send(device, "AUTHENTICATE PLAIN");
        self.send(device, &format!("AUTHENTICATE {plain}"));
    }

    /// Resumes the device's session without a msgid, so that the room replays all events that it still has.
    pub(crate) fn resume(&mut self, device: Device) {
        self.open(device);
        self.send(device, &format!("RESUME {} *", self.all[&device].token));
        self.send(device, "CAP END");
        self.send(device, "PONG irc.test");
    }

    pub(crate) fn disconnect(&mut self, device: Device) {
        self.receive(device);
        if let Some(connection) = self.client(device).connection.take() {
            self.sent.push(format!("{} loses its connection", device.0));
            self.room.disconnect(connection);
        }
    }

    fn as_server_operator(&mut self, line: &str) {
        self.connect(OPERATOR_DEVICE, SERVER_OPERATOR, Some(SERVER_OPERATOR));
        for line in [&format!("OPER {SERVER_OPERATOR}"), line, "QUIT"] {
            self.send(OPERATOR_DEVICE, line);
        }
        self.all.remove(&OPERATOR_DEVICE);
    }

    fn manage(&mut self, account: Name) {
        let password = self.new_password(account);
        self.sent.push(format!("the administrators give {account} the password {password}"));
        self.room.manage_account(account, Some(&password));
    }

    fn new_password(&mut self, account: Name) -> String {
        self.passwords_made += 1;
        let password = format!("password-{}", self.passwords_made);
        self.passwords.insert(account, password.clone());
        password
    }

    fn replace_node(&mut self, what: &str, how: fn(&mut Room)) {
        self.sent.push(what.into());
        self.receive_all();
        self.all.values_mut().for_each(|client| client.connection = None);
        how(&mut self.room);
    }

    /// Sends `line`, records it for the failure report, and adds the reply to the client's inbox.
    fn send(&mut self, device: Device, line: &str) {
        self.sent.push(format!("{}> {line}", device.0));
        let answer = self.ask(device, line);
        self.client(device).inbox.extend(answer);
    }

    /// Sends `line` and returns the reply, which is empty if the connection is closed.
    pub(crate) fn ask(&mut self, device: Device, line: &str) -> Vec<Received> {
        self.receive(device);
        if let Some(connection) = self.client(device).connection {
            self.room.send(connection, line.as_bytes());
        }
        self.read(device)
    }

    pub(crate) fn receive_all(&mut self) {
        for device in self.all.keys().copied().collect::<Vec<_>>() {
            self.receive(device);
        }
    }

    fn receive(&mut self, device: Device) {
        let lines = self.read(device);
        self.client(device).inbox.extend(lines);
    }

    fn read(&mut self, device: Device) -> Vec<Received> {
        let Some(connection) = self.client(device).connection else { return Vec::new() };
        let text = String::from_utf8(self.room.output(connection)).expect("the server writes UTF-8");
        let lines: Vec<Received> = text.lines().map(|line| Received(line.to_owned())).collect();
        if let Some(token) = lines.iter().find_map(|line| line.params_after("RESUME", &["TOKEN"])) {
            self.client(device).token = token.concat();
        }
        lines.iter().for_each(|line| self.client(device).track_notification_levels(line));
        if self.room.closed.remove(&connection).is_some() {
            self.room.worker.remove_connection(connection);
            self.client(device).connection = None;
        }
        lines
    }

    pub(crate) fn client(&mut self, device: Device) -> &mut Client {
        self.all.get_mut(&device).expect("the device has connected")
    }
}

fn needs_background_jobs(step: Step) -> bool {
    use Action::{ChangePassword, Drop, DropEverything, DropEverythingAndFailOver, RemoveCertificate};
    match step {
        Step::By(_, action) => {
            matches!(
                action,
                ChangePassword | RemoveCertificate | Drop | DropEverything | DropEverythingAndFailOver
            )
        }
        _ => matches!(step, Step::ResetPassword(_) | Step::DropAccount(_)),
    }
}

fn moderation_line(channel: Name, moderation: Moderation) -> String {
    let mode = |is_set: bool, rest: &str| format!("MODE {channel} {}{rest}", if is_set { '+' } else { '-' });
    match moderation {
        Moderation::Register => format!("CS REGISTER {channel}"),
        Moderation::Keep => format!("CS KEEP {channel}"),
        Moderation::Transfer(account) => format!("CS TRANSFER {channel} {account}"),
        Moderation::RestrictBroadcasts(is_set) => mode(is_set, "H"),
        Moderation::Archive => format!("CS ARCHIVE {channel}"),
        Moderation::Reopen => format!("CS REOPEN {channel}"),
        Moderation::Unregister => format!("CS DROP {channel}"),
        Moderation::Access(account, Some(rank)) => format!("CS ACCESS {channel} ADD {account} {rank:?}"),
        Moderation::Access(account, None) => format!("CS ACCESS {channel} DEL {account}"),
        Moderation::Invite(nick) => format!("INVITE {nick} {channel}"),
        Moderation::Kick(nick) => format!("KICK {channel} {nick}"),
        Moderation::InviteOnly(is_set) => mode(is_set, "i"),
        Moderation::AccountsOnly(is_set) => mode(is_set, "R"),
        Moderation::OnlyAccountsSpeak(is_set) => mode(is_set, "M"),
        Moderation::Key(Some(Key(key))) => mode(true, &format!("k key{key}")),
        Moderation::Key(None) => mode(false, "k *"),
        Moderation::Limit(Some(limit)) => mode(true, &format!("l {limit}")),
        Moderation::Limit(None) => mode(false, "l"),
        Moderation::Ban(Mask::Nick(nick), is_set) => mode(is_set, &format!("b {nick}!*@*")),
        Moderation::Ban(Mask::Account(account), is_set) => mode(is_set, &format!("b ~a:{account}")),
        Moderation::BanException(account, is_set) => mode(is_set, &format!("e ~a:{account}")),
        Moderation::InviteException(account, is_set) => mode(is_set, &format!("I ~a:{account}")),
    }
}
