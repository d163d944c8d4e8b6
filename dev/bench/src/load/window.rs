//! Fan-out in a closed loop: the publisher stays a fixed number of messages ahead of its slowest reader.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clients::sequence::{Faults, Sequence};
use mio::{Events, Poll};

use super::{ANSWERED_WITHIN, TEXT_BYTES, open_loop::Client};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) deliveries: u64,
    /// How often a reader's socket had bytes.
    pub(crate) reads: u64,
    /// From the first message until the last delivery.
    pub(crate) elapsed: Duration,
}

/// The last client publishes for the given time. Fails unless all others get every message, once and in order.
pub(crate) fn run(clients: &[Client], window: u32, time: Duration) -> Result<Outcome> {
    let (publisher, readers) = clients.split_last().context("a run needs a publisher")?;
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(1024);
    for (n, client) in clients.iter().enumerate() {
        client.connection().register(&poll, n)?;
    }
    let mut sequences = vec![Sequence::default(); readers.len()];
    let mut counts = vec![0; readers.len()];
    let mut buffer = vec![0; 256 << 10];
    let (began, mut sent, mut reads) = (Instant::now(), 0, 0);
    loop {
        let complete = counts.iter().copied().min().context("a run needs a reader")?;
        if sent == 0 || began.elapsed() < time {
            publisher.send(sent..complete + window)?;
            sent = complete + window;
        } else if complete == sent || began.elapsed() > time + ANSWERED_WITHIN {
            break;
        }
        poll.poll(&mut events, Some(POLL_INTERVAL))?;
        for n in events.iter().map(|event| event.token().0) {
            let mut connection = clients[n].connection();
            while connection.read(&mut buffer)? {
                reads += u64::from(n < readers.len());
                take_numbers(&mut connection.received, |number| {
                    ensure!(number < sent, "message {number} was never sent");
                    if let Some(sequence) = sequences.get_mut(n) {
                        counts[n] += u32::from(sequence.receive(number.into()));
                    }
                    Ok(())
                })?;
            }
            connection.flush()?;
        }
    }
    let elapsed = began.elapsed();
    sequences.iter().map(|sequence| sequence.faults(sent.into())).sum::<Faults>().check()?;
    Ok(Outcome { deliveries: u64::from(sent) * readers.len() as u64, reads, elapsed })
}

/// Removes the complete lines, and finds the texts of messages in them. It skips the framing, so that a message costs the
/// generator equally little in every protocol.
fn take_numbers(received: &mut Vec<u8>, mut take: impl FnMut(u32) -> Result<()>) -> Result<()> {
    let end = memchr::memrchr(b'\n', received).map_or(0, |at| at + 1);
    let mut rest = &received[..end];
    while let Some(at) = memchr::memchr(b'@', rest) {
        // The source of an IRC line has an `@` too.
        if let [b'x', b'\r' | b'\n', after @ ..] = rest.get(at + TEXT_BYTES - 1..).unwrap_or_default()
            && (at == 0 || matches!(rest[at - 1], b':' | b'\n'))
        {
            let digits = rest[at + 1..].iter().take_while(|byte| byte.is_ascii_digit()).take(9);
            take(digits.fold(0, |number, digit| number * 10 + u32::from(digit - b'0')))?;
            rest = after;
        } else {
            rest = &rest[at + 1..];
        }
    }
    received.drain(..end);
    Ok(())
}
