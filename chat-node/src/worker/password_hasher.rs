//! The thread that hashes passwords. There is only one such thread, so that a surge of sign-ins leaves the
//! other cores to the workers.

use std::{
    io,
    sync::{Arc, mpsc},
};

use chat_session::PasswordJob;

use crate::worker::{fair_pool::FairPool, pool::WorkerCommand, waker::WorkerWaker};

/// Number of PBKDF2 iterations for a new password. Hashing takes about 20 ms on a server core.
///
/// The count is limited by restarts, after which all clients that cannot resume their session sign in at
/// once. With ten times as many iterations, they would wait for minutes.
pub(crate) const PBKDF2_ITERATIONS: u32 = 100_000;

/// A handle for sending a job's result back to the worker that submitted the job.
#[derive(Clone)]
pub(crate) struct ReplyTo {
    pub(crate) commands: mpsc::Sender<WorkerCommand>,
    pub(crate) worker_waker: Arc<WorkerWaker>,
}

impl ReplyTo {
    pub(crate) fn send(&self, result: WorkerCommand) {
        // Sending only fails if the worker has stopped and no longer needs the result.
        let _ = self.commands.send(result);
        self.worker_waker.notify();
    }
}

/// A handle to the password hashing thread. The thread stops when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct PasswordHasher(Arc<FairPool<(PasswordJob, ReplyTo)>>);

impl PasswordHasher {
    pub(crate) fn start() -> io::Result<Self> {
        let run = |(job, reply_to): (PasswordJob, ReplyTo)| {
            reply_to.send(WorkerCommand::PasswordHashed(job.run()));
        };
        Ok(Self(Arc::new(FairPool::start("passwords", 1, || {}, run)?)))
    }

    pub(crate) fn hash(&self, job: PasswordJob, reply_to: &ReplyTo) {
        self.0.submit(job.owner.clone(), (job, reply_to.clone()));
    }
}
