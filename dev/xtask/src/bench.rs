//! The `bench` command. Builds the load generator and the release binaries, and runs a benchmark. The
//! arguments are defined by the `bench` binary.

use anyhow::Result;
use clap::Args;
use host::root;

use crate::{
    build,
    check::Tools,
    cmd::{Cmd, print_heading},
    requirements,
};

/// Arguments that are passed unchanged to the `bench` binary.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Arguments {
    /// Arguments for the `bench` binary. Use `--help` to list them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGUMENTS")]
    pub(crate) args: Vec<String>,
}

impl Arguments {
    pub(crate) fn is_help_request(&self) -> bool {
        self.args.iter().any(|word| matches!(word.as_str(), "--help" | "-h" | "help"))
    }

    /// Returns whether the benchmark runs its chat nodes under a memory limit, which requires root.
    fn sets_memory_limit(&self) -> bool {
        let words: Vec<_> = self.args.iter().flat_map(|word| word.splitn(2, '=')).collect();
        match words.windows(2).find(|pair| pair[0] == "--memory-mib") {
            Some(pair) => pair[1] != "0",
            None => matches!(words.first(), Some(&("history" | "fill"))) || words.contains(&"--size"),
        }
    }

    /// Returns whether the benchmark compares a room with both NATS and etcd.
    fn needs_nats_and_etcd(&self) -> bool {
        self.args.first().is_some_and(|name| name == "commit")
    }

    /// Returns the name of the results file. The name is derived from the arguments, so that different
    /// benchmarks do not overwrite each other's results.
    fn results_file_name(&self) -> String {
        let pieces = self.args.iter().flat_map(|word| word.split(|letter: char| !letter.is_alphanumeric()));
        pieces.filter(|piece| !piece.is_empty()).collect::<Vec<_>>().join("-") + ".md"
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    if arguments.args.is_empty() {
        return print_help(&["--help"]);
    }
    if arguments.is_help_request() {
        return print_help(&arguments.args);
    }
    let needs_root = arguments.sets_memory_limit();
    if needs_root {
        root::obtain("to limit the memory of the chat nodes with a cgroup")?;
    }
    requirements::install_for_tests(false)?;
    let tools =
        if arguments.needs_nats_and_etcd() { Tools::compile_nats_and_etcd()? } else { Tools::default() };
    // `bench` looks for `chat-node` in its own directory.
    build::Binaries::build_release()?;
    let bench = tools.add_to_env(Cmd::new(build::build_bench()?).args(&arguments.args))?;
    print_heading("the benchmark");
    let bench = if needs_root { bench.elevated() } else { bench };
    bench.run_and_save_output(&arguments.results_file_name())
}

/// Prints the help of the `bench` binary. Uses a debug build to avoid the slow release build.
pub(crate) fn print_help(args: &[impl AsRef<std::ffi::OsStr>]) -> Result<()> {
    print_heading("building `bench` to print its help");
    build::with_thorough_config(&["bench"])?;
    Cmd::new(build::debug_binary_path("bench")).args(args).run()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_benchmarks_with_a_memory_limit_need_root() {
        let needs_root =
            |line: &str| Arguments { args: line.split(' ').map(str::to_owned).collect() }.sets_memory_limit();
        for line in ["history", "fill --with accounts", "audience --size=100", "audience --memory-mib 512"] {
            assert!(needs_root(line), "{line}");
        }
        for line in ["commit", "audience", "history --memory-mib=0", "audience --size 100 --memory-mib 0"] {
            assert!(!needs_root(line), "{line}");
        }
    }
}
