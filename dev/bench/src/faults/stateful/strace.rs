//! System calls of a node that strace delays or lets fail.

use std::{fs, path::PathBuf, process::Command};

use anyhow::Result;
use harness::process::{Process, Signal};

/// Faults in the flushes of a node, from `begin` to `end`.
pub(super) struct Injection {
    tracer: Process,
    output: PathBuf,
}

impl Injection {
    /// `what` describes the fault as strace expects it after the name of the call. strace writes to
    /// the file `output`.
    pub(super) fn begin(node: u32, what: &str, output: PathBuf) -> Result<Self> {
        let mut command = Command::new("strace");
        command.args(["-f", "-p", &node.to_string(), "-e", "trace=fdatasync"]);
        command.args(["-e", &format!("inject=fdatasync:{what}"), "-o"]).arg(&output);
        Ok(Self { tracer: Process::start(&mut command)?, output })
    }

    /// Lets the node continue without faults, if it still runs. Returns the number of affected
    /// calls.
    pub(super) fn end(mut self) -> Result<usize> {
        if self.tracer.exit_status().is_none() {
            // On SIGTERM, strace detaches from the node before it ends. After SIGKILL it could not.
            self.tracer.signal(Signal::TERM)?;
            self.tracer.wait(harness::PATIENCE)?;
        }
        Ok(injected_calls(&fs::read_to_string(&self.output)?))
    }
}

fn injected_calls(output: &str) -> usize {
    output.lines().filter(|line| line.ends_with("(INJECTED)") || line.ends_with("(DELAYED)")).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_injected_calls_count() {
        let output = "7 fdatasync(9) = 0\n7 fdatasync(9) = -1 EIO (Input/output error) (INJECTED)\n\
                    8 <... fdatasync resumed>) = 0 (DELAYED)\n7 +++ exited with 1 +++\n";
        assert_eq!(injected_calls(output), 2);
    }
}
