//! The operator binary under a descriptive name, for users who install it into their `PATH`.

use std::process::ExitCode;

#[path = "../main.rs"]
mod operator;

fn main() -> ExitCode {
    operator::main()
}
