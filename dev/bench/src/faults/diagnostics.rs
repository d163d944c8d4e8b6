//! Saves diagnostic files for a scenario that did not pass. They are written to the room's directory,
//! alongside the nodes' files.

use std::{
    fs,
    panic::{self, AssertUnwindSafe},
    path::Path,
    process::Command,
};

use anyhow::{Result, anyhow};
use clients::transcript::Transcript;
use harness::process::run;

use crate::room::Room;

/// External infrastructure that a room's nodes depend on, such as a store or a network switch.
pub(super) trait Infrastructure {
    /// Returns the directories that contain the logs and data of the infrastructure's servers.
    fn directories(&self) -> Vec<&Path>;
}

/// Runs `attempt` and converts a panic into an error.
///
/// The test servers panic on failure. If the panic kept unwinding, destructors would delete the files that
/// are needed for debugging.
pub(super) fn catch_panic<T>(attempt: impl FnOnce() -> Result<T>) -> Result<T> {
    panic::catch_unwind(AssertUnwindSafe(attempt)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref().copied());
        Err(anyhow!("panicked: {}", text.unwrap_or_default()))
    })
}

/// Saves diagnostics to the room's directory: the clients' log, each node's status, and the files of the
/// infrastructure's servers.
pub(super) fn save_state(room: &mut Room, infrastructure: &impl Infrastructure, transcript: &Transcript) {
    let directory = room.keep_directory().to_owned();
    warn_if_failed(fs::write(directory.join("clients.log"), transcript.text()));
    for n in 0..room.node_count() {
        let Some(status) = room.status(n) else { continue };
        let status = serde_json::to_string_pretty(&status).expect("a status has a JSON form");
        warn_if_failed(fs::write(room.data_dir(n).with_extension("status.json"), status));
    }
    for (n, server) in infrastructure.directories().into_iter().enumerate() {
        warn_if_failed(run(
            Command::new("cp").arg("--archive").arg(server).arg(directory.join(format!("store-{n}"))),
            "",
        ));
    }
}

/// Writes `report` and the current command line to `report.txt` in the room's directory. Returns that
/// directory.
pub(super) fn save_report<'r>(room: &'r mut Room, report: &str) -> &'r Path {
    let directory = room.keep_directory();
    let command: Vec<_> = std::env::args_os().map(|word| word.display().to_string()).collect();
    warn_if_failed(fs::write(
        directory.join("report.txt"),
        format!("{report}\n    command line: {}\n", command.join(" ")),
    ));
    directory
}

/// Prints a warning if a diagnostic file could not be saved. The error is not returned, so that it cannot
/// prevent saving the other files or reporting the test result.
fn warn_if_failed<T>(saved: Result<T, impl Into<anyhow::Error>>) {
    if let Err(error) = saved {
        eprintln!("warning: the evidence is incomplete: {:#}", error.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_panic_is_kept() {
        let error = |attempt: fn() -> Result<()>| catch_panic(attempt).unwrap_err().to_string();
        assert_eq!(error(|| panic!("no server")), "panicked: no server");
        assert_eq!(error(|| panic::panic_any("no answer".to_owned())), "panicked: no answer");
    }
}
