//! IRC clients. A resuming client sends numbered messages, reconnects, resumes its session,
//! resends unacknowledged messages and records everything. A stock client only reconnects under
//! its nick.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anyhow::{Result, anyhow, bail};
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, Interval, interval_at, sleep},
};

use crate::{
    endpoints::{Endpoint, Endpoints},
    irc::{Connection, Received, resume_lines},
    record::{ConnectionRecord, Record, SeenMessage},
};

const CAPABILITIES: &str = "message-tags server-time batch echo-message labeled-response standard-replies \
     chatroom.dev/id chatroom.dev/resume";
const STOCK_CAPABILITIES: &str = "message-tags server-time batch echo-message standard-replies";
/// Default channel of the clients.
pub const CHANNEL: &str = "#lounge";
/// A connection that receives nothing for this long is closed.
const SILENCE: Duration = Duration::from_secs(4);
/// Time between two messages of a writer; with its PINGs it stays below the default rate limit.
pub const SEND_INTERVAL: Duration = Duration::from_millis(300);
const PING_EVERY: Duration = Duration::from_secs(1);
/// Time between two attempts to send a message that was refused temporarily.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Time between the end of a connection and the next attempt to connect.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
/// Maximum number of unacknowledged messages of a client.
const WINDOW: usize = 8;
/// Token of the PING that a client sends after its PONG. Once the server answers it, the server has
/// processed the PONG, and the client forgets its older resume tokens.
const CONFIRM: &str = "confirm";

/// Whether and how often a client writes, and whether it resumes.
#[derive(Clone, Copy, Debug)]
pub struct ClientBehavior {
    /// Time between two messages; `None` for a client that only reads.
    pub send_interval: Option<Duration>,
    /// Whether the client tags its messages with `chatroom.dev/id` and resumes its session.
    pub resumes: bool,
}

/// Handle of a client that runs in a background task. Dropping it ends the client.
pub struct Client {
    record: Arc<Mutex<Record>>,
    paused: watch::Sender<bool>,
    requests: watch::Sender<ClientRequest>,
    pub behavior: ClientBehavior,
    task: JoinHandle<()>,
}

impl Client {
    /// Starts a client; it tries the endpoints in turn until one answers.
    pub fn start(name: &str, channel: &str, endpoints: Endpoints, behavior: ClientBehavior) -> Self {
        let record = Arc::new(Mutex::new(Record { name: name.to_owned(), ..Record::default() }));
        let (paused, is_paused) = watch::channel(false);
        let (requests, requested) = watch::channel(ClientRequest::Reconnect);
        let client_task = ClientTask {
            name: name.to_owned(),
            channel: channel.to_owned(),
            endpoints,
            behavior,
            record: Arc::clone(&record),
            is_paused,
            requested,
            tokens: Vec::new(),
            streams: BTreeMap::new(),
            joined: false,
            next_id: 1,
            reconnect_delay: RECONNECT_DELAY,
        };
        Self { record, paused, requests, behavior, task: tokio::spawn(client_task.run()) }
    }

    /// A copy of the client's record so far.
    pub fn record(&self) -> Record {
        self.with(|record| record.clone())
    }

    /// Calls `read` with the client's record, without copying it.
    pub fn with<T>(&self, read: impl FnOnce(&mut Record) -> T) -> T {
        read(&mut self.record.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Number of messages acknowledged so far.
    pub fn acknowledged(&self) -> usize {
        self.with(|record| record.acknowledged.len())
    }

    /// Stops or continues sending new messages. A paused client still reads, reconnects and
    /// resends.
    pub fn pause(&self, paused: bool) {
        // A pause that somebody asked for does not count as a pause of the room.
        self.with(|record| record.last_acknowledged_at = None);
        self.paused.send_replace(paused);
    }

    /// Makes the client close its connection and connect to the next endpoint.
    pub fn reconnect(&self) {
        self.requests.send_replace(ClientRequest::Reconnect);
    }

    /// Makes the client leave for good. A client that is only dropped keeps its session in the room for
    /// the resume window.
    pub fn quit(&self) {
        self.requests.send_replace(ClientRequest::Quit);
    }

    /// Whether the client has left.
    pub fn has_quit(&self) -> bool {
        self.task.is_finished()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientRequest {
    Reconnect,
    Quit,
}

/// State of a client's background task across its connections.
struct ClientTask {
    name: String,
    channel: String,
    endpoints: Endpoints,
    behavior: ClientBehavior,
    record: Arc<Mutex<Record>>,
    is_paused: watch::Receiver<bool>,
    requested: watch::Receiver<ClientRequest>,
    /// Resume tokens, newest last. The previous one is kept until the server knows that the newest
    /// one arrived.
    tokens: Vec<String>,
    /// Last position seen in each stream.
    streams: BTreeMap<String, u64>,
    joined: bool,
    next_id: u64,
    /// Time to wait before the next connection; a `RECONNECT` line can raise it.
    reconnect_delay: Duration,
}

/// State of one connection.
#[derive(Default)]
struct ConnectionState {
    pod: Option<String>,
    /// Reference of the open `chathistory` batch; messages in it do not count as seen.
    history: Option<String>,
    resuming: bool,
    /// The server has replayed everything that the resume asked for.
    resumed: bool,
    ready: bool,
    last_received: Option<Instant>,
    /// Set while writes are refused: when to try again with a single message.
    retry_at: Option<Instant>,
}

impl ClientTask {
    async fn run(mut self) {
        while *self.requested.borrow() != ClientRequest::Quit {
            self.reconnect_delay = RECONNECT_DELAY;
            match self.endpoints.next() {
                Some(endpoint) => match self.connection(endpoint).await {
                    Ok(()) => return,
                    Err(error) => self.ended(&format!("{error:#}")),
                },
                None => self.record(|record| record.problem("no endpoint to connect to")),
            }
            sleep(self.reconnect_delay).await;
        }
    }

    /// Ticks at a moment of its own, so that clients that connected together do not act together.
    fn interval(&self, period: Duration) -> Interval {
        let mut hasher = DefaultHasher::new();
        self.name.hash(&mut hasher);
        let part = (hasher.finish() % 1_000) as f64 / 1_000.0;
        interval_at(Instant::now() + period.mul_f64(part), period)
    }

    fn record<T>(&self, change: impl FnOnce(&mut Record) -> T) -> T {
        change(&mut self.record.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn ended(&mut self, reason: &str) {
        let resumes = self.behavior.resumes;
        self.record(|record| {
            record.problem(reason);
            record.mark_in_doubt();
            if let Some(connection_record) = record
                .connection_records
                .last_mut()
                .filter(|connection_record| connection_record.ended.is_none())
            {
                connection_record.ended = Some(reason.to_owned());
            }
            if !resumes {
                record.abandon_pending();
            }
        });
    }

    async fn connection(&mut self, endpoint: Endpoint) -> Result<()> {
        let mut connection = Connection::open(endpoint.address, Duration::from_secs(2)).await?;
        let mut state = ConnectionState {
            last_received: Some(Instant::now()),
            pod: endpoint.pod,
            ..ConnectionState::default()
        };
        connection.send("CAP LS 302").await?;
        let capabilities = if self.behavior.resumes { CAPABILITIES } else { STOCK_CAPABILITIES };
        connection.send(&format!("CAP REQ :{capabilities}")).await?;
        match self.tokens.last() {
            Some(token) => {
                state.resuming = true;
                self.resume(token, &mut connection).await?;
            }
            None => self.register(&mut connection).await?,
        }
        connection.send("CAP END").await?;
        // The new connection is what an earlier request wanted, unless that was to leave.
        if *self.requested.borrow_and_update() == ClientRequest::Quit {
            self.requested.mark_changed();
        }
        let pace = self.behavior.send_interval.unwrap_or(Duration::from_secs(3600));
        let (mut sends, mut pings) = (self.interval(pace), self.interval(PING_EVERY));
        loop {
            tokio::select! {
                line = connection.next() => {
                    state.last_received = Some(Instant::now());
                    self.handle_line(&line?, &mut connection, &mut state).await?;
                }
                _ = pings.tick() => {
                    let silence = state.last_received.map_or(Duration::ZERO, |last_received| last_received.elapsed());
                    if silence > SILENCE {
                        bail!("nothing received for {SILENCE:?}");
                    }
                    if state.ready && silence >= PING_EVERY / 2 {
                        connection.send("PING :still there").await?;
                    }
                }
                _ = sends.tick(), if state.ready && self.behavior.send_interval.is_some() => {
                    self.send_next(&mut connection, &mut state).await?;
                }
                requested = self.requested.changed() => {
                    if requested.is_ok() && *self.requested.borrow() == ClientRequest::Quit {
                        connection.send("QUIT :Goodbye").await?;
                        return connection.reply(&["ERROR"], SILENCE).await.map(drop);
                    }
                    self.record(|record| {
                        record.connection_records.iter_mut().rev().take(1).for_each(|connection_record| connection_record.on_request = true);
                    });
                    return Err(requested.map_or_else(Into::into, |()| anyhow!("a reconnect was requested")));
                }
            }
        }
    }

    async fn resume(&self, token: &str, connection: &mut Connection) -> Result<()> {
        for line in resume_lines(token, &self.streams) {
            connection.send(&line).await?;
        }
        Ok(())
    }

    /// Starts a new session.
    async fn register(&self, connection: &mut Connection) -> Result<()> {
        self.record(|record| {
            if record.sessions.last().is_none_or(|session| !session.is_empty()) {
                record.sessions.push(Vec::new());
            }
        });
        connection.send(&format!("NICK {}", self.name)).await?;
        connection.send(&format!("USER {} 0 * :{}", self.name, self.name)).await
    }

    async fn send_next(&mut self, connection: &mut Connection, state: &mut ConnectionState) -> Result<()> {
        if let Some(at) = state.retry_at {
            let pending = self.record(|record| record.pending().into_iter().next());
            match pending {
                Some((id, text)) if Instant::now() >= at => {
                    state.retry_at = Some(Instant::now() + RETRY_INTERVAL);
                    return self.send(connection, id, &text).await;
                }
                Some(_) => return Ok(()),
                None => state.retry_at = None,
            }
        }
        if *self.is_paused.borrow() || self.record(|record| record.pending().len()) >= WINDOW {
            return Ok(());
        }
        let id = self.next_id;
        self.next_id += 1;
        let text = format!("{} says {id}", self.name);
        self.record(|record| record.send(id, text.clone()));
        self.send(connection, id, &text).await
    }

    async fn send(&self, connection: &mut Connection, id: u64, text: &str) -> Result<()> {
        let tags = if self.behavior.resumes { format!("@chatroom.dev/id={id} ") } else { String::new() };
        connection.send(&format!("{tags}PRIVMSG {} :{text}", self.channel)).await
    }

    async fn handle_line(
        &mut self,
        line: &Received,
        connection: &mut Connection,
        state: &mut ConnectionState,
    ) -> Result<()> {
        match line.verb.as_str() {
            "PING" => {
                connection.send(&format!("PONG :{}", line.param(0))).await?;
                if state.resumed && self.tokens.len() > 1 {
                    connection.send(&format!("PING :{CONFIRM}")).await?;
                }
            }
            "PONG" if line.param(1) == CONFIRM => {
                self.tokens.drain(..self.tokens.len().saturating_sub(1));
            }
            "RESUME" => self.resumed(line),
            "BATCH" => self.batch(line, connection, state).await?,
            "FAIL" => self.failed(line, connection, state).await?,
            "NOTE" if line.param(1) == "DUPLICATE" => {
                if let Ok(id) = line.param(2).parse() {
                    self.acknowledged(id, line.param(3), connection, state).await?;
                }
            }
            "RECONNECT" => {
                let seconds = line.param(1).parse().unwrap_or_default();
                self.reconnect_delay = self.reconnect_delay.max(Duration::from_secs(seconds));
            }
            "376" | "422" if !state.resuming => {
                connection.send(&format!("JOIN {}", self.channel)).await?;
            }
            // The connection may end before the list of members does, and a second JOIN has no answer.
            "JOIN" if line.nick() == self.name && line.param(0) == self.channel => self.joined = true,
            "366" if line.param(1) == self.channel => {
                self.joined = true;
                self.ready(connection, state).await?;
            }
            "433" => bail!("the nick is already in use"),
            "ERROR" => bail!("{}", line.param(0)),
            _ => {}
        }
        if state.history.as_ref().is_none_or(|batch| line.tags.get("batch") != Some(batch)) {
            self.record_seen(line, connection, state).await?;
        }
        Ok(())
    }

    fn resumed(&mut self, line: &Received) {
        match line.param(0) {
            "TOKEN" => self.tokens.push(line.param(1).to_owned()),
            "GAP" => self.record(|record| record.gaps.push(format!("{} {}", line.param(1), line.param(2)))),
            _ => {}
        }
    }

    async fn batch(
        &mut self,
        line: &Received,
        connection: &mut Connection,
        state: &mut ConnectionState,
    ) -> Result<()> {
        let reference = line.param(0);
        match (reference.strip_prefix('+'), line.param(1)) {
            (Some(reference), "chathistory") => state.history = Some(reference.to_owned()),
            (None, _) if state.resuming && reference == "-resume" => {
                state.resuming = false;
                state.resumed = true;
                if self.joined {
                    self.ready(connection, state).await?;
                } else {
                    connection.send(&format!("JOIN {}", self.channel)).await?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    async fn ready(&mut self, connection: &mut Connection, state: &mut ConnectionState) -> Result<()> {
        if !state.ready {
            state.ready = true;
            let connection_record =
                ConnectionRecord { pod: state.pod.clone(), ended: None, on_request: false };
            self.record(|record| record.connection_records.push(connection_record));
            self.resend_pending(connection).await?;
        }
        Ok(())
    }

    async fn resend_pending(&self, connection: &mut Connection) -> Result<()> {
        for (id, text) in self.record(|record| record.pending()) {
            self.send(connection, id, &text).await?;
        }
        Ok(())
    }

    async fn acknowledged(
        &self,
        id: u64,
        msgid: &str,
        connection: &mut Connection,
        state: &mut ConnectionState,
    ) -> Result<()> {
        self.record(|record| record.acknowledge(id, msgid));
        match state.retry_at.take() {
            Some(_) => self.resend_pending(connection).await,
            None => Ok(()),
        }
    }

    async fn failed(
        &mut self,
        line: &Received,
        connection: &mut Connection,
        state: &mut ConnectionState,
    ) -> Result<()> {
        match (line.param(0), line.param(1)) {
            ("RESUME", "INVALID_TOKEN") => {
                self.tokens.pop();
                if !self.tokens.is_empty() {
                    bail!("the server does not know the newest resume token; trying the previous one");
                }
                self.record(|record| record.sessions_lost.push(line.params.join(" ")));
                self.joined = false;
                self.streams.clear();
                state.resuming = false;
                self.register(connection).await?;
                connection.send("CAP END").await
            }
            ("PRIVMSG", "READ_ONLY" | "UNKNOWN_RESULT") if state.ready => {
                self.record(|record| {
                    record.refused += 1;
                    if line.param(1) == "UNKNOWN_RESULT" {
                        record.in_doubt.extend(line.param(2).parse::<u64>());
                    }
                    if !self.behavior.resumes {
                        record.abandon_pending();
                    }
                });
                if self.behavior.resumes {
                    state.retry_at.get_or_insert(Instant::now() + RETRY_INTERVAL);
                }
                Ok(())
            }
            // Temporary refusals: try again on another connection.
            ("RESUME", "TRY_AGAIN") | (_, "READ_ONLY" | "UNKNOWN_RESULT") => {
                bail!("{}", line.params.join(" "))
            }
            _ => {
                self.record(|record| record.unexpected_errors.insert(line.params.join(" ")));
                Ok(())
            }
        }
    }

    async fn record_seen(
        &mut self,
        line: &Received,
        connection: &mut Connection,
        state: &mut ConnectionState,
    ) -> Result<()> {
        let Some(msgid) = line.tags.get("msgid") else { return Ok(()) };
        for seen in [Some(msgid), line.tags.get("chatroom.dev/seen")].into_iter().flatten() {
            if let Some((stream, at)) = seen.rsplit_once('-')
                && let Ok(at) = at.parse::<u64>()
            {
                let last = self.streams.entry(stream.to_owned()).or_default();
                *last = at.max(*last);
            }
        }
        if line.verb != "PRIVMSG" || line.param(0) != self.channel {
            return Ok(());
        }
        let sender = line.nick().to_owned();
        let own = if self.behavior.resumes {
            line.tags.get("chatroom.dev/id").and_then(|id| id.parse().ok())
        } else if sender == self.name {
            line.param(1).rsplit(' ').next().and_then(|number| number.parse().ok())
        } else {
            None
        };
        self.record(|record| {
            record.record_seen(SeenMessage { msgid: msgid.clone(), sender, text: line.param(1).to_owned() });
        });
        match own {
            Some(id) => self.acknowledged(id, msgid, connection, state).await,
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
        time::timeout,
    };

    use super::*;

    #[tokio::test]
    async fn clients_that_are_connecting_leave_too() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoints = Endpoints::fixed(vec![listener.local_addr().unwrap()]);
        let behavior = ClientBehavior { send_interval: None, resumes: false };
        let start = |n: u32| Client::start(&format!("c{n}"), "#a", endpoints.clone(), behavior);
        let clients: Vec<_> = (0..20).map(start).collect();
        let serving = tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let mut socket = BufReader::new(socket);
                    let mut line = String::new();
                    while !line.starts_with("QUIT") {
                        line.clear();
                        socket.read_line(&mut line).await.unwrap();
                    }
                    socket.write_all(b"ERROR :bye\r\n").await.unwrap();
                });
            }
        });
        // Now all of them are waiting for a connection.
        tokio::task::yield_now().await;
        clients.iter().for_each(Client::quit);
        let left = async {
            while !clients.iter().all(Client::has_quit) {
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(Duration::from_secs(3), left).await.expect("all have left");
        serving.abort();
    }
}
