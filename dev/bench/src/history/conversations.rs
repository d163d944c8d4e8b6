//! The `--conversations` case of the `history` benchmark: many short direct conversations between accounts,
//! with their read markers.
//!
//! The accounts form groups in which every member talks to every other member. Each member of a pair sends two
//! messages, and then marks the conversation as read.

use std::{
    io::Write,
    ops::Range,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

use super::{MAX_PAGE_P99_MS, MAX_START_SECONDS, evict_from_page_cache, writer};
use crate::{
    load::{
        commands::{self, quit, run_commands},
        median_and_p99,
    },
    process::peak_memory,
    room::Room,
};

const GROUP_SIZE: usize = 21;
const PEER_COUNT: usize = GROUP_SIZE - 1;
const CONVERSATIONS_PER_GROUP: usize = GROUP_SIZE * PEER_COUNT / 2;
const MESSAGES_PER_MEMBER: usize = 2;
/// Number of groups that are connected at the same time.
const CONCURRENT_GROUPS: usize = 5;
/// Number of accounts that read a conversation back after the restart.
const SAMPLE_SIZE: usize = 500;
/// The message rate is compared between the first and the last of this many equal parts of the run.
const RATE_PARTS: usize = 20;

/// Assigns the accounts to groups. The members of a group are spread evenly over all accounts.
#[derive(Clone, Copy)]
pub(super) struct Groups {
    count: usize,
}

impl Groups {
    pub(super) fn for_conversations(conversations: usize) -> Self {
        Self { count: conversations.div_ceil(CONVERSATIONS_PER_GROUP).max(1) }
    }

    pub(super) fn account_count(self) -> usize {
        self.count * GROUP_SIZE
    }

    fn members(self, group: usize) -> impl Iterator<Item = usize> {
        (group..self.account_count()).step_by(self.count)
    }

    fn peers_of(self, account: usize) -> impl Iterator<Item = usize> {
        self.members(account % self.count).filter(move |peer| *peer != account)
    }
}

fn message_text(from: usize, to: usize, round: usize) -> String {
    format!("message {round} from {from} to {to}: is the deployment finished yet?")
}

/// Writes all conversations, restarts the node, reads a sample back, and prints the results as a table.
///
/// `data_dir` is the data directory of the node, or of the external store if there is one.
pub(super) fn measure(room: &mut Room, data_dir: &Path, groups: Groups, check: bool) -> Result<()> {
    let mut rates = Vec::new();
    let part_size = groups.count.div_ceil(RATE_PARTS);
    for first in (0..groups.count).step_by(part_size) {
        let part = first..groups.count.min(first + part_size);
        let mut sending = Duration::ZERO;
        for first in part.clone().step_by(CONCURRENT_GROUPS) {
            sending += talk(room, groups, first..part.end.min(first + CONCURRENT_GROUPS))?;
        }
        let messages = part.len() * GROUP_SIZE * PEER_COUNT * MESSAGES_PER_MEMBER;
        rates.push(messages as f64 / sending.as_secs_f64());
    }
    let (first_rate, last_rate) = (rates[0], rates[rates.len() - 1]);
    let writing_peak = peak_memory(room.process(0)?.id())? >> 20;

    room.kill(0);
    evict_from_page_cache(data_dir)?;
    let began = Instant::now();
    room.start_nodes()?;
    let start = began.elapsed().as_secs_f64();
    let (mut listings, mut openings) = (Vec::new(), Vec::new());
    // A prime stride visits accounts all over the room, in a different group each time.
    for account in (0..SAMPLE_SIZE.min(groups.account_count())).map(|n| n * 7_919 % groups.account_count()) {
        let [listing, opening] = read_back(room, groups, account)?;
        listings.push(listing);
        openings.push(opening);
    }
    let p99_ms = |times| median_and_p99(times).map(|[_, p99]| p99.as_secs_f64() * 1e3).context("no sample");
    let (list_p99, open_p99) = (p99_ms(listings)?, p99_ms(openings)?);
    let restart_peak = peak_memory(room.process(0)?.id())? >> 20;

    println!(
        "| conversations | accounts | messages a second, first / last 5 % | node's peak while writing / after the \
         restart, MiB | start, s | list, p99, ms | open, p99, ms |\n|---|---|---|---|---|---|---|\n\
         | {} | {} | {first_rate:.0} / {last_rate:.0} | {writing_peak} / {restart_peak} | {start:.1} | {list_p99:.1} | \
         {open_p99:.1} |\n",
        groups.count * CONVERSATIONS_PER_GROUP,
        groups.account_count(),
    );
    let meets_goals = start <= MAX_START_SECONDS
        && list_p99.max(open_p99) <= MAX_PAGE_P99_MS
        && 2.0 * last_rate >= first_rate;
    ensure!(!check || meets_goals, "the results exceed a limit of --check");
    Ok(())
}

/// Signs in the members of the groups in `range`, lets them talk and mark their conversations as read, and
/// signs them out. Returns how long it took to send the messages and receive their acknowledgements.
fn talk(room: &Room, groups: Groups, range: Range<usize>) -> Result<Duration> {
    let accounts = range.flat_map(|group| groups.members(group));
    let sign_in = |account| Ok((account, writer::sign_in(room.irc_address(0), account)?));
    let mut members = accounts.map(sign_in).collect::<Result<Vec<_>>>()?;
    run_commands(&mut members, |_, _| Ok(()))?;

    let began = Instant::now();
    for round in 0..MESSAGES_PER_MEMBER {
        run_commands(&mut members, |account, lines| {
            groups.peers_of(account).try_for_each(|peer| {
                write!(lines, "PRIVMSG person{peer} :{}\r\n", message_text(account, peer, round))
            })
        })?;
    }
    let sending = began.elapsed();

    let now = jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string();
    run_commands(&mut members, |account, lines| {
        groups
            .peers_of(account)
            .try_for_each(|peer| write!(lines, "MARKREAD person{peer} timestamp={now}\r\n"))
    })?;
    quit(&mut members)?;
    Ok(sending)
}

/// Checks the list of an account's conversations, the messages of one conversation, and its read marker.
/// Returns how long it took to list the conversations and to open one.
fn read_back(room: &Room, groups: Groups, account: usize) -> Result<[Duration; 2]> {
    let mut connection = writer::sign_in(room.irc_address(0), account)?;
    let mut request = |command: &str, marker: &str| -> Result<_> {
        let began = Instant::now();
        let lines = commands::request(&mut connection, command, marker)?;
        Ok((began.elapsed(), lines))
    };
    request("", " 001 ")?;
    let all_times = "timestamp=2000-01-01T00:00:00.000Z timestamp=2100-01-01T00:00:00.000Z";
    let (listing, targets) =
        request(&format!("CHATHISTORY TARGETS {all_times} 100\r\n"), " CHATHISTORY TARGETS ")?;
    ensure!(targets.len() == PEER_COUNT, "person{account} has the conversations {targets:?}");

    let peer = groups.peers_of(account).nth(account % PEER_COUNT).context("a group has peers")?;
    let (opening, messages) = request(&format!("CHATHISTORY LATEST person{peer} * 50\r\n"), " PRIVMSG ")?;
    let mut sent = (0..MESSAGES_PER_MEMBER)
        .flat_map(|round| [message_text(account, peer, round), message_text(peer, account, round)]);
    let is_complete = messages.len() == 2 * MESSAGES_PER_MEMBER
        && sent.all(|text| messages.iter().any(|line| line.ends_with(&text)));
    ensure!(is_complete, "person{account} and person{peer} have the messages {messages:?}");
    let (_, markers) = request(&format!("MARKREAD person{peer}\r\n"), " timestamp=")?;
    ensure!(markers.len() == 1, "person{account} has no read marker for person{peer}");
    Ok([listing, opening])
}
