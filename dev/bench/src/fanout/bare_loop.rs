//! The baseline for fan-out: a loop that copies bytes from one socket to all other sockets without parsing
//! them.

use std::{
    env,
    io::{Read, Write},
    net::{SocketAddr, TcpListener},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;
use clap::Args;
use harness::process::Process;
use rustls::{ServerConnection, StreamOwned};

use crate::load::tls;

/// The first byte that a client sends, to identify itself as a reader. All readers must connect before the
/// publisher does.
pub(crate) const READER_GREETING: &str = "R";
pub(crate) const PUBLISHER_GREETING: &str = "P";
pub(crate) const WELCOME: &str = "welcome";

#[derive(Args)]
pub(crate) struct Options {
    /// Address to listen on.
    #[arg(long)]
    listen: SocketAddr,
    /// Use TLS, with the certificate and key in this directory.
    #[arg(long)]
    tls: Option<PathBuf>,
}

/// Starts the copy loop as a child process. With `tls`, it uses the certificate and key in that directory.
pub(crate) fn start(address: SocketAddr, tls: Option<&Path>) -> Result<Process> {
    let mut command = Command::new(env::current_exe()?);
    command.args(["bare-loop", "--listen", &address.to_string()]);
    if let Some(directory) = tls {
        command.arg("--tls").arg(directory);
    }
    Process::start(&mut command)
}

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// Runs the baseline server for the fan-out benchmark.
///
/// The server accepts clients until the publisher connects. It then copies the publisher's bytes to every
/// reader until the publisher disconnects.
pub(crate) fn run(options: &Options) -> Result<()> {
    let tls = options.tls.as_deref().map(tls::server_config).transpose()?;
    let listener = TcpListener::bind(options.listen)?;
    let mut readers = Vec::new();
    let mut publisher = loop {
        let (socket, _) = listener.accept()?;
        socket.set_nodelay(true)?;
        let mut client: Box<dyn Stream> = match tls.clone() {
            Some(config) => Box::new(StreamOwned::new(ServerConnection::new(config)?, socket)),
            None => Box::new(socket),
        };
        let mut role = [0];
        // The first connection is only a readiness probe, and sends nothing.
        if client.read_exact(&mut role).is_ok() {
            writeln!(client, "{WELCOME}")?;
            if role == PUBLISHER_GREETING.as_bytes() {
                break client;
            }
            readers.push(client);
        }
    };
    let mut buffer = vec![0; 256 << 10];
    while let read @ 1.. = publisher.read(&mut buffer)? {
        readers.iter_mut().try_for_each(|reader| reader.write_all(&buffer[..read]))?;
    }
    Ok(())
}
