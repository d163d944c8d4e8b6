//! The threads of a process that wait for the disk.
//!
//! Background work is blocking code. To stop it between two disk operations, it runs on a thread of the system, which
//! takes turns with the simulation: only one of the two runs at a time, so the seed still decides everything.

use std::{
    cell::OnceCell,
    io,
    panic::resume_unwind,
    pin::Pin,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    task::{Context, Poll, ready},
    thread::{self, JoinHandle},
    time::Duration,
};

use chat_raft::threads::Threads;
use futures::future::BoxFuture;
use tokio::{sync::Notify, time};

use crate::{plan::Plan, rng::Rng};

const MAX_STALL: Duration = Duration::from_secs(15);

/// A flush of a snapshot that lasts until another job writes one too, or waits to. Jobs are short and rare, and would
/// hardly ever overlap by chance.
#[derive(Default)]
pub(crate) struct Stall {
    /// The next such flush stalls.
    is_due: AtomicBool,
    met: Notify,
}

impl Stall {
    pub(crate) fn set_due(&self, is_due: bool) {
        self.is_due.store(is_due, Ordering::Relaxed);
    }

    pub(crate) fn is_due(&self) -> bool {
        self.is_due.load(Ordering::Relaxed)
    }
}

pub(super) struct SimThreads {
    rng: Mutex<Rng>,
    sync_ms: u64,
    background_step_ms: Option<u64>,
    stall: Arc<Stall>,
}

impl SimThreads {
    pub(super) fn new(plan: &Plan, rng: Rng, stall: Arc<Stall>) -> Self {
        let Plan { sync_ms, background_step_ms, .. } = *plan;
        Self { rng: Mutex::new(rng), sync_ms, background_step_ms, stall }
    }

    fn rng(&self) -> Rng {
        self.rng.lock().unwrap_or_else(PoisonError::into_inner).fork()
    }
}

impl Threads for SimThreads {
    fn run_writer(&self, writer: BoxFuture<'static, ()>) -> io::Result<Box<dyn Send + Sync>> {
        tokio::spawn(SlowWriter { writer, rng: self.rng(), slowest_ms: self.sync_ms, pause: None });
        Ok(Box::new(()))
    }

    fn run(&self, work: Box<dyn FnOnce() + Send>) {
        let Some(slowest_ms) = self.background_step_ms else { return work() };
        let (mut rng, stall) = (self.rng(), Arc::clone(&self.stall));
        tokio::spawn(async move {
            let mut job = Job::new(work);
            while let Some(wait) = job.step() {
                let mut ms = rng.between(1, slowest_ms);
                match wait {
                    Wait::Snapshot if stall.is_due.swap(false, Ordering::Relaxed) => {
                        let _ = time::timeout(MAX_STALL, stall.met.notified()).await;
                    }
                    Wait::Snapshot | Wait::Lock => {
                        stall.met.notify_waiters();
                        // The state is the largest file.
                        ms *= 4;
                    }
                    // A node ends when it has received this one. The other shards must be able to get there first.
                    Wait::Directory => ms += rng.below(600),
                    Wait::Other => {}
                }
                time::sleep(Duration::from_millis(ms)).await;
            }
        });
    }
}

/// The reason for which a job ends its turn.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    /// The flush of a channel shard's snapshot.
    Snapshot,
    /// The flush of the directory's snapshot.
    Directory,
    Lock,
    /// Another operation of the disk.
    Other,
}

thread_local! {
    /// On the thread of a job: ends its turn, and receives the next one.
    static TURNS: OnceCell<(mpsc::Sender<Option<Wait>>, mpsc::Receiver<()>)> = const { OnceCell::new() };
}

/// Ends the turn of the job on this thread, and waits for its next one. Returns false if this is no job's thread.
pub(super) fn end_turn(wait: Wait) -> bool {
    TURNS.with(|turns| {
        let Some((ended, next)) = turns.get() else { return false };
        if ended.send(Some(wait)).is_err() || next.recv().is_err() {
            // The process is gone, so the job must not touch the disk again.
            resume_unwind(Box::new(()));
        }
        true
    })
}

/// Blocking work that runs only during [`Job::step`]. Dropping it ends the work where it is.
struct Job {
    turns: Option<mpsc::Sender<()>>,
    /// The end of each turn; `None` after the last.
    ended: mpsc::Receiver<Option<Wait>>,
    thread: Option<JoinHandle<()>>,
}

impl Job {
    fn new(work: Box<dyn FnOnce() + Send>) -> Self {
        let ((turns, next), (end, ended)) = (mpsc::channel(), mpsc::channel());
        #[cfg(feature = "mutations")]
        let mutation = chat_state::known_bugs::active();
        let thread = thread::spawn(move || {
            #[cfg(feature = "mutations")]
            chat_state::known_bugs::activate(mutation);
            if next.recv().is_ok() {
                TURNS.with(|turns| drop(turns.set((end.clone(), next))));
                work();
                let _ = end.send(None);
            }
        });
        Self { turns: Some(turns), ended, thread: Some(thread) }
    }

    /// Runs the work until it waits; `None` when it is done.
    fn step(&mut self) -> Option<Wait> {
        self.turns.as_ref()?.send(()).ok()?;
        self.ended.recv().expect("background work does not panic")
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.turns = None;
        if let Some(thread) = self.thread.take() {
            // Unfinished work ends by unwinding.
            let _ = thread.join();
        }
    }
}

/// A writer that is delayed before every turn. What it receives meanwhile is in memory only.
struct SlowWriter {
    writer: BoxFuture<'static, ()>,
    rng: Rng,
    slowest_ms: u64,
    pause: Option<Pin<Box<time::Sleep>>>,
}

impl Future for SlowWriter {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        let pause = this.pause.get_or_insert_with(|| {
            let ms = this.rng.below(this.slowest_ms + 1);
            Box::pin(time::sleep(Duration::from_millis(ms)))
        });
        ready!(pause.as_mut().poll(context));
        this.pause = None;
        this.writer.as_mut().poll(context)
    }
}
