//! Entry point of the `devcluster` binary. The commands are implemented in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    devcluster::command::main()
}
