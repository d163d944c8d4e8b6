//! The thread that hashes passwords. There is only one such thread, so that a surge of sign-ins leaves the
//! other cores to the workers.

use std::{
    io,
    sync::{Arc, mpsc},
    thread,
};

use chat_session::PasswordJob;

use crate::worker::{pool::WorkerCommand, waker::WorkerWaker};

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

/// A handle to the password hashing thread. The thread stops when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct PasswordHasher(mpsc::Sender<(PasswordJob, ReplyTo)>);

impl PasswordHasher {
    pub(crate) fn start() -> io::Result<Self> {
        let (sender, jobs) = mpsc::channel::<(PasswordJob, ReplyTo)>();
        thread::Builder::new().name("passwords".into()).spawn(move || {
            for (job, reply_to) in jobs {
                // Sending only fails if the worker has stopped and no longer needs the result.
                let _ = reply_to.commands.send(WorkerCommand::PasswordHashed(job.run()));
                reply_to.worker_waker.notify();
            }
        })?;
        Ok(Self(sender))
    }

    pub(crate) fn hash(&self, job: PasswordJob, reply_to: &ReplyTo) {
        // Sending cannot fail, because the thread runs until the last handle is dropped.
        let _ = self.0.send((job, reply_to.clone()));
    }
}
