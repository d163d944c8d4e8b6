//! The thread that hashes passwords. There is only one, so that a crowd that signs in leaves the
//! other cores to the workers.

use std::{
    io,
    sync::{Arc, mpsc},
    thread,
};

use chat_session::PasswordJob;

use crate::worker::{pool::WorkerCommand, waker::WorkerWaker};

/// Iterations of PBKDF2 for a new password, about 20 ms on a server's core. After a restart, all
/// clients without resume sign in again; ten times as many iterations would keep them waiting for
/// minutes.
pub(crate) const ITERATIONS: u32 = 100_000;

/// The worker that gets the result.
#[derive(Clone)]
pub(crate) struct ReplyTo {
    pub(crate) commands: mpsc::Sender<WorkerCommand>,
    pub(crate) worker_waker: Arc<WorkerWaker>,
}

/// Clones are handles to the same thread, which ends with the last of them.
#[derive(Clone)]
pub(crate) struct PasswordHasher(mpsc::Sender<(PasswordJob, ReplyTo)>);

impl PasswordHasher {
    pub(crate) fn start() -> io::Result<Self> {
        let (sender, jobs) = mpsc::channel::<(PasswordJob, ReplyTo)>();
        thread::Builder::new().name("passwords".into()).spawn(move || {
            for (job, reply_to) in jobs {
                // A worker that has ended needs no result.
                let _ = reply_to.commands.send(WorkerCommand::PasswordHashed(job.run()));
                reply_to.worker_waker.notify();
            }
        })?;
        Ok(Self(sender))
    }

    pub(crate) fn hash(&self, job: PasswordJob, reply_to: &ReplyTo) {
        // The thread only ends after the last handle.
        let _ = self.0.send((job, reply_to.clone()));
    }
}
