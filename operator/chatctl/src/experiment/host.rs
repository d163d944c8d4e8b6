//! Runs experiments on this host, and writes their results to a directory.

use std::{
    env,
    path::{Path, PathBuf},
};

use anstream::eprintln;
use anyhow::{Context, Result, bail};
use harness::process::find_program;

use super::{environment::Environment, local_room::LocalRoom, output, results::Results, scaling::Trial};

pub(crate) struct Host {
    /// Path to the `chat-node` binary.
    node_binary: PathBuf,
    out: PathBuf,
}

impl Host {
    pub(crate) fn new(program: Option<&Path>, out: &Path) -> Result<Self> {
        let program = find_chat_node(program)?;
        output::prepare_for_runs(out)?;
        Ok(Self { node_binary: program, out: out.to_owned() })
    }
}

impl Environment for Host {
    type Room = LocalRoom;

    async fn start_room(&self, trial: &Trial<'_>) -> Result<LocalRoom> {
        LocalRoom::start(&self.node_binary, trial).await
    }

    async fn report_progress(&self, text: &str) {
        eprintln!("  {text}");
    }

    async fn save(&self, results: &Results) -> Result<()> {
        output::write(results, &self.out)
    }
}

/// Locates the `chat-node` binary. Uses `given` if set, and otherwise searches next to the current executable
/// and in the PATH.
pub(crate) fn find_chat_node(given: Option<&Path>) -> Result<PathBuf> {
    if let Some(given) = given {
        if !given.is_file() {
            bail!("--chat-node: there is no binary {}", given.display());
        }
        return Ok(given.canonicalize()?);
    }
    let beside = Some(env::current_exe()?.with_file_name("chat-node")).filter(|program| program.is_file());
    beside.or_else(|| find_program("chat-node")).context(
        "there is no binary chat-node beside chatctl or in the PATH: build it with `cargo build --release --package \
         chat-node`, or name it with --chat-node",
    )
}
