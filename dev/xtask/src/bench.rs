//! `bench`: builds the load generator and the programs that it measures, for release, and runs a
//! benchmark. The program `bench` declares the arguments.

use anyhow::Result;
use clap::Args;

use crate::{
    build, requirements,
    step::{Step, heading},
};

/// Arguments that go to the program `bench` as they are.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Arguments {
    /// `--help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGUMENTS")]
    pub(crate) words: Vec<String>,
}

impl Arguments {
    pub(crate) fn asks_for_help(&self) -> bool {
        self.words.iter().any(|word| matches!(word.as_str(), "--help" | "-h" | "help"))
    }

    /// Name of the file for the results, so that runs with other arguments keep theirs.
    fn file_name(&self) -> String {
        let parts = self.words.iter().flat_map(|word| word.split(|letter: char| !letter.is_alphanumeric()));
        parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("-") + ".md"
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
    // `bench` finds `chat-node` beside itself.
    build::Programs::release()?;
    let bench = Step::new(build::bench()?).args(&arguments.words);
    heading("the benchmark");
    bench.run_into(&arguments.file_name())
}

/// Prints a help text of `bench`, without the long wait for optimised programs.
pub(crate) fn help(words: &[impl AsRef<std::ffi::OsStr>]) -> Result<()> {
    heading("the program `bench`, which has the help text");
    build::debug(&["bench"])?;
    Step::new(build::program("bench")).args(words).run()
}
