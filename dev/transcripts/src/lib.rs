//! Transcripts of conversations between clients and a chat server. The same ones run against the session
//! layer alone, and against real nodes over the network.
//!
//! The language of transcripts. Each line is one step:
//!
//! ```text
//! # a comment
//! alice> JOIN #a            alice sends this line; her first line opens the connection
//! alice< :irc.test 366 …    the next line that alice receives, as a `pattern`
//! alice<~ …                 the same, in any order among adjacent steps of this kind
//! alice< ...                skips lines until the next expectation matches
//! alice< -                  alice received nothing
//! ```
//!
//! `\xNN` stands for a byte in lines that are sent, and for a control character in expected lines.
//! Lines that have not been read at the end are an error. Further steps:
//!
//! | step | effect |
//! |---|---|
//! | `@set <setting> <value>` | changes a setting of the server; only at the start |
//! | `@connect <name> [websocket] [tls] [from=<host>] [gateway] [certificate=<number>]` | opens a connection |
//! | `@register <name> [<capability> …]` | registers with that nick and reads up to the MOTD |
//! | `@crowd <number>` | registers `crowd<n>` clients with long real names, which stay silent |
//! | `@times <number> <name> <line>` | sends a line this many times; `{n}` is its number |
//! | `@disconnect <name>` | breaks the transport |
//! | `@closed <name> [<WebSocket code>]` | expects that the server closed this connection |
//! | `@clear [<name> …]` | discards unread lines of these clients, or of all |
//! | `@wait <seconds>` | advances the time |
//! | `@hold directory` `@hold channels` | pauses these logs |
//! | `@release directory` `@release channels` | resumes these logs |
//! | `@hold searches` `@release searches` | the same for searches |
//! | `@lineage <number>` | continues the log of every shard under that lineage |
//! | `@repeat` | commits every entry twice from now on |
//! | `@refuse <reason>` | refuses the requests that wait in paused logs |
//! | `@doubt` | reports that their outcome is unknown; they stay there |
//! | `@read-only <reason>` `@read-write` | sets whether the log accepts requests |
//! | `@account <name> [<password>]` | creates an account as administrators do, or locks it |
//! | `@scram <name> <account> <password> [<GS2 header>]` | answers the server's messages of SCRAM-SHA-256 |
//! | `@token <name> <number>/<account> [<length>]` | signs in with the token of a person with this number |
//! | `@device <name> <token>` | signs in with the token of a device |
//! | `@leave` | everybody quits, and the next transcript begins in the same room (real nodes only) |
//! | `@restart` | restarts the node with its state |
//! | `@upgrade` | the same, and the node supports its highest feature level |
//! | `@drain` | drains the node |
//! | `@keep <number>` | sends clients to other nodes until so many are left that can move |
//! | `@hang-up <name>` | reports that this client has closed its connection, whose end is not read yet |
//! | `@too-long <name>` | reports that a line of this client was dropped because of its length |
//!
//! `@register` with the capability `chatroom.dev/resume` captures the resume token as
//! `${name.token}`.

mod pattern;
mod scram;

use std::collections::{BTreeMap, VecDeque};

use base64::{Engine as _, engine::general_purpose::STANDARD};

use pattern::{Captures, matches, substitute};

/// The server of a transcript, and the connections to it.
pub trait Server: Sized {
    /// Starts it with the values of `@set`, by name and in order.
    fn start(settings: &[(String, String)]) -> Result<Self, String>;

    /// Opens a connection for this client. `how` has the words of `@connect`.
    fn connect(&mut self, name: &str, how: &[&str]) -> Result<usize, String>;

    fn send(&mut self, client: usize, line: &[u8]);

    /// The lines that a client has received since the last call, once nothing more is on its way.
    fn receive(&mut self, client: usize) -> Vec<String>;

    /// Breaks the transport.
    fn disconnect(&mut self, client: usize);

    /// The WebSocket close code if the server has closed the connection, or 0 if there is none.
    fn closed(&mut self, client: usize) -> Option<u16>;

    /// Runs a step that the language itself does not know. `client` is the one that its first word names.
    fn control(&mut self, verb: &str, rest: &str, client: Option<usize>) -> Result<(), String>;
}

struct ScriptRunner<S> {
    server: Option<S>,
    settings: Vec<(String, String)>,
    clients: BTreeMap<String, Client>,
    names: Captures,
    /// Expected lines in any order, collected until the last adjacent one.
    any_order: Vec<String>,
}

struct Client {
    id: usize,
    unread: VecDeque<String>,
    skipping: bool,
    open: bool,
}

/// Runs a transcript. Errors name the line.
pub fn run<S: Server>(text: &str) -> Result<(), String> {
    let mut runner = ScriptRunner::<S> {
        server: None,
        settings: Vec::new(),
        clients: BTreeMap::new(),
        names: Captures::new(),
        any_order: Vec::new(),
    };
    let lines: Vec<&str> = text.lines().collect();
    for (number, line) in lines.iter().enumerate() {
        let next = lines.get(number + 1).copied().unwrap_or_default();
        runner.step(line, next).map_err(|error| format!("line {}: {error}\n  {line}", number + 1))?;
    }
    let names: Vec<String> = runner.clients.keys().cloned().collect();
    for name in names {
        let client = runner.read(&name)?;
        if !client.unread.is_empty() {
            return Err(format!("at the end: {name} has unread lines:{}", client.rest()));
        }
    }
    Ok(())
}

impl<S: Server> ScriptRunner<S> {
    fn step(&mut self, line: &str, next: &str) -> Result<(), String> {
        let line = line.trim_end();
        if line.is_empty() || line.starts_with('#') {
            return Ok(());
        }
        if let Some(step) = line.strip_prefix('@') {
            return self.run_directive(step);
        }
        let at = line.find(['<', '>']).ok_or("neither `name> line`, `name< line` nor `@step`")?;
        let (name, rest) = (&line[..at], &line[at + 1..]);
        if line[at..].starts_with('>') {
            let text = substitute(rest.strip_prefix(' ').unwrap_or(rest), &self.names)?;
            let id = self.client(name)?.id;
            self.server()?.send(id, &unescape(&text)?);
            return Ok(());
        }
        let any_order = format!("{name}<~");
        match rest.strip_prefix('~') {
            Some(rest) => {
                self.any_order.push(substitute(rest.trim_start(), &self.names)?);
                if next.starts_with(&any_order) { Ok(()) } else { self.expect_any_order(name) }
            }
            None => self.expect(name, rest.strip_prefix(' ').unwrap_or(rest)),
        }
    }

    fn expect(&mut self, name: &str, expected: &str) -> Result<(), String> {
        let expected = substitute(expected, &self.names)?;
        let client = self.read(name)?;
        match &*expected {
            "..." => {
                client.skipping = true;
                return Ok(());
            }
            "-" if client.unread.is_empty() => return Ok(()),
            "-" => return Err(format!("received{}", client.rest())),
            _ => {}
        }
        let skipping = std::mem::take(&mut client.skipping);
        let mut first = None;
        while let Some(line) = client.unread.pop_front() {
            if let Some(names) = matches(&expected, &line)? {
                self.names.extend(names);
                return Ok(());
            }
            let line = first.get_or_insert(line);
            if !skipping {
                return Err(format!("received\n  {line}{}", client.rest()));
            }
        }
        Err(match first {
            Some(line) => format!("no line matches; the first was\n  {line}"),
            None => "received nothing".into(),
        })
    }

    fn expect_any_order(&mut self, name: &str) -> Result<(), String> {
        let mut expected = std::mem::take(&mut self.any_order);
        let client = self.read(name)?;
        let mut remembered = Captures::new();
        while !expected.is_empty() {
            let line = client
                .unread
                .pop_front()
                .ok_or_else(|| format!("received nothing more, expected\n  {expected:?}"))?;
            let mut found = None;
            for (at, pattern) in expected.iter().enumerate() {
                if let Some(names) = matches(pattern, &line)? {
                    found = Some(at);
                    remembered.extend(names);
                    break;
                }
            }
            let at = found.ok_or_else(|| format!("received\n  {line}{}", client.rest()))?;
            expected.remove(at);
        }
        self.names.extend(remembered);
        Ok(())
    }

    fn run_directive(&mut self, step: &str) -> Result<(), String> {
        let step = substitute(step, &self.names)?;
        let (verb, rest) = step.split_once(' ').unwrap_or((&step, ""));
        let words: Vec<&str> = rest.split(' ').filter(|word| !word.is_empty()).collect();
        let first = words.first().copied().unwrap_or_default();
        match verb {
            "set" if self.server.is_some() => return Err("`@set` is only allowed at the start".into()),
            "set" => self.settings.push((first.to_owned(), rest[first.len()..].trim_start().to_owned())),
            "connect" => self.connect(first, &words[1..])?,
            "register" => return self.register(first, &words[1..]),
            "times" => {
                let usage = "`@times <number> <name> <line>`";
                let (number, rest) = rest.split_once(' ').ok_or(usage)?;
                let (name, line) = rest.split_once(' ').ok_or(usage)?;
                let number: u32 = number.parse().map_err(|_| usage)?;
                let id = self.client(name)?.id;
                for n in 1..=number {
                    self.server()?.send(id, line.replace("{n}", &n.to_string()).as_bytes());
                }
            }
            "disconnect" => {
                let client = self.read(first)?;
                client.open = false;
                let id = client.id;
                self.server()?.disconnect(id);
            }
            "closed" => {
                let client = self.read(first)?;
                client.open = false;
                let id = client.id;
                let code = self.server()?.closed(id).ok_or("the connection is open")?;
                if let Some(wanted) = words.get(1).filter(|wanted| code != 0 && **wanted != code.to_string())
                {
                    return Err(format!("closed with {code}, not {wanted}"));
                }
            }
            "clear" => {
                let all: Vec<String> = self.clients.keys().cloned().collect();
                for name in all.iter().filter(|name| words.is_empty() || words.contains(&&***name)) {
                    self.read(name)?.unread.clear();
                }
            }
            "device" => {
                let id = self.client(first)?.id;
                let token = substitute(words.get(1).unwrap_or(&""), &self.names)?;
                self.server()?.send(id, b"AUTHENTICATE CHATROOM-TOKEN");
                self.expect(first, "AUTHENTICATE +")?;
                self.server()?.send(id, format!("AUTHENTICATE {}", STANDARD.encode(token)).as_bytes());
            }
            "token" => {
                let id = self.client(first)?.id;
                let length = words.get(2).and_then(|length| length.parse().ok()).unwrap_or(0);
                let token = format!("{}/", words.get(1).unwrap_or(&""));
                let message = format!("n,,\x01auth=Bearer {token:g<length$}\x01\x01");
                self.server()?.send(id, b"AUTHENTICATE OAUTHBEARER");
                self.expect(first, "AUTHENTICATE +")?;
                for chunk in sasl_chunks(&message) {
                    self.server()?.send(id, format!("AUTHENTICATE {chunk}").as_bytes());
                }
            }
            "scram" => {
                let [name, account, password, ref header @ ..] = words[..] else {
                    return Err("`@scram <name> <account> <password> [<GS2 header>]`".into());
                };
                self.scram(name, header.first().unwrap_or(&"n,,"), account, password)?;
            }
            _ => {
                let client = self.clients.get(first).map(|client| client.id);
                self.server()?.control(verb, rest, client)?;
                if matches!(verb, "restart" | "upgrade" | "leave") {
                    self.clients.clear();
                }
            }
        }
        Ok(())
    }

    fn server(&mut self) -> Result<&mut S, String> {
        if self.server.is_none() {
            self.server = Some(S::start(&self.settings)?);
        }
        Ok(self.server.as_mut().expect("it was just started"))
    }

    fn client(&mut self, name: &str) -> Result<&mut Client, String> {
        if !self.clients.contains_key(name) {
            self.connect(name, &[])?;
        }
        Ok(self.clients.get_mut(name).expect("it was just connected"))
    }

    fn connect(&mut self, name: &str, how: &[&str]) -> Result<(), String> {
        let id = self.server()?.connect(name, how)?;
        let client = Client { id, unread: VecDeque::new(), skipping: false, open: true };
        self.clients.insert(name.to_owned(), client);
        Ok(())
    }

    fn register(&mut self, name: &str, capabilities: &[&str]) -> Result<(), String> {
        let id = self.client(name)?.id;
        let mut lines = vec![format!("NICK {name}"), format!("USER {name} 0 * :{name} the user")];
        if !capabilities.is_empty() {
            lines.insert(0, format!("CAP REQ :{}", capabilities.join(" ")));
            lines.push("CAP END".into());
        }
        for line in lines {
            self.server()?.send(id, line.as_bytes());
        }
        let client = self.read(name)?;
        let end = client.unread.iter().position(|line| line.contains(" 376 ") || line.contains(" 422 "));
        let end = end.ok_or_else(|| format!("no end of the MOTD among\n  {:?}", client.unread))?;
        client.unread.drain(..=end);
        if capabilities.contains(&"chatroom.dev/resume") {
            self.expect(name, &format!(":irc.test RESUME TOKEN {{{name}.token:word}}"))?;
        }
        Ok(())
    }

    /// Signs in; the last line that was sent is `AUTHENTICATE SCRAM-SHA-256`.
    fn scram(&mut self, name: &str, header: &str, account: &str, password: &str) -> Result<(), String> {
        self.expect(name, "AUTHENTICATE +")?;
        let id = self.client(name)?.id;
        self.server()?.send(id, format!("AUTHENTICATE {}", scram::first_message(header, account)).as_bytes());
        self.expect(name, "AUTHENTICATE {challenge:any}")?;
        let (answer, proof) = scram::final_message(header, account, password, &self.names["challenge"])
            .ok_or("the server's first message is invalid")?;
        self.server()?.send(id, format!("AUTHENTICATE {answer}").as_bytes());
        if self.read(name)?.unread.front().is_some_and(|line| *line == format!("AUTHENTICATE {proof}")) {
            self.read(name)?.unread.pop_front();
            self.server()?.send(id, b"AUTHENTICATE +");
        }
        Ok(())
    }

    /// The client, after reading everything it has received.
    fn read(&mut self, name: &str) -> Result<&mut Client, String> {
        let client = self.clients.get_mut(name).ok_or_else(|| format!("there is no client {name}"))?;
        if client.open {
            let lines = self.server.as_mut().ok_or("there is no server yet")?.receive(client.id);
            client.receive(&lines);
        }
        Ok(client)
    }
}

/// The parameters of AUTHENTICATE that send a message.
fn sasl_chunks(message: &str) -> Vec<String> {
    let text = STANDARD.encode(message);
    let mut chunks: Vec<String> =
        text.as_bytes().chunks(400).map(|chunk| String::from_utf8_lossy(chunk).into_owned()).collect();
    if text.len().is_multiple_of(400) {
        chunks.push("+".into());
    }
    chunks
}

impl Client {
    /// The unread lines, for error messages.
    fn rest(&self) -> String {
        self.unread.iter().take(20).map(|line| format!("\n  {line}")).collect()
    }

    fn receive(&mut self, lines: &[String]) {
        for line in lines {
            let body = line
                .strip_prefix('@')
                .and_then(|line| line.split_once(' '))
                .map_or(&**line, |(_, body)| body);
            assert!(body.len() <= 510, "a body is at most 512 bytes: {line}");
        }
        self.unread.extend(lines.iter().map(|line| escape(line)));
    }
}

/// Writes control characters as `\xNN`, as in lines that are sent.
fn escape(line: &str) -> String {
    line.chars()
        .map(|char| if char.is_ascii_control() { format!("\\x{:02x}", u32::from(char)) } else { char.into() })
        .collect()
}

/// Replaces `\xNN` by that byte.
fn unescape(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("\\x") {
        bytes.extend_from_slice(before.as_bytes());
        let (digits, after) = after.split_at_checked(2).ok_or("`\\x` needs two digits")?;
        bytes.push(u8::from_str_radix(digits, 16).map_err(|_| "`\\x` needs two hexadecimal digits")?);
        rest = after;
    }
    bytes.extend_from_slice(rest.as_bytes());
    Ok(bytes)
}
