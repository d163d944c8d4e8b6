//! Closed-loop load generator for fan-out. The publisher stays a fixed number of messages ahead of the
//! slowest reader.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clients::sequence::{DeliveryFaults, SequenceTracker};
use mio::{Events, Poll};

use super::{RESPONSE_TIMEOUT, TEXT_BYTES, open_loop::Client};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) deliveries: u64,
    /// Number of non-empty socket reads, summed over all receiving clients.
    pub(crate) reads: u64,
    /// Time from sending the first message until the last delivery.
    pub(crate) elapsed: Duration,
}

/// Publishes messages for `duration`, staying at most `window` messages ahead of the slowest reader.
///
/// The last client is the publisher. Fails unless every other client receives every message exactly once and
/// in order.
pub(crate) fn run(clients: &[Client], window: u32, duration: Duration) -> Result<Outcome> {
    let (publisher, readers) = clients.split_last().context("a run needs a publisher")?;
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(1024);
    for (n, client) in clients.iter().enumerate() {
        client.connection().register(&poll, n)?;
    }
    let mut sequences = vec![SequenceTracker::default(); readers.len()];
    let mut counts = vec![0; readers.len()];
    let mut buffer = vec![0; 256 << 10];
    let (began, mut sent, mut reads) = (Instant::now(), 0, 0);
    loop {
        let delivered_to_all = counts.iter().copied().min().context("a run needs a reader")?;
        if sent == 0 || began.elapsed() < duration {
            publisher.send(sent..delivered_to_all + window)?;
            sent = delivered_to_all + window;
        } else if delivered_to_all == sent || began.elapsed() > duration + RESPONSE_TIMEOUT {
            break;
        }
        poll.poll(&mut events, Some(POLL_INTERVAL))?;
        for n in events.iter().map(|event| event.token().0) {
            let mut connection = clients[n].connection();
            while connection.read(&mut buffer)? {
                reads += u64::from(n < readers.len());
                drain_sequence_numbers(&mut connection.received, |number| {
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
    sequences.iter().map(|sequence| sequence.faults(sent.into())).sum::<DeliveryFaults>().check()?;
    Ok(Outcome { deliveries: u64::from(sent) * readers.len() as u64, reads, elapsed })
}

/// Consumes the complete lines in `received`, and calls `on_message` with the sequence number of each
/// message.
///
/// The lines are only scanned, not parsed, so that the load generator has the same low overhead for every
/// protocol.
fn drain_sequence_numbers(
    received: &mut Vec<u8>,
    mut on_message: impl FnMut(u32) -> Result<()>,
) -> Result<()> {
    let end = memchr::memrchr(b'\n', received).map_or(0, |at| at + 1);
    let mut rest = &received[..end];
    while let Some(at) = memchr::memchr(b'@', rest) {
        // Check the surrounding bytes, because the source prefix of an IRC line also contains an `@`.
        if let [b'x', b'\r' | b'\n', after @ ..] = rest.get(at + TEXT_BYTES - 1..).unwrap_or_default()
            && (at == 0 || matches!(rest[at - 1], b':' | b'\n'))
        {
            let digits = rest[at + 1..].iter().take_while(|byte| byte.is_ascii_digit()).take(9);
            on_message(digits.fold(0, |number, digit| number * 10 + u32::from(digit - b'0')))?;
            rest = after;
        } else {
            rest = &rest[at + 1..];
        }
    }
    received.drain(..end);
    Ok(())
}
