//! The parsers of the protocol crate.

use std::{fmt, str::FromStr};

use chat_protocol::{
    Capabilities, Framed, Line, LineFramer, LineWriter, Mask, MsgId, Source, Tags, UnixMillis,
    capability::{self, CapVersion},
    chathistory,
    list::ListRequest,
    mask,
    mode::{self, ChannelModeItem, Shown},
    search,
    tags::{escape_into, unescape},
    who::WhoRequest,
    wire_sizes::{BODY_TEXT_BYTES, CLIENT_LINE_BYTES, MASK_BYTES, TAGS_BYTES},
};

/// A stream of lines. After an LF, and without any, it does not depend on how it is cut into reads.
pub(crate) fn lines(input: &[u8]) {
    let after_lf = [b"\n", input].concat();
    let without_lf = input.iter().map(|&byte| if byte == b'\n' { b'\r' } else { byte }).collect();
    for stream in [after_lf, without_lf] {
        let lines = frame(&stream, usize::MAX);
        for read_bytes in [1, 7] {
            assert_eq!(frame(&stream, read_bytes), lines, "in reads of {read_bytes} bytes");
        }
    }
    for bytes in frame(input, usize::MAX).iter().flatten() {
        let Ok(line) = Line::parse(bytes) else { continue };
        let _ = (line.label(), chathistory::parse(&line.params, 100), WhoRequest::parse(&line.params));
        for param in line.params.as_slice() {
            let _ = search::parse(param);
            let _ = ListRequest::parse(Some(param));
            let _ = capability::request(param, Capabilities::EMPTY, Capabilities::all(), CapVersion::V302);
            round_trip::<MsgId>(param);
            round_trip::<UnixMillis>(param);
        }
        let Some((last, others)) = line.params.split_last() else { continue };
        let mut out = Vec::new();
        LineWriter::begin(&mut out).bare_command("X").params(others.iter().copied()).trailing(last);
        let written = Line::parse(one_line(&out).as_bytes()).expect("a written line is valid");
        // The writer cuts what does not fit.
        assert!(bytes.len() > BODY_TEXT_BYTES / 2 || *written.params == *line.params, "{written:?}");
    }
    let (text, mut out) = (String::from_utf8_lossy(input), Vec::new());
    let writer = LineWriter::begin(&mut out).tag("label", &text).client_tags(&text);
    writer.command(Source::Server("irc.test"), "X").params(text.split(',')).trailing(&text);
    one_line(&out);
}

/// The lines of a stream; `None` for one that is too long.
pub(crate) fn frame(input: &[u8], read_bytes: usize) -> Vec<Option<Vec<u8>>> {
    let (mut framer, mut lines) = (LineFramer::new(), Vec::new());
    for mut read in input.chunks(read_bytes).chain([&b"\n"[..]]) {
        while let Some(framed) = framer.next_line(&mut read) {
            lines.push(match framed {
                Framed::Line(line) => Some(line.to_vec()),
                Framed::TooLong => None,
            });
        }
        assert!(framer.pending() <= CLIENT_LINE_BYTES + 1);
    }
    lines
}

/// Checks that output is one valid line within the limits. Returns it without its tags and line ending.
pub(crate) fn one_line(output: &[u8]) -> &str {
    let line = str::from_utf8(output).expect("output is UTF-8").strip_suffix("\r\n").expect("a line ends");
    let (tags, body) = line.split_once(' ').filter(|_| line.starts_with('@')).unwrap_or(("", line));
    assert!(tags.len() < TAGS_BYTES && !tags.contains(['\0', '\r', '\n']), "{line:?}");
    assert_eq!(Line::parse(body.as_bytes()).err(), None, "{line:?}");
    body
}

pub(crate) fn round_trip<T: FromStr + fmt::Display + fmt::Debug + PartialEq>(text: &str) {
    if let Ok(value) = text.parse::<T>() {
        assert_eq!(value.to_string().parse::<T>().ok(), Some(value));
    }
}

/// The tags of a line. Only client tags are passed on to others.
pub(crate) fn tags(input: &[u8]) {
    let text = String::from_utf8_lossy(input).replace('\0', "");
    let mut escaped = Vec::new();
    escape_into(&text, &mut escaped);
    let escaped = String::from_utf8(escaped).expect("escaped text is UTF-8");
    assert!(!escaped.contains([' ', ';', '\r', '\n']));
    assert_eq!(unescape(&escaped), text);

    let line = format!("@{text} TAGMSG #a");
    let Ok(line) = Line::parse(line.as_bytes()) else { return };
    let passed_on = line.tags.client_only_raw();
    assert!(passed_on.len() <= text.len());
    assert!(passed_on.split_terminator(';').all(|tag| tag.starts_with('+')), "{passed_on}");
    let passed_on = Tags::from_raw(&passed_on);
    for tag in passed_on.iter().take(8) {
        assert_eq!(passed_on.get(tag.key), line.tags.get(tag.key));
    }
}

/// The parameters of MODE behind its target. Each change is announced in words that mean the same.
pub(crate) fn modes(input: &[u8]) {
    let line = [b"MODE ", input].concat();
    let Ok(line) = Line::parse(&line) else { return };
    let Some((letters, params)) = line.params.split_first() else { return };
    let _ = mode::parse_user_modes(letters);
    for item in mode::parse_channel_modes(letters, params, 20, 23) {
        let ChannelModeItem::Change(change) = &item else { continue };
        let param = change.param();
        let shown = Shown { sign: change.sign(), letter: change.letter(), param: param.as_deref() };
        let written = mode::format_modes([shown], 4, BODY_TEXT_BYTES).remove(0);
        let params: Vec<_> = written.params.iter().map(String::as_str).collect();
        assert_eq!(mode::parse_channel_modes(&written.modes, &params, 20, 23).first(), Some(&item));
    }
}

/// A mask, a space, and a user's prefix.
pub(crate) fn masks(input: &[u8]) {
    let text = String::from_utf8_lossy(&input[..input.len().min(BODY_TEXT_BYTES)]);
    let (pattern, prefix) = text.split_once(' ').unwrap_or((&text, ""));
    assert_eq!(mask::glob(pattern, prefix), matches_by_definition(pattern, prefix));
    let _ = (mask::names(pattern, [prefix], Some(prefix)), mask::matches_network(pattern, prefix));
    if let Ok(complete) = Mask::complete(pattern) {
        assert!(complete.as_str().len() <= MASK_BYTES);
        assert_eq!(Mask::complete(complete.as_str()), Ok(complete));
    }
}

fn matches_by_definition(pattern: &str, text: &str) -> bool {
    let text: Vec<char> = text.chars().collect();
    // Lengths of the beginnings of the text that the pattern matches so far, ascending.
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
