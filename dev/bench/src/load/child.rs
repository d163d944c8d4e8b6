//! A child process that simulates clients, and reports on them with one line at a time.

use std::{
    io::{BufRead, BufReader, Write},
    process::{ChildStdin, Command, Stdio},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use harness::process::Process;

/// Maximum number of clients per process. Many systems limit a process to 20,000 open files.
pub(crate) const MAX_CLIENTS_PER_PROCESS: usize = 15_000;

/// A running child process, and a summary `S` of its reports. Dropping it kills the process.
pub(crate) struct ClientProcess<S> {
    process: Process,
    input: Option<ChildStdin>,
    summary: Arc<Mutex<S>>,
    reader: Option<JoinHandle<Result<()>>>,
}

impl<S: Send + 'static> ClientProcess<S> {
    /// Starts `command`. A thread calls `update` with each line that the process prints.
    pub(crate) fn start(
        command: &mut Command,
        summary: S,
        update: impl Fn(&mut S, &str) -> Result<()> + Send + 'static,
    ) -> Result<Self> {
        let mut process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let (input, output) = process.take_pipes();
        let output = output.context("the process has no output")?;
        let summary = Arc::new(Mutex::new(summary));
        let reader = thread::spawn({
            let summary = Arc::clone(&summary);
            move || {
                for line in BufReader::new(output).lines() {
                    update(&mut summary.lock().unwrap_or_else(PoisonError::into_inner), &line?)?;
                }
                Ok(())
            }
        });
        Ok(Self { process, input, summary, reader: Some(reader) })
    }

    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    pub(crate) fn summary(&self) -> MutexGuard<'_, S> {
        self.summary.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn check_running(&self) -> Result<()> {
        let is_running = self.reader.as_ref().is_some_and(|reader| !reader.is_finished());
        ensure!(is_running, "a client process exited unexpectedly");
        Ok(())
    }

    pub(crate) fn send_line(&mut self, line: &str) -> Result<()> {
        let input = self.input.as_mut().context("the input of the client process is closed")?;
        writeln!(input, "{line}").context("cannot write to a client process")
    }

    /// Closes the stdin of the process, which asks it to exit.
    pub(crate) fn close_input(&mut self) {
        self.input = None;
    }

    /// Waits until the process has exited and its last report is in the summary.
    pub(crate) fn wait(&mut self, timeout: Duration) -> Result<()> {
        self.process.wait(timeout)?;
        let Some(reader) = self.reader.take() else { return Ok(()) };
        reader.join().map_err(|_| anyhow!("the thread that reads a client process panicked"))?
    }
}
