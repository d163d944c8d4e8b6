//! The threads that read and search history on the disk or store, so that no worker waits for either.

use std::{
    io,
    sync::{Arc, Mutex, PoisonError, mpsc},
    thread,
    time::{Duration, Instant},
};

use chat_history::{HistoryError, SegmentStore};
use chat_session::{HistoryJob, SearchJob};
use chat_state::channels::history::{Matches, Search};

use crate::worker::{password_hasher::ReplyTo, pool::WorkerCommand};

/// They mostly wait.
const THREADS: usize = 4;
/// A job starts no read after this time: the other lines for its client wait behind it.
const DEADLINE: Duration = Duration::from_secs(5);

/// Searches have threads of their own, so that no page waits for one.
const SEARCH_THREADS: usize = 2;
/// They get a core only as far as the workers leave it.
const SEARCH_NICENESS: i32 = 10;
/// A search that has a result ends after this time. Its client can ask for more.
const FIRST_RESULTS: Duration = Duration::from_millis(150);

const TOO_SLOW: &str = "The search took too long: add a word or a conversation, or try again later";
const UNAVAILABLE: &str = "Older messages cannot be read at the moment, please try again";
const DAMAGED: &str = "A part of these messages is damaged; the log of the server says which";

/// Clones are handles to the same threads, which end with the last of them. The queues need no bound: a connection
/// has one job in each at most.
#[derive(Clone)]
pub(crate) struct HistoryReader {
    pages: Queue<HistoryJob>,
    searches: Queue<SearchJob>,
}

type Queue<Job> = mpsc::Sender<(Job, Instant, ReplyTo)>;

impl HistoryReader {
    pub(crate) fn start(store: &Arc<SegmentStore>) -> io::Result<Self> {
        let pages = spawn(("history", THREADS, 0), store, |store, job: HistoryJob, queued| {
            WorkerCommand::HistoryRead(job.run(|query| {
                let answer = (queued.elapsed() < DEADLINE).then(|| store.answer(query)).ok_or(UNAVAILABLE)?;
                answer.map_err(|error| text_for_clients(&error).to_owned())
            }))
        })?;
        let searches =
            spawn(("search", SEARCH_THREADS, SEARCH_NICENESS), store, |store, job: SearchJob, queued| {
                WorkerCommand::Searched(job.run(|found| search(store, found, queued).map_err(str::to_owned)))
            })?;
        Ok(Self { pages, searches })
    }

    pub(crate) fn read(&self, job: HistoryJob, reply_to: &ReplyTo) {
        // The threads only end after the last handle.
        let _ = self.pages.send((job, Instant::now(), reply_to.clone()));
    }

    pub(crate) fn search(&self, job: SearchJob, reply_to: &ReplyTo) {
        let _ = self.searches.send((job, Instant::now(), reply_to.clone()));
    }
}

/// Starts threads with this name, number and niceness. `run` is told when its job was queued.
fn spawn<Job: Send + 'static>(
    (name, threads, niceness): (&str, usize, i32),
    store: &Arc<SegmentStore>,
    run: fn(&SegmentStore, Job, Instant) -> WorkerCommand,
) -> io::Result<Queue<Job>> {
    let (queue, jobs): (Queue<Job>, _) = mpsc::channel();
    let jobs = Arc::new(Mutex::new(jobs));
    for _ in 0..threads {
        let (jobs, store) = (Arc::clone(&jobs), Arc::clone(store));
        let next = move || jobs.lock().unwrap_or_else(PoisonError::into_inner).recv();
        thread::Builder::new().name(name.into()).spawn(move || {
            // On Linux this concerns one thread. A sandbox may refuse it, which changes no result.
            let _ = rustix::process::nice(niceness);
            while let Ok((job, queued, reply_to)) = next() {
                // A worker that has ended needs no result.
                let _ = reply_to.commands.send(run(&store, job, queued));
                reply_to.worker_waker.notify();
            }
        })?;
    }
    Ok(queue)
}

fn search(store: &SegmentStore, search: &Search, queued: Instant) -> Result<Matches, &'static str> {
    let (began, is_over) = (Instant::now(), || queued.elapsed() >= DEADLINE);
    if is_over() {
        return Err(TOO_SLOW);
    }
    let is_late = |has_result| is_over() || (has_result && began.elapsed() >= FIRST_RESULTS);
    let matches = store.search(search, is_late, side_by_side).map_err(|error| text_for_clients(&error))?;
    // A client that does not know how to go on would take an empty answer for the end.
    if matches.records.is_empty() && matches.next_ms.is_some() { Err(TOO_SLOW) } else { Ok(matches) }
}

fn side_by_side(reads: &[&(dyn Fn() + Sync)]) {
    let Some((own, others)) = reads.split_first() else { return };
    thread::scope(|scope| {
        for read in others {
            // The new thread has the niceness of this one. A limit on threads only makes the search slower.
            if thread::Builder::new().spawn_scoped(scope, read).is_err() {
                read();
            }
        }
        own();
    });
}

/// The error itself names files and addresses.
fn text_for_clients(error: &HistoryError) -> &'static str {
    tracing::debug!(%error, "cannot read history");
    if matches!(error, HistoryError::Chunk { .. }) { DAMAGED } else { UNAVAILABLE }
}
