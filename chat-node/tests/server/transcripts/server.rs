//! A room of real nodes for a transcript.

use std::{
    fs,
    io::{ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    path::Path,
    thread,
    time::{Duration, Instant},
};

use chat_transcripts::Server;
use tempfile::TempDir;
use tungstenite::{Message, WebSocket, client::IntoClientRequest, http::HeaderValue};

use super::{
    addresses::HostAddresses,
    probe::{Probes, SHARDS},
    settings,
};
use crate::{
    node::{NO_RATE_LIMIT, Node, TIMEOUT, temp_dir},
    room, store,
};

/// Number of consecutive probe rounds without output for any client after which the room counts as idle.
///
/// One round is not enough, because a command may need several log entries, and not every entry produces
/// output.
const QUIET_ROUNDS: usize = 2;

/// Token of the PING that the test sends as a barrier. No line of a transcript ends with it.
const BARRIER_TOKEN: &str = "everything-is-answered";

/// A kind of room to run transcripts in: its nodes, and the transport that clients use.
pub(super) trait Topology: Sized {
    const OVER_WEBSOCKET: bool = false;

    /// Starts the room's nodes, with the YAML in `lines` added to each node's configuration.
    fn start(dir: &Path, lines: &str) -> (Self, Vec<Node>);
}

pub(super) struct OneNode;

pub(super) struct WebSockets;

pub(super) struct StatelessRoom {
    _room: store::Room,
}

pub(super) struct StatefulRoom {
    _room: room::Room,
}

/// Listener settings that trust loopback as a proxy, so that the tests can choose their clients' addresses.
const LISTENERS: &str = "trustedProxies: [127.0.0.0/8]";

fn one_node(dir: &Path, lines: &str) -> Vec<Node> {
    let log = format!("network: TestNet\nlog: {{local: {{shards: {SHARDS}}}}}\nlisteners: {{{LISTENERS}}}\n");
    vec![Node::start_with(&dir.join("node"), &format!("{NO_RATE_LIMIT}{lines}{log}"))]
}

impl Topology for OneNode {
    fn start(dir: &Path, lines: &str) -> (Self, Vec<Node>) {
        (Self, one_node(dir, lines))
    }
}

impl Topology for WebSockets {
    const OVER_WEBSOCKET: bool = true;

    fn start(dir: &Path, lines: &str) -> (Self, Vec<Node>) {
        (Self, one_node(dir, lines))
    }
}

impl Topology for StatelessRoom {
    fn start(_: &Path, lines: &str) -> (Self, Vec<Node>) {
        let mut room = store::Room::new();
        let lines = format!("{lines}network: TestNet\nlisteners: {{{LISTENERS}}}\n");
        let nodes = (0..2).map(|_| room.start_node_with(&lines)).collect();
        (Self { _room: room }, nodes)
    }
}

impl Topology for StatefulRoom {
    fn start(_: &Path, lines: &str) -> (Self, Vec<Node>) {
        let mut room = room::Room::new(3);
        room.shared_config =
            room::config_with(&format!("{lines}network: TestNet\nlisteners: {{{LISTENERS}}}\n"));
        let nodes = room.run();
        (Self { _room: room }, nodes)
    }
}

pub(super) struct TranscriptServer<C> {
    _topology: C,
    nodes: Vec<Node>,
    dir: TempDir,
    probes: Probes,
    clients: Vec<Client>,
    addresses: HostAddresses,
    /// Whether anything has happened since the room was last idle.
    is_active: bool,
    /// Index of the client that has sent a line since the room was last idle, if any.
    sender: Option<usize>,
}

struct Client {
    transport: Transport,
    lines: Vec<String>,
    /// The WebSocket close code once the server has closed the connection, or 0 if it sent no code. `None`
    /// while the connection is open.
    close_code: Option<u16>,
    /// Whether the client has sent RESUME and has not yet received the PING that completes the resume.
    is_resuming: bool,
}

enum Transport {
    Tcp(TcpStream, Vec<u8>),
    WebSocket(Box<WebSocket<TcpStream>>),
}

impl Client {
    /// Reads all available input without blocking. Returns whether a line arrived or the connection was
    /// closed.
    fn read(&mut self) -> bool {
        let before = (self.lines.len(), self.close_code);
        match &mut self.transport {
            Transport::Tcp(stream, partial) => {
                let mut bytes = [0; 16 * 1024];
                loop {
                    match stream.read(&mut bytes) {
                        Ok(0) => self.close_code = self.close_code.or(Some(0)),
                        Ok(read) => {
                            partial.extend_from_slice(&bytes[..read]);
                            continue;
                        }
                        Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                        Err(_) => self.close_code = self.close_code.or(Some(0)),
                    }
                    break;
                }
                while let Some(end) = partial.windows(2).position(|pair| pair == b"\r\n") {
                    let line: Vec<u8> = partial.drain(..end + 2).collect();
                    self.lines.push(String::from_utf8(line[..end].to_vec()).expect("UTF-8"));
                }
            }
            Transport::WebSocket(socket) => loop {
                match socket.read() {
                    Ok(Message::Text(text)) => self.lines.push(text.to_string()),
                    Ok(Message::Close(frame)) => {
                        self.close_code =
                            self.close_code.or(Some(frame.map_or(0, |frame| frame.code.into())));
                    }
                    Ok(_) => {}
                    Err(tungstenite::Error::Io(error)) if error.kind() == ErrorKind::WouldBlock => break,
                    Err(_) => {
                        self.close_code = self.close_code.or(Some(0));
                        break;
                    }
                }
            },
        }
        before != (self.lines.len(), self.close_code)
    }

    /// Removes and returns the received lines, without any PING except the one that completes a resume.
    ///
    /// The server also pings a client whose command is delayed. On a busy host that can be any command, so
    /// transcripts cannot predict these PINGs.
    fn take_lines(&mut self) -> Vec<String> {
        let mut lines = std::mem::take(&mut self.lines);
        lines.retain(|line| !line.starts_with("PING ") || std::mem::take(&mut self.is_resuming));
        lines
    }

    /// Waits until the server has replied to every line that the client has sent.
    ///
    /// The server processes a client's lines in order, and some lines wait for a password check.
    fn wait_for_replies(&mut self) {
        self.write(format!("PING {BARRIER_TOKEN}").as_bytes());
        let since = Instant::now();
        while self.close_code.is_none() {
            assert!(
                since.elapsed() < TIMEOUT,
                "timed out waiting for the answer to a PING; lines: {:#?}",
                self.lines
            );
            self.read();
            if let Some(at) = self.lines.iter().position(|line| line.ends_with(BARRIER_TOKEN)) {
                self.lines.remove(at);
                return;
            }
            thread::sleep(Duration::from_micros(200));
        }
    }

    fn write(&mut self, line: &[u8]) {
        // Ignore errors. If the server has closed the connection, the transcript detects that separately.
        let _ = match &mut self.transport {
            Transport::Tcp(stream, _) => stream.write_all(&[line, b"\r\n"].concat()).map_err(drop),
            Transport::WebSocket(socket) => match std::str::from_utf8(line) {
                Ok(text) => socket.send(Message::text(text)).map_err(drop),
                Err(_) => socket.send(Message::binary(line.to_vec())).map_err(drop),
            },
        };
    }
}

fn websocket(stream: TcpStream, address: SocketAddr, client: &str) -> WebSocket<TcpStream> {
    let mut request = format!("ws://{address}/irc").into_client_request().expect("a valid address");
    request.headers_mut().insert("x-forwarded-for", HeaderValue::from_str(client).expect("an address"));
    tungstenite::client(request, stream).expect("a WebSocket").0
}

/// Removes the `chatroom.dev/seen` tag from `line`. The tag holds the directory shard's position, which the
/// probe clients advance.
fn without_seen_tag(line: &str) -> String {
    let Some((before, rest)) = line.split_once(";chatroom.dev/seen=") else { return line.to_owned() };
    let end = rest.find([';', ' ']).unwrap_or(rest.len());
    format!("{before}{}", &rest[end..])
}

impl<C: Topology> TranscriptServer<C> {
    /// Waits until no more output is pending for any client.
    fn wait_until_idle(&mut self) {
        if let Some(sender) = self.sender.take() {
            self.clients[sender].wait_for_replies();
        }
        let (mut quiet, since) = (0, Instant::now());
        while self.is_active && quiet < QUIET_ROUNDS {
            assert!(since.elapsed() < TIMEOUT, "timed out waiting until the clients get no more lines");
            self.probes.sync_nodes();
            let is_quiet =
                self.clients.iter_mut().map(Client::read).filter(|has_read| *has_read).count() == 0;
            quiet = if is_quiet { quiet + 1 } else { 0 };
        }
        self.is_active = false;
    }
}

impl<C: Topology> Server for TranscriptServer<C> {
    fn start(given: &[(String, String)]) -> Result<Self, String> {
        let dir = temp_dir();
        let accounts = dir.path().join("accounts");
        fs::create_dir(&accounts).map_err(|error| error.to_string())?;
        let (connections, nodes) = C::start(dir.path(), &settings::config_yaml(given, &accounts));
        let probes = Probes::new(&nodes);
        let addresses = HostAddresses::default();
        Ok(Self {
            _topology: connections,
            nodes,
            dir,
            probes,
            clients: Vec::new(),
            addresses,
            is_active: true,
            sender: None,
        })
    }

    fn connect(&mut self, name: &str, how: &[&str]) -> Result<usize, String> {
        // A second connection of the same user comes from the same host.
        let own_host = format!("{}.example", name.trim_end_matches(|char: char| char.is_ascii_digit()));
        let host = how.iter().find_map(|word| word.strip_prefix("from=")).unwrap_or(&own_host);
        let address = self.addresses.address_of(host).to_string();
        let node = &self.nodes[self.clients.len() % self.nodes.len()];
        let over_websocket = C::OVER_WEBSOCKET || how.contains(&"websocket");
        let to = if over_websocket { node.web } else { node.irc };
        let mut stream = TcpStream::connect(to).map_err(|error| error.to_string())?;
        stream.set_nodelay(true).map_err(|error| error.to_string())?;
        let transport = if over_websocket {
            let socket = websocket(stream, to, &address);
            socket.get_ref().set_nonblocking(true).map_err(|error| error.to_string())?;
            Transport::WebSocket(Box::new(socket))
        } else {
            let header = format!("PROXY TCP4 {address} 127.0.0.1 1 1\r\n");
            stream.write_all(header.as_bytes()).map_err(|error| error.to_string())?;
            stream.set_nonblocking(true).map_err(|error| error.to_string())?;
            Transport::Tcp(stream, Vec::new())
        };
        self.clients.push(Client { transport, lines: Vec::new(), close_code: None, is_resuming: false });
        self.is_active = true;
        Ok(self.clients.len() - 1)
    }

    fn send(&mut self, client: usize, line: &[u8]) {
        // Let the room finish all earlier commands first.
        self.wait_until_idle();
        self.clients[client].is_resuming |= line.starts_with(b"RESUME ");
        match std::str::from_utf8(line) {
            Ok(text) => self.clients[client].write(self.addresses.hosts_to_addresses(text).as_bytes()),
            Err(_) => self.clients[client].write(line),
        }
        (self.is_active, self.sender) = (true, Some(client));
    }

    fn receive(&mut self, client: usize) -> Vec<String> {
        self.wait_until_idle();
        let version = concat!("chat-node-", env!("CARGO_PKG_VERSION"));
        let lines = self.clients[client].take_lines();
        lines
            .iter()
            .map(|line| {
                without_seen_tag(&self.addresses.addresses_to_hosts(line)).replace(version, "chat-node-0.0.0")
            })
            .collect()
    }

    fn disconnect(&mut self, client: usize) {
        self.wait_until_idle();
        let stream = match &mut self.clients[client].transport {
            Transport::Tcp(stream, _) => stream,
            Transport::WebSocket(socket) => socket.get_mut(),
        };
        // It may be closed already.
        let _ = stream.shutdown(std::net::Shutdown::Both);
        self.is_active = true;
    }

    fn close_code(&mut self, client: usize) -> Option<u16> {
        self.wait_until_idle();
        self.clients[client].close_code
    }

    fn run_directive(&mut self, verb: &str, rest: &str, _: Option<usize>) -> Result<(), String> {
        match verb {
            "wait" => {
                self.wait_until_idle();
                thread::sleep(Duration::from_secs(rest.parse().map_err(|_| "`@wait <seconds>`")?));
            }
            "leave" => {
                for client in &mut self.clients {
                    client.write(b"QUIT");
                }
                self.probes.wait_until_alone();
                self.clients.clear();
            }
            "account" => {
                let (account, password) = rest.split_once(' ').unwrap_or((rest, ""));
                let file = self.dir.path().join("accounts").join(account);
                let changed =
                    if password.is_empty() { fs::remove_file(file) } else { fs::write(file, password) };
                changed.map_err(|error| error.to_string())?;
                self.probes.wait_for_account(account, password);
            }
            _ => return Err("this step needs the inside of a node".into()),
        }
        self.is_active = true;
        Ok(())
    }
}
