//! Tests that the load generators detect lost, duplicated and reordered messages.

use std::{
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener},
    thread,
    time::Duration,
};

use super::{
    RESPONSE_TIMEOUT,
    closed_loop::Protocol,
    connection::Connection,
    irc::{self, Echo},
    open_loop::{self, Client, Role},
    windowed_publisher,
};

const EXPECTED_ERROR: &str = "deliveries: 1 lost, 1 duplicated, 1 reordered";

impl Connection {
    /// Returns a connection without traffic, for testing protocol parsers.
    pub(crate) fn idle() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        Self::open(listener.local_addr().unwrap()).unwrap()
    }

    /// Passes `bytes` to `protocol` as received data, and returns the acknowledged sequence numbers.
    pub(crate) fn feed(&mut self, protocol: &mut dyn Protocol, bytes: &[u8]) -> Vec<u32> {
        let mut numbers = Vec::new();
        self.received.extend_from_slice(bytes);
        protocol.read_acknowledgements(0, self, &mut numbers).unwrap();
        numbers
    }
}

/// Starts a faulty echo server and returns its address. For its first client, the server drops message 1,
/// duplicates message 2, and sends message 3 after message 4.
fn faulty_server() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for (client, socket) in listener.incoming().enumerate() {
            let mut socket = socket.unwrap();
            thread::spawn(move || {
                let mut held = String::new();
                for line in BufReader::new(socket.try_clone()?).lines() {
                    let line = line?;
                    let echo = format!(":ann!bench@host {line}\r\n");
                    let answer = match (client, irc::parse_line(&line)?) {
                        (_, irc::Line::Other) if line.starts_with("JOIN") => {
                            ":server 366 ann #a\r\n".to_owned()
                        }
                        (_, irc::Line::Other) | (0, irc::Line::Message(1)) => continue,
                        (0, irc::Line::Message(2)) => echo.repeat(2),
                        (0, irc::Line::Message(3)) => {
                            held = echo;
                            continue;
                        }
                        _ => echo + &std::mem::take(&mut held),
                    };
                    socket.write_all(answer.as_bytes())?;
                }
                anyhow::Ok(())
            });
        }
    });
    address
}

#[test]
fn the_open_loop_reports_a_lost_a_duplicated_and_a_reordered_message() {
    let server = faulty_server();
    let run = |channels: &[&str]| {
        let join = |channel: &&str| irc::join(server, "ann", channel, Echo::On).unwrap();
        let clients: Vec<_> =
            channels.iter().map(|name| Client::new(join(name), name, Role::PublisherAndSubscriber)).collect();
        open_loop::run(&clients, Duration::from_millis(1), |sent| sent < 7)
    };
    assert_eq!(run(&["#a"]).unwrap_err().to_string(), EXPECTED_ERROR);
    let correct = run(&["#a", "#b"]).unwrap();
    assert_eq!(correct.acknowledged_at.iter().map(Vec::len).collect::<Vec<_>>(), [4, 3]);
    assert_eq!((correct.sent, correct.latencies.len()), (7, 7));
}

#[test]
fn the_closed_loop_reports_a_lost_a_duplicated_and_a_reordered_message() {
    assert_eq!(irc::measure_closed_loop(&[faulty_server()], 1, 128).unwrap_err().to_string(), EXPECTED_ERROR);
}

#[test]
fn the_window_reports_a_lost_a_duplicated_and_a_reordered_message() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let clients = [Role::Subscriber, Role::Publisher]
        .map(|role| Client::new(Connection::open(listener.local_addr().unwrap()).unwrap(), "#a", role));
    let [mut reader, publisher] = [(); 2].map(|()| listener.accept().unwrap().0);
    thread::scope(|scope| {
        scope.spawn(|| {
            let lines: Vec<_> = BufReader::new(&publisher).lines().take(5).map(Result::unwrap).collect();
            for number in [0, 2, 2, 4, 3] {
                write!(reader, ":ann!bench@127.0.0.1 {}\r\n", lines[number]).unwrap();
            }
        });
        assert_eq!(
            windowed_publisher::run(&clients, 5, Duration::ZERO).unwrap_err().to_string(),
            EXPECTED_ERROR
        );
    });
}

#[test]
fn pings_do_not_prolong_a_wait() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut connection = Connection::open(listener.local_addr().unwrap()).unwrap();
    let (mut socket, _) = listener.accept().unwrap();
    thread::spawn(move || {
        let pings = (0..RESPONSE_TIMEOUT.as_millis() / 10).map(|_| "PING :there\r\n");
        for line in pings.chain(["too late\r\n"]) {
            socket.write_all(line.as_bytes())?;
            thread::sleep(Duration::from_millis(10));
        }
        anyhow::Ok(())
    });
    let error = connection.wait_for_line("late", Duration::from_millis(100)).unwrap_err();
    assert!(format!("{error:#}").contains(r#"waiting for a line with "late""#), "{error:#}");
}
