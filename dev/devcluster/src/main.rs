//! The `devcluster` binary; the library has the commands.

use std::process::ExitCode;

fn main() -> ExitCode {
    devcluster::command::main()
}
