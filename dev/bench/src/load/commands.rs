//! Sends batches of IRC commands, and waits until the node has executed them.

use std::{fmt, io};

use anyhow::{Result, ensure};

use super::{RESPONSE_TIMEOUT, connection::Connection};

/// The line with which a node rejected a command or a connection.
#[derive(Debug)]
pub(crate) struct Rejection(pub(crate) String);

impl fmt::Display for Rejection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the node rejected a command: {}", self.0)
    }
}

impl std::error::Error for Rejection {}

/// Sends the commands that `write_commands` produces for each account, and waits until all have completed.
pub(crate) fn run_commands(
    clients: &mut [(usize, Connection)],
    write_commands: impl Fn(usize, &mut Vec<u8>) -> io::Result<()>,
) -> Result<()> {
    for (account, connection) in clients.iter_mut() {
        write_commands(*account, &mut connection.unsent)?;
        connection.queue("PING done\r\n");
        connection.flush()?;
    }
    clients.iter_mut().try_for_each(|(_, connection)| read_until_pong(connection, |_| {}))
}

/// Sends `commands`, which end with a line break, and returns the lines of the response that contain `marker`.
pub(crate) fn request(connection: &mut Connection, commands: &str, marker: &str) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    connection.queue(&format!("{commands}PING done\r\n"));
    read_until_pong(connection, |line| lines.extend(line.contains(marker).then(|| line.to_owned())))?;
    Ok(lines)
}

/// Ends the sessions of all clients.
pub(crate) fn quit(clients: &mut [(usize, Connection)]) -> Result<()> {
    for (_, connection) in clients.iter_mut() {
        connection.queue("QUIT\r\n");
        connection.flush()?;
    }
    clients
        .iter_mut()
        .try_for_each(|(_, connection)| connection.wait_for_line("ERROR ", RESPONSE_TIMEOUT).map(drop))
}

/// Passes each line to `on_line` until the response to a `PING` arrives. Fails with a [`Rejection`] if the node
/// rejects a command.
fn read_until_pong(connection: &mut Connection, mut on_line: impl FnMut(&str)) -> Result<()> {
    let is_last = |line: &str| {
        ensure!(!line.contains("FAIL ") && !line.starts_with("ERROR "), Rejection(line.to_owned()));
        on_line(line);
        Ok(line.contains(" PONG "))
    };
    connection.wait_for("the response to PING", RESPONSE_TIMEOUT, is_last).map(drop)
}
