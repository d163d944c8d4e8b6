//! The `fuzz` command. Runs the targets of the `fuzz` crate under libFuzzer.

use std::{
    fs::{self, File},
    path::{self, Path},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::{
    build,
    cmd::{Cmd, print_heading, target_dir},
    requirements::{self, Requirement},
};

/// Command-line arguments for libFuzzer. `-max_len` exceeds the longest valid IRC line, and `-timeout`
/// reports an input as a hang after ten seconds.
const LIBFUZZER_ARGS: [&str; 5] =
    ["-max_len=8192", "-timeout=10", "-dict=dictionary", "-exact_artifact_path=failure", "inputs"];

#[derive(Args)]
pub(crate) struct Options {
    /// Fuzz target to run, named after its file in dev/fuzz/corpus. May be repeated. Defaults to all targets.
    #[arg(long)]
    target: Vec<String>,
    /// Number of seconds to run each target.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let known = list_targets()?;
    for target in &options.target {
        ensure!(known.contains(target), "there is no target {target}. Choose from: {}", known.join(", "));
    }
    requirements::install_missing(&[Requirement::new(&["c++"], "g++")])?;
    print_heading("the fuzzer");
    Cmd::cargo()
        .args(["build", "--quiet", "--workspace", "--bin", "fuzzer", "--features", "fuzz/libfuzzer"])
        .env("RUSTC_WORKSPACE_WRAPPER", path::absolute("dev/fuzz/instrument")?)
        .run()?;
    let fuzzer = path::absolute(build::debug_binary_path("fuzzer"))?;

    print_heading(&format!("{} s for each target", options.seconds));
    let mut failed = Vec::new();
    for target in if options.target.is_empty() { &known } else { &options.target } {
        if !run_target(&fuzzer, target, options.seconds)? {
            failed.push(target.as_str());
        }
    }
    ensure!(failed.is_empty(), "these targets failed: {}", failed.join(", "));
    Ok(())
}

fn list_targets() -> Result<Vec<String>> {
    let mut names = Vec::new();
    for file in fs::read_dir("dev/fuzz/corpus").context("cannot list dev/fuzz/corpus")? {
        names.extend(file?.file_name().to_string_lossy().strip_suffix(".txt").map(str::to_owned));
    }
    names.sort();
    Ok(names)
}

/// Runs a fuzz target, prints the result, and returns whether the target passed. The generated corpus is kept
/// for the next run.
fn run_target(fuzzer: &Path, target: &str, seconds: u32) -> Result<bool> {
    let directory = target_dir().join("fuzz").join(target);
    fs::create_dir_all(&directory).with_context(|| format!("cannot create {}", directory.display()))?;
    let (log, failure) = (directory.join("log"), directory.join("failure"));
    if failure.exists() {
        // Add the last failing input to the corpus, so that it is retried until it passes.
        fs::rename(&failure, directory.join("inputs/last-failure"))?;
    }
    let status = Command::new(fuzzer)
        .arg(format!("-max_total_time={seconds}"))
        .args(LIBFUZZER_ARGS)
        .env("FUZZ_TARGET", target)
        .current_dir(&directory)
        .stderr(File::create(&log)?)
        .status()
        .with_context(|| format!("cannot start {}", fuzzer.display()))?;
    let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
    if status.success() {
        eprintln!("    {target:18} {}", output.lines().last().unwrap_or_default());
        return Ok(true);
    }
    eprintln!("    {target:18} FAILED ({status}), see {}", log.display());
    let cause = output.lines().skip_while(|line| !line.contains("panicked at") && !line.contains("ERROR"));
    for line in cause.take(2) {
        eprintln!("{line}");
    }
    if let Ok(input) = fs::read(&failure) {
        eprintln!(
            "Add this line to dev/fuzz/corpus/{target}.txt, so that the tests run it:\n{}",
            input.escape_ascii()
        );
    }
    Ok(false)
}
