//! Thread pools that read, search and count stored history, so that workers never block on the disk or the store.

use std::{
    io,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use chat_history::{HistoryError, SegmentStore};
use chat_session::{HistoryJob, SearchJob, UnreadJob, UnreadJobResult, UnreadSource};
use chat_state::{
    channels::history::{Matches, Query, Record, Search},
    command::{Message, Target},
};

use crate::{
    push::rule::mentions_absent_user,
    worker::{fair_pool::FairPool, password_hasher::ReplyTo, pool::WorkerCommand},
};

/// Number of threads that read history. The threads mostly wait for I/O.
const READER_THREADS: usize = 4;
/// Timeout for a job, measured from when it was queued. After the timeout, the job starts no new reads.
///
/// A limit is needed because the client receives no other replies until the job finishes.
const JOB_TIMEOUT: Duration = Duration::from_secs(5);

/// Number of threads that run searches. They are separate from the reader threads, so that a search never
/// delays a history query.
const SEARCH_THREADS: usize = 2;
/// The nice value of the search threads, which gives them a lower CPU priority than the workers.
const SEARCH_NICENESS: i32 = 10;
/// Time after which a search stops if it has at least one result. The client can then request more results.
const SEARCH_SOFT_TIMEOUT: Duration = Duration::from_millis(150);

/// Number of threads that count unread messages. They are separate, because clients wait for the counts while they
/// load the open conversation.
const UNREAD_THREADS: usize = 2;
/// Time after which a count of several conversations stops and reports what it has found. The client can then request
/// the unfinished conversations.
const UNREAD_SOFT_TIMEOUT: Duration = Duration::from_secs(1);

const UNREAD_QUEUE_TEXT: &str = "Too many clients are waiting for their unread counts. Try again later";
const SEARCH_TIMEOUT_TEXT: &str =
    "The search took too long: add a word or a conversation, or try again later";
const SEARCH_QUEUE_TEXT: &str = "Too many searches are waiting: this server runs two at a time, and one for each address. Try again later";
const READ_TIMEOUT_TEXT: &str =
    "Older messages could not be read within the limit of 5 seconds, please try again";
const UNAVAILABLE_TEXT: &str = "Older messages cannot be read at the moment, please try again";
const DAMAGED_TEXT: &str = "A part of these messages is damaged; the log of the server says which";

/// A handle to the threads that read and search history. The threads stop when the last clone is dropped.
///
/// The queues can be unbounded because a connection has at most one job in each queue.
#[derive(Clone)]
pub(crate) struct HistoryReader {
    pages: Queue<HistoryJob>,
    searches: Queue<SearchJob>,
    unread_counts: Queue<UnreadJob>,
}

type Queue<Job> = Arc<FairPool<(Job, Instant, ReplyTo)>>;

impl HistoryReader {
    pub(crate) fn start(store: &Arc<SegmentStore>) -> io::Result<Self> {
        let pages = spawn_pool(("history", READER_THREADS, 0), store, |store, job: HistoryJob, queued| {
            WorkerCommand::HistoryRead(job.run(|query| {
                let answer = (queued.elapsed() < JOB_TIMEOUT)
                    .then(|| store.execute_query(query))
                    .ok_or(READ_TIMEOUT_TEXT)?;
                answer.map_err(|error| client_error_text(&error).to_owned())
            }))
        })?;
        let searches = spawn_pool(
            ("search", SEARCH_THREADS, SEARCH_NICENESS),
            store,
            |store, job: SearchJob, queued| {
                WorkerCommand::Searched(job.run(|found| search(store, found, queued).map_err(str::to_owned)))
            },
        )?;
        let unread_counts = spawn_pool(("unread", UNREAD_THREADS, 0), store, |store, job, queued| {
            WorkerCommand::UnreadCounted(count_unread(store, job, queued))
        })?;
        Ok(Self { pages, searches, unread_counts })
    }

    pub(crate) fn read(&self, job: HistoryJob, reply_to: &ReplyTo) {
        self.pages.submit(job.owner.clone(), (job, Instant::now(), reply_to.clone()));
    }

    pub(crate) fn count_unread(&self, job: UnreadJob, reply_to: &ReplyTo) {
        self.unread_counts.submit(job.owner.clone(), (job, Instant::now(), reply_to.clone()));
    }

    pub(crate) fn search(&self, job: SearchJob, reply_to: &ReplyTo) {
        self.searches.submit(job.owner.clone(), (job, Instant::now(), reply_to.clone()));
    }
}

/// Starts a thread pool and returns its job queue. `run` executes one job, and receives the time at which the
/// job was queued.
fn spawn_pool<Job: Send + 'static>(
    (name, threads, niceness): (&str, usize, i32),
    store: &Arc<SegmentStore>,
    run: fn(&SegmentStore, Job, Instant) -> WorkerCommand,
) -> io::Result<Queue<Job>> {
    let store = Arc::clone(store);
    let set_priority = move || crate::platform::lower_thread_priority(niceness);
    let run_and_reply =
        move |(job, queued, reply_to): (Job, Instant, ReplyTo)| reply_to.send(run(&store, job, queued));
    FairPool::start(name, threads, set_priority, run_and_reply).map(Arc::new)
}

fn search(store: &SegmentStore, search: &Search, queued: Instant) -> Result<Matches, &'static str> {
    let started_at = Instant::now();
    let has_timed_out = || queued.elapsed() >= JOB_TIMEOUT;
    if has_timed_out() {
        return Err(SEARCH_QUEUE_TEXT);
    }
    let should_stop =
        |has_result| has_timed_out() || (has_result && started_at.elapsed() >= SEARCH_SOFT_TIMEOUT);
    let matches =
        store.search(search, should_stop, run_concurrently).map_err(|error| client_error_text(&error))?;
    // A client that does not support continuing a search would mistake an empty page for the end of the
    // results.
    if matches.records.is_empty() && matches.next_ms.is_some() {
        Err(SEARCH_TIMEOUT_TEXT)
    } else {
        Ok(matches)
    }
}

fn count_unread(store: &SegmentStore, job: UnreadJob, queued: Instant) -> UnreadJobResult {
    if queued.elapsed() >= JOB_TIMEOUT {
        return job.reject(UNREAD_QUEUE_TEXT);
    }
    let timeout = if job.is_indivisible() { JOB_TIMEOUT } else { UNREAD_SOFT_TIMEOUT };
    job.run(&StoredMessages { store, deadline: Instant::now() + timeout })
}

/// The messages that one count of unread messages examines.
struct StoredMessages<'a> {
    store: &'a SegmentStore,
    deadline: Instant,
}

impl UnreadSource for StoredMessages<'_> {
    fn read(&self, query: &Query) -> Option<Vec<Record>> {
        self.store
            .execute_query(query)
            .inspect_err(|error| tracing::debug!(%error, "cannot read history"))
            .ok()
    }

    fn is_mention(&self, target: &Target, message: &Message, folded_names: &[String]) -> bool {
        mentions_absent_user(target, message, folded_names)
    }

    fn has_timed_out(&self) -> bool {
        Instant::now() >= self.deadline
    }
}

fn run_concurrently(reads: &[&(dyn Fn() + Sync)]) {
    let Some((own, others)) = reads.split_first() else { return };
    thread::scope(|scope| {
        for read in others {
            // The new thread inherits this thread's nice value. If it cannot be spawned, the read runs here
            // instead.
            if thread::Builder::new().spawn_scoped(scope, read).is_err() {
                read();
            }
        }
        own();
    });
}

/// Logs `error` and returns a generic message for clients. The error itself would reveal file names and
/// addresses.
fn client_error_text(error: &HistoryError) -> &'static str {
    tracing::debug!(%error, "cannot read history");
    if matches!(error, HistoryError::Chunk { .. }) { DAMAGED_TEXT } else { UNAVAILABLE_TEXT }
}
