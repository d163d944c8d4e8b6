//! Uses strace to delay a node's `fdatasync` calls or make them fail.

use std::{fs, path::PathBuf, process::Command};

use anyhow::Result;
use harness::process::{Process, Signal};

/// An strace process that injects faults into a node's `fdatasync` calls.
pub(super) struct FsyncFaultInjector {
    tracer: Process,
    output: PathBuf,
}

impl FsyncFaultInjector {
    /// Attaches strace to the process `pid` and starts injecting faults.
    ///
    /// `fault` uses the syntax of strace's `inject` option, such as `error=EIO`. The trace is written to the
    /// file `output`.
    pub(super) fn attach(pid: u32, fault: &str, output: PathBuf) -> Result<Self> {
        let mut command = Command::new("strace");
        command.args(["-f", "-p", &pid.to_string(), "-e", "trace=fdatasync"]);
        command.args(["-e", &format!("inject=fdatasync:{fault}"), "-o"]).arg(&output);
        Ok(Self { tracer: Process::start(&mut command)?, output })
    }

    /// Stops injecting faults, and returns the number of calls that were delayed or failed.
    pub(super) fn detach(mut self) -> Result<usize> {
        if self.tracer.exit_status().is_none() {
            // Use SIGTERM, because strace cannot detach cleanly from the node after SIGKILL.
            self.tracer.signal(Signal::TERM)?;
            self.tracer.wait(harness::PROCESS_TIMEOUT)?;
        }
        Ok(count_injected_calls(&fs::read_to_string(&self.output)?))
    }
}

fn count_injected_calls(output: &str) -> usize {
    output.lines().filter(|line| line.ends_with("(INJECTED)") || line.ends_with("(DELAYED)")).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_injected_calls_count() {
        let output = "7 fdatasync(9) = 0\n7 fdatasync(9) = -1 EIO (Input/output error) (INJECTED)\n\
                    8 <... fdatasync resumed>) = 0 (DELAYED)\n7 +++ exited with 1 +++\n";
        assert_eq!(count_injected_calls(output), 2);
    }
}
