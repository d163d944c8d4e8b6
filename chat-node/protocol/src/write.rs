//! Writes IRC lines to clients. For any input, the result is one well-formed line within the size limits.

use std::fmt;

use crate::numeric::Numeric;
use crate::tags;
use crate::wire_sizes;

/// Appends one IRC line to a buffer. Add the tags first, then the command and its parameters, and end with
/// [`finish`](BodyWriter::finish).
///
/// The body never exceeds [`wire_sizes::MAX_BODY_BYTES`]: text that does not fit is truncated at a
/// character boundary. CR, LF and NUL in the input are replaced with a space in the trailing parameter, and
/// with `_` in the rest of the body.
///
/// ```
/// # use chat_protocol::{LineWriter};
/// let mut out = Vec::new();
/// LineWriter::begin(&mut out)
///     .tag("msgid", "1.0-7")
///     .command("irc.example", "PRIVMSG")
///     .param("#rust")
///     .trailing("hello");
/// assert_eq!(out, b"@msgid=1.0-7 :irc.example PRIVMSG #rust :hello\r\n");
/// ```
#[derive(Debug)]
#[must_use = "a line is only complete with a command"]
pub struct LineWriter<'b> {
    out: &'b mut Vec<u8>,
    server_tag_bytes: usize,
    client_tag_bytes: usize,
}

/// Writes the parameters of a line, after [`LineWriter`] has written the tags and the command.
#[derive(Debug)]
#[must_use = "call finish() or trailing() to end the line"]
pub struct BodyWriter<'b> {
    out: &'b mut Vec<u8>,
    /// Position in `out` at which the body starts.
    start: usize,
    params: usize,
}

impl<'b> LineWriter<'b> {
    /// Starts a line at the end of `out`.
    pub fn begin(out: &'b mut Vec<u8>) -> Self {
        Self { out, server_tag_bytes: 0, client_tag_bytes: 0 }
    }

    /// Adds a server tag, escaping `value`. An empty `value` produces a tag without a value.
    ///
    /// The tag is omitted if its key is malformed, or if it would exceed
    /// [`wire_sizes::MAX_SERVER_TAG_DATA_BYTES`].
    pub fn tag(mut self, key: &str, value: &str) -> Self {
        let value_bytes = if value.is_empty() { 0 } else { 1 + tags::escaped_len(value) };
        let separator = usize::from(self.server_tag_bytes > 0);
        let bytes = self.server_tag_bytes + separator + key.len() + value_bytes;
        if bytes > wire_sizes::MAX_SERVER_TAG_DATA_BYTES
            || !tags::is_valid_key(key)
            || self.client_tag_bytes > 0
        {
            return self;
        }
        self.push_tag_separator();
        self.server_tag_bytes = bytes;
        self.out.extend_from_slice(key.as_bytes());
        if !value.is_empty() {
            self.out.push(b'=');
            tags::escape_into(value, self.out);
        }
        self
    }

    /// Adds a server tag if `value` is `Some`.
    pub fn tag_if_some(self, key: &str, value: Option<&str>) -> Self {
        match value {
            Some(value) => self.tag(key, value),
            None => self,
        }
    }

    /// Adds the client-only tags of a relayed message, as returned by
    /// [`Tags::client_only_raw`](crate::Tags::client_only_raw).
    ///
    /// Call this once, after adding the server tags. If `raw` is too long or malformed, it is omitted
    /// entirely.
    pub fn client_tags(mut self, raw: &str) -> Self {
        let has_forbidden_byte = raw.bytes().any(|byte| matches!(byte, 0 | b'\r' | b'\n' | b' '));
        let is_too_long = raw.len() > wire_sizes::MAX_CLIENT_TAG_DATA_BYTES;
        let has_client_tags = self.client_tag_bytes > 0;
        if raw.is_empty() || is_too_long || has_forbidden_byte || has_client_tags {
            return self;
        }
        self.push_tag_separator();
        self.client_tag_bytes = raw.len();
        self.out.extend_from_slice(raw.as_bytes());
        self
    }

    /// Ends the tag section, and writes the source and the command.
    ///
    /// The source is a server name, or a user given as `nick!user@host`.
    pub fn command(self, source: &str, verb: &str) -> BodyWriter<'b> {
        let mut body = self.start_body();
        body.out.push(b':');
        body.push_word(source);
        body.out.push(b' ');
        body.push_word(verb);
        body
    }

    /// Ends the tag section, and writes a command without a source, such as `PING` or `ERROR`.
    pub fn bare_command(self, verb: &str) -> BodyWriter<'b> {
        let mut body = self.start_body();
        body.push_word(verb);
        body
    }

    /// Ends the tag section, and starts a numeric reply addressed to `client`. An empty `client` is written
    /// as `*`.
    pub fn numeric(self, server: &str, numeric: Numeric, client: &str) -> BodyWriter<'b> {
        self.command(server, numeric.digits().as_str()).param(client)
    }

    fn push_tag_separator(&mut self) {
        let first = self.server_tag_bytes == 0 && self.client_tag_bytes == 0;
        self.out.push(if first { b'@' } else { b';' });
    }

    fn start_body(self) -> BodyWriter<'b> {
        if self.server_tag_bytes + self.client_tag_bytes > 0 {
            self.out.push(b' ');
        }
        let start = self.out.len();
        BodyWriter { out: self.out, start, params: 0 }
    }
}

impl BodyWriter<'_> {
    /// Adds a middle (single-word) parameter.
    ///
    /// An empty parameter is written as `*`. Spaces and a leading colon would break parsing, so they are
    /// replaced with `_`. Parameters beyond [`wire_sizes::MAX_PARAMS`] are omitted.
    pub fn param(mut self, text: &str) -> Self {
        if self.params == wire_sizes::MAX_PARAMS || self.remaining_bytes() < 2 {
            return self;
        }
        self.params += 1;
        self.out.push(b' ');
        if text.is_empty() {
            self.out.push(b'*');
        } else if let Some(rest) = text.strip_prefix(':') {
            self.out.push(b'_');
            self.push_word(rest);
        } else {
            self.push_word(text);
        }
        self
    }

    /// Adds a parameter formatted with `Display`, such as a number.
    pub fn param_display(self, value: impl fmt::Display) -> Self {
        self.param(&value.to_string())
    }

    /// Adds several parameters.
    pub fn params<'p>(self, texts: impl IntoIterator<Item = &'p str>) -> Self {
        texts.into_iter().fold(self, Self::param)
    }

    /// Adds the trailing parameter, which may be empty or contain spaces, and ends the line.
    pub fn trailing(self, text: &str) {
        if self.params < wire_sizes::MAX_PARAMS && self.remaining_bytes() >= 2 {
            self.out.extend_from_slice(b" :");
            let text = &text[..text.floor_char_boundary(self.remaining_bytes())];
            push_replacing(self.out, text, |byte| matches!(byte, 0 | b'\r' | b'\n'), b' ');
        }
        self.finish();
    }

    /// Ends the line with CR LF.
    pub fn finish(self) {
        self.out.extend_from_slice(b"\r\n");
    }

    fn remaining_bytes(&self) -> usize {
        wire_sizes::MAX_BODY_TEXT_BYTES.saturating_sub(self.out.len() - self.start)
    }

    fn push_word(&mut self, text: &str) {
        let text = &text[..text.floor_char_boundary(self.remaining_bytes())];
        push_replacing(self.out, text, |byte| matches!(byte, 0 | b'\r' | b'\n' | b' '), b'_');
    }
}

/// Appends `text` to `out`, substituting `replacement` for each byte that `should_replace` selects.
///
/// Only ASCII bytes may be selected or substituted, so that the output stays valid UTF-8.
fn push_replacing(out: &mut Vec<u8>, text: &str, should_replace: impl Fn(u8) -> bool, replacement: u8) {
    // Do not search for a match first: a loop without an early exit can be vectorized.
    out.extend(text.bytes().map(|byte| if should_replace(byte) { replacement } else { byte }));
}

/// Joins words with spaces into strings of at most `capacity` bytes, for replies such as NAMES, WHOIS and
/// `CAP LS`.
///
/// A word longer than `capacity` gets its own string, which is truncated when it is written. Returns an empty
/// vector if there are no words.
pub fn pack_words(words: impl IntoIterator<Item: AsRef<str>>, capacity: usize) -> Vec<String> {
    let mut texts: Vec<String> = Vec::new();
    for word in words {
        let word = word.as_ref();
        match texts.last_mut() {
            Some(text) if text.len() + 1 + word.len() <= capacity => {
                text.push(' ');
                text.push_str(word);
            }
            _ => texts.push(word.to_owned()),
        }
    }
    texts
}

/// The type of an IRCv3 standard reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyKind {
    Fail,
    Warn,
    Note,
}

impl ReplyKind {
    pub const fn verb(self) -> &'static str {
        match self {
            Self::Fail => "FAIL",
            Self::Warn => "WARN",
            Self::Note => "NOTE",
        }
    }
}

impl<'b> LineWriter<'b> {
    /// Ends the tag section, and writes a complete standard reply such as
    /// `FAIL <command> <code> <context…> :<text>`.
    ///
    /// Pass `*` as `command` if the reply does not relate to a command.
    pub fn standard_reply<'c>(
        self,
        server: &str,
        reply: ReplyKind,
        command: &str,
        code: &str,
        context: impl IntoIterator<Item = &'c str>,
        text: &str,
    ) {
        self.command(server, reply.verb()).param(command).param(code).params(context).trailing(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(write: impl FnOnce(LineWriter<'_>)) -> String {
        let mut out = Vec::new();
        write(LineWriter::begin(&mut out));
        String::from_utf8(out).expect("lines are UTF-8")
    }

    const SERVER: &str = "irc.example";

    #[test]
    fn server_tags_come_before_client_tags() {
        let text = line(|line| {
            line.tag("time", "2026-01-01T00:00:00.000Z")
                .tag("chatroom.dev/id", "a;b")
                .tag("bot", "")
                .client_tags("+typing=active")
                .command("a!~b@c", "TAGMSG")
                .param("#x")
                .finish();
        });
        assert_eq!(
            text,
            "@time=2026-01-01T00:00:00.000Z;chatroom.dev/id=a\\:b;bot;+typing=active :a!~b@c TAGMSG #x\r\n"
        );
        assert_eq!(line(|line| line.client_tags("+a").bare_command("PING").trailing("x")), "@+a PING :x\r\n");
    }

    #[test]
    fn line_breaks_cannot_be_injected() {
        let text = line(|line| {
            line.tag("label", "x\r\nQUIT")
                .tag("bad key", "x")
                .client_tags("+a\r\nQUIT")
                .command("s\r\n", "A\nB")
                .param("")
                .param(":c d")
                .trailing("e\r\nQUIT\0");
        });
        assert_eq!(text, "@label=x\\r\\nQUIT :s__ A_B * _c_d :e  QUIT \r\n");
    }

    #[test]
    fn the_body_is_cut_at_a_character() {
        for filler in 0..4 {
            let text = line(|line| {
                line.tag("msgid", "1.0-1")
                    .command(SERVER, "PRIVMSG")
                    .param(&"x".repeat(1 + filler))
                    .trailing(&"\u{1f980}".repeat(200));
            });
            let body = text.split_once(' ').expect("tags").1;
            assert!(body.len() <= 512 && body.len() > 508, "{}", body.len());
            assert!(body.ends_with("\u{1f980}\r\n"));
        }
        let full = line(|line| line.command(SERVER, "X").param(&"p".repeat(600)).param("q").trailing("r"));
        assert_eq!(full.len(), 512);
    }

    #[test]
    fn numerics_have_three_digits() {
        let text = line(|line| line.numeric("irc.example", crate::numeric::RPL_WELCOME, "").trailing("hi"));
        assert_eq!(text, ":irc.example 001 * :hi\r\n");
    }

    #[test]
    fn standard_replies() {
        let text = line(|line| {
            line.standard_reply(
                "irc.example",
                ReplyKind::Fail,
                "*",
                "INVALID_UTF8",
                [],
                "Message was not UTF-8",
            );
        });
        assert_eq!(text, ":irc.example FAIL * INVALID_UTF8 :Message was not UTF-8\r\n");
    }

    #[test]
    fn words_are_packed() {
        assert_eq!(pack_words(["aa", "bb", "cc", "dddddd", "e"], 5), ["aa bb", "cc", "dddddd", "e"]);
        assert!(pack_words([""; 0], 5).is_empty());
    }
}
