//! `chat-node check`: two guests join a channel of a running server, one sends a message, both must
//! receive it.

mod tls;

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpStream, ToSocketAddrs},
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use chat_protocol::{Capability, Line};
use rustls::CertificateError;

pub(crate) use tls::Tls;
use tls::Trust;

/// Arguments of the check.
#[derive(Clone, Debug)]
pub(crate) struct Check {
    /// `host:port`
    pub(crate) server: String,
    /// `None` connects without TLS.
    pub(crate) tls: Option<Tls>,
    pub(crate) channel: String,
    /// Time limit for the whole check.
    pub(crate) timeout: Duration,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum CheckError {
    #[error("cannot resolve {server} as HOST:PORT: {source}")]
    Address { server: String, source: io::Error },
    #[error("cannot connect to {server}: {source}")]
    Connect { server: String, source: io::Error },
    #[error("cannot read the certificates in {}: {source}", file.display())]
    Certificates { file: PathBuf, source: io::Error },
    #[error("{} holds no certificate (PEM)", file.display())]
    NoCertificates { file: PathBuf },
    #[error("this system has no trusted certificates: name some with --trust")]
    NoSystemCertificates,
    #[error("a certificate cannot be issued for {name}: give another name with --name")]
    Name { name: String },
    #[error(
        "the certificate of {server} is not trusted: {why}. Trust it, or its CA's, with --trust. If \
         it was issued for another name, give that name with --name"
    )]
    NotTrusted { server: String, why: CertificateError },
    #[error("the TLS handshake with {server} failed: {source}")]
    Tls { server: String, source: io::Error },
    #[error("{step}: no answer within the time limit")]
    Timeout { step: &'static str },
    #[error("{step}: the connection broke: {source}")]
    Connection { step: &'static str, source: io::Error },
    #[error("{step}: the server closed the connection")]
    Closed { step: &'static str },
    #[error("{step}: the server answered: {line}")]
    Refused { step: &'static str, line: String },
    #[error("the server does not offer the capabilities {missing}")]
    Capabilities { missing: String },
    #[error("cannot write the report: {0}")]
    Report(#[source] io::Error),
}

/// Capabilities for ids and echoes, which confirm that exactly this message was stored.
const CAPABILITIES: [&str; 4] = [
    Capability::MessageTags.name(),
    Capability::EchoMessage.name(),
    Capability::StandardReplies.name(),
    Capability::MessageId.name(),
];

/// Time for which refused connections are tried again. Kubernetes refuses those to the Service of a room that has just
/// become ready, until each of its nodes has heard of that.
const REFUSED_FOR: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum length of a server's line: tags and body.
const MAX_LINE_BYTES: usize = chat_protocol::wire_sizes::TAGS_BYTES + chat_protocol::wire_sizes::BODY_BYTES;

/// Checks a server and reports each completed step.
pub(crate) fn run(check: &Check, report: &mut impl Write) -> Result<(), CheckError> {
    let mut print_step = |text: String| writeln!(report, "{text}").map_err(CheckError::Report);
    let end = Instant::now() + check.timeout;
    let mut random = [0; 8];
    getrandom::fill(&mut random).map_err(|error| CheckError::Report(io::Error::other(error)))?;
    let number = u64::from_le_bytes(random);
    let nick = |guest: char| format!("guest-{:06x}{guest}", number & 0xff_ffff);

    let trust = check.tls.as_ref().map(|tls| Trust::new(tls, &check.server)).transpose()?;
    let mut speaker = Guest::connect(check, trust.as_ref(), end)?;
    let over = if trust.is_some() { " over TLS" } else { "" };
    print_step(format!("connected to {}{over}", check.server))?;
    speaker.register(&nick('a'))?;
    let mut listener = Guest::connect(check, trust.as_ref(), end)?;
    listener.register(&nick('b'))?;
    print_step(format!("registered as {} and {}", nick('a'), nick('b')))?;

    listener.join(&check.channel)?;
    speaker.join(&check.channel)?;
    print_step(format!("both joined {}", check.channel))?;

    let text = format!("check {number:016x}");
    speaker.send(&format!("@chatroom.dev/id=1 PRIVMSG {} :{text}", check.channel))?;
    let echoed = speaker.wait("waiting for the echo", |line| is_message(line, &text))?;
    print_step(format!(
        "message stored and acknowledged as {}",
        msgid(&echoed).unwrap_or_else(|| "?".to_owned())
    ))?;
    let received =
        listener.wait("waiting for the message at the other guest", |line| is_message(line, &text))?;
    if msgid(&received) != msgid(&echoed) {
        return Err(CheckError::Refused { step: "comparing the message's ids", line: received });
    }
    print_step("the other guest received it".to_owned())?;
    speaker.send("QUIT :checked")?;
    listener.send("QUIT :checked")?;
    print_step("ok".to_owned())
}

fn is_message(line: &str, text: &str) -> bool {
    Line::parse(line.as_bytes())
        .is_ok_and(|line| line.verb == "PRIVMSG" && line.params.last().is_some_and(|last| *last == text))
}

fn msgid(line: &str) -> Option<String> {
    let tags = line.strip_prefix('@')?.split_once(' ')?.0;
    tags.split(';').find_map(|tag| tag.strip_prefix("msgid=")).map(str::to_owned)
}

/// A connection with or without TLS.
trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

struct Guest {
    reader: BufReader<Box<dyn Stream>>,
    /// Another handle of the stream's socket, for its timeouts.
    socket: TcpStream,
    end: Instant,
}

impl Guest {
    fn connect(check: &Check, trust: Option<&Trust>, end: Instant) -> Result<Self, CheckError> {
        let socket = Self::socket(check, end)?;
        let clear = set_timeouts(&socket, end).and_then(|()| socket.try_clone());
        let clear = clear.map_err(|source| step_error("connecting", source))?;
        let stream: Box<dyn Stream> = match trust {
            Some(trust) => Box::new(trust.handshake(clear)?),
            None => Box::new(clear),
        };
        Ok(Self { reader: BufReader::new(stream), socket, end })
    }

    fn socket(check: &Check, end: Instant) -> Result<TcpStream, CheckError> {
        let server = check.server.clone();
        let addresses = match check.server.to_socket_addrs() {
            Ok(addresses) => addresses,
            Err(source) => return Err(CheckError::Address { server, source }),
        };
        let addresses: Vec<_> = addresses.collect();
        let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
        let refused_until = end.min(Instant::now() + REFUSED_FOR);
        loop {
            for address in &addresses {
                match TcpStream::connect_timeout(address, left(end)) {
                    Ok(socket) => return Ok(socket),
                    Err(error) => last = error,
                }
            }
            if last.kind() != io::ErrorKind::ConnectionRefused || Instant::now() >= refused_until {
                return Err(CheckError::Connect { server, source: last });
            }
            thread::sleep(RETRY_INTERVAL);
        }
    }

    fn register(&mut self, nick: &str) -> Result<(), CheckError> {
        let step = "registering";
        self.send("CAP LS 302")?;
        self.send(&format!("NICK {nick}"))?;
        self.send("USER check 0 * :chat-node check")?;
        self.send(&format!("CAP REQ :{}", CAPABILITIES.join(" ")))?;
        let answer = self.wait(step, |line| line.contains(" ACK ") || line.contains(" NAK "))?;
        if answer.contains(" NAK ") {
            return Err(CheckError::Capabilities { missing: CAPABILITIES.join(", ") });
        }
        self.send("CAP END")?;
        self.wait_numeric(step, "001").map(drop)
    }

    fn join(&mut self, channel: &str) -> Result<(), CheckError> {
        self.send(&format!("JOIN {channel}"))?;
        self.wait_numeric("joining", "366").map(drop)
    }

    fn send(&mut self, line: &str) -> Result<(), CheckError> {
        let step = "sending";
        let stream = self.reader.get_mut();
        let sent = set_timeouts(&self.socket, self.end)
            .and_then(|()| stream.write_all(format!("{line}\r\n").as_bytes()))
            .and_then(|()| stream.flush());
        sent.map_err(|source| step_error(step, source))
    }

    fn wait_numeric(&mut self, step: &'static str, numeric: &str) -> Result<String, CheckError> {
        self.wait(step, |line| Line::parse(line.as_bytes()).is_ok_and(|line| line.verb == numeric))
    }

    /// Returns the first line that `wanted` accepts. ERROR, FAIL and error numerics end the check.
    fn wait(&mut self, step: &'static str, wanted: impl Fn(&str) -> bool) -> Result<String, CheckError> {
        loop {
            let line = self.read(step)?;
            if wanted(&line) {
                return Ok(line);
            }
            let Ok(parsed) = Line::parse(line.as_bytes()) else { continue };
            match parsed.verb {
                "PING" => {
                    let token = parsed.params.last().copied().unwrap_or_default().to_owned();
                    self.send(&format!("PONG :{token}"))?;
                }
                "ERROR" | "FAIL" => return Err(CheckError::Refused { step, line }),
                // 422 only means that there is no message of the day.
                verb if verb.len() == 3 && matches!(verb.as_bytes()[0], b'4' | b'5') && verb != "422" => {
                    return Err(CheckError::Refused { step, line });
                }
                _ => {}
            }
        }
    }

    fn read(&mut self, step: &'static str) -> Result<String, CheckError> {
        let mut line = Vec::new();
        loop {
            if self.end <= Instant::now() {
                return Err(CheckError::Timeout { step });
            }
            set_timeouts(&self.socket, self.end).map_err(|source| step_error(step, source))?;
            let available = self.reader.fill_buf().map_err(|source| step_error(step, source))?;
            if available.is_empty() {
                return Err(CheckError::Closed { step });
            }
            let end = available.iter().position(|byte| *byte == b'\n');
            let taken = end.map_or(available.len(), |end| end + 1);
            line.extend_from_slice(&available[..taken]);
            self.reader.consume(taken);
            if end.is_some() {
                return Ok(String::from_utf8_lossy(&line).trim_end().to_owned());
            }
            if line.len() > MAX_LINE_BYTES {
                let line = "a line that is longer than the protocol allows".to_owned();
                return Err(CheckError::Refused { step, line });
            }
        }
    }
}

/// The remaining time. A socket's timeout must not be zero.
fn left(end: Instant) -> Duration {
    end.saturating_duration_since(Instant::now()).max(Duration::from_millis(1))
}

/// Limits the next operation to the remaining time.
fn set_timeouts(socket: &TcpStream, end: Instant) -> io::Result<()> {
    socket.set_read_timeout(Some(left(end)))?;
    socket.set_write_timeout(Some(left(end)))
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

fn step_error(step: &'static str, source: io::Error) -> CheckError {
    match source.kind() {
        _ if is_timeout(&source) => CheckError::Timeout { step },
        // With TLS: the server closed the connection without a close_notify.
        io::ErrorKind::UnexpectedEof => CheckError::Closed { step },
        _ => CheckError::Connection { step, source },
    }
}
