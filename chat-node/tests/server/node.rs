//! Runs a chat node as a child process on free ports.

use std::{
    fs,
    io::{self, BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    path::Path,
    process::{Command, ExitStatus, Stdio},
    sync::{Arc, Mutex, mpsc},
    time::{Duration, Instant},
};

pub(crate) use fixtures::Process as Running;
use tempfile::TempDir;

/// Time limit of all waits; even on a slow host nothing takes this long.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// Default configuration of a node under test: no rate limit, and timeouts that are not exceeded on
/// a slow host.
pub(crate) const NO_RATE_LIMIT: &str =
    "limits: {commandBurst: 1000000, commandsPerSecond: 1000000, registration: 10m, pingAfter: 10m}\n";

/// [`NO_RATE_LIMIT`] with further limits.
pub(crate) fn limits(more: &str) -> String {
    NO_RATE_LIMIT.replace('}', &format!(", {more}}}"))
}

pub(crate) fn program() -> Command {
    Command::new(env!("CARGO_BIN_EXE_chat-node"))
}

pub(crate) fn temp_dir() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

/// The process of a node, and its log output.
struct Process {
    child: Running,
    log_output: Arc<Mutex<String>>,
}

impl Process {
    /// Everything written to stderr so far.
    fn log_output(&self) -> String {
        self.log_output.lock().expect("not poisoned").clone()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("log output of the node:\n{}", self.log_output());
        }
    }
}

/// A node that is starting.
pub(crate) struct Starting {
    process: Process,
    /// Receives the log line that reports that the node is ready.
    ready: mpsc::Receiver<String>,
}

impl Starting {
    /// Starts a node. `command` runs the program, directly or through another one. `yaml` is the
    /// configuration without the listeners and the data directory.
    pub(crate) fn new(mut command: Command, data: &Path, yaml: &str, admin: SocketAddr) -> Self {
        let config = data.with_extension("yaml");
        fs::write(&config, yaml).expect("the configuration is written");
        let mut child = command
            .args(["--irc", ANY_PORT, "--web", ANY_PORT, "--admin", &admin.to_string()])
            .arg("--config")
            .arg(&config)
            .arg("--data")
            .arg(data)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program starts");
        let log_output = Arc::new(Mutex::new(String::new()));
        let (sender, ready) = mpsc::channel();
        let stderr = BufReader::new(child.stderr.take().expect("it is piped"));
        let lines = Arc::clone(&log_output);
        std::thread::spawn(move || {
            for line in stderr.lines().map_while(Result::ok) {
                {
                    let mut log_output = lines.lock().expect("not poisoned");
                    log_output.push_str(&line);
                    log_output.push('\n');
                }
                if line.contains(" ready ") {
                    // After the first such line, the receiver is dropped.
                    let _ = sender.send(line);
                }
            }
        });
        Self { process: Process { child: Running(child), log_output }, ready }
    }

    /// Everything that the node wrote to stderr so far.
    pub(crate) fn log_output(&self) -> String {
        self.process.log_output()
    }

    /// Waits until the node serves clients.
    pub(crate) fn ready(self) -> Node {
        let Self { process, ready } = self;
        let ready = ready.recv_timeout(TIMEOUT).expect("the node becomes ready");
        let [irc, web, admin] = ["irc", "web", "admin"].map(|name| address(&ready, name));
        Node { process, ready, irc, web, admin }
    }
}

/// Lets the system choose a port; the node logs it when it is ready.
pub(crate) const ANY_PORT: &str = "127.0.0.1:0";

pub(crate) struct Node {
    process: Process,
    /// The log line that reports that the node is ready, with the addresses of all listeners.
    ready: String,
    pub(crate) irc: SocketAddr,
    pub(crate) web: SocketAddr,
    pub(crate) admin: SocketAddr,
}

impl Node {
    pub(crate) fn start(data: &Path) -> Self {
        Self::start_with(data, NO_RATE_LIMIT)
    }

    /// `yaml` as for [`Starting::new`].
    pub(crate) fn start_with(data: &Path, yaml: &str) -> Self {
        Self::spawn(program(), data, yaml)
    }

    pub(crate) fn spawn(command: Command, data: &Path, yaml: &str) -> Self {
        Starting::new(command, data, yaml, ANY_PORT.parse().expect("an address")).ready()
    }

    /// The address of the listener with this name.
    pub(crate) fn address(&self, name: &str) -> SocketAddr {
        address(&self.ready, name)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.child.0.id()
    }

    /// Everything that the node wrote to stderr so far.
    pub(crate) fn log_output(&self) -> String {
        self.process.log_output()
    }

    pub(crate) fn terminate(&self) {
        self.signal("-TERM");
    }

    /// Sends a signal, as `kill` names it.
    pub(crate) fn signal(&self, name: &str) {
        let pid = self.pid().to_string();
        assert!(Command::new("kill").args([name, &pid]).status().expect("kill runs").success());
    }

    pub(crate) fn wait(&mut self) -> ExitStatus {
        let status = eventually("the node ends", || self.process.child.0.try_wait().expect("our child"));
        // The thread that reads its stderr may not have received the last lines yet.
        eventually("the last log lines are read", || {
            (Arc::strong_count(&self.process.log_output) == 1).then_some(())
        });
        status
    }

    /// Kills the node with SIGKILL.
    pub(crate) fn kill(self) {
        drop(self);
    }

    /// Requests a path of the admin port; returns the status code and the body.
    pub(crate) fn ask(&self, path: &str) -> (u16, String) {
        let (status, _, body) =
            http(self.admin, &format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"));
        (status, body)
    }

    /// The value of a metric from `/metrics`; `name` includes its labels.
    pub(crate) fn metric(&self, name: &str) -> f64 {
        let (_, text) = self.ask("/metrics");
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.unwrap_or_else(|| panic!("there is no metric {name} in\n{text}")).parse().expect("a number")
    }
}

fn address(line: &str, name: &str) -> SocketAddr {
    let start = line.find(&format!(" {name}=")).expect("named in the line") + name.len() + 2;
    let text = line[start..].split(' ').next().expect("a word").trim_matches('"');
    text.parse().unwrap_or_else(|_| panic!("{name} in {line}"))
}

/// Polls `probe` until it returns a value; panics after [`TIMEOUT`]. `what` names the awaited
/// state.
pub(crate) fn eventually<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = probe() {
            return value;
        }
        assert!(Instant::now() < end, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Sends one HTTP request on a new connection; returns status code, head and body.
pub(crate) fn http(address: SocketAddr, request: &str) -> (u16, String, String) {
    try_http(address, request).expect("an answer")
}

/// Like [`http`], for a server that may not answer.
pub(crate) fn try_http(address: SocketAddr, request: &str) -> io::Result<(u16, String, String)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(request.as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.ok_or_else(|| io::Error::other(format!("no status line: {answer:?}")))?;
    Ok((status, head.to_ascii_lowercase(), body.to_owned()))
}
