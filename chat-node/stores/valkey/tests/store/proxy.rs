//! Proxies before a store.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    thread,
    time::Duration,
};

use fixtures::relay;

/// Starts a proxy before a node that is a cluster by itself, and returns its address.
///
/// Redis Cloud and Redis Software have one before a sharded store: its clients see a single server, where EXISTS works
/// with keys of several slots, and XREAD does not.
pub(crate) fn start(node: SocketAddr) -> SocketAddr {
    before(node, |client, node| pass_on(BufReader::new(client), node, usize::MAX))
}

/// Starts a proxy that closes the connection of a client whose request has more than this many bytes.
pub(crate) fn start_limited(server: SocketAddr, request_bytes: usize) -> SocketAddr {
    before(server, move |client, server| pass_on(BufReader::new(client), server, request_bytes))
}

/// Starts a proxy that passes on this many bytes a second from each client.
pub(crate) fn start_slow(server: SocketAddr, bytes_per_second: u32) -> SocketAddr {
    before(server, move |mut client, mut server| {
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

fn before(
    server: SocketAddr,
    requests: impl Fn(&TcpStream, &TcpStream) -> io::Result<()> + Clone + Send + 'static,
) -> SocketAddr {
    relay::start(harness::reserve(), move || server, requests, relay::unchanged)
}

/// Passes on a client's commands, each an array of strings.
fn pass_on(mut client: impl BufRead, mut node: &TcpStream, request_bytes: usize) -> io::Result<()> {
    loop {
        let mut arguments = vec![Vec::new(); length(&mut client, '*')?];
        for argument in &mut arguments {
            *argument = vec![0; length(&mut client, '$')? + "\r\n".len()];
            client.read_exact(argument)?;
        }
        if arguments[0].eq_ignore_ascii_case(b"EXISTS\r\n") {
            // One key is in one slot. No test asks for several that exist.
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

fn length(client: &mut impl BufRead, kind: char) -> io::Result<usize> {
    let mut line = String::new();
    if client.read_line(&mut line)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(line.trim_end().strip_prefix(kind).and_then(|length| length.parse().ok()).expect("a length"))
}
