//! Runs experiments on this host, and writes their results to a directory.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use harness::process::find_program;

use super::{
    file::Arm,
    local_room::LocalRoom,
    place::Place,
    report,
    results::{self, Results},
};

pub(crate) struct Host {
    /// The program `chat-node`.
    program: PathBuf,
    out: PathBuf,
}

impl Host {
    pub(crate) fn new(program: Option<&Path>, out: &Path) -> Result<Self> {
        let program = chat_node(program)?;
        create(out)?;
        Ok(Self { program, out: out.to_owned() })
    }
}

impl Place for Host {
    type Room = LocalRoom;

    async fn start_room(&self, arm: &Arm) -> Result<LocalRoom> {
        LocalRoom::start(&self.program, arm).await
    }

    async fn progress(&self, text: &str) {
        eprintln!("  {text}");
    }

    async fn save(&self, results: &Results) -> Result<()> {
        write(results, &self.out)
    }
}

fn create(directory: &Path) -> Result<()> {
    fs::create_dir_all(directory)
        .with_context(|| format!("cannot create the directory {}", directory.display()))
}

/// Writes all files of an experiment.
pub(crate) fn write(results: &Results, out: &Path) -> Result<()> {
    create(out)?;
    for (name, text) in files(results)? {
        let file = out.join(name);
        fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}

/// Name and content of each file with results.
pub(crate) fn files(results: &Results) -> Result<[(&'static str, String); 3]> {
    Ok([
        (results::FILE, serde_json::to_string_pretty(results)? + "\n"),
        ("samples.csv", results.csv()),
        (report::FILE, report::html(results)),
    ])
}

/// The program in `given`, beside this one, or in the PATH.
pub(crate) fn chat_node(given: Option<&Path>) -> Result<PathBuf> {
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
