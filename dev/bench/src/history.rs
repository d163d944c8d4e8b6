//! A node with a long history under a memory limit: its memory, its start, old pages, searches, space, backup and restore, and
//! on Raft new members and a rescue.

mod backup;
mod members;
mod search;
mod writer;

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

use self::writer::{ACCOUNTS, CHANNELS, Writer};
use crate::{
    load::{
        ANSWERED_WITHIN,
        irc::{self, Echo},
    },
    room::Room,
    store::StoreKind,
};

#[derive(Args)]
pub(crate) struct Options {
    /// The `chat-node` program.
    #[arg(long, default_value_os_t = crate::chat_node())]
    chat_node: PathBuf,
    /// Where the log is. If omitted, in Raft on the node's disk.
    #[arg(long)]
    store: Option<StoreKind>,
    /// Messages in the room's history. A first row is measured at a tenth of them.
    #[arg(long, default_value_t = 10_000_000)]
    messages: usize,
    /// Memory limit of the node, the backup and the restore, each in a cgroup. Needs root; 0 for none.
    #[arg(long, default_value_t = 256)]
    memory_mib: u64,
    /// The accounts stay in their channels while they are not connected, so that the room has 10,000 users.
    #[arg(long)]
    always_on: bool,
    /// End with searches in a room of four nodes, each with the history of one shard, instead of new members and a rescue.
    #[arg(long, conflicts_with = "store")]
    split: bool,
    /// Fail if a start takes more than 5 s, or the 99th percentile of the pages more than 20 ms, or if the segments
    /// have more than 100 bytes for a message, or if a search takes more than 300 ms.
    #[arg(long)]
    check: bool,
}

const SHARDS: u16 = 4;
/// Accounts that are connected at a time, so that each channel has two writers.
const WRITERS: usize = 100;
/// Messages that each writer sends before it reads their acknowledgements.
const AT_ONCE: usize = 20;
const PAGES: usize = 500;
const PAGE_MESSAGES: usize = 50;
/// Longest time for a step that copies all history.
const ENDS_WITHIN: Duration = Duration::from_mins(20);

pub(crate) fn run(options: &Options) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let limit = (options.memory_mib > 0).then(|| MemoryLimit::new(&options.chat_node, options.memory_mib));
    let limit = limit.transpose().context("cannot create a cgroup: run as root, or with --memory-mib 0")?;
    let program = limit.as_ref().map_or_else(|| options.chat_node.clone(), MemoryLimit::program);
    let server = options.store.map(StoreKind::start_for_much_data);
    let mut room = match options.store.zip(server.as_deref()) {
        Some((kind, server)) => Room::start_over(&program, kind, server, 1, SHARDS)?,
        None => Room::start(&program, 1, SHARDS)?,
    };
    let data = server.as_ref().map_or_else(|| room.data_dir(0), |server| server.data());
    let measured = configure(&mut room, &directory.path().join("accounts"))
        .and_then(|()| print_rows(&mut room, &data, options))
        .and_then(|()| search::print(&mut room, &data, options.check))
        .and_then(|()| backup::print(&room, &program, options.store))
        .and_then(|()| match options.store {
            Some(_) => Ok(()),
            None if options.split => {
                members::split(&mut room).and_then(|all| search::print(&mut room, &all, options.check))
            }
            None => members::print(&mut room, &program),
        });
    measured.with_context(|| {
        let log = room.log_text(0).unwrap_or_default();
        let lines: Vec<_> = log.lines().collect();
        let last = lines[lines.len().saturating_sub(10)..].join("\n");
        let end = room.exit_status(0).map_or("runs".to_owned(), |status| format!("has ended with {status}"));
        format!("the node {end}. Its last lines:\n{last}\n")
    })
}

fn configure(room: &mut Room, accounts: &Path) -> Result<()> {
    let channel = |n| serde_json::from_value(serde_json::json!({"name": format!("#room{n}")}));
    room.chat.channels = (0..CHANNELS).map(channel).collect::<Result<_, _>>()?;
    room.chat.history.max_bytes = Some("100Gi".to_owned());
    writer::create_accounts(accounts)?;
    (room.serves_backups, room.accounts) = (true, Some(accounts.to_owned()));
    room.kill(0);
    room.start_nodes()?;
    // Each account is an event of the directory.
    wait_until("the accounts exist", || (room.status(0)?.shards[0].position > ACCOUNTS as u64).then_some(()))
}

/// `data` is the directory of the node or the store.
fn print_rows(room: &mut Room, data: &Path, options: &Options) -> Result<()> {
    println!(
        "| messages | written a second | node's peak, MiB | start, s | page p50, ms | page p99, ms | segments, bytes a \
         message | all files, bytes a message |\n|---|---|---|---|---|---|---|---|"
    );
    let (mut written, mut times) = (0, Vec::new());
    for total in [options.messages / 10, options.messages] {
        let (began, new) = (Instant::now(), total.saturating_sub(written).div_ceil(ACCOUNTS));
        if written == 0 {
            search::hide_needles(room)?;
        }
        fill(room, new, options.always_on, &mut times)?;
        let rate = (new * ACCOUNTS) as f64 / began.elapsed().as_secs_f64();
        written += new * ACCOUNTS;
        let peak = peak_memory(room.process(0)?.id())?;
        room.kill(0);
        let files = forget_cached_files(data)? as f64 / written as f64;
        let began = Instant::now();
        room.start_nodes()?;
        let start = began.elapsed().as_secs_f64();
        let [median, p99] = read_pages(room, &times)?.map(|time| time.as_secs_f64() * 1e3);
        let peak = peak.max(peak_memory(room.process(0)?.id())?) >> 20;
        let bytes = room.segment_bytes(0)? as f64 / written as f64;
        println!(
            "| {written} | {rate:.0} | {peak} | {start:.1} | {median:.1} | {p99:.1} | {bytes:.0} | {files:.0} |"
        );
        ensure!(
            !options.check || (start <= 5.0 && p99 <= 20.0 && bytes <= 100.0),
            "this row misses a goal of --check"
        );
    }
    println!();
    Ok(())
}

/// Each account signs in once, and writes so many messages. Notes the time of each round.
fn fill(room: &Room, messages: usize, always_on: bool, times: &mut Vec<String>) -> Result<()> {
    let seed = times.len() as u64;
    for first in (0..ACCOUNTS).step_by(WRITERS) {
        let connect = |account| Writer::connect(room.irc(0), account, seed, always_on);
        let mut writers = (first..first + WRITERS).map(connect).collect::<Result<Vec<_>>>()?;
        writers.iter_mut().try_for_each(Writer::wait_until_ready)?;
        for count in (0..messages).step_by(AT_ONCE).map(|sent| AT_ONCE.min(messages - sent)) {
            times.push(jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string());
            writers.iter_mut().try_for_each(|writer| writer.send(count))?;
            writers.iter_mut().try_for_each(|writer| writer.wait_for_own(count))?;
        }
        writers.into_iter().try_for_each(Writer::quit)?;
    }
    // The status is up to a tick old.
    wait_until("all accounts have stayed in their channels", || {
        (!always_on || room.status(0)?.users as usize >= ACCOUNTS).then_some(())
    })
}

/// Median and 99th percentile of full pages, each of another channel and time.
fn read_pages(room: &Room, times: &[String]) -> Result<[Duration; 2]> {
    let mut reader = irc::join(room.irc(0), &format!("reader{}", times.len()), "#reader", Echo::Off)?;
    let mut durations = Vec::new();
    for page in 0..PAGES {
        let (channel, time) = (page % CHANNELS, &times[page * 7_919 % (times.len() * 3 / 4).max(1)]);
        reader.queue(&format!("JOIN #room{channel}\r\n"));
        reader.wait_for_line(" 366 ", ANSWERED_WITHIN)?;
        let (began, mut count) = (Instant::now(), 0);
        write!(
            reader.unsent,
            "CHATHISTORY AFTER #room{channel} timestamp={time} {PAGE_MESSAGES}\r\nPING end\r\n"
        )?;
        reader.wait_for("a page", ANSWERED_WITHIN, |line| {
            count += usize::from(line.contains(" PRIVMSG "));
            Ok(line.contains(" PONG "))
        })?;
        durations.push(began.elapsed());
        ensure!(count == PAGE_MESSAGES, "a page has {count} messages: use a longer history");
        reader.queue(&format!("PART #room{channel}\r\n"));
    }
    durations.sort_unstable();
    Ok([durations[PAGES / 2], durations[PAGES * 99 / 100]])
}

fn peak_memory(id: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{id}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? << 10)
}

/// Takes the files out of the page cache, and returns their size on the disk. A store's own cache stays warm.
fn forget_cached_files(path: &Path) -> Result<u64> {
    // A store may remove a file meanwhile.
    let Ok(file) = fs::File::open(path) else { return Ok(0) };
    if path.is_dir() {
        return fs::read_dir(path)?.map(|entry| forget_cached_files(&entry?.path())).sum();
    }
    file.sync_data()?;
    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
    Ok(file.metadata()?.blocks() * 512)
}
