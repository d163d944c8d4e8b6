//! Splits a byte stream into lines, using bounded memory.
//!
//! `LinesCodec` from `tokio-util` is not used because it copies each line into a `String`.

use crate::wire_sizes;

/// Result of [`LineFramer::next_line`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framed<'a> {
    /// A complete line without its line ending. It is never empty.
    Line(&'a [u8]),
    /// The current line exceeds the length limit (`ERR_INPUTTOOLONG`). This is reported once, and the rest of
    /// the line is skipped.
    TooLong,
}

/// Buffers bytes from a socket and splits them into lines. Lines end with LF or CR LF, and empty lines are
/// skipped.
///
/// A bare CR also ends a line, because some notification scripts send only CR. This fallback is disabled as
/// soon as the input contains an LF. A bare CR then stays in the line, so that the text after it cannot
/// become a separate command.
///
/// ```
/// # use chat_protocol::{Framed, LineFramer};
/// let mut framer = LineFramer::new();
/// let mut input = &b"NICK a\r\nUSER a 0"[..];
/// while let Some(framed) = framer.next_line(&mut input) {
///     assert_eq!(framed, Framed::Line(b"NICK a"));
/// }
/// assert!(input.is_empty());
/// ```
#[derive(Debug)]
pub struct LineFramer {
    /// The incomplete line from earlier chunks. It holds at most `limit` bytes plus a trailing CR.
    partial: Vec<u8>,
    limit: usize,
    state: State,
    ending: LineEnding,
}

/// The line terminator to look for in the current chunk of input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LineEnding {
    /// No LF has been seen so far, and the current chunk of input has not been searched yet.
    Unknown,
    /// The current chunk of input contains no LF, so CR ends a line. Caching this result avoids searching the
    /// chunk for LF again for every line.
    Cr,
    /// An LF has been seen, so only LF ends a line.
    Lf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Reading a line, whose start is buffered in `partial`.
    Reading,
    /// The buffered line was returned to the caller, so `partial` must be cleared on the next call.
    Returned,
    /// Discarding the rest of a line that was reported as too long.
    Skipping,
}

/// Maximum buffer capacity to retain between lines. A line with message tags may need a larger buffer, which
/// is freed afterwards so that idle connections use little memory.
const MAX_RETAINED_CAPACITY_BYTES: usize = wire_sizes::MAX_BODY_BYTES;

impl LineFramer {
    /// Creates a framer with the length limit for client lines, [`wire_sizes::MAX_CLIENT_LINE_BYTES`].
    pub fn new() -> Self {
        Self::with_limit(wire_sizes::MAX_CLIENT_LINE_BYTES)
    }

    /// Creates a framer for lines of up to `limit` bytes, not counting the line ending.
    pub fn with_limit(limit: usize) -> Self {
        Self { partial: Vec::new(), limit, state: State::Reading, ending: LineEnding::Unknown }
    }

    /// Consumes bytes from the front of `input` and returns the next line.
    ///
    /// Returns `None` when `input` is exhausted; call it again with the next chunk. A line that lies entirely
    /// within `input` is not copied.
    pub fn next_line<'f, 'i: 'f>(&'f mut self, input: &mut &'i [u8]) -> Option<Framed<'f>> {
        if self.state == State::Returned {
            self.clear_partial();
        }
        loop {
            let Some(line) = self.take_line(input) else {
                return self.buffer_partial(std::mem::take(input));
            };
            if self.state == State::Skipping {
                self.state = State::Reading;
                continue;
            }
            if self.partial.is_empty() {
                let line = line.strip_suffix(b"\r").unwrap_or(line);
                if line.len() > self.limit {
                    return Some(Framed::TooLong);
                }
                if !line.is_empty() {
                    return Some(Framed::Line(line));
                }
                continue;
            }
            if self.partial.len() + line.len() > self.limit + 1 {
                self.clear_partial();
                return Some(Framed::TooLong);
            }
            self.partial.extend_from_slice(line);
            if self.partial.last() == Some(&b'\r') {
                self.partial.pop();
            }
            if self.partial.len() > self.limit {
                self.clear_partial();
                return Some(Framed::TooLong);
            }
            if !self.partial.is_empty() {
                self.state = State::Returned;
                return Some(Framed::Line(&self.partial));
            }
        }
    }

    /// Returns the number of buffered bytes of an incomplete line.
    pub fn pending_bytes(&self) -> usize {
        if self.state == State::Reading { self.partial.len() } else { 0 }
    }

    /// Consumes and returns the bytes before the next line ending. Returns `None` if `input` contains no line
    /// ending.
    fn take_line<'i>(&mut self, input: &mut &'i [u8]) -> Option<&'i [u8]> {
        if self.ending == LineEnding::Unknown {
            self.ending = if input.contains(&b'\n') { LineEnding::Lf } else { LineEnding::Cr };
        }
        let terminator = if self.ending == LineEnding::Lf { b'\n' } else { b'\r' };
        let end = memchr::memchr(terminator, input);
        if self.ending == LineEnding::Cr && end.is_none_or(|end| end + 1 == input.len()) {
            self.ending = LineEnding::Unknown;
        }
        let (line, rest) = input.split_at(end?);
        *input = &rest[1..];
        Some(line)
    }

    fn buffer_partial(&mut self, chunk: &[u8]) -> Option<Framed<'static>> {
        if self.state == State::Skipping {
            return None;
        }
        if self.partial.len() + chunk.len() > self.limit + 1 {
            self.clear_partial();
            self.state = State::Skipping;
            return Some(Framed::TooLong);
        }
        self.partial.extend_from_slice(chunk);
        None
    }

    fn clear_partial(&mut self) {
        self.state = State::Reading;
        if self.partial.capacity() > MAX_RETAINED_CAPACITY_BYTES {
            self.partial = Vec::new();
        } else {
            self.partial.clear();
        }
    }
}

impl Default for LineFramer {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames(framer: &mut LineFramer, mut input: &[u8]) -> Vec<Option<String>> {
        let mut found = Vec::new();
        while let Some(framed) = framer.next_line(&mut input) {
            found.push(match framed {
                Framed::Line(line) => Some(String::from_utf8_lossy(line).into_owned()),
                Framed::TooLong => None,
            });
        }
        found
    }

    #[test]
    fn lines_may_come_in_pieces() {
        let mut framer = LineFramer::new();
        assert_eq!(frames(&mut framer, b"\nPI"), []);
        assert_eq!(framer.pending_bytes(), 2);
        assert_eq!(frames(&mut framer, b"NG a\r"), []);
        assert_eq!(frames(&mut framer, b"\n\r\n\nPONG\nQ"), [Some("PING a".into()), Some("PONG".into())]);
        assert_eq!(frames(&mut framer, b"UIT\n"), [Some("QUIT".into())]);
        assert_eq!(framer.pending_bytes(), 0);
    }

    #[test]
    fn cr_alone_ends_a_line_at_once() {
        let mut framer = LineFramer::with_limit(4);
        assert_eq!(frames(&mut framer, b"a\r\rb\r"), [Some("a".into()), Some("b".into())]);
        assert_eq!(frames(&mut framer, b"cd"), []);
        assert_eq!(frames(&mut framer, b"ef\rtoo long"), [Some("cdef".into()), None]);
        assert_eq!(frames(&mut framer, b" still\rok\r"), [Some("ok".into())]);
    }

    #[test]
    fn cr_does_not_end_a_line_once_lf_was_seen() {
        let mut framer = LineFramer::new();
        assert_eq!(frames(&mut framer, b"a\rQUIT\r\n"), [Some("a\rQUIT".into())]);
        assert_eq!(frames(&mut framer, b"b\rQUIT\r"), []);
        assert_eq!(frames(&mut framer, b"\n"), [Some("b\rQUIT".into())]);
    }

    #[test]
    fn the_first_cr_lf_may_be_split() {
        let mut framer = LineFramer::new();
        assert_eq!(frames(&mut framer, b"NICK a\r"), [Some("NICK a".into())]);
        assert_eq!(frames(&mut framer, b"\nb\rQUIT\r"), []);
        assert_eq!(frames(&mut framer, b"\n"), [Some("b\rQUIT".into())]);
    }

    #[test]
    fn an_over_long_line_is_reported_once() {
        let mut framer = LineFramer::with_limit(4);
        assert_eq!(frames(&mut framer, b"\nabcd\r"), []);
        assert_eq!(frames(&mut framer, b"\nabcde\r\nok\n"), [Some("abcd".into()), None, Some("ok".into())]);
        assert_eq!(frames(&mut framer, b"abcdefgh"), [None]);
        assert_eq!(frames(&mut framer, b"ijkl"), []);
        assert_eq!(frames(&mut framer, b"mno\nok\n"), [Some("ok".into())]);
        assert_eq!(framer.pending_bytes(), 0);
    }
}
