//! Test proxies that sit in front of a Valkey server.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    thread,
    time::Duration,
};

use fixtures::relay;

/// Starts a proxy in front of a single-node cluster, and returns its address.
///
/// It imitates the proxy that Redis Cloud and Redis Software put in front of a sharded store. Clients see a
/// single server on which EXISTS accepts keys from several slots, but XREAD does not.
pub(crate) fn start(node: SocketAddr) -> SocketAddr {
    start_with_forwarder(node, |client, node| forward_commands(BufReader::new(client), node, usize::MAX))
}

/// Starts a proxy that closes the connection when a request is larger than `request_bytes`.
pub(crate) fn start_limited(server: SocketAddr, request_bytes: usize) -> SocketAddr {
    start_with_forwarder(server, move |client, server| {
        forward_commands(BufReader::new(client), server, request_bytes)
    })
}

/// Starts a proxy that limits each client's upload rate to `bytes_per_second`.
pub(crate) fn start_slow(server: SocketAddr, bytes_per_second: u32) -> SocketAddr {
    start_with_forwarder(server, move |mut client, mut server| {
        let mut buffer = vec![0; 64 << 10];
        loop {
            let length = client.read(&mut buffer)?;
            if length == 0 {
                return Ok(());
            }
            thread::sleep(
                Duration::from_secs(1) * u32::try_from(length).unwrap_or(u32::MAX) / bytes_per_second,
            );
            server.write_all(&buffer[..length])?;
        }
    })
}

fn start_with_forwarder(
    server: SocketAddr,
    requests: impl Fn(&TcpStream, &TcpStream) -> io::Result<()> + Clone + Send + 'static,
) -> SocketAddr {
    relay::start(harness::reserve(), move || server, requests, relay::forward_unchanged)
}

/// Forwards a client's commands, each a RESP array of bulk strings. Fails if a command is larger than
/// `request_bytes`.
fn forward_commands(mut client: impl BufRead, mut node: &TcpStream, request_bytes: usize) -> io::Result<()> {
    loop {
        let mut arguments = vec![Vec::new(); read_length(&mut client, '*')?];
        for argument in &mut arguments {
            *argument = vec![0; read_length(&mut client, '$')? + "\r\n".len()];
            client.read_exact(argument)?;
        }
        if arguments[0].eq_ignore_ascii_case(b"EXISTS\r\n") {
            // Keep only the first key, so that the command uses one slot. No test checks several keys that
            // exist.
            arguments.truncate(2);
        }
        let mut command = format!("*{}\r\n", arguments.len()).into_bytes();
        for argument in arguments {
            command.extend(format!("${}\r\n", argument.len() - "\r\n".len()).into_bytes());
            command.extend(argument);
        }
        if command.len() > request_bytes {
            return Err(io::ErrorKind::InvalidData.into());
        }
        node.write_all(&command)?;
    }
}

fn read_length(client: &mut impl BufRead, kind: char) -> io::Result<usize> {
    let mut line = String::new();
    if client.read_line(&mut line)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(line.trim_end().strip_prefix(kind).and_then(|length| length.parse().ok()).expect("a length"))
}
