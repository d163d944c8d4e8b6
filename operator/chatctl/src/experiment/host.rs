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
    pub(crate) fn new(node_binary: Option<&Path>, out: &Path) -> Result<Self> {
        let node_binary = find_chat_node(node_binary)?;
        output::prepare_for_runs(out)?;
        Ok(Self { node_binary, out: out.to_owned() })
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

/// Locates the `chat-node` binary.
///
/// Uses `explicit_path` if set. Otherwise, searches the directory of the current executable and then the
/// PATH.
pub(crate) fn find_chat_node(explicit_path: Option<&Path>) -> Result<PathBuf> {
    if let Some(explicit_path) = explicit_path {
        if !explicit_path.is_file() {
            bail!("--chat-node: {} does not exist or is not a file", explicit_path.display());
        }
        return Ok(explicit_path.canonicalize()?);
    }
    let sibling = Some(env::current_exe()?.with_file_name("chat-node")).filter(|path| path.is_file());
    sibling.or_else(|| find_program("chat-node")).context(
        "cannot find the chat-node binary next to chatctl or in the PATH: build it with `cargo build --release \
         --package chat-node`, or pass its path with --chat-node",
    )
}
