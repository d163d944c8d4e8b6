//! Measures the latency of searches across all channels, and their effect on another client's message
//! latency.

use std::{
    io::Write,
    net::SocketAddr,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};

use super::{
    evict_from_page_cache,
    writer::{CHANNEL_COUNT, vocabulary_word},
};
use crate::{
    load::{
        RESPONSE_TIMEOUT,
        connection::Connection,
        irc::{self, Echo},
    },
    process::peak_memory,
    room::Room,
};

/// Number of searches of each kind. Each search uses different words.
const SEARCHES_PER_KIND: u64 = 10;
const MAX_SEARCH_LATENCY: Duration = Duration::from_millis(300);

/// A type of search query to benchmark: a label, and a function that builds the `SEARCH` arguments from the
/// round number.
type SearchKind = (&'static str, fn(u64) -> String);

const SEARCH_KINDS: [SearchKind; 6] = [
    ("a word of the room's first messages only", |round| format!("text=needle{round}x")),
    ("a word that nobody wrote", |round| format!("text={}x", words(round, 1))),
    ("a frequent word", |round| format!("text={}", words(round, 1))),
    ("a frequent word in one channel", |round| format!("text={};in=#room{round}", words(round, 1))),
    ("two frequent words", |round| format!("text={}", words(round, 2))),
    ("three frequent words, hardly ever together", |round| format!("text={}", words(round, 3))),
];

fn words(round: u64, count: u64) -> String {
    let words = (0..count)
        .map(|nth| String::from_utf8_lossy(&vocabulary_word(round * 97 + nth * 1_009 + count)).into_owned());
    words.collect::<Vec<_>>().join(" ")
}

/// Sends messages with unique words for later searches to find. Call this first, so that they are the room's
/// oldest messages.
pub(super) fn write_search_targets(room: &Room) -> Result<()> {
    let mut writer = irc::join(room.irc_address(0), "first", "#room0", Echo::On)?;
    for round in 0..SEARCHES_PER_KIND {
        writer.queue(&format!("PRIVMSG #room0 :needle{round}x\r\n"));
        writer.wait_for_line(":needle", RESPONSE_TIMEOUT)?;
    }
    Ok(())
}

/// Runs each kind of search and prints the latencies. If `check` is set, fails if a search is too slow.
///
/// The nodes are restarted and the files in `data_dir` are evicted from the page cache, so that the first
/// search runs with cold caches.
pub(super) fn measure_searches(room: &mut Room, data_dir: &Path, check: bool) -> Result<()> {
    room.chat.limits.channels_per_user = u16::try_from(CHANNEL_COUNT + 1)?;
    (0..room.node_count()).for_each(|n| room.kill(n));
    evict_from_page_cache(data_dir)?;
    room.start_nodes()?;
    let mut reader =
        irc::join(room.irc_address(0), &format!("searcher{}", room.node_count()), "#searcher", Echo::Off)?;
    for channel in 0..CHANNEL_COUNT {
        reader.queue(&format!("JOIN #room{channel}\r\n"));
        reader.wait_for_line(" 366 ", RESPONSE_TIMEOUT)?;
    }
    println!(
        "| search | results, median | p50, ms | slowest, ms | concurrent message, p99, ms |\n|---|---|---|---|---|"
    );
    let (idle, ()) =
        with_concurrent_writer(room.irc_address(0), &format!("talker{}", room.node_count()), || {
            thread::sleep(Duration::from_secs(2));
            Ok(())
        })?;
    println!("| none | | | | {:.1} |", milliseconds(idle));
    let mut longest = Duration::ZERO;
    for (nth, (name, attributes)) in SEARCH_KINDS.into_iter().enumerate() {
        let searches = || {
            (0..SEARCHES_PER_KIND)
                .map(|round| run_search(&mut reader, &attributes(round)))
                .collect::<Result<Vec<_>>>()
        };
        let (other, rounds) = with_concurrent_writer(
            room.irc_address(0),
            &format!("talker{}-{nth}", room.node_count()),
            searches,
        )?;
        let (mut times, mut counts): (Vec<_>, Vec<_>) = rounds.into_iter().unzip();
        times.sort_unstable();
        counts.sort_unstable();
        ensure!(nth > 0 || counts.iter().all(|count| *count == 1), "a search did not find its message");
        let (middle, slowest) = (times.len() / 2, times[times.len() - 1]);
        let [median, most, other] = [times[middle], slowest, other].map(milliseconds);
        println!("| {name} | {} | {median:.0} | {most:.0} | {other:.1} |", counts[middle]);
        longest = longest.max(slowest);
    }
    println!("\nThe node's peak in these searches: {} MiB\n", peak_memory(room.process(0)?.id())? >> 20);
    ensure!(!check || longest <= MAX_SEARCH_LATENCY, "a search exceeds the time limit of --check");
    Ok(())
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

/// Sends a `SEARCH` command with the given attributes. Returns its latency and the number of messages found.
fn run_search(reader: &mut Connection, attributes: &str) -> Result<(Duration, usize)> {
    let (began, mut count) = (Instant::now(), 0);
    write!(reader.unsent, "SEARCH {attributes}\r\nPING end\r\n")?;
    reader.wait_for("the results", RESPONSE_TIMEOUT, |line| {
        ensure!(!line.contains("FAIL "), "the node rejected a search: {line}");
        count += usize::from(line.contains(" PRIVMSG "));
        Ok(line.contains(" PONG "))
    })?;
    Ok((began.elapsed(), count))
}

/// Runs `work` while a background client sends messages. Returns the client's p99 acknowledgement latency and
/// the result of `work`.
fn with_concurrent_writer<T>(
    server: SocketAddr,
    nick: &str,
    work: impl FnOnce() -> Result<T>,
) -> Result<(Duration, T)> {
    let (mut talker, is_done) =
        (irc::join(server, nick, &format!("#{nick}"), Echo::On)?, AtomicBool::new(false));
    let talk = || {
        let mut times = Vec::new();
        while times.is_empty() || !is_done.load(Ordering::Relaxed) {
            let began = Instant::now();
            talker.queue(&format!("PRIVMSG #{nick} :meanwhile\r\n"));
            talker.wait_for_line(":meanwhile", RESPONSE_TIMEOUT)?;
            times.push(began.elapsed());
            thread::sleep(Duration::from_millis(2));
        }
        times.sort_unstable();
        anyhow::Ok(times[times.len() * 99 / 100])
    };
    thread::scope(|scope| {
        let (talking, result) = (scope.spawn(talk), work());
        is_done.store(true, Ordering::Relaxed);
        Ok((talking.join().expect("it does not panic")?, result?))
    })
}
