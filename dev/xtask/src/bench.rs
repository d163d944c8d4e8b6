//! The `bench` command. Builds the load generator and the release binaries, and runs a benchmark. The
//! arguments are defined by the `bench` binary.

use anyhow::Result;
use clap::Args;

use crate::{
    build, requirements,
    step::{Step, heading},
};

/// Arguments that are passed unchanged to the `bench` binary.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Arguments {
    /// Arguments for the `bench` binary. Use `--help` to list them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGUMENTS")]
    pub(crate) words: Vec<String>,
}

impl Arguments {
    pub(crate) fn asks_for_help(&self) -> bool {
        self.words.iter().any(|word| matches!(word.as_str(), "--help" | "-h" | "help"))
    }

    /// Returns the name of the results file. The name is derived from the arguments, so that different
    /// benchmarks do not overwrite each other's results.
    fn file_name(&self) -> String {
        let pieces = self.words.iter().flat_map(|word| word.split(|letter: char| !letter.is_alphanumeric()));
        pieces.filter(|piece| !piece.is_empty()).collect::<Vec<_>>().join("-") + ".md"
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    if arguments.words.is_empty() {
        return help(&["--help"]);
    }
    if arguments.asks_for_help() {
        return help(&arguments.words);
    }
    requirements::ensure(false)?;
    // `bench` looks for `chat-node` in its own directory.
    build::Programs::release()?;
    let bench = Step::new(build::bench()?).args(&arguments.words);
    heading("the benchmark");
    bench.run_into(&arguments.file_name())
}

/// Prints the help of the `bench` binary. Uses a debug build to avoid the slow release build.
pub(crate) fn help(args: &[impl AsRef<std::ffi::OsStr>]) -> Result<()> {
    heading("building `bench` to print its help");
    build::debug(&["bench"])?;
    Step::new(build::program("bench")).args(args).run()
}
