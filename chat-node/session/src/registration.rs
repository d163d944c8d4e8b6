//! Registration of a connection: CAP, then NICK, USER and PASS, or RESUME in place of these three.

use std::{net::IpAddr, str::FromStr};

use chat_protocol::{
    Capabilities, Capability, Line, LineWriter, MsgId, Source,
    capability::{self, CapVersion, Nak},
    name, numeric, wire_sizes,
};
use chat_state::{
    command::{AttachSession, Command, DirectoryCommand, HostKey, OpenSession, SignedIn},
    directory::HiddenHosts,
    ids::{Generation, SessionId, ShardId, UserId},
    outcome::Refusal,
};
use contract::config::MAX_SHARDS;

use crate::{
    accounts::{Purpose, Via},
    commands::{ChannelRef, Flow},
    connection::{Connection, ConnectionId, Identity, Phase},
    encode::Variant,
    gaps::ResumeCursor,
    input::Arrival,
    lines::{Body, Meta, RecipientTags, msgid},
    refusals::NICK_OWNED,
    token::{self, Token},
    types::Now,
    worker::Worker,
};

/// The registration data that the client has sent so far.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    pub(crate) since_ms: u64,
    /// Somebody has to choose another nick, which takes longer than what a program does alone.
    pub(crate) is_choosing_nick: bool,
    pub(crate) nick: Option<String>,
    username: Option<String>,
    real_name: String,
    /// CAP LS or CAP REQ was received, CAP END was not.
    negotiating: bool,
    resume: Option<Resume>,
    pass: Option<String>,
    away: Option<String>,
    /// The client knows the password for everybody.
    let_in: Option<SignedIn>,
    pub(crate) signed_in: Option<SignedIn>,
}

#[derive(Clone, Debug)]
struct Resume {
    token: String,
    seen: Vec<ResumeCursor>,
}

/// USERLEN: maximum length of a username in bytes.
pub(crate) const USERNAME_LENGTH: usize = 18;
/// NAMELEN: maximum length of a real name in bytes.
pub(crate) const REAL_NAME_LENGTH: usize = 150;
/// Maximum number of streams that a RESUME may name: one per shard.
const MAX_CURSORS: usize = 1 + MAX_SHARDS as usize;

impl Registration {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            since_ms: now.monotonic_ms,
            is_choosing_nick: false,
            nick: None,
            username: None,
            real_name: String::new(),
            negotiating: false,
            resume: None,
            pass: None,
            away: None,
            let_in: None,
            signed_in: None,
        }
    }
}

impl Connection {
    /// The nick that an unregistered client asked for.
    pub(crate) fn wanted_nick(&self) -> Option<&str> {
        match &self.phase {
            Phase::Registering(registration)
            | Phase::Opening { registration, .. }
            | Phase::Attaching { registration, .. } => registration.nick.as_deref(),
            Phase::CatchingUp { .. } | Phase::Ready(_) | Phase::Closed => None,
        }
    }

    /// CAP LS and CAP REQ suspend registration until CAP END.
    fn negotiate(&mut self, on: bool) {
        if let Phase::Registering(registration) = &mut self.phase {
            registration.negotiating = on;
        }
    }

    pub(crate) fn registration(&mut self) -> &mut Registration {
        match &mut self.phase {
            Phase::Registering(registration) => registration,
            _ => unreachable!("registration commands run while registering"),
        }
    }
}

/// `PRI` starts an HTTP/2 connection.
fn is_http_method(verb: &str) -> bool {
    matches!(
        verb,
        "GET" | "POST" | "HEAD" | "PUT" | "OPTIONS" | "CONNECT" | "DELETE" | "PATCH" | "TRACE" | "PRI"
    )
}

impl Worker {
    /// Runs one line of a connection that is not registered yet.
    pub(crate) fn register(&mut self, id: ConnectionId, line: &Line<'_>) -> Flow {
        let params = &line.params;
        match &*line.verb_upper() {
            "CAP" => self.cap(id, line),
            "NICK" => self.set_nick(id, line),
            "USER" => self.set_user(id, line),
            "PASS" => {
                let Some(password) = params.filled(0) else {
                    self.need_more_params(id, "PASS");
                    return Flow::Done;
                };
                self.connections.get_mut(id).registration().pass = Some(password.to_owned());
            }
            "WEBIRC" => return self.name_client(id, line),
            "AUTHENTICATE" => self.authenticate(id, line),
            "REGISTER" => self.register_early(id, line),
            "AWAY" => self.set_away(id, line),
            "RESUME" => self.set_resume(id, line),
            "PING" => self.handle_ping(id, line),
            "PONG" => {}
            "QUIT" => {
                self.close(id, 1000, "Quit");
                return Flow::Done;
            }
            verb => {
                // A web browser that was pointed at the IRC port, possibly by a malicious page.
                if is_http_method(verb) {
                    self.close(id, 4500, "This is an IRC port, not a web server");
                    return Flow::Done;
                }
                self.numeric(id, numeric::ERR_NOTREGISTERED, &[]);
            }
        }
        self.try_to_register(id);
        Flow::Done
    }

    /// `WEBIRC <password> <gateway> <host> <address> [<options>]`: a gateway names the client behind it.
    /// Its address is what makes it trustworthy, so the password does not matter.
    fn name_client(&mut self, id: ConnectionId, line: &Line<'_>) -> Flow {
        let client_info = &mut self.connections.get_mut(id).client_info;
        let address = line.params.filled(3).and_then(|text| text.parse::<IpAddr>().ok());
        let problem = match address {
            _ if !client_info.is_gateway => {
                format!(
                    "{} is not a gateway that this server trusts (listeners.trustedProxies)",
                    client_info.host
                )
            }
            None => {
                "WEBIRC needs a password, the gateway's name, and the client's host and address".to_owned()
            }
            Some(address) => {
                client_info.is_gateway = false;
                client_info.host = name::host_of(address);
                // The client's connection is as secure as both of its parts.
                let options = line.params.at(4).unwrap_or_default();
                client_info.secure &=
                    options.split(' ').any(|option| option.split('=').next() == Some("secure"));
                self.outbox.named_clients.push((id, address));
                return Flow::Done;
            }
        };
        self.close(id, 4500, &problem);
        Flow::Done
    }

    fn set_nick(&mut self, id: ConnectionId, line: &Line<'_>) {
        if let Some(nick) = self.requested_nick(id, line) {
            self.connections.get_mut(id).registration().nick = Some(nick.to_owned());
        }
    }

    fn set_user(&mut self, id: ConnectionId, line: &Line<'_>) {
        let (Some(username), Some(real_name)) = (line.params.filled(0), line.params.at(3)) else {
            self.need_more_params(id, "USER");
            return;
        };
        // Colours and other control characters are removed: at this point no reply could tell the
        // client what is wrong with its real name.
        let real_name: String = real_name.chars().filter(|char| !char.is_control()).collect();
        let registration = self.connections.get_mut(id).registration();
        registration.username = Some(name::username(username, USERNAME_LENGTH));
        registration.real_name = name::cut(&real_name, REAL_NAME_LENGTH).to_owned();
    }

    /// `draft/pre-away`. A status is set, and answered, as the first command of the session.
    fn set_away(&mut self, id: ConnectionId, line: &Line<'_>) {
        let text = line.params.filled(0);
        self.connections.get_mut(id).registration().away =
            text.filter(|text| *text != "*").map(str::to_owned);
        match text {
            None => self.numeric(id, numeric::RPL_UNAWAY, &[]),
            Some("*") => self.numeric(id, numeric::RPL_NOWAWAY, &[]),
            Some(_) => {}
        }
    }

    /// Stores what the client wants to resume. A refused RESUME also discards the earlier ones that
    /// it continues.
    fn set_resume(&mut self, id: ConnectionId, line: &Line<'_>) {
        if !self.connections.get(id).has(Capability::Resume) {
            self.fail(
                id,
                "RESUME",
                "NEED_CAPABILITY",
                &[],
                "Request the capability chatroom.dev/resume first",
            );
            return;
        }
        let (Some(token), Some(list)) = (line.params.filled(0), line.params.filled(1)) else {
            self.need_more_params(id, "RESUME");
            return;
        };
        let earlier = self.connections.get_mut(id).registration().resume.take();
        let mut resume = match (token, earlier) {
            ("+", Some(resume)) => resume,
            ("+", None) => {
                let text = "RESUME + continues a RESUME with a token, but none was sent before it";
                self.fail(id, "RESUME", "NEED_TOKEN", &[], text);
                return;
            }
            (token, _) => Resume { token: token.to_owned(), seen: Vec::new() },
        };
        for text in list.split(',').filter(|text| *text != "*") {
            let Some(at) = MsgId::from_str(text).ok().and_then(|msgid| self.cursor_at(msgid)) else {
                self.fail(id, "RESUME", "INVALID_MSGID", &[text], "This is not a msgid of this network");
                return;
            };
            resume.seen.push(at);
        }
        if resume.seen.len() > MAX_CURSORS {
            self.fail(id, "RESUME", "TOO_MANY", &[], "Too many msgids: name each stream only once");
            return;
        }
        self.connections.get_mut(id).registration().resume = Some(resume);
    }

    pub(crate) fn cap(&mut self, id: ConnectionId, line: &Line<'_>) {
        let Some(subcommand) = line.params.filled(0) else {
            self.need_more_params(id, "CAP");
            return;
        };
        match &*subcommand.to_ascii_uppercase() {
            "LS" => {
                let connection = self.connections.get_mut(id);
                connection.negotiate(true);
                // A lower version sent later does not revoke the higher one.
                let version = CapVersion::parse(line.params.at(1));
                connection.cap_version = connection.cap_version.max(version);
                if version == CapVersion::V302 {
                    connection.requested = connection.requested.with(Capability::CapNotify);
                }
                let offered = self.offered_capabilities();
                self.cap_lists(id, "LS", offered, version);
            }
            "LIST" => {
                let connection = self.connections.get(id);
                self.cap_lists(id, "LIST", connection.requested, connection.cap_version);
            }
            "REQ" => self.cap_request(id, line.params.at(1).unwrap_or_default()),
            "END" => self.connections.get_mut(id).negotiate(false),
            _ => self.numeric(id, numeric::ERR_INVALIDCAPCMD, &[subcommand]),
        }
    }

    fn cap_request(&mut self, id: ConnectionId, list: &str) {
        // The resume token is created with the session, so a session without one can never be
        // resumed.
        let no_token = self.connections.get(id).identity().is_some_and(|identity| {
            self.replicas.directory.session(identity.session).is_none_or(|session| !session.resumable())
        });
        let offered = self.offered_capabilities();
        let connection = self.connections.get_mut(id);
        connection.negotiate(true);
        let granted = capability::request(list, connection.requested, offered, connection.cap_version);
        let answer = match granted {
            Ok(_) if no_token && list.split(' ').any(|name| name == Capability::Resume.name()) => "NAK",
            Ok(requested) => {
                connection.requested = requested;
                // Capabilities whose prerequisites were not requested have no effect.
                connection.capabilities = requested.effective();
                if no_token {
                    connection.capabilities = connection.capabilities.without(Capability::Resume);
                }
                connection.variant = Variant::new(connection.framing(), connection.capabilities);
                "ACK"
            }
            Err(Nak) => "NAK",
        };
        let client = self.client_name(id);
        self.reply(id, |server, out| {
            LineWriter::begin(out)
                .command(Source::Server(server), "CAP")
                .param(&client)
                .param(answer)
                .trailing(list.trim_end());
        });
    }

    fn cap_lists(&mut self, id: ConnectionId, subcommand: &str, set: Capabilities, version: CapVersion) {
        let client = self.client_name(id);
        // `sts` cannot be requested, and means nothing without its value.
        let offers = subcommand == "LS" && version == CapVersion::V302;
        let sts = offers
            .then(|| self.strict_transport.capability_value(&self.connections.get(id).client_info))
            .flatten();
        let mechanisms = self.sasl_mechanisms(id);
        let is_early = self.offers_early_registration();
        self.reply(id, |server, out| {
            let capacity = wire_sizes::BODY_TEXT_BYTES - server.len() - client.len() - subcommand.len() - 12;
            let words = capability::words(set, version, |capability| match capability {
                Capability::Sasl if offers => Some(mechanisms.clone()),
                Capability::AccountRegistration if offers && is_early => Some("before-connect".to_owned()),
                _ => None,
            })
            .chain(sts);
            for list in capability::lines(words, version, capacity) {
                let line = LineWriter::begin(out)
                    .command(Source::Server(server), "CAP")
                    .param(&client)
                    .param(subcommand);
                let line = if list.continued { line.param("*") } else { line };
                line.trailing(&list.text);
            }
        });
    }

    pub(crate) fn try_to_register(&mut self, id: ConnectionId) {
        let Phase::Registering(registration) = &self.connections.get(id).phase else { return };
        if registration.negotiating || self.connections.get(id).credential_check.is_some() {
            return;
        }
        if registration.resume.is_some() {
            self.attach(id);
        } else if registration.nick.is_some() && registration.username.is_some() && !self.sign_in_by_pass(id)
        {
            self.open(id);
        }
    }

    /// Checks the password of a PASS, if it is for an account: `ACCOUNT:PASSWORD`, or the password of
    /// the account that the nick belongs to. Clients without SASL sign in like this. Any other one may be
    /// the password for everybody. Returns whether the registration has to wait.
    fn sign_in_by_pass(&mut self, id: ConnectionId) -> bool {
        let registration = self.connections.get_mut(id).registration();
        let (Some(pass), None) = (registration.pass.take(), &registration.signed_in) else { return false };
        let nick = registration.nick.clone().unwrap_or_default();
        let known = |name: &str| self.offers_accounts() && self.replicas.directory.account(name).is_some();
        let (account, password) = match pass.split_once(':') {
            Some((account, password)) if known(account) => (account, password),
            _ if known(&nick) => (&*nick, &*pass),
            _ => {
                let Some(guests) = self.config.guest_account.clone() else {
                    if !self.config.account_required {
                        let text = "You are not signed in: this account does not exist. Check its name, or register it";
                        self.standard_reply(id, "WARN", "PASS", "ACCOUNT_UNKNOWN", &[], text);
                    }
                    return false;
                };
                self.check_password(id, &guests, &pass, Purpose::Enter);
                return true;
            }
        };
        self.check_password(id, account, password, Purpose::SignIn(Via::Pass));
        true
    }

    pub(crate) fn let_in(&mut self, id: ConnectionId, guests: SignedIn) {
        self.connections.get_mut(id).registration().let_in = Some(guests);
    }

    /// A number for a request that has no session yet. Its upper 16 bits are the worker's number.
    pub(crate) fn new_open_request(&mut self) -> u64 {
        self.next_open_request += 1;
        (u64::from(self.config.worker) << 48) | self.next_open_request
    }

    fn take_registration(&mut self, id: ConnectionId) -> Registration {
        match std::mem::replace(&mut self.connections.get_mut(id).phase, Phase::Closed) {
            Phase::Registering(registration) => registration,
            _ => unreachable!("only a registering connection asks to be opened"),
        }
    }

    fn refuse_while_read_only(&mut self, id: ConnectionId) -> bool {
        if let Some(reason) = self.read_only.clone() {
            self.fail(id, "*", "READ_ONLY", &[], &reason);
            self.close(id, 1013, "The server cannot accept new sessions now, please try again");
            return true;
        }
        false
    }

    fn open(&mut self, id: ConnectionId) {
        if self.connections.get_mut(id).sasl.take().is_some() {
            self.numeric(id, numeric::ERR_SASLABORTED, &[]);
        }
        if self.refuse_while_read_only(id) {
            return;
        }
        if self.connections.get(id).client_info.must_resume {
            self.counters.closed_full += 1;
            self.close(id, 1013, "This server is full, try again later");
            return;
        }
        let registration = self.take_registration(id);
        // It still holds if the nick is refused.
        let signed_in = registration.signed_in.clone();
        if signed_in.is_none() && registration.let_in.is_none() && self.config.account_required {
            self.connections.get_mut(id).phase = Phase::Registering(registration);
            let text = if self.config.guest_account.is_some() {
                "This network has a password: send it with PASS, or sign in to your account"
            } else {
                "You need an account on this network: sign in with SASL, or send PASS <account>:<password>"
            };
            self.fail(id, "*", "ACCOUNT_REQUIRED", &[], text);
            self.close(id, 4500, text);
            return;
        }
        let request = self.new_open_request();
        let resumable = self.connections.get(id).has(Capability::Resume);
        let token = resumable.then(|| Token::new(&mut *self.random));
        let client_info = &self.connections.get(id).client_info;
        let open = OpenSession {
            request,
            nick: registration.nick.clone().expect("registration is complete"),
            username: registration.username.clone().expect("registration is complete"),
            host: client_info.host.clone(),
            real_name: registration.real_name.clone(),
            secure: client_info.secure,
            token: token.as_ref().map(Token::hash),
            shards: self.config.shards,
        };
        self.opening.insert(request, id);
        self.connections.get_mut(id).phase = Phase::Opening { registration, request, token };
        let open = Box::new(open);
        let host_key = self.host_key();
        let command = if signed_in.is_some() || host_key.is_some() {
            DirectoryCommand::OpenAs { signed_in, host_key, open }
        } else {
            DirectoryCommand::Open(open)
        };
        self.request(ShardId::DIRECTORY, None, Command::Directory(command));
    }

    /// The key for hidden hosts, or a new one for a room that has none; none if addresses are shown.
    fn host_key(&mut self) -> Option<HostKey> {
        let directory = &self.replicas.directory;
        let is_hidden = self.config.hide_addresses && directory.level() >= HiddenHosts::SINCE;
        is_hidden.then(|| {
            directory.host_key().cloned().unwrap_or_else(|| {
                let mut key = [0; 32];
                self.random.fill(&mut key);
                HostKey(key)
            })
        })
    }

    fn attach(&mut self, id: ConnectionId) {
        if let Some(reason) = self.read_only.clone() {
            self.defer_resume(id, &reason);
            return;
        }
        let mut registration = self.take_registration(id);
        let Resume { token: shown, seen } = registration.resume.take().expect("the client asked to resume");
        let request = self.new_open_request();
        let token = Token::new(&mut *self.random);
        let attach = AttachSession {
            request,
            shown: token::hash(&shown),
            token: token.hash(),
            secure: self.connections.get(id).client_info.secure,
        };
        self.opening.insert(request, id);
        self.connections.get_mut(id).phase = Phase::Attaching { registration, request, token, seen };
        self.request(
            ShardId::DIRECTORY,
            None,
            Command::Directory(DirectoryCommand::Attach(Box::new(attach))),
        );
    }

    pub(crate) fn defer_resume(&mut self, id: ConnectionId, reason: &str) {
        self.fail(id, "RESUME", "TRY_AGAIN", &[], reason);
        self.close(id, 1013, "Please try again later");
    }

    /// Whether an Open or Attach with this number was requested by this worker.
    pub(crate) fn is_own_request(&self, request: u64) -> bool {
        request >> 48 == u64::from(self.config.worker)
    }

    /// The connection that waits for the outcome of an Open or Attach, if it still exists.
    pub(crate) fn take_opening(&mut self, request: u64) -> Option<ConnectionId> {
        let id = self.opening.remove(&request)?;
        match &self.connections.find(id)?.phase {
            Phase::Opening { request: own, .. } | Phase::Attaching { request: own, .. }
                if *own == request =>
            {
                Some(id)
            }
            _ => None,
        }
    }

    /// The directory opened the user: sends the welcome.
    pub(crate) fn opened(&mut self, request: u64, user: UserId, session: SessionId) -> Option<ConnectionId> {
        let identity = Identity { user, session, generation: Generation(1) };
        let Some(id) = self.take_opening(request) else {
            // The connection ended in the meantime, and nobody has the token.
            self.request_close(identity, "Connection closed");
            return None;
        };
        let phase = std::mem::replace(&mut self.connections.get_mut(id).phase, Phase::Ready(identity));
        self.connections.bind(id, identity);
        let connection = self.connections.get_mut(id);
        (connection.arrival, connection.is_new) = (Arrival::begin(), true);
        self.outbox.opened.push(id);
        self.welcome(id);
        if let Phase::Opening { token, registration, .. } = phase {
            if let Some(token) = token {
                self.send_resume_token(id, &token);
            }
            if let Some(signed_in) = registration.signed_in.or(registration.let_in) {
                self.remember_sign_in(id, &signed_in);
            }
            if let Some(text) = registration.away {
                let (connection, line) = (self.connections.get_mut(id), format!("AWAY :{text}"));
                connection.input_bytes += line.len();
                connection.input.push_front(line.into_bytes().into());
            }
        }
        self.runnable.push(id);
        Some(id)
    }

    /// The directory gave the client a further session of a user: shows it the user's channels.
    pub(crate) fn joined_user(
        &mut self,
        request: u64,
        user: UserId,
        session: SessionId,
        absent_since_ms: Option<u64>,
    ) {
        let Some(id) = self.opened(request, user, session) else { return };
        for known in self.replicas.joined_channels(user) {
            self.connections.subscribe(id, known.id);
            self.show_own_join(id, user, &known);
            self.send_topic_and_names(id, &known);
        }
        if let Some(since_ms) =
            absent_since_ms.filter(|_| !self.connections.get(id).has(Capability::ChatHistory))
        {
            self.play_back(id, user, since_ms);
        }
    }

    /// Sends the client a JOIN of its own user, who joined with another client. When the client
    /// resumes, it names the position of this line.
    fn show_own_join(&mut self, id: ConnectionId, user: UserId, known: &ChannelRef) {
        let Some(found) = self.replicas.directory.user(user) else { return };
        let (shard, directory) = (known.id.shard, ShardId::DIRECTORY);
        let at = |shard| {
            let position = self.replicas.position(shard);
            msgid(shard, self.replicas.lineage_at(shard, position), position)
        };
        let account = self.replicas.directory.account_of(user).map(|account| &*account.name);
        let meta = Meta { time_ms: self.now.unix_ms, msgid: at(shard), account, is_bot: found.modes.bot };
        let (name, real_name) = (&*known.name, &*found.real_name);
        let body = Body::Join { prefix: &found.prefix, name, real_name, seen: Some(at(directory)) };
        let mut line = Vec::new();
        body.write(meta, self.connections.get(id).variant, RecipientTags::default(), &mut line);
        self.send(id, &line);
    }

    /// The directory refused to open the user: the client has to choose another nick.
    pub(crate) fn open_refused(&mut self, request: u64, refusal: &Refusal) {
        let Some(id) = self.take_opening(request) else { return };
        let now = self.now;
        let connection = self.connections.get_mut(id);
        let Phase::Opening { mut registration, .. } = std::mem::replace(&mut connection.phase, Phase::Closed)
        else {
            return;
        };
        let nick = registration.nick.take().unwrap_or_default();
        if !registration.is_choosing_nick {
            (registration.since_ms, registration.is_choosing_nick) = (now.monotonic_ms, true);
        }
        connection.phase = Phase::Registering(registration);
        if self.replicas.directory.account(&nick).is_some() {
            connection.refused_nick.get_or_insert_with(|| nick.as_str().into());
        }
        match refusal {
            Refusal::NickInUse => self.numeric(id, numeric::ERR_NICKNAMEINUSE, &[&nick]),
            Refusal::NickOwned => {
                self.numeric_text(id, numeric::ERR_NICKNAMEINUSE, &[&nick], NICK_OWNED);
            }
            Refusal::SignInOutdated | Refusal::AccountExists => {
                self.close(id, 4500, "Your account has changed while you signed in, please reconnect");
            }
            Refusal::BannedFromServer { reason } => {
                self.numeric_text(id, numeric::ERR_YOUREBANNEDCREEP, &[], reason);
                self.close(id, 4500, &format!("You are banned from this server: {reason}"));
            }
            Refusal::ListFull => {
                self.close(id, 4500, "Your account has too many connections: close one of them");
            }
            _ => self.numeric(id, numeric::ERR_ERRONEUSNICKNAME, &[&nick]),
        }
        self.runnable.push(id);
    }

    /// Sends the client its resume token.
    pub(crate) fn send_resume_token(&mut self, id: ConnectionId, token: &Token) {
        self.reply(id, |server, out| {
            LineWriter::begin(out)
                .command(Source::Server(server), "RESUME")
                .param("TOKEN")
                .param(token.as_str())
                .finish();
        });
    }
}
