//! A three-server etcd cluster, and a minimal gRPC client that can only put values.
//!
//! The custom client lets all systems use the same load generator, so that no system has to share its cores
//! with a more expensive client.

use std::{collections::BTreeSet, net::SocketAddr, path::Path, process::Command};

use anyhow::{Context, Result, bail, ensure};
use harness::{admin::Admin, process::Process, reserve, wait_until};
use tempfile::TempDir;

use crate::load::{TEXT_BYTES, closed_loop::Protocol, connection::Connection, write_text};

pub(crate) const SERVER_COUNT: usize = 3;

/// A local etcd cluster. Dropping it stops the servers.
pub(crate) struct Cluster {
    _processes: Vec<Process>,
    _directory: TempDir,
    pub(crate) servers: Vec<SocketAddr>,
}

impl Cluster {
    /// Starts the servers with etcd's default settings, which fsync each write before acknowledging it.
    pub(crate) fn start(program: &Path) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let addresses: Vec<_> = (0..SERVER_COUNT).map(|_| (reserve(), reserve())).collect();
        let all = addresses.iter().enumerate().map(|(n, (_, peer))| format!("n{n}=http://{peer}"));
        let all = all.collect::<Vec<_>>().join(",");
        let start = |(n, (client, peer)): (usize, &(SocketAddr, SocketAddr))| {
            let name = format!("n{n}");
            let mut command = Command::new(program);
            command.args(["--name", &name, "--data-dir"]).arg(directory.path().join(&name));
            for (option, address) in [("client", client), ("peer", peer)] {
                command.arg(format!("--listen-{option}-urls=http://{address}"));
            }
            command.arg(format!("--advertise-client-urls=http://{client}"));
            command.arg(format!("--initial-advertise-peer-urls=http://{peer}"));
            command.args(["--initial-cluster", &all, "--log-level", "error"]);
            Process::start(&mut command)
        };
        let processes = addresses.iter().enumerate().map(start).collect::<Result<_>>()?;
        let servers: Vec<_> = addresses.iter().map(|(client, _)| *client).collect();
        for server in &servers {
            wait_until("etcd has a leader", || {
                let response = Admin::at(*server).get("/health").ok()?;
                response.contains("\"true\"").then_some(())
            })?;
        }
        Ok(Self { _processes: processes, _directory: directory, servers })
    }
}

/// HTTP/2 frame types (RFC 9113, section 6).
#[derive(Clone, Copy)]
enum FrameType {
    Data = 0,
    Headers = 1,
    Reset = 3,
    Settings = 4,
    Ping = 6,
    GoAway = 7,
    WindowUpdate = 8,
}

const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const FRAME_HEADER_BYTES: usize = 9;
/// Increment of the HTTP/2 connection's flow-control window, in bytes. It is large enough that the responses
/// of a run never exhaust the window.
const WINDOW_INCREMENT_BYTES: u32 = (1 << 30) - 1;

fn write_frame(kind: FrameType, flags: u8, stream: u32, body: &[u8], out: &mut Vec<u8>) {
    let length = u32::try_from(body.len()).expect("small frames");
    out.extend_from_slice(&length.to_be_bytes()[1..]);
    out.extend_from_slice(&[kind as u8, flags]);
    out.extend_from_slice(&stream.to_be_bytes());
    out.extend_from_slice(body);
}

/// A load generator protocol that stores each message in etcd under a new key.
pub(crate) struct EtcdProtocol {
    /// The HPACK-encoded headers of every request. They avoid indexing (RFC 7541), so no dynamic table is
    /// needed.
    headers: Vec<u8>,
    /// For each client, the sequence numbers of its unacknowledged put requests.
    in_flight: Vec<BTreeSet<u32>>,
    /// The lowest and highest etcd revision seen in responses. Each put creates one revision.
    revisions: Option<(u64, u64)>,
}

impl EtcdProtocol {
    pub(crate) fn for_clients(clients: usize) -> Self {
        // Encodes `:method POST`, `:scheme http`, `:path`, `:authority` and `content-type`. The HPACK static
        // table contains these names and the first two values.
        let mut headers = vec![0x83, 0x86];
        let mut add = |name: &[u8], value: &str| {
            headers.extend_from_slice(name);
            headers.push(u8::try_from(value.len()).expect("short values"));
            headers.extend_from_slice(value.as_bytes());
        };
        add(&[0x04], "/etcdserverpb.KV/Put");
        add(&[0x01], "etcd");
        add(&[0x0f, 0x10], "application/grpc");
        add(b"\x00\x02te", "trailers");
        Self { headers, in_flight: vec![BTreeSet::new(); clients], revisions: None }
    }

    pub(crate) fn open_connection(server: SocketAddr) -> Result<Connection> {
        let mut connection = Connection::open(server)?;
        connection.queue("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        write_frame(FrameType::Settings, 0, 0, &[], &mut connection.unsent);
        write_frame(
            FrameType::WindowUpdate,
            0,
            0,
            &WINDOW_INCREMENT_BYTES.to_be_bytes(),
            &mut connection.unsent,
        );
        Ok(connection)
    }
}

/// Appends a length-delimited protobuf field to `out`.
fn write_bytes_field(field_number: u8, value: &[u8], out: &mut Vec<u8>) {
    out.push(field_number << 3 | 2);
    let mut length = value.len();
    while length > 0x7f {
        out.push((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
    out.extend_from_slice(value);
}

impl Protocol for EtcdProtocol {
    fn encode_message(&mut self, client: usize, number: u32, out: &mut Vec<u8>) {
        let mut put = Vec::new();
        write_bytes_field(1, format!("{client}/{number}").as_bytes(), &mut put);
        let mut text = Vec::with_capacity(TEXT_BYTES);
        write_text(number, &mut text);
        write_bytes_field(2, &text, &mut put);
        let mut message = vec![0];
        message.extend_from_slice(&u32::try_from(put.len()).expect("a short message").to_be_bytes());
        message.extend_from_slice(&put);
        let stream = 2 * number + 1;
        write_frame(FrameType::Headers, END_HEADERS, stream, &self.headers, out);
        write_frame(FrameType::Data, END_STREAM, stream, &message, out);
        self.in_flight[client].insert(number);
    }

    fn read_acknowledgements(
        &mut self,
        client: usize,
        connection: &mut Connection,
        numbers: &mut Vec<u32>,
    ) -> Result<()> {
        let Connection { received, unsent: out, .. } = connection;
        let mut consumed = 0;
        while let Some(head) = received.get(consumed..consumed + FRAME_HEADER_BYTES) {
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let (kind, flags) = (head[3], head[4]);
            let number = u32::from_be_bytes([head[5], head[6], head[7], head[8]]) / 2;
            let Some(body) =
                received.get(consumed + FRAME_HEADER_BYTES..consumed + FRAME_HEADER_BYTES + length)
            else {
                break;
            };
            if kind == FrameType::Data as u8 && !body.is_empty() {
                ensure!(self.in_flight[client].remove(&number), "put {number} was acknowledged twice");
                let revision = parse_revision(body).context("the reply to a put has no revision")?;
                let (first, last) = self.revisions.get_or_insert((revision, revision));
                (*first, *last) = (revision.min(*first), revision.max(*last));
                numbers.push(number);
            } else if kind == FrameType::Headers as u8 && flags & END_STREAM != 0 {
                // An error response consists of a HEADERS frame only.
                ensure!(!self.in_flight[client].contains(&number), "put {number} was rejected");
            } else if kind == FrameType::Reset as u8 || kind == FrameType::GoAway as u8 {
                bail!("the server rejected a put: {}", String::from_utf8_lossy(body));
            } else if kind == FrameType::Settings as u8 && flags & ACK == 0 {
                write_frame(FrameType::Settings, ACK, 0, &[], out);
            } else if kind == FrameType::Ping as u8 && flags & ACK == 0 {
                write_frame(FrameType::Ping, ACK, 0, body, out);
            }
            consumed += FRAME_HEADER_BYTES + length;
        }
        received.drain(..consumed);
        Ok(())
    }

    fn stored_count(&self) -> Option<u64> {
        Some(self.revisions.map_or(0, |(first, last)| last - first + 1))
    }

    /// Returns `false`, because each put is an independent request that may complete out of order.
    fn preserves_order(&self) -> bool {
        false
    }
}

/// Extracts `header.revision` from a gRPC message that contains an etcd `PutResponse`. Returns `None` if the
/// field is missing.
fn parse_revision(message: &[u8]) -> Option<u64> {
    // Skip the 5-byte gRPC prefix, and the tag and length of the `header` field.
    let mut header = message.get(7..)?.iter();
    while let Some(key) = header.next() {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = *header.next()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        if key >> 3 == 3 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_reply_counts_once_and_pings_are_answered() {
        let mut protocol = EtcdProtocol::for_clients(1);
        protocol.encode_message(0, 0, &mut Vec::new());
        protocol.encode_message(0, 1, &mut Vec::new());
        let mut whole = Vec::new();
        write_frame(FrameType::Ping, 0, 0, b"12345678", &mut whole);
        // cluster_id 1, member_id 300, revision 400.
        let answer = [0, 0, 0, 0, 10, 0x0a, 8, 0x08, 1, 0x10, 0xac, 2, 0x18, 0x90, 3];
        write_frame(FrameType::Data, 0, 3, &answer, &mut whole);
        let mut connection = Connection::idle();
        assert!(connection.feed(&mut protocol, &whole[..30]).is_empty());
        assert_eq!(connection.unsent.len(), FRAME_HEADER_BYTES + 8);
        assert_eq!(connection.feed(&mut protocol, &whole[30..]), [1]);
        assert_eq!(
            (connection.received.len(), protocol.stored_count(), protocol.revisions),
            (0, Some(1), Some((400, 400)))
        );
    }
}
