//! The `history` benchmark: a node with a long message history under a memory limit.
//!
//! It measures memory usage, startup time, history queries, searches, disk usage, backup and restore. With
//! Raft, it also measures adding members and an unsafe recovery. `--conversations` selects a case with many
//! direct conversations instead.

mod backup;
mod conversations;
mod membership;
mod search;
pub(crate) mod writer;

use std::{
    fs,
    io::Write,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use fixtures::MemoryLimit;
use harness::wait_until;

use self::{
    conversations::Groups,
    writer::{ACCOUNT_COUNT, CHANNEL_COUNT, Writer},
};
use crate::{
    load::{
        RESPONSE_TIMEOUT,
        irc::{self, Echo},
    },
    process::peak_memory,
    room::Room,
    store::StoreKind,
};

#[derive(Args)]
pub(crate) struct Options {
    /// Path of the `chat-node` binary.
    #[arg(long, default_value_os_t = crate::default_chat_node_path())]
    chat_node: PathBuf,
    /// The external store for the log. If omitted, the node uses Raft on its local disk.
    #[arg(long)]
    store: Option<StoreKind>,
    /// Number of messages to write. Results are reported after 10% and 100% of the messages.
    #[arg(long, default_value_t = 10_000_000)]
    messages: usize,
    /// Instead of channel messages, write this many direct conversations of four messages each, with their read
    /// markers. The room has a tenth as many accounts.
    #[arg(long, conflicts_with_all = ["messages", "always_on", "split"])]
    conversations: Option<usize>,
    /// Memory limit in MiB for each of the node, backup and restore processes. Requires root to create a
    /// cgroup. Use 0 for no limit.
    #[arg(long, default_value_t = 256)]
    memory_mib: u64,
    /// Keep accounts joined to their channels after they disconnect, so that the room has 10,000 users.
    #[arg(long)]
    always_on: bool,
    /// At the end, distribute the history across four nodes and repeat the search benchmark. This replaces
    /// the benchmarks for adding a member and for unsafe recovery.
    #[arg(long, conflicts_with = "store")]
    split: bool,
    /// Fail if a result exceeds its limit: 5 s for startup, 20 ms for the p99 latency of a history page, 100
    /// bytes of segment storage per message, or 300 ms for a search. With `--conversations`, also fail if the
    /// message rate falls below half of its initial value.
    #[arg(long)]
    check: bool,
}

const SHARDS: u16 = 4;
/// Number of clients that write at the same time. With this value, each channel has two writers.
const CONCURRENT_WRITERS: usize = 100;
/// Number of messages that each writer sends before it waits for acknowledgements.
const MESSAGES_PER_BATCH: usize = 20;
const MAX_START_SECONDS: f64 = 5.0;
const MAX_PAGE_P99_MS: f64 = 20.0;
const PAGE_COUNT: usize = 500;
const MESSAGES_PER_PAGE: usize = 50;
/// Timeout for an operation that copies the entire history, such as a backup.
const HISTORY_COPY_TIMEOUT: Duration = Duration::from_mins(20);

pub(crate) fn run(options: &Options) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let limit = (options.memory_mib > 0).then(|| MemoryLimit::new(&options.chat_node, options.memory_mib));
    let limit = limit.transpose().context("cannot create a cgroup: run as root, or with --memory-mib 0")?;
    let program = limit.as_ref().map_or_else(|| options.chat_node.clone(), MemoryLimit::script_path);
    let server = options.store.map(StoreKind::start_for_large_dataset);
    let mut room = match options.store.zip(server.as_deref()) {
        Some((kind, server)) => Room::start_stateless(&program, kind, server, 1, SHARDS)?,
        None => Room::start(&program, 1, SHARDS)?,
    };
    let data = server.as_ref().map_or_else(|| room.data_dir(0), |server| server.data_dir());
    let groups = options.conversations.map(Groups::for_conversations);
    let account_count = groups.map_or(ACCOUNT_COUNT, Groups::account_count);
    let measured =
        configure(&mut room, &directory.path().join("accounts"), account_count).and_then(|()| match groups {
            Some(groups) => conversations::measure(&mut room, &data, groups, options.check),
            None => measure_channels(&mut room, &data, &program, options),
        });
    measured.with_context(|| {
        let log = room.log_text(0).unwrap_or_default();
        let lines: Vec<_> = log.lines().collect();
        let last = lines[lines.len().saturating_sub(10)..].join("\n");
        let end = room
            .exit_status(0)
            .map_or("is still running".to_owned(), |status| format!("exited with {status}"));
        format!("the node {end}. Its last log lines:\n{last}\n")
    })
}

/// Runs the measurements of a room with long channel histories. `program` is the path of the node's binary.
fn measure_channels(room: &mut Room, data_dir: &Path, program: &Path, options: &Options) -> Result<()> {
    measure_history_growth(room, data_dir, options)?;
    search::measure_searches(room, data_dir, options.check)?;
    backup::measure_backup_and_restore(room, program, options.store)?;
    match options.store {
        Some(_) => Ok(()),
        None if options.split => {
            let all_data = membership::split_history(room)?;
            search::measure_searches(room, &all_data, options.check)
        }
        None => membership::measure_join_and_recovery(room, program),
    }
}

fn configure(room: &mut Room, accounts: &Path, account_count: usize) -> Result<()> {
    let channel = |n| serde_json::from_value(serde_json::json!({"name": format!("#room{n}")}));
    room.chat.channels = (0..CHANNEL_COUNT).map(channel).collect::<Result<_, _>>()?;
    // If users could register accounts, the room would slow the writers down as a flood from one address.
    room.config.accounts.registration = Some(false);
    writer::create_accounts(accounts, account_count)?;
    room.serves_backups = true;
    room.accounts_dir = Some(accounts.to_owned());
    room.kill(0);
    room.start_nodes()?;
    // Creating an account advances the position of the directory shard by one.
    wait_until("the accounts exist", || {
        (room.status(0)?.shards[0].position > account_count as u64).then_some(())
    })
}

/// Benchmarks the node as its message history grows. Prints one table row after a tenth of the messages have
/// been written, and another after all of them.
///
/// `data_dir` is the data directory of the node, or of the external store if there is one.
fn measure_history_growth(room: &mut Room, data_dir: &Path, options: &Options) -> Result<()> {
    println!(
        "| messages | written a second | node's peak, MiB | start, s | page p50, ms | page p99, ms | segments, bytes a \
         message | all files, bytes a message |\n|---|---|---|---|---|---|---|---|"
    );
    let (mut written, mut times) = (0, Vec::new());
    for total in [options.messages / 10, options.messages] {
        let (began, new) = (Instant::now(), total.saturating_sub(written).div_ceil(ACCOUNT_COUNT));
        if written == 0 {
            search::write_search_targets(room)?;
        }
        write_history(room, new, options.always_on, &mut times)?;
        let rate = (new * ACCOUNT_COUNT) as f64 / began.elapsed().as_secs_f64();
        written += new * ACCOUNT_COUNT;
        let peak = peak_memory(room.process(0)?.id())?;
        room.kill(0);
        let files = evict_from_page_cache(data_dir)? as f64 / written as f64;
        let began = Instant::now();
        room.start_nodes()?;
        let start = began.elapsed().as_secs_f64();
        let [median, p99] = measure_page_latency(room, &times)?.map(|time| time.as_secs_f64() * 1e3);
        let peak = peak.max(peak_memory(room.process(0)?.id())?) >> 20;
        let bytes = room.segment_bytes(0)? as f64 / written as f64;
        println!(
            "| {written} | {rate:.0} | {peak} | {start:.1} | {median:.1} | {p99:.1} | {bytes:.0} | {files:.0} |"
        );
        let meets_goals = start <= MAX_START_SECONDS && p99 <= MAX_PAGE_P99_MS && bytes <= 100.0;
        ensure!(!options.check || meets_goals, "the last row exceeds a limit of --check");
    }
    println!();
    Ok(())
}

/// Signs in to every account and sends `messages_per_account` messages from each, in batches. Appends the
/// time at which each batch was sent to `timestamps`.
fn write_history(
    room: &Room,
    messages_per_account: usize,
    always_on: bool,
    timestamps: &mut Vec<String>,
) -> Result<()> {
    let seed = timestamps.len() as u64;
    for first in (0..ACCOUNT_COUNT).step_by(CONCURRENT_WRITERS) {
        let connect = |account| Writer::connect(room.irc_address(0), account, seed, always_on);
        let mut writers = (first..first + CONCURRENT_WRITERS).map(connect).collect::<Result<Vec<_>>>()?;
        writers.iter_mut().try_for_each(Writer::wait_until_ready)?;
        for count in (0..messages_per_account)
            .step_by(MESSAGES_PER_BATCH)
            .map(|sent| MESSAGES_PER_BATCH.min(messages_per_account - sent))
        {
            timestamps.push(jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string());
            writers.iter_mut().try_for_each(|writer| writer.send(count))?;
            writers.iter_mut().try_for_each(|writer| writer.wait_for_echoes(count))?;
        }
        writers.into_iter().try_for_each(Writer::quit)?;
    }
    // Poll, because the node refreshes its status only once per tick.
    wait_until("all accounts have stayed in their channels", || {
        (!always_on || room.status(0)?.users as usize >= ACCOUNT_COUNT).then_some(())
    })
}

/// Requests history pages for varying channels and timestamps, and returns the median and p99 latency.
fn measure_page_latency(room: &Room, timestamps: &[String]) -> Result<[Duration; 2]> {
    let mut reader =
        irc::join(room.irc_address(0), &format!("reader{}", timestamps.len()), "#reader", Echo::Off)?;
    let mut durations = Vec::new();
    for page in 0..PAGE_COUNT {
        let (channel, time) =
            (page % CHANNEL_COUNT, &timestamps[page * 7_919 % (timestamps.len() * 3 / 4).max(1)]);
        reader.queue(&format!("JOIN #room{channel}\r\n"));
        reader.wait_for_line(" 366 ", RESPONSE_TIMEOUT)?;
        let (began, mut count) = (Instant::now(), 0);
        write!(
            reader.unsent,
            "CHATHISTORY AFTER #room{channel} timestamp={time} {MESSAGES_PER_PAGE}\r\nPING end\r\n"
        )?;
        reader.wait_for("a page", RESPONSE_TIMEOUT, |line| {
            count += usize::from(line.contains(" PRIVMSG "));
            Ok(line.contains(" PONG "))
        })?;
        durations.push(began.elapsed());
        ensure!(count == MESSAGES_PER_PAGE, "a page has only {count} messages: increase --messages");
        reader.queue(&format!("PART #room{channel}\r\n"));
    }
    durations.sort_unstable();
    Ok([durations[PAGE_COUNT / 2], durations[PAGE_COUNT * 99 / 100]])
}

/// Recursively evicts the files under `path` from the page cache, and returns their disk usage in bytes. A
/// store's internal cache is not affected.
fn evict_from_page_cache(path: &Path) -> Result<u64> {
    // A running store may have deleted the file since it was listed.
    let Ok(file) = fs::File::open(path) else { return Ok(0) };
    if path.is_dir() {
        return fs::read_dir(path)?.map(|entry| evict_from_page_cache(&entry?.path())).sum();
    }
    file.sync_data()?;
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    Ok(file.metadata()?.blocks() * 512)
}
