//! Fuzz targets for the IRC parsers in `chat_protocol`.

use std::{fmt, str::FromStr};

use chat_protocol::{
    Capabilities, Framed, Line, LineFramer, LineWriter, Mask, MsgId, Tags, UnixMillis,
    capability::{self, CapVersion},
    chathistory,
    list::ListRequest,
    mask,
    mode::{self, AppliedModeChange, ChannelModeItem},
    search,
    tags::{escape_into, unescape},
    who::WhoRequest,
    wire_sizes::{MAX_BODY_TEXT_BYTES, MAX_CLIENT_LINE_BYTES, MAX_MASK_BYTES, MAX_TAGS_BYTES},
};

/// Fuzzes the framing, parsing and writing of IRC lines.
///
/// Also checks that framing gives the same lines for different read sizes. That check runs on two variants of
/// the input: one with a leading LF, and one without any LF.
pub(crate) fn fuzz_lines(input: &[u8]) {
    let after_lf = [b"\n", input].concat();
    let without_lf = input.iter().map(|&byte| if byte == b'\n' { b'\r' } else { byte }).collect();
    for stream in [after_lf, without_lf] {
        let lines = split_lines(&stream, usize::MAX);
        for read_bytes in [1, 7] {
            assert_eq!(split_lines(&stream, read_bytes), lines, "in reads of {read_bytes} bytes");
        }
    }
    for bytes in split_lines(input, usize::MAX).iter().flatten() {
        let Ok(line) = Line::parse(bytes) else { continue };
        let _ = (line.label(), chathistory::parse(&line.params, 100), WhoRequest::parse(&line.params));
        for param in line.params.as_slice() {
            let _ = search::parse(param);
            let _ = ListRequest::parse(Some(param));
            let _ =
                capability::apply_request(param, Capabilities::EMPTY, Capabilities::all(), CapVersion::V302);
            assert_round_trip::<MsgId>(param);
            assert_round_trip::<UnixMillis>(param);
        }
        let Some((last, others)) = line.params.split_last() else { continue };
        let mut out = Vec::new();
        LineWriter::begin(&mut out).bare_command("X").params(others.iter().copied()).trailing(last);
        let written = Line::parse(assert_valid_line(&out).as_bytes()).expect("a written line is valid");
        // The writer truncates parameters that do not fit in a line.
        let may_be_truncated = bytes.len() > MAX_BODY_TEXT_BYTES / 2;
        assert!(may_be_truncated || *written.params == *line.params, "{written:?}");
    }
    let text = String::from_utf8_lossy(input);
    let mut out = Vec::new();
    let writer = LineWriter::begin(&mut out).tag("label", &text).client_tags(&text);
    writer.command("irc.test", "X").params(text.split(',')).trailing(&text);
    assert_valid_line(&out);
}

/// Splits `input` into IRC lines, feeding the framer `read_bytes` bytes at a time.
///
/// A line that exceeds the length limit is returned as `None`.
pub(crate) fn split_lines(input: &[u8], read_bytes: usize) -> Vec<Option<Vec<u8>>> {
    let mut framer = LineFramer::new();
    let mut lines = Vec::new();
    for mut read in input.chunks(read_bytes).chain([&b"\n"[..]]) {
        while let Some(framed) = framer.next_line(&mut read) {
            lines.push(match framed {
                Framed::Line(line) => Some(line.to_vec()),
                Framed::TooLong => None,
            });
        }
        assert!(framer.pending_bytes() <= MAX_CLIENT_LINE_BYTES + 1);
    }
    lines
}

/// Asserts that `output` is exactly one valid IRC line within the size limits.
///
/// Returns the line without its tags and line ending.
pub(crate) fn assert_valid_line(output: &[u8]) -> &str {
    let line = str::from_utf8(output).expect("output is UTF-8").strip_suffix("\r\n").expect("a line ends");
    let (tags, body) = line.split_once(' ').filter(|_| line.starts_with('@')).unwrap_or(("", line));
    assert!(tags.len() < MAX_TAGS_BYTES && !tags.contains(['\0', '\r', '\n']), "{line:?}");
    assert_eq!(Line::parse(body.as_bytes()).err(), None, "{line:?}");
    body
}

pub(crate) fn assert_round_trip<T: FromStr + fmt::Display + fmt::Debug + PartialEq>(text: &str) {
    if let Ok(value) = text.parse::<T>() {
        assert_eq!(value.to_string().parse::<T>().ok(), Some(value));
    }
}

/// Fuzzes the escaping and parsing of IRC message tags, and checks that only client-only (`+`) tags are
/// relayed.
pub(crate) fn fuzz_tags(input: &[u8]) {
    let text = String::from_utf8_lossy(input).replace('\0', "");
    let mut escaped = Vec::new();
    escape_into(&text, &mut escaped);
    let escaped = String::from_utf8(escaped).expect("escaped text is UTF-8");
    assert!(!escaped.contains([' ', ';', '\r', '\n']));
    assert_eq!(unescape(&escaped), text);

    let line = format!("@{text} TAGMSG #a");
    let Ok(line) = Line::parse(line.as_bytes()) else { return };
    let relayed = line.tags.client_only_raw();
    assert!(relayed.len() <= text.len());
    assert!(relayed.split_terminator(';').all(|tag| tag.starts_with('+')), "{relayed}");
    let relayed = Tags::from_raw(&relayed);
    for tag in relayed.iter().take(8) {
        assert_eq!(relayed.get(tag.key), line.tags.get(tag.key));
    }
}

/// Fuzzes the parser for the mode string and arguments of a `MODE` command.
///
/// Each parsed channel mode change must round-trip through the formatter.
pub(crate) fn fuzz_modes(input: &[u8]) {
    let line = [b"MODE ", input].concat();
    let Ok(line) = Line::parse(&line) else { return };
    let Some((letters, params)) = line.params.split_first() else { return };
    let _ = mode::parse_user_modes(letters);
    for item in mode::parse_channel_modes(letters, params, 20, 23) {
        let ChannelModeItem::Change(change) = &item else { continue };
        let param = change.param();
        let shown =
            AppliedModeChange { sign: change.sign(), letter: change.letter(), param: param.as_deref() };
        let written = mode::format_modes([shown], 4, MAX_BODY_TEXT_BYTES).remove(0);
        let params: Vec<_> = written.params.iter().map(String::as_str).collect();
        assert_eq!(mode::parse_channel_modes(&written.modes, &params, 20, 23).first(), Some(&item));
    }
}

/// Fuzzes IRC hostmask matching against a reference implementation.
///
/// The input is a mask and a `nick!user@host` prefix, separated by a space.
pub(crate) fn fuzz_masks(input: &[u8]) {
    let text = String::from_utf8_lossy(&input[..input.len().min(MAX_BODY_TEXT_BYTES)]);
    let (pattern, prefix) = text.split_once(' ').unwrap_or((&text, ""));
    assert_eq!(mask::glob(pattern, prefix), reference_glob(pattern, prefix));
    let _ = (mask::matches_user(pattern, [prefix], Some(prefix)), mask::matches_with_cidr(pattern, prefix));
    if let Ok(complete) = Mask::normalize(pattern) {
        assert!(complete.as_str().len() <= MAX_MASK_BYTES);
        assert_eq!(Mask::normalize(complete.as_str()), Ok(complete));
    }
}

/// Returns whether `text` matches the wildcard `pattern`. This is a simple reference implementation of
/// `mask::glob`.
fn reference_glob(pattern: &str, text: &str) -> bool {
    let text: Vec<char> = text.chars().collect();
    // The lengths of all prefixes of `text` that match the pattern so far, in ascending order.
    let mut lengths = vec![0];
    let mut pattern = pattern.chars().peekable();
    while let (Some(char), Some(&shortest)) = (pattern.next(), lengths.first()) {
        let wanted = pattern.next_if(|next| char == '\\' && matches!(next, '*' | '?')).unwrap_or(char);
        let fits = |at: &usize| {
            text.get(*at).is_some_and(|found| char == '?' || found.eq_ignore_ascii_case(&wanted))
        };
        lengths = match char {
            '*' => (shortest..=text.len()).collect(),
            _ => lengths.into_iter().filter(fits).map(|at| at + 1).collect(),
        };
    }
    lengths.contains(&text.len())
}
