//! A stateful room whose nodes have a memory limit, and the operations that need the most memory.

use std::{
    net::SocketAddr,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use contract::status::{OUT_OF_MEMORY_REASON, ShardStatus};
use harness::{
    Deadline,
    process::{Process, Signal},
};
use tempfile::TempDir;

use crate::{
    history::writer::create_accounts,
    process::{peak_anonymous_memory, reset_peak_memory},
    room::Room,
};

const SHARDS: u16 = 4;
const OPERATION_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long to wait for a node to report that it is out of memory. A node reports that after 5 s.
const FULL_TIMEOUT: Duration = Duration::from_secs(6);

pub(super) struct LimitedRoom {
    room: Room,
    /// Holds the account files and the backup.
    directory: TempDir,
    /// The script that runs `chat-node` under the memory limit.
    program: PathBuf,
    /// The peak memory of each node during the current operation, in bytes.
    peaks: Vec<u64>,
}

impl LimitedRoom {
    /// Starts a room with one node, and waits until its accounts exist.
    pub(super) fn start(program: &Path, account_count: usize) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let accounts = directory.path().join("accounts");
        create_accounts(&accounts, account_count)?;
        let mut room = Room::new_stateful(program, 1, SHARDS)?;
        room.chat.history.max_bytes = Some("100Gi".to_owned());
        room.accounts_dir = Some(accounts);
        room.serves_backups = true;
        room.tolerated_failures = Some(1);
        room.bootstrap()?;
        let mut limited = Self { room, directory, program: program.to_owned(), peaks: Vec::new() };
        // Creating an account advances the position of the directory shard by one.
        limited.wait_until("the accounts exist", |room| {
            all_nodes(room, |shards| shards[0].position > account_count as u64)
        })?;
        Ok(limited)
    }

    pub(super) fn node_count(&self) -> usize {
        self.room.node_count()
    }

    /// Returns the address of the node for the `client`. Clients are distributed over the nodes round-robin.
    pub(super) fn irc_address(&self, client: usize) -> SocketAddr {
        self.room.irc_address(client % self.room.node_count())
    }

    /// Runs `operation`, and prints a table row with its duration and the nodes' peak memory.
    pub(super) fn measure<T>(
        &mut self,
        name: &str,
        operation: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.peaks.clear();
        (0..self.room.node_count()).try_for_each(|n| reset_peak_memory(self.room.process(n)?.id()))?;
        let began = Instant::now();
        let result = operation(self);
        // A killed node is the more useful explanation of a failure.
        let value = self.supervise().and(result).with_context(|| format!("during \"{name}\""))?;
        println!("| {name} | {:.1} | {} |", began.elapsed().as_secs_f64(), self.format_peaks());
        Ok(value)
    }

    /// Returns the highest memory usage of any node during the current operation, in bytes.
    pub(super) fn highest_peak(&mut self) -> u64 {
        self.record_peaks();
        self.peaks.iter().copied().max().unwrap_or(0)
    }

    pub(super) fn format_peaks(&mut self) -> String {
        self.record_peaks();
        self.peaks.iter().map(|bytes| (bytes >> 20).to_string()).collect::<Vec<_>>().join(", ")
    }

    fn record_peaks(&mut self) {
        self.peaks.resize(self.room.node_count(), 0);
        for (n, peak) in self.peaks.iter_mut().enumerate() {
            // A process that has exited has no memory to report.
            let bytes = self.room.process(n).and_then(|process| peak_anonymous_memory(process.id()));
            *peak = bytes.unwrap_or(0).max(*peak);
        }
    }

    /// Fails if the kernel has killed a node.
    fn ensure_none_is_killed(&mut self) -> Result<()> {
        self.record_peaks();
        for n in 0..self.room.node_count() {
            let signal = self.room.exit_status(n).and_then(|status| status.signal());
            ensure!(signal != Some(Signal::KILL.as_raw()), "{} was OOM-killed", self.room.name(n));
        }
        Ok(())
    }

    /// Fails if the kernel has killed a node. Restarts the nodes that have stopped by themselves, which happens
    /// if a busy host makes a node fall behind.
    pub(super) fn supervise(&mut self) -> Result<()> {
        self.ensure_none_is_killed()?;
        self.room.check_no_panic()?;
        for n in 0..self.room.node_count() {
            if let Some(status) = self.room.exit_status(n).filter(|status| status.code().is_some()) {
                eprintln!("{} has stopped with {status}:\n{}", self.room.name(n), self.last_log_lines_of(n));
                self.room.start_node(n)?;
            }
        }
        Ok(())
    }

    fn wait_until(&mut self, what: &str, mut is_done: impl FnMut(&Room) -> bool) -> Result<()> {
        let deadline = Deadline::after(OPERATION_TIMEOUT);
        loop {
            self.supervise()?;
            if is_done(&self.room) {
                return Ok(());
            }
            deadline.check(what).with_context(|| self.room.describe())?;
            thread::sleep(POLL_INTERVAL);
        }
    }

    pub(super) fn wait_until_settled(&mut self) -> Result<()> {
        self.wait_until("every node serves and has every entry", Room::is_settled)
    }

    /// Returns whether a node reports a lasting lack of memory.
    pub(super) fn stays_full(&self) -> bool {
        let is_full = |n| self.room.status(n).is_some_and(|status| status.reason == OUT_OF_MEMORY_REASON);
        let probe = || (0..self.room.node_count()).any(is_full).then_some(());
        Deadline::after(FULL_TIMEOUT).until("a node is full", probe).is_ok()
    }

    /// Makes all nodes write a snapshot of every shard at the same time, as they do once an hour.
    pub(super) fn force_snapshots(&mut self) -> Result<()> {
        let before = self.request_snapshots()?;
        self.wait_until("every node has new snapshots", |room| {
            all_nodes(room, |shards| {
                shards.iter().zip(&before).all(|(new, old)| new.snapshot_index > old.index)
            })
        })
    }

    /// Kills all nodes as soon as the log requests snapshots, restarts them, and requests snapshots again.
    pub(super) fn crash_during_snapshots(&mut self) -> Result<()> {
        let before = self.request_snapshots()?;
        self.wait_until("the log requests snapshots", |room| {
            all_nodes(room, |shards| shards.iter().zip(&before).all(|(new, old)| new.index > old.index))
        })?;
        (0..self.room.node_count()).for_each(|n| self.room.kill(n));
        self.start_all()?;
        self.force_snapshots()
    }

    /// Makes a node append a request for a snapshot to every shard. Returns the shards' previous status.
    fn request_snapshots(&self) -> Result<Vec<ShardStatus>> {
        self.room.wait_for_replicas_to_converge()?;
        let status = self.room.status(0).context("the first node does not respond")?;
        self.room.signal(0, Signal::USR1)?;
        Ok(status.shards)
    }

    /// Takes a backup from the first node. The `backup` command has the same memory limit as the nodes.
    pub(super) fn back_up(&mut self) -> Result<()> {
        let mut command = Command::new(&self.program);
        command.args(["backup", &self.room.admin_address(0).to_string(), "--to"]);
        command.arg(self.directory.path().join("backups"));
        let status = Process::start_with_log(&mut command, Stdio::inherit())?.wait(OPERATION_TIMEOUT)?;
        ensure!(status.success(), "the backup failed with {status}");
        Ok(())
    }

    pub(super) fn add_members(&mut self, count: usize) -> Result<()> {
        let first = self.room.node_count();
        self.room.add_nodes(count);
        (first..first + count).try_for_each(|n| self.room.start_node(n))?;
        self.wait_until_settled()
    }

    /// Stops all nodes gracefully, so that they write their final snapshots, and starts them again.
    pub(super) fn restart(&mut self) -> Result<()> {
        let nodes = 0..self.room.node_count();
        nodes.clone().try_for_each(|n| self.room.signal(n, Signal::TERM))?;
        let deadline = Deadline::after(OPERATION_TIMEOUT);
        while nodes.clone().any(|n| self.room.exit_status(n).is_none()) {
            self.record_peaks();
            deadline.check("all nodes have stopped")?;
            thread::sleep(POLL_INTERVAL);
        }
        self.ensure_none_is_killed()?;
        self.start_all()
    }

    fn start_all(&mut self) -> Result<()> {
        (0..self.room.node_count()).try_for_each(|n| self.room.start_node(n))?;
        self.wait_until_settled()
    }

    /// Returns the end of each node's log output, for an error message.
    pub(super) fn last_log_lines(&self) -> String {
        let of_node = |n| format!("{}:\n{}\n", self.room.name(n), self.last_log_lines_of(n));
        (0..self.room.node_count()).map(of_node).collect()
    }

    fn last_log_lines_of(&self, index: usize) -> String {
        let log = self.room.log_text(index).unwrap_or_default();
        let lines: Vec<_> = log.lines().collect();
        lines[lines.len().saturating_sub(6)..].join("\n")
    }
}

/// Returns whether every node reports shards for which `predicate` holds.
fn all_nodes(room: &Room, predicate: impl Fn(&[ShardStatus]) -> bool) -> bool {
    let holds =
        |n| room.status(n).is_some_and(|status| !status.shards.is_empty() && predicate(&status.shards));
    (0..room.node_count()).all(holds)
}
