//! `fuzz`: runs the targets of the crate `fuzz` under libFuzzer.

use std::{
    fs::{self, File},
    path::{self, Path},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::{
    build, requirements,
    step::{Step, heading, target_dir},
};

/// Inputs may be longer than the longest line. One that takes ten seconds counts as a hang.
const ARGUMENTS: [&str; 5] =
    ["-max_len=8192", "-timeout=10", "-dict=dictionary", "-exact_artifact_path=failure", "inputs"];

#[derive(Args)]
pub(crate) struct Options {
    /// A target, named like its file in dev/fuzz/corpus. May be repeated. Default: all.
    #[arg(long)]
    target: Vec<String>,
    /// Time for each target.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let known = targets()?;
    for target in &options.target {
        ensure!(known.contains(target), "there is no target {target}. Choose from: {}", known.join(", "));
    }
    requirements::install_missing(&[(&["c++"], "g++")])?;
    heading("the fuzzer");
    Step::cargo()
        .args(["build", "--quiet", "--workspace", "--bin", "fuzzer", "--features", "fuzz/libfuzzer"])
        .env("RUSTC_WORKSPACE_WRAPPER", path::absolute("dev/fuzz/instrument")?)
        .run()?;
    let fuzzer = path::absolute(build::program("fuzzer"))?;

    heading(&format!("{} s for each target", options.seconds));
    let mut failed = Vec::new();
    for target in if options.target.is_empty() { &known } else { &options.target } {
        if !passes(&fuzzer, target, options.seconds)? {
            failed.push(target.as_str());
        }
    }
    ensure!(failed.is_empty(), "these targets failed: {}", failed.join(", "));
    Ok(())
}

fn targets() -> Result<Vec<String>> {
    let mut names = Vec::new();
    for file in fs::read_dir("dev/fuzz/corpus").context("cannot list dev/fuzz/corpus")? {
        names.extend(file?.file_name().to_string_lossy().strip_suffix(".txt").map(str::to_owned));
    }
    names.sort();
    Ok(names)
}

/// Runs a target and prints its result. The next run continues with the inputs that this one has found.
fn passes(fuzzer: &Path, target: &str, seconds: u32) -> Result<bool> {
    let folder = target_dir().join("fuzz").join(target);
    fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
    let (log, failure) = (folder.join("log"), folder.join("failure"));
    if failure.exists() {
        // It is tried again until it passes.
        fs::rename(&failure, folder.join("inputs/last-failure"))?;
    }
    let status = Command::new(fuzzer)
        .arg(format!("-max_total_time={seconds}"))
        .args(ARGUMENTS)
        .env("FUZZ_TARGET", target)
        .current_dir(&folder)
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
    cause.take(2).for_each(|line| eprintln!("{line}"));
    if let Ok(input) = fs::read(&failure) {
        eprintln!(
            "Add this line to dev/fuzz/corpus/{target}.txt, so that the tests run it:\n{}",
            input.escape_ascii()
        );
    }
    Ok(false)
}
