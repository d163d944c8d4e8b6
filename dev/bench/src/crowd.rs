//! The `crowd` benchmark: how thousands of clients are affected by a node failure, a rollout or a store
//! restart.

mod members;

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Write as _},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{ChildStdin, Command, Stdio},
    sync::{Arc, Mutex, PoisonError},
    thread::JoinHandle,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use fixtures::StoreServer;
use harness::process::{Process, Signal};

use self::members::Report;
pub(crate) use self::members::{Options as MembersOptions, run as run_members};
use crate::{
    load::irc::{self, Echo},
    process::{cpu, memory},
    room::Room,
    store::StoreKind,
};

const SHARDS: u16 = 4;
/// Maximum number of clients per process. Many systems limit a process to 20,000 open files.
const CLIENTS_PER_PROCESS: usize = 15_000;
/// Rate at which the clients first connect. It is limited so that the setup is not itself a connection storm.
const START_PER_SECOND: usize = 1_000;
/// How long all clients must stay connected for the room to count as stable.
const CALM: Duration = Duration::from_secs(5);
/// Maximum time to wait for all clients to be connected.
const GIVE_UP: Duration = Duration::from_secs(90);
/// How long a node stays frozen. This is long enough for the other nodes to declare it dead, at which point
/// its clients can reconnect.
const FROZEN_FOR: Duration = Duration::from_secs(15);
/// Delay before a killed process is restarted, as a supervisor would do.
const RESTARTED_AFTER: Duration = Duration::from_secs(2);
/// Number of messages sent before the measurement to fill the replay buffers, which hold events for resuming
/// clients.
///
/// This exceeds the capacity of all buffers. They stay full unless events expire from the five-minute resume
/// window first.
const EARLIER_MESSAGES: usize = 300_000;

#[derive(Args)]
pub(crate) struct Options {
    /// Path of the `chat-node` binary.
    #[arg(long, default_value_os_t = crate::default_chat_node_path())]
    chat_node: PathBuf,
    /// Number of clients. Repeat the option to measure several sizes.
    #[arg(long, default_values_t = [10_000])]
    clients: Vec<usize>,
    /// The disruption to measure. Can be repeated.
    #[arg(long, default_values = ["lost-node", "frozen-node", "rollout", "store-restart"])]
    event: Vec<Event>,
    /// Where the room stores its log. Can be repeated.
    #[arg(long, default_values = ["store", "nodes"])]
    log: Vec<LogPlace>,
    /// Number of chat nodes in the room.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Number of clients in each channel. Only the first client sends messages.
    #[arg(long, default_value_t = 20)]
    channel_size: usize,
    /// Interval between the messages of each writing client, in milliseconds.
    #[arg(long, default_value_t = 1_000)]
    write_every_ms: u64,
    /// Make clients register again after a disconnect, as most IRC clients do, instead of resuming their
    /// sessions.
    #[arg(long)]
    ordinary: bool,
    /// Do not fill the nodes' replay buffers before the measurement.
    #[arg(long)]
    empty_buffers: bool,
    /// Number of rounds. Each round measures every configuration once.
    #[arg(long, default_value_t = 1)]
    rounds: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Event {
    /// A node is killed and restarted after two seconds.
    LostNode,
    /// A node is frozen for 15 seconds, as if its host were partitioned or overloaded.
    FrozenNode,
    /// All nodes are restarted, one at a time.
    Rollout,
    /// The store is killed and restarted after two seconds.
    StoreRestart,
    /// No disruption. Measures the steady-state resource usage of the nodes.
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum LogPlace {
    /// A stateless room that stores its log in Valkey.
    Store,
    /// A stateful room whose nodes replicate the log with Raft.
    Nodes,
}

impl Event {
    fn text(self) -> &'static str {
        match self {
            Self::LostNode => "a node is killed",
            Self::FrozenNode => "a node is frozen",
            Self::Rollout => "all nodes restart in turn",
            Self::StoreRestart => "the store is killed",
            Self::Nothing => "nothing",
        }
    }
}

pub(crate) fn run(options: &Options) -> Result<()> {
    println!(
        "{} nodes and all clients on this host. Channels of {}, whose first member writes every {} ms. {}\
         Clients time out after four seconds, and try the next node 0.2 s later.\n",
        options.nodes,
        options.channel_size,
        options.write_every_ms,
        if options.empty_buffers { "" } else { "The replay buffers are full. " },
    );
    println!(
        "| log | clients | event | all back after | other clients disconnected | slowest acknowledgement of \
         connected clients | attempts per disconnect | lost messages |\n|---|---|---|---|---|---|---|---|"
    );
    let mut failed = false;
    for _ in 0..options.rounds {
        for clients in &options.clients {
            for log in &options.log {
                for event in &options.event {
                    if (*log, *event) != (LogPlace::Nodes, Event::StoreRestart) {
                        failed |= !measure(options, *clients, *log, *event)?;
                    }
                }
            }
        }
    }
    ensure!(!failed, "a room did not recover, or lost messages");
    Ok(())
}

/// Runs one scenario in a new room and prints its table row. Returns whether the room recovered without
/// losing messages.
fn measure(options: &Options, clients: usize, log: LogPlace, event: Event) -> Result<bool> {
    let (mut room, store) = start(options, log)?;
    let measured = measure_in(&mut room, store, options, clients, log, event);
    if !matches!(measured, Ok(true)) {
        eprintln!("The nodes' files are in {}.", room.keep().display());
    }
    measured
}

fn measure_in(
    room: &mut Room,
    mut store: Option<Box<dyn StoreServer>>,
    options: &Options,
    clients: usize,
    log: LogPlace,
    event: Event,
) -> Result<bool> {
    if !options.empty_buffers {
        fill_buffers(room).context("while filling the replay buffers")?;
    }
    let crowd = Crowd::start(room, clients, options)?;
    let all = clients as u64;
    let start_within = Duration::from_secs_f64(clients as f64 / START_PER_SECOND as f64) + GIVE_UP;
    ensure!(
        crowd.wait_for(all, start_within)?,
        "only {} of {clients} clients joined the room",
        crowd.report().here
    );
    let before = crowd.report();
    crowd.forget_slowest();
    let used = usage(room)?;
    let began = Instant::now();
    carry_out(event, room, store.as_deref_mut())?;
    // Clients may notice the disruption only after a delay.
    std::thread::sleep(CALM);
    let back = crowd.wait_for(all, GIVE_UP)?;
    let back = back.then(|| crowd.complete_since().saturating_duration_since(began));
    let after = crowd.report();
    let (elapsed, used_later) = (began.elapsed(), usage(room)?);
    let slowest = crowd.slowest();
    let end = crowd.end()?;
    let ended: Vec<u64> =
        after.ended.iter().zip(&before.ended).map(|(after, before)| after - before).collect();
    let expected = match event {
        Event::LostNode | Event::FrozenNode => ended[0],
        Event::Rollout => ended.iter().sum(),
        Event::StoreRestart | Event::Nothing => 0,
    };
    let others = ended.iter().sum::<u64>() - expected;
    let attempts = (after.connections - before.connections) as f64 / (expected + others).max(1) as f64;
    println!(
        "| {} | {clients} | {} | {} | {others} | {slowest} ms | {attempts:.1} | {} |",
        if log == LogPlace::Store { "Valkey" } else { "nodes" },
        event.text(),
        back.map_or_else(
            || format!("never: {} of them after {} s", after.here, GIVE_UP.as_secs()),
            |back| format!("{:.1} s", back.as_secs_f64())
        ),
        end.faults.lost + end.lost_sessions,
    );
    for (id, (cpu, memory)) in used_later {
        let Some((before, _)) = used.get(&id) else { continue };
        let percent = 100.0 * (cpu - *before).as_secs_f64() / elapsed.as_secs_f64();
        eprintln!("surviving node: {} MiB, {percent:.0} % of a core since the event", memory >> 20);
    }
    std::io::stdout().flush()?;
    room.check_no_panic()?;
    let is_lossless =
        end.faults.check().inspect_err(|faults| eprintln!("{faults}")).is_ok() && end.lost_sessions == 0;
    Ok(back.is_some() && (options.ordinary || is_lossless))
}

/// Returns the CPU time and the memory usage in bytes of each running node, keyed by process ID.
fn usage(room: &Room) -> Result<BTreeMap<u32, (Duration, u64)>> {
    let ids = (0..room.nodes()).filter_map(|n| room.process(n).ok()).map(Process::id);
    ids.map(|id| Ok((id, (cpu(id)?, memory(id)?)))).collect()
}

fn start(options: &Options, log: LogPlace) -> Result<(Room, Option<Box<dyn StoreServer>>)> {
    let program: &Path = &options.chat_node;
    match log {
        LogPlace::Nodes => Ok((Room::start(program, options.nodes, SHARDS)?, None)),
        LogPlace::Store => {
            let store = StoreKind::Valkey.start();
            let room = Room::start_over(program, StoreKind::Valkey, &*store, options.nodes, SHARDS)?;
            Ok((room, Some(store)))
        }
    }
}

fn carry_out(event: Event, room: &mut Room, store: Option<&mut (dyn StoreServer + 'static)>) -> Result<()> {
    match event {
        Event::LostNode => {
            room.kill(0);
            std::thread::sleep(RESTARTED_AFTER);
            room.start_node(0)
        }
        Event::FrozenNode => {
            room.signal(0, Signal::STOP)?;
            std::thread::sleep(FROZEN_FOR);
            room.signal(0, Signal::CONT)?;
            // The node exits when it learns that it was declared dead.
            let deadline = Instant::now() + RESTARTED_AFTER;
            while Instant::now() < deadline {
                room.restart_ended()?;
                std::thread::sleep(Duration::from_millis(50));
            }
            Ok(())
        }
        Event::Rollout => (0..room.nodes()).try_for_each(|n| {
            room.signal(n, Signal::TERM)?;
            room.wait_ended(n)?;
            room.start_node(n)?;
            room.wait_settled()
        }),
        Event::StoreRestart => {
            let store = store.context("the room has no store")?;
            store.kill();
            std::thread::sleep(RESTARTED_AFTER);
            store.run();
            Ok(())
        }
        Event::Nothing => {
            std::thread::sleep(2 * CALM);
            Ok(())
        }
    }
}

/// Fills the nodes' replay buffers by sending more messages than they can hold.
fn fill_buffers(room: &Room) -> Result<()> {
    const WRITERS: usize = 16;
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS)
            .map(|n| {
                let node = room.irc(n % room.nodes());
                scope.spawn(move || talk(node, n, EARLIER_MESSAGES / WRITERS))
            })
            .collect();
        writers.into_iter().try_for_each(|writer| writer.join().expect("a writer does not panic"))
    })
}

/// Connects a client and sends `message_count` messages to a channel that no other client uses.
fn talk(node: SocketAddr, writer_index: usize, message_count: usize) -> Result<()> {
    const AT_ONCE: usize = 500;
    let mut connection =
        irc::join(node, &format!("early{writer_index}"), &format!("#early{writer_index}"), Echo::Off)?;
    let batch = format!("PRIVMSG #early{writer_index} :earlier\r\n").repeat(AT_ONCE);
    for part in 0..message_count / AT_ONCE {
        connection.queue(&format!("{batch}PING part{part}\r\n"));
        connection.wait_for_line(&format!("part{part}"), Duration::from_secs(60))?;
    }
    Ok(())
}

/// The child processes that simulate the clients.
struct Crowd(Vec<ClientProcess>);

struct ClientProcess {
    process: Process,
    input: Option<ChildStdin>,
    latest: Arc<Mutex<Latest>>,
    reader: Option<JoinHandle<Result<()>>>,
}

struct Latest {
    report: Report,
    /// The last time at which the process reported that not all of its clients were connected.
    complete_since: Instant,
    /// Highest acknowledgement latency since the last reset, in milliseconds.
    slowest_ms: u64,
}

impl Crowd {
    fn start(room: &Room, clients: usize, options: &Options) -> Result<Self> {
        // Round down, so that all members of a channel are in the same process.
        let per_process = CLIENTS_PER_PROCESS / options.channel_size * options.channel_size;
        ensure!(per_process > 0, "--channel-size must be at most {CLIENTS_PER_PROCESS}");
        let processes = clients.div_ceil(per_process);
        let nodes: Vec<_> = (0..room.nodes()).map(|n| room.irc(n).to_string()).collect();
        let start = |process: usize| {
            let first = process * per_process;
            let mut command = Command::new(std::env::current_exe()?);
            command.args(["crowd-members", "--nodes", &nodes.join(",")]);
            command.args(["--first", &first.to_string()]);
            let count = per_process.min(clients - first);
            command.args(["--clients", &count.to_string()]);
            command.args(["--channel-size", &options.channel_size.to_string()]);
            command.args(["--write-every-ms", &options.write_every_ms.to_string()]);
            command.args(["--per-second", &(START_PER_SECOND / processes).to_string()]);
            command.args(options.ordinary.then_some("--ordinary"));
            ClientProcess::start(&mut command, count as u64)
        };
        Ok(Self((0..processes).map(start).collect::<Result<_>>()?))
    }

    /// Returns the sum of the latest reports of all client processes.
    fn report(&self) -> Report {
        self.0.iter().fold(Report::default(), |sum, process| {
            let report = process.latest().report.clone();
            let ended = report.ended.iter().enumerate();
            Report {
                here: sum.here + report.here,
                connections: sum.connections + report.connections,
                slowest_ms: 0,
                faults: [sum.faults, report.faults].into_iter().sum(),
                lost_sessions: sum.lost_sessions + report.lost_sessions,
                ended: ended.map(|(n, count)| count + sum.ended.get(n).unwrap_or(&0)).collect(),
            }
        })
    }

    fn complete_since(&self) -> Instant {
        self.0.iter().map(|process| process.latest().complete_since).max().expect("there is a process")
    }

    /// Waits until `clients` clients have stayed connected for [`STABILITY_PERIOD`]. Returns `false` if some
    /// are still disconnected after `timeout`.
    fn wait_for(&self, clients: u64, timeout: Duration) -> Result<bool> {
        let deadline = Instant::now() + timeout;
        loop {
            if self.0.iter().any(|process| process.reader.as_ref().is_none_or(JoinHandle::is_finished)) {
                bail!("a client process exited unexpectedly");
            }
            let is_complete = self.report().here == clients;
            if is_complete && self.complete_since().elapsed() > CALM {
                return Ok(true);
            }
            if !is_complete && Instant::now() > deadline {
                return Ok(false);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn forget_slowest(&self) {
        self.0.iter().for_each(|process| process.latest().slowest_ms = 0);
    }

    fn slowest(&self) -> u64 {
        self.0.iter().map(|process| process.latest().slowest_ms).max().unwrap_or_default()
    }

    /// Stops the client processes once their last messages have arrived, and returns the final report.
    fn end(mut self) -> Result<Report> {
        self.0.iter_mut().for_each(|process| drop(process.input.take()));
        for process in &mut self.0 {
            process.process.wait(GIVE_UP)?;
            if let Some(reader) = process.reader.take() {
                reader.join().map_err(|_| anyhow::anyhow!("a reader panicked"))??;
            }
        }
        Ok(self.report())
    }
}

impl ClientProcess {
    fn start(command: &mut Command, clients: u64) -> Result<Self> {
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let (input, output) = process.take_pipes();
        let output = output.context("the process has no output")?;
        let latest = Latest { report: Report::default(), complete_since: Instant::now(), slowest_ms: 0 };
        let latest = Arc::new(Mutex::new(latest));
        let reader = std::thread::spawn({
            let latest = Arc::clone(&latest);
            move || {
                for line in BufReader::new(output).lines() {
                    let report = Report::parse(&line?)?;
                    let mut latest = latest.lock().unwrap_or_else(PoisonError::into_inner);
                    latest.slowest_ms = latest.slowest_ms.max(report.slowest_ms);
                    if report.here < clients {
                        latest.complete_since = Instant::now();
                    }
                    latest.report = report;
                }
                Ok(())
            }
        });
        Ok(Self { process, input, latest, reader: Some(reader) })
    }

    fn latest(&self) -> std::sync::MutexGuard<'_, Latest> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
