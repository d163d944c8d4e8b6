//! A Valkey or Redis server of this host.

use std::{
    net::SocketAddr,
    os::unix::process::CommandExt,
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context, Result};

use crate::process::{Process, find_program};

/// The programs that are looked for, and the names to run them under. Debian's package `redis-tools` has
/// the server under the last of these names, without a service that starts by itself.
const PROGRAMS: [(&str, &str); 3] = [
    ("valkey-server", "valkey-server"),
    ("redis-server", "redis-server"),
    ("redis-check-rdb", "redis-server"),
];

/// Starts a server with its data in `directory` and further arguments. Returns when it listens.
pub fn start(address: SocketAddr, directory: &Path, arguments: &[&str]) -> Result<Process> {
    let mut command = program()?;
    command.args(["--bind", &address.ip().to_string(), "--port", &address.port().to_string()]);
    command.args(["--save", "", "--dir"]).arg(directory).args(arguments);
    let mut server = Process::start_with_log(&mut command, Stdio::inherit())?;
    server.wait_until_listening(address)?;
    Ok(server)
}

/// The server's program, without arguments.
pub fn program() -> Result<Command> {
    let (file, name) = PROGRAMS.iter().find_map(|(file, name)| Some((find_program(file)?, name))).context(
        "the room needs a store: install valkey-server or redis-server (on Debian, redis-tools is enough)",
    )?;
    let mut command = Command::new(file);
    // The name tells the program to be a server.
    command.arg0(name);
    Ok(command)
}
