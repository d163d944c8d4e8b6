//! Patterns for expected lines, with placeholders for values that are not known in advance.
//!
//! `{kind}` matches a value of the given kind: `time`, `msgid`, `number`, `word` or `any`. `{name:kind}` also
//! captures the value, which later steps can use as `${name}`.

use std::collections::BTreeMap;

pub(crate) type Captures = BTreeMap<String, String>;

enum Part<'a> {
    Text(&'a str),
    Placeholder { name: Option<&'a str>, kind: &'a str },
}

/// Replaces each `${name}` in `text` with the value captured under that name.
pub(crate) fn substitute(text: &str, captures: &Captures) -> Result<String, String> {
    let mut filled = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${") {
        let (name, after) = after.split_once('}').ok_or("`${` without `}`")?;
        filled.push_str(before);
        filled.push_str(captures.get(name).ok_or_else(|| format!("there is no capture `{name}`"))?);
        rest = after;
    }
    filled.push_str(rest);
    Ok(filled)
}

/// Matches `line` against `pattern`. Returns the captured values, or `None` if the line does not match.
pub(crate) fn match_line(pattern: &str, line: &str) -> Result<Option<Captures>, String> {
    let parts = parse(pattern)?;
    let mut captures = Captures::new();
    Ok(match_parts(&parts, line, &mut captures)?.then_some(captures))
}

fn parse(pattern: &str) -> Result<Vec<Part<'_>>, String> {
    let mut parts = Vec::new();
    let mut rest = pattern;
    while let Some((before, after)) = rest.split_once('{') {
        let (placeholder, after) = after.split_once('}').ok_or("`{` without `}`")?;
        parts.push(Part::Text(before));
        parts.push(match placeholder.split_once(':') {
            Some((name, kind)) => Part::Placeholder { name: Some(name), kind },
            None => Part::Placeholder { name: None, kind: placeholder },
        });
        rest = after;
    }
    parts.push(Part::Text(rest));
    Ok(parts)
}

fn match_parts(parts: &[Part<'_>], line: &str, captures: &mut Captures) -> Result<bool, String> {
    let Some((part, parts)) = parts.split_first() else { return Ok(line.is_empty()) };
    match part {
        Part::Text(text) => match line.strip_prefix(text) {
            Some(rest) => match_parts(parts, rest, captures),
            None => Ok(false),
        },
        Part::Placeholder { name, kind } => {
            let allowed = char_class(kind)?;
            let longest: usize = line.chars().take_while(|char| allowed(*char)).map(char::len_utf8).sum();
            let shortest = usize::from(*kind != "any");
            for end in (shortest..=longest).rev().filter(|end| line.is_char_boundary(*end)) {
                if match_parts(parts, &line[end..], captures)? {
                    if let Some(name) = name {
                        captures.insert((*name).to_owned(), line[..end].to_owned());
                    }
                    return Ok(true);
                }
            }
            Ok(false)
        }
    }
}

fn char_class(kind: &str) -> Result<fn(char) -> bool, String> {
    Ok(match kind {
        "time" => |char| char.is_ascii_digit() || "TZ:.-".contains(char),
        "msgid" => |char| char.is_ascii_digit() || ".-".contains(char),
        "number" => |char| char.is_ascii_digit(),
        "word" => |char| char != ' ',
        "any" => |_| true,
        _ => return Err(format!("unknown kind `{kind}`: use time, msgid, number, word or any")),
    })
}
