//! Parses a line from a client without copying it.
//!
//! `irc-proto` is not used because it copies each part of a line into a `String`.

use std::borrow::Cow;
use std::fmt;
use std::ops::Deref;

use thiserror::Error;

use crate::tags::Tags;
use crate::wire_sizes;

/// A parsed IRC line. All fields borrow from the input bytes.
#[derive(Clone, Copy, Debug)]
pub struct Line<'a> {
    /// The message tags, with their values still escaped.
    pub tags: Tags<'a>,
    /// The source that follows a leading `:`, if any. Clients should not send a source, and the server does
    /// not trust it.
    pub source: Option<&'a str>,
    /// The command as the client sent it. It is neither validated nor converted to uppercase.
    pub verb: &'a str,
    /// The command's parameters. The trailing parameter does not include its leading `:`.
    pub params: Params<'a>,
}

/// An error from parsing an IRC line.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum LineError {
    /// The body or the tags exceed their length limit. The server drops the line and replies with
    /// `ERR_INPUTTOOLONG` (417).
    #[error(
        "the line is longer than {} bytes (tags: {})",
        wire_sizes::MAX_BODY_BYTES,
        wire_sizes::MAX_CLIENT_TAG_DATA_BYTES
    )]
    TooLong,
    /// The line is not valid UTF-8. The server replies with `FAIL * INVALID_UTF8`.
    #[error("the line is not valid UTF-8")]
    InvalidUtf8,
    /// The line is empty or contains only spaces. The server ignores it without a reply.
    #[error("the line is empty")]
    Empty,
    /// The line has tags or a source, but no command.
    #[error("the line has no command")]
    NoCommand,
    /// The line contains a NUL, or a CR or LF that is not its line ending.
    #[error("the line contains a NUL or a carriage return")]
    ForbiddenByte,
}

impl<'a> Line<'a> {
    /// Parses a line without its line ending, as read from a framer or from one WebSocket message.
    ///
    /// Consecutive spaces count as one separator, as on other servers. The 15th parameter extends to the end
    /// of the line, with or without a colon.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, LineError> {
        if bytes.len() > wire_sizes::MAX_CLIENT_LINE_BYTES {
            return Err(LineError::TooLong);
        }
        if memchr::memchr3(0, b'\r', b'\n', bytes).is_some() {
            return Err(LineError::ForbiddenByte);
        }
        let text = std::str::from_utf8(bytes).map_err(|_| LineError::InvalidUtf8)?;

        let (tags, body) = match text.strip_prefix('@') {
            Some(rest) => rest.split_once(' ').ok_or(LineError::NoCommand)?,
            None => ("", text),
        };
        if tags.len() > wire_sizes::MAX_CLIENT_TAG_DATA_BYTES || body.len() > wire_sizes::MAX_BODY_TEXT_BYTES
        {
            return Err(LineError::TooLong);
        }

        let body = body.trim_start_matches(' ');
        let (source, rest) = match body.strip_prefix(':') {
            Some(rest) => {
                let (source, rest) = rest.split_once(' ').ok_or(LineError::NoCommand)?;
                (Some(source), rest.trim_start_matches(' '))
            }
            None => (None, body),
        };
        let (verb, rest) = rest.split_once(' ').unwrap_or((rest, ""));
        if verb.is_empty() {
            return Err(if text.trim_start_matches(' ').is_empty() {
                LineError::Empty
            } else {
                LineError::NoCommand
            });
        }
        Ok(Self { tags: Tags::from_raw(tags), source, verb, params: Params::parse(rest) })
    }

    /// Returns whether the line's command is `verb`, ignoring case.
    pub fn is_command(&self, verb: &str) -> bool {
        self.verb.eq_ignore_ascii_case(verb)
    }

    /// Returns the command in uppercase. Allocates only if the client sent lowercase letters.
    pub fn verb_upper(&self) -> Cow<'a, str> {
        if self.verb.bytes().any(|byte| byte.is_ascii_lowercase()) {
            Cow::Owned(self.verb.to_ascii_uppercase())
        } else {
            Cow::Borrowed(self.verb)
        }
    }

    /// Returns the unescaped value of the `label` tag, or `None` if it is missing or not 1 to 64 bytes long.
    pub fn label(&self) -> Option<Cow<'a, str>> {
        self.tags.get("label").filter(|label| !label.is_empty() && label.len() <= wire_sizes::MAX_LABEL_BYTES)
    }
}

/// The parameters of a line, at most [`wire_sizes::MAX_PARAMS`]. Dereferences to a slice.
#[derive(Clone, Copy)]
pub struct Params<'a> {
    items: [&'a str; wire_sizes::MAX_PARAMS],
    count: usize,
}

impl<'a> Params<'a> {
    fn parse(mut rest: &'a str) -> Self {
        let mut params = Self { items: [""; wire_sizes::MAX_PARAMS], count: 0 };
        loop {
            rest = rest.trim_start_matches(' ');
            if rest.is_empty() {
                return params;
            }
            let last = params.count + 1 == wire_sizes::MAX_PARAMS;
            let (param, after) = match rest.strip_prefix(':') {
                Some(trailing) => (trailing, ""),
                None if last => (rest, ""),
                None => rest.split_once(' ').unwrap_or((rest, "")),
            };
            params.items[params.count] = param;
            params.count += 1;
            if last || rest.starts_with(':') {
                return params;
            }
            rest = after;
        }
    }

    /// Returns the parameter at `index`, if there is one. The result borrows from the line rather than from
    /// `self`.
    pub fn at(&self, index: usize) -> Option<&'a str> {
        self.as_slice().get(index).copied()
    }

    /// Returns the parameter at `index`, or `None` if it is missing or empty.
    pub fn non_empty(&self, index: usize) -> Option<&'a str> {
        self.at(index).filter(|param| !param.is_empty())
    }

    /// Returns the parameter at `index`, or an empty string if it is missing.
    pub fn get_or_empty(&self, index: usize) -> &'a str {
        self.at(index).unwrap_or_default()
    }

    /// Returns all parameters as a slice.
    pub fn as_slice(&self) -> &[&'a str] {
        &self.items[..self.count]
    }
}

impl<'a> Deref for Params<'a> {
    type Target = [&'a str];

    fn deref(&self) -> &Self::Target {
        self.as_slice()
    }
}

impl fmt::Debug for Params<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.as_slice()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Line<'_> {
        Line::parse(text.as_bytes()).expect(text)
    }

    #[test]
    fn a_message_with_every_part() {
        let line = parse("@label=7;+typing=active :me!u@h privmsg  #a,#b   :hello  there :)");
        assert_eq!(line.source, Some("me!u@h"));
        assert!(line.is_command("PRIVMSG"));
        assert_eq!(line.verb_upper(), "PRIVMSG");
        assert_eq!(*line.params, ["#a,#b", "hello  there :)"]);
        assert_eq!(line.label().as_deref(), Some("7"));
    }

    #[test]
    fn an_unknown_command_may_be_any_word() {
        for word in ["PR1VMSG", "NOT_A_COMMAND", "é", ":x"] {
            assert_eq!(parse(&format!("@label=7 :me {word} a")).verb, word);
        }
    }

    #[test]
    fn trailing_may_be_empty_and_spaces_at_the_end_are_no_parameter() {
        assert_eq!(*parse("TOPIC #a :").params, ["#a", ""]);
        assert_eq!(*parse("TOPIC #a   ").params, ["#a"]);
        assert_eq!(parse("TOPIC #a :").params.at(1), Some(""));
        assert_eq!(parse("TOPIC #a :").params.non_empty(1), None);
    }

    #[test]
    fn the_fifteenth_parameter_takes_the_rest() {
        let line = parse("X 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 :17");
        assert_eq!(line.params.len(), 15);
        assert_eq!(line.params[14], "15 16 :17");
        assert_eq!(parse("X 1 2 3 4 5 6 7 8 9 10 11 12 13 14 :15 16").params[14], "15 16");
    }

    #[test]
    fn invalid_lines_are_rejected() {
        for (line, error) in [
            (&b""[..], LineError::Empty),
            (b"   ", LineError::Empty),
            (b":source", LineError::NoCommand),
            (b":source ", LineError::NoCommand),
            (b"@tag", LineError::NoCommand),
            (b"@tag ", LineError::NoCommand),
            (b"PRIV\xffMSG", LineError::InvalidUtf8),
            (b"PRIVMSG a :b\0c", LineError::ForbiddenByte),
            (b"PRIVMSG a :b\rQUIT", LineError::ForbiddenByte),
        ] {
            assert_eq!(Line::parse(line).expect_err("refused"), error, "{line:?}");
        }
    }

    #[test]
    fn line_limits_are_exact() {
        let body = |bytes: usize| format!("PRIVMSG a :{}", "x".repeat(bytes - "PRIVMSG a :".len()));
        assert!(Line::parse(body(510).as_bytes()).is_ok());
        assert_eq!(Line::parse(body(511).as_bytes()).expect_err("long"), LineError::TooLong);

        let tagged = |data: usize| format!("@{} {}", "t".repeat(data), body(510));
        assert!(Line::parse(tagged(4094).as_bytes()).is_ok());
        assert_eq!(Line::parse(tagged(4095).as_bytes()).expect_err("long"), LineError::TooLong);
        // Short tags do not leave more space for the body.
        assert_eq!(
            Line::parse(format!("@a {}", body(511)).as_bytes()).expect_err("long"),
            LineError::TooLong
        );
    }

    #[test]
    fn a_label_over_its_limit_is_not_answered() {
        assert_eq!(parse(&format!("@label={} PING a", "x".repeat(64))).label().map(|l| l.len()), Some(64));
        assert_eq!(parse(&format!("@label={} PING a", "x".repeat(65))).label(), None);
        assert_eq!(parse("@label= PING a").label(), None);
    }
}
