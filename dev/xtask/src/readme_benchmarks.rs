//! The `readme-benchmarks` command. Runs the benchmarks behind the README's performance table one after the other, so
//! that all results come from one host and one commit.

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    thread::available_parallelism,
};

use anyhow::{Context, Result};
use host::root;

use crate::{
    build::{self, Binaries},
    check::{self, Tools},
    cmd::{Cmd, print_heading, results_dir},
    requirements,
    up::CLUSTER_ROOT_PURPOSE,
};

/// The xtask subcommand that runs a benchmark on its own.
#[derive(Clone, Copy)]
enum Subcommand {
    /// Runs the `bench` binary, which starts local processes.
    Bench,
    /// Runs the `e2e` binary, which starts the development cluster.
    Numbers,
    /// Runs the `e2e` binary. `cargo xtask failover` passes this benchmark's arguments by default.
    Failover,
}

struct Benchmark {
    /// The benchmark's heading in the report, and part of the name of its results file.
    name: &'static str,
    subcommand: Subcommand,
    /// The arguments of the binary that the subcommand runs.
    arguments: &'static [&'static str],
}

const BENCHMARKS: [Benchmark; 5] = [
    Benchmark { name: "commit", subcommand: Subcommand::Bench, arguments: &["commit"] },
    Benchmark { name: "idle", subcommand: Subcommand::Bench, arguments: &["idle", "--seconds=15"] },
    Benchmark {
        name: "audience",
        subcommand: Subcommand::Bench,
        arguments: &[
            "audience",
            "--size=100000",
            "--visible-percent=10",
            "--empty-node",
            "--time-limit=1500",
        ],
    },
    Benchmark {
        name: "running-rooms",
        subcommand: Subcommand::Numbers,
        arguments: &["--running-rooms=1000"],
    },
    Benchmark {
        name: "failover",
        subcommand: Subcommand::Failover,
        arguments: &["--failover-runs=3", "--long-runs=1"],
    },
];

pub(crate) fn run() -> Result<()> {
    root::obtain(CLUSTER_ROOT_PURPOSE)?;
    requirements::install_for_tests(false)?;
    let commit_and_host = describe_commit_and_host()?;
    // Everything is compiled first, so that no compiler runs beside a measurement.
    build::with_thorough_config(&["devcluster", "e2e"])?;
    let tools = Tools::compile_nats_and_etcd()?;
    Binaries::build_release()?;
    let bench = build::build_bench()?;

    let report_path = results_dir()?.join("readme.md");
    let mut report =
        File::create(&report_path).with_context(|| format!("cannot write {}", report_path.display()))?;
    writeln!(report, "# Benchmarks of the README\n\n{commit_and_host}")?;
    for benchmark in &BENCHMARKS {
        let results_path = benchmark.run(&bench, &tools).with_context(|| {
            format!(
                "the benchmark `{}` failed. Earlier results are in {}",
                benchmark.name,
                report_path.display()
            )
        })?;
        let results = fs::read_to_string(results_path)?;
        writeln!(report, "\n## {}\n\n`{}`\n\n{}", benchmark.name, benchmark.command_line(), results.trim())?;
    }
    eprintln!("\nAll results are in {}.", report_path.display());
    Ok(())
}

impl Benchmark {
    /// Returns the command that repeats only this benchmark.
    fn command_line(&self) -> String {
        let arguments = self.arguments.join(" ");
        match self.subcommand {
            Subcommand::Bench => format!("cargo xtask bench {arguments}"),
            Subcommand::Failover => "cargo xtask failover".to_owned(),
            Subcommand::Numbers => format!("cargo xtask numbers -- {arguments}"),
        }
    }

    /// Runs the benchmark, and returns the path of its results.
    fn run(&self, bench: &Path, tools: &Tools) -> Result<PathBuf> {
        print_heading(&format!("the benchmark `{}`", self.name));
        let file_name = format!("readme-{}.md", self.name);
        match self.subcommand {
            // Root is needed for the memory limits of `audience`.
            Subcommand::Bench => {
                tools
                    .add_to_env(Cmd::new(bench).args(self.arguments))?
                    .elevated()
                    .run_and_save_output(&file_name)?;
            }
            Subcommand::Numbers | Subcommand::Failover => {
                check::run_cluster_benchmarks(&file_name, self.arguments)?;
            }
        }
        Ok(results_dir()?.join(file_name))
    }
}

fn describe_commit_and_host() -> Result<String> {
    let commit =
        Cmd::new("git").args(["describe", "--always", "--dirty= with uncommitted changes"]).output()?;
    let cpu_info = fs::read_to_string("/proc/cpuinfo")?;
    let model_line = cpu_info.lines().find(|line| line.starts_with("model name"));
    let cpu_model =
        model_line.and_then(|line| line.split_once(':')).map_or("unknown CPU", |(_, model)| model);
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
    Ok(format!(
        "Commit {}, release builds. Host: {} cores of {}, Linux {}.",
        commit.trim(),
        available_parallelism()?,
        cpu_model.trim(),
        kernel.trim()
    ))
}
