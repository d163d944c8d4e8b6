//! Output buffers for sockets.
//!
//! The members of a channel usually receive the same lines between two socket writes. These lines are stored
//! once, and each connection holds only a byte range, so a recipient costs no allocation or copy. A
//! connection that receives anything else switches to a private copy.

use std::ops::Range;

use crate::lines::encode::LineFormat;

/// Maximum total size of the shared buffers. At this size, every connection copies its unsent bytes to a
/// private buffer, so that the shared buffers can be cleared.
///
/// Without this limit, one slow reader would keep all shared lines in memory.
const MAX_SHARED_BYTES: usize = 256 * 1024;

/// Maximum capacity of a shared buffer that is reused rather than freed. A buffer this small is likely still
/// in the CPU cache.
const MAX_REUSED_BUFFER_BYTES: usize = 32 * 1024;

/// Number of unused bytes at the start of a shared buffer, so that the data is not page-aligned.
///
/// The TLS layer copies lines to a destination that is 5 bytes past a page boundary. On some AMD CPUs, that
/// copy is several times slower if the source is page-aligned.
const PADDING_BYTES: usize = 64;

/// Maximum number of already sent bytes to leave at the front of a connection's buffer. They are removed in
/// batches, because each removal moves the unsent bytes.
const MAX_RETAINED_SENT_BYTES: usize = 64 * 1024;

/// Initial capacity of a connection's private buffer. It fits a typical line, which is appended in many small pieces.
const INITIAL_CAPACITY_BYTES: usize = 512;

/// Buffers of encoded broadcast lines, shared by all connections of a worker.
///
/// The buffers are cleared before the next broadcast if no [`OutputBuffer`] refers to them.
#[derive(Default)]
pub(crate) struct SharedLines {
    buffers: Vec<(LineFormat, Vec<u8>)>,
    /// Number of [`OutputBuffer`]s that refer to these buffers.
    ref_count: usize,
}

/// A byte range within one buffer of [`SharedLines`].
#[derive(Clone, Copy)]
pub(crate) struct Span {
    buffer: u8,
    start: u32,
    end: u32,
}

/// The unsent bytes of one connection.
pub(crate) struct OutputBuffer(Storage);

enum Storage {
    /// A non-empty range of the shared broadcast buffers.
    Shared(Span),
    Own {
        bytes: Vec<u8>,
        sent: usize,
    },
}

impl SharedLines {
    /// Calls `write` to append a line to the shared buffer for `format`, and returns the line's byte range.
    ///
    /// The range is valid until the next call to [`Self::make_space`].
    pub(crate) fn add(&mut self, format: LineFormat, write: impl FnOnce(&mut Vec<u8>)) -> Span {
        let at = self.buffers.iter().position(|(other, _)| *other == format).unwrap_or_else(|| {
            self.buffers.push((format, vec![0; PADDING_BYTES]));
            self.buffers.len() - 1
        });
        let bytes = &mut self.buffers[at].1;
        let start = offset(bytes.len());
        write(bytes);
        Span {
            buffer: u8::try_from(at).expect("one buffer for each variant"),
            start,
            end: offset(bytes.len()),
        }
    }

    /// Clears the shared buffers before the next broadcast, if no connection refers to them. If the buffers
    /// have reached their size limit, first copies the unsent bytes to each connection's private buffer.
    ///
    /// `outputs` must include the output of every connection.
    pub(crate) fn make_space<'a>(&mut self, outputs: impl Iterator<Item = &'a mut OutputBuffer>) {
        if self.ref_count > 0 && self.bytes() >= MAX_SHARED_BYTES {
            for output in outputs {
                output.make_owned(self);
            }
            debug_assert_eq!(self.ref_count, 0, "an output was dropped with its bytes");
        }
        if self.ref_count == 0 {
            self.buffers.retain(|(_, bytes)| bytes.capacity() <= MAX_REUSED_BUFFER_BYTES);
            self.buffers.iter_mut().for_each(|(_, bytes)| bytes.truncate(PADDING_BYTES));
        }
    }

    fn bytes(&self) -> usize {
        self.buffers.iter().map(|(_, bytes)| bytes.len() - PADDING_BYTES).sum()
    }

    fn get(&self, span: Span) -> &[u8] {
        &self.buffers[usize::from(span.buffer)].1[span.range()]
    }
}

impl Span {
    fn range(self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

fn offset(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("shared lines are bounded")
}

impl OutputBuffer {
    /// An empty output. It allocates nothing, so idle connections hold no buffer.
    pub(super) const EMPTY: Self = Self(Storage::Own { bytes: Vec::new(), sent: 0 });

    pub(crate) fn len(&self) -> usize {
        match &self.0 {
            Storage::Shared(span) => span.range().len(),
            Storage::Own { bytes, sent } => bytes.len() - sent,
        }
    }

    pub(crate) fn bytes<'a>(&'a self, shared: &'a SharedLines) -> &'a [u8] {
        match &self.0 {
            Storage::Shared(span) => shared.get(*span),
            Storage::Own { bytes, sent } => &bytes[*sent..],
        }
    }

    /// Appends a broadcast line, without copying it if possible.
    #[inline]
    pub(crate) fn push(&mut self, line: Span, shared: &mut SharedLines) {
        match &mut self.0 {
            Storage::Shared(span) if span.buffer == line.buffer && span.end == line.start => {
                span.end = line.end;
            }
            Storage::Own { bytes, .. } if bytes.is_empty() => {
                self.0 = Storage::Shared(line);
                shared.ref_count += 1;
            }
            _ => self.make_owned(shared).extend_from_slice(shared.get(line)),
        }
    }

    /// Returns the connection's private buffer for appending. Any shared bytes are copied into it first.
    pub(crate) fn make_owned(&mut self, shared: &mut SharedLines) -> &mut Vec<u8> {
        if let Storage::Shared(span) = self.0 {
            self.0 = Storage::Own { bytes: shared.get(span).to_vec(), sent: 0 };
            shared.ref_count -= 1;
        }
        let Storage::Own { bytes, .. } = &mut self.0 else { unreachable!("the bytes were just copied") };
        if bytes.capacity() == 0 {
            bytes.reserve(INITIAL_CAPACITY_BYTES);
        }
        bytes
    }

    /// Removes and returns all but the first `kept` bytes.
    pub(crate) fn split_off(&mut self, kept: usize, shared: &mut SharedLines) -> Vec<u8> {
        let later = self.len() - kept;
        let bytes = self.make_owned(shared);
        bytes.split_off(bytes.len() - later)
    }

    /// Removes the first `count` bytes, which were written to the socket.
    pub(crate) fn consume(&mut self, count: usize, shared: &mut SharedLines) {
        debug_assert!(count <= self.len());
        if count == self.len() {
            return self.clear(shared);
        }
        match &mut self.0 {
            Storage::Shared(span) => span.start += offset(count),
            Storage::Own { bytes, sent } => {
                *sent += count;
                if *sent > MAX_RETAINED_SENT_BYTES {
                    bytes.drain(..std::mem::take(sent));
                }
            }
        }
    }

    pub(crate) fn clear(&mut self, shared: &mut SharedLines) {
        shared.ref_count -= usize::from(matches!(self.0, Storage::Shared(_)));
        *self = Self::EMPTY;
    }
}

#[cfg(test)]
mod tests {
    use chat_protocol::Capabilities;
    use proptest::prelude::*;

    use super::*;
    use crate::types::Framing;

    const READERS: usize = 4;

    #[test]
    fn sharing_makes_no_connection_larger() {
        assert!(size_of::<OutputBuffer>() <= size_of::<(Vec<u8>, usize)>());
    }

    proptest! {
        /// Checks that each connection receives exactly the bytes written to it, and that memory use stays
        /// bounded.
        ///
        /// The lines are large, so that a few steps reach the size limits. The last connection never reads.
        #[test]
        fn each_reader_gets_exactly_its_bytes_in_bounded_memory(
            steps in prop::collection::vec((0..8, 0..READERS - 1, any::<u8>(), 1_usize..4), 0..60),
        ) {
            const LINE_BYTES: usize = 20_000;
            let (mut shared, mut outputs) = (SharedLines::default(), [OutputBuffer::EMPTY; READERS]);
            let mut expected = [const { Vec::new() }; READERS];
            for (number, (kind, n, bits, size)) in (0_u8..).zip(steps) {
                let (text, part) = (vec![number; LINE_BYTES], expected[n].len() / size);
                match kind {
                    0 => {
                        outputs[n].make_owned(&mut shared).extend_from_slice(&text);
                        expected[n].extend_from_slice(&text);
                    }
                    1 => prop_assert!(outputs[n].split_off(part, &mut shared) == expected[n].split_off(part)),
                    2 | 3 => {
                        outputs[n].consume(part, &mut shared);
                        expected[n].drain(..part);
                    }
                    _ => {
                        shared.make_space(outputs.iter_mut());
                        let framing = if size == 1 { Framing::WebSocketText } else { Framing::Tcp };
                        let line = shared.add(LineFormat::new(framing, Capabilities::EMPTY), |out| out.extend(&text));
                        for n in (0..READERS).filter(|n| bits >> n & 1 == 1) {
                            outputs[n].push(line, &mut shared);
                            expected[n].extend_from_slice(&text);
                        }
                    }
                }
                for (output, expected) in outputs.iter().zip(&expected) {
                    prop_assert!(output.bytes(&shared) == expected && output.len() == expected.len());
                }
                prop_assert!(shared.bytes() < MAX_SHARED_BYTES + LINE_BYTES);
            }
        }
    }
}
