//! Splits a stream of bytes into lines, in bounded memory.
//!
//! Own code, because `LinesCodec` of `tokio-util` copies each line to a string.

use crate::wire_sizes;

/// Result of [`LineFramer::next_line`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framed<'a> {
    /// A line without its line ending; never empty.
    Line(&'a [u8]),
    /// The current line is over the limit (417). Reported once; the rest of the line is skipped.
    TooLong,
}

/// Collects bytes from a socket until a line is complete. Lines end with LF or CR LF; empty lines
/// are skipped.
///
/// Some notifiers end their lines with CR alone, so CR ends a line until the first chunk that has an LF. In that
/// chunk and after it, a CR within a line stays there: it must not turn the text after it into a command.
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
    /// The part of a line that came with earlier chunks: at most `limit` + 1 bytes, the last for a
    /// CR.
    partial: Vec<u8>,
    limit: usize,
    state: State,
    ending: Ending,
}

/// What ends the lines of the current chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// Earlier chunks had no LF, and this one has not been searched for one.
    Unknown,
    /// This chunk has no LF either. Searching it again for each line would take quadratic time.
    Cr,
    /// There has been an LF.
    Lf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// `partial` is the beginning of the next line.
    Reading,
    /// `partial` was returned as a line and must be cleared.
    Given,
    /// An overlong line was reported, and its end has not come yet.
    Skipping,
}

/// A buffer that grew beyond this for a tagged line is freed, so that quiet connections use little
/// memory.
const KEPT_CAPACITY_BYTES: usize = wire_sizes::BODY_BYTES;

impl LineFramer {
    /// Creates a framer for clients' lines ([`wire_sizes::CLIENT_LINE_BYTES`]).
    pub fn new() -> Self {
        Self::with_limit(wire_sizes::CLIENT_LINE_BYTES)
    }

    /// Creates a framer for lines of up to `limit` bytes, not counting the line ending.
    pub fn with_limit(limit: usize) -> Self {
        Self { partial: Vec::new(), limit, state: State::Reading, ending: Ending::Unknown }
    }

    /// Takes bytes from the front of `input` up to the end of a line. Returns `None` when `input`
    /// is used up; call it again with the next chunk. A line that is entirely in `input` is not
    /// copied.
    pub fn next_line<'f, 'i: 'f>(&'f mut self, input: &mut &'i [u8]) -> Option<Framed<'f>> {
        if self.state == State::Given {
            self.forget_partial();
        }
        loop {
            let Some(line) = self.take_line(input) else {
                return self.keep(std::mem::take(input));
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
                self.forget_partial();
                return Some(Framed::TooLong);
            }
            self.partial.extend_from_slice(line);
            if self.partial.last() == Some(&b'\r') {
                self.partial.pop();
            }
            if self.partial.len() > self.limit {
                self.forget_partial();
                return Some(Framed::TooLong);
            }
            if !self.partial.is_empty() {
                self.state = State::Given;
                return Some(Framed::Line(&self.partial));
            }
        }
    }

    /// Number of bytes held of an unfinished line.
    pub fn pending(&self) -> usize {
        if self.state == State::Reading { self.partial.len() } else { 0 }
    }

    /// Takes the bytes before the next line ending, if `input` has one.
    fn take_line<'i>(&mut self, input: &mut &'i [u8]) -> Option<&'i [u8]> {
        if self.ending == Ending::Unknown {
            self.ending = if input.contains(&b'\n') { Ending::Lf } else { Ending::Cr };
        }
        let last = if self.ending == Ending::Lf { b'\n' } else { b'\r' };
        let end = memchr::memchr(last, input);
        if self.ending == Ending::Cr && end.is_none_or(|end| end + 1 == input.len()) {
            self.ending = Ending::Unknown;
        }
        let (line, rest) = input.split_at(end?);
        *input = &rest[1..];
        Some(line)
    }

    fn keep(&mut self, chunk: &[u8]) -> Option<Framed<'static>> {
        if self.state == State::Skipping {
            return None;
        }
        if self.partial.len() + chunk.len() > self.limit + 1 {
            self.forget_partial();
            self.state = State::Skipping;
            return Some(Framed::TooLong);
        }
        self.partial.extend_from_slice(chunk);
        None
    }

    fn forget_partial(&mut self) {
        self.state = State::Reading;
        if self.partial.capacity() > KEPT_CAPACITY_BYTES {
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
        assert_eq!(framer.pending(), 2);
        assert_eq!(frames(&mut framer, b"NG a\r"), []);
        assert_eq!(frames(&mut framer, b"\n\r\n\nPONG\nQ"), [Some("PING a".into()), Some("PONG".into())]);
        assert_eq!(frames(&mut framer, b"UIT\n"), [Some("QUIT".into())]);
        assert_eq!(framer.pending(), 0);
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
    fn cr_ends_no_line_beside_lf() {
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
        assert_eq!(framer.pending(), 0);
    }
}
