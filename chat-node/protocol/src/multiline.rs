//! Multiline messages (IRCv3 draft/multiline), and their storage as a single string.
//!
//! In the stored string, LF starts a new line, and CR starts another piece of the same line. IRC lines cannot
//! contain either character, so recipients get the lines exactly as the sender composed them.

use thiserror::Error;

/// Maximum size of a multiline message in bytes, counting one byte for each line break.
pub const MAX_BYTES: usize = 16_384;
/// Maximum number of IRC lines in a multiline message.
pub const MAX_LINES: usize = 200;

/// The tag that marks an IRC line as a continuation of the previous line, without a line break.
pub const CONCAT_TAG: &str = "draft/multiline-concat";

/// Returns whether a stored message text was sent as a multiline batch.
pub fn is_multiline(text: &str) -> bool {
    memchr::memchr2(b'\n', b'\r', text.as_bytes()).is_some()
}

/// The part of a multiline message that is sent in one IRC line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece<'a> {
    pub text: &'a str,
    pub continues_line: bool,
}

/// Splits a stored multiline text into the pieces to send as IRC lines. Pieces longer than `capacity` bytes
/// are split further.
pub fn split_pieces(text: &str, capacity: usize) -> impl Iterator<Item = Piece<'_>> {
    let capacity = capacity.max(char::MAX.len_utf8());
    text.split('\n').flat_map(move |line| {
        let mut rest = Some(line);
        let texts = std::iter::from_fn(move || {
            let line = rest?;
            let end = line.floor_char_boundary(capacity);
            let (piece, after) = line.split_at(line[..end].find('\r').unwrap_or(end));
            rest = Some(after.trim_start_matches('\r')).filter(|after| !after.is_empty());
            Some(piece)
        });
        texts.enumerate().map(|(nth, text)| Piece { text, continues_line: nth > 0 })
    })
}

/// Converts plain text to the stored form by splitting each line into pieces of at most `capacity` bytes.
///
/// Lines are split after a space where possible. Words and URLs then stay intact for clients that show each
/// piece as a separate message.
pub fn wrap_at_spaces(text: &str, capacity: usize) -> String {
    let capacity = capacity.max(char::MAX.len_utf8());
    let mut wrapped = String::with_capacity(text.len());
    for mut line in text.split_inclusive('\n') {
        while line.trim_end_matches('\n').len() > capacity {
            let limit = line.floor_char_boundary(capacity);
            let (piece, rest) = line.split_at(line[..limit].rfind(' ').map_or(limit, |space| space + 1));
            wrapped.extend([piece, "\r"]);
            line = rest;
        }
        wrapped.push_str(line);
    }
    wrapped
}

/// An error in a multiline batch, reported to the client in a `FAIL BATCH` reply.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum MultilineError {
    #[error("Nothing was sent: a message has up to {MAX_BYTES} bytes. Send it in parts")]
    TooManyBytes,
    #[error("Nothing was sent: a message has up to {MAX_LINES} lines. Send it in parts")]
    TooManyLines,
    #[error("Nothing was sent: each line must have the target of its batch")]
    OtherTarget { of_batch: String, given: String },
    #[error("Nothing was sent: {0}")]
    Invalid(&'static str),
}

impl MultilineError {
    pub const fn code(&self) -> &'static str {
        match self {
            Self::TooManyBytes => "MULTILINE_MAX_BYTES",
            Self::TooManyLines => "MULTILINE_MAX_LINES",
            Self::OtherTarget { .. } => "MULTILINE_INVALID_TARGET",
            Self::Invalid(_) => "MULTILINE_INVALID",
        }
    }

    pub fn context(&self) -> Vec<String> {
        match self {
            Self::TooManyBytes => vec![MAX_BYTES.to_string()],
            Self::TooManyLines => vec![MAX_LINES.to_string()],
            Self::OtherTarget { of_batch, given } => vec![of_batch.clone(), given.clone()],
            Self::Invalid(_) => Vec::new(),
        }
    }
}

/// Assembles a multiline message from the lines of a client's batch.
#[derive(Clone, Debug, Default)]
pub struct MultilineBuilder {
    text: String,
    pieces: usize,
    /// Size of the message so far, as counted against [`MAX_BYTES`].
    bytes: usize,
}

impl MultilineBuilder {
    pub fn push(&mut self, Piece { text, continues_line }: Piece<'_>) -> Result<(), MultilineError> {
        if continues_line && (text.is_empty() || self.pieces == 0) {
            return Err(MultilineError::Invalid(
                "draft/multiline-concat is not for a blank line, nor for the first",
            ));
        }
        self.bytes += text.len() + usize::from(self.pieces > 0 && !continues_line);
        if self.bytes > MAX_BYTES {
            return Err(MultilineError::TooManyBytes);
        }
        if self.pieces == MAX_LINES {
            return Err(MultilineError::TooManyLines);
        }
        if self.pieces > 0 {
            self.text.push(if continues_line { '\r' } else { '\n' });
        }
        self.text.push_str(text);
        self.pieces += 1;
        Ok(())
    }

    /// Returns the assembled message in its stored form. Fails if all its lines are blank.
    pub fn text(&self) -> Result<String, MultilineError> {
        if self.text.bytes().all(|byte| byte == b'\n') {
            return Err(MultilineError::Invalid("the batch has no text"));
        }
        // A trailing CR marks a single piece as multiline too, so that it is split rather than truncated.
        Ok(if self.pieces == 1 { format!("{}\r", self.text) } else { self.text.clone() })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn joined<'a>(pieces: impl Iterator<Item = Piece<'a>>) -> String {
        pieces.flat_map(|piece| [if piece.continues_line { "" } else { "\n" }, piece.text]).collect()
    }

    proptest! {
        #[test]
        fn a_text_arrives_as_written_in_pieces_that_fit(
            sent in prop::collection::vec(("[ aé🦀]{0,12}", any::<bool>()), 1..8),
            capacity in 4_usize..60,
        ) {
            let sent = sent.iter().enumerate().map(|(nth, (text, continues))| {
                Piece { text, continues_line: *continues && nth > 0 && !text.is_empty() }
            });
            let mut composition = MultilineBuilder::default();
            sent.clone().try_for_each(|piece| composition.push(piece)).unwrap();
            let Ok(text) = composition.text() else {
                prop_assert!(sent.clone().all(|piece| piece.text.is_empty()));
                return Ok(());
            };
            prop_assert!(is_multiline(&text));
            prop_assert_eq!(joined(split_pieces(&text, capacity)), joined(sent.clone()));
            prop_assert!(split_pieces(&text, capacity).all(|piece| piece.text.len() <= capacity));
            prop_assert!(split_pieces(&text, 100).eq(sent));
        }
    }

    #[test]
    fn a_message_may_reach_its_limits() {
        let fill = |pieces: usize, bytes: usize| {
            let (mut composition, text) = (MultilineBuilder::default(), "x".repeat(bytes));
            (0..pieces).try_for_each(|_| composition.push(Piece { text: &text, continues_line: false }))
        };
        assert_eq!(fill(MAX_LINES, 1), Ok(()));
        assert_eq!(fill(MAX_LINES + 1, 1), Err(MultilineError::TooManyLines));
        // 145 × 112 bytes and 144 line breaks.
        assert_eq!(fill(145, 112), Ok(()));
        assert_eq!(fill(1, MAX_BYTES + 1), Err(MultilineError::TooManyBytes));
        assert_eq!(fill(2, MAX_BYTES / 2), Err(MultilineError::TooManyBytes));
    }
}
