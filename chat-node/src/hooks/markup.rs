//! Converts Slack's inline markup to text with IRC formatting codes.
//!
//! Alerts are full of identifiers, globs and queries, so anything that is not clearly markup stays as it is.
//! Every lookahead stops where the next construct of its kind could start, which keeps the time linear.

use chat_protocol::name::is_valid_nick;
use contract::account_names::configured_account;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

pub(super) const BOLD: &str = "\x02";
pub(super) const ITALIC: &str = "\x1d";
pub(super) const CODE_FENCE: &str = "```";

/// The only HTML entities that Slack decodes.
const ENTITIES: [(&str, &str); 3] = [("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&")];
/// Characters at which clients would end a link.
const URL_DELIMITERS: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'\'').add(b'<').add(b'>').add(b'`');
/// Maximum number of punctuation characters that are skipped in search of a word boundary.
const MAX_BOUNDARY_PUNCTUATION: usize = 6;
/// Stands for a link or a mention in the result of [`extract_prose`]. It separates words, but is not whitespace.
const OBJECT_REPLACEMENT: &str = "\u{fffc}";

/// The markup that a text may contain. Each variant includes the ones before it.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Syntax {
    /// HTML entities and emoji codes.
    Plain,
    /// Links and mentions in angle brackets.
    Links,
    /// Slack's "mrkdwn": bold, italics and code blocks.
    Mrkdwn,
    /// Markdown's headings and links. Single asterisks mean italics instead of bold.
    Markdown,
}

/// A converted construct within a line.
enum Inline {
    /// Text that belongs to the sender's prose.
    Prose(String),
    /// A link with its label.
    Link(String),
    /// Text whose words address nobody, such as an escaped mention.
    Literal(String),
    /// A mention in angle brackets. `name` is a user's name, `here` or `channel`.
    Mention { text: String, name: String },
}

impl Inline {
    fn into_text(self) -> String {
        let (Self::Prose(text) | Self::Link(text) | Self::Literal(text) | Self::Mention { text, .. }) = self;
        text
    }
}

/// Returns the output for a construct.
type RenderInline<'a> = dyn FnMut(Inline) -> String + 'a;

/// Converts a sender's text. The result has no leading blank lines and no trailing whitespace.
pub(super) fn convert(text: &str, syntax: Syntax) -> String {
    convert_with(text, syntax, &mut Inline::into_text)
}

/// Whether the label of a link is part of the sender's prose.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum LinkLabels {
    Prose,
    Literal,
}

/// Converts a sender's text like [`convert`], but replaces literal parts and mentions in angle brackets with a
/// placeholder. Passes the name in each replaced mention to `on_mention`.
pub(super) fn extract_prose(
    text: &str,
    syntax: Syntax,
    labels: LinkLabels,
    mut on_mention: impl FnMut(&str),
) -> String {
    convert_with(text, syntax, &mut |inline| match inline {
        Inline::Prose(text) => text,
        Inline::Link(text) if labels == LinkLabels::Prose => text,
        Inline::Link(_) | Inline::Literal(_) => OBJECT_REPLACEMENT.to_owned(),
        Inline::Mention { name, .. } => {
            on_mention(&name);
            OBJECT_REPLACEMENT.to_owned()
        }
    })
}

fn convert_with(text: &str, syntax: Syntax, render: &mut RenderInline<'_>) -> String {
    let text = remove_controls(text);
    let mut rest = text.as_str();
    let mut parts = Vec::new();
    while syntax >= Syntax::Mrkdwn
        && let Some((before, after)) = rest.split_once(CODE_FENCE)
        && let Some((mut code, after)) = after.split_once(CODE_FENCE)
    {
        if syntax == Syntax::Markdown
            && let Some((language, lines)) = code.split_once('\n')
            && language.chars().all(char::is_alphanumeric)
        {
            code = lines;
        }
        parts.extend([convert_lines(before, syntax, render), code_block(&decode_entities(code))]);
        rest = after.trim_start_matches(' ');
    }
    parts.push(convert_lines(rest, syntax, render));
    join_non_blank(parts, "\n")
}

/// Removes terminal escape sequences, control characters and bidirectional overrides. Line breaks become LF.
pub(super) fn remove_controls(text: &str) -> String {
    let is_allowed = |c: &char| {
        *c == '\t' || !(c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'))
    };
    let mut output = String::new();
    for line in
        text.replace("\r\n", "\n").split(['\n', '\r', '\x0b', '\x0c', '\u{85}', '\u{2028}', '\u{2029}'])
    {
        output.extend(anstream::adapter::strip_str(line).flat_map(str::chars).filter(is_allowed));
        output.push('\n');
    }
    output.pop();
    output
}

pub(super) fn join_non_blank(parts: impl IntoIterator<Item = String>, separator: &str) -> String {
    parts.into_iter().filter(|part| !part.trim().is_empty()).collect::<Vec<_>>().join(separator)
}

/// Encloses each line in the formatting code `code`, because IRC clients reset the formatting after a line.
pub(super) fn apply_style(text: &str, code: &str) -> String {
    let style =
        |line: &str| if line.trim().is_empty() { line.to_owned() } else { format!("{code}{line}{code}") };
    map_lines(text, style)
}

pub(super) fn map_lines(text: &str, mut map: impl FnMut(&str) -> String) -> String {
    let mut output = String::new();
    for line in text.split('\n') {
        output.push_str(&map(line));
        output.push('\n');
    }
    output.pop();
    output
}

pub(super) fn code_block(code: &str) -> String {
    format!("{CODE_FENCE}\n{}\n{CODE_FENCE}", code.trim_matches('\n'))
}

/// Formats a link as `label (URL)`, so that its target is always visible. `label` must already be converted.
pub(super) fn format_link(label: &str, url: &str) -> String {
    let url = decode_entities(url.trim());
    let encoded = utf8_percent_encode(&url, URL_DELIMITERS);
    if url.is_empty() {
        label.to_owned()
    } else if label.is_empty() || label == url {
        encoded.to_string()
    } else {
        format!("{label} ({encoded})")
    }
}

/// Converts the name in a special mention such as `<!everyone>` to `here` or `channel`.
pub(super) fn broadcast_name(name: &str) -> Option<&'static str> {
    match name {
        "here" => Some("here"),
        "channel" | "everyone" | "group" => Some("channel"),
        _ => None,
    }
}

fn decode_entities(text: &str) -> String {
    ENTITIES.iter().fold(text.to_owned(), |text, (entity, character)| text.replace(entity, character))
}

fn convert_lines(text: &str, syntax: Syntax, render: &mut RenderInline<'_>) -> String {
    let converted = map_lines(text, |line| {
        let line = line.trim_end();
        let heading = line.strip_prefix('#').and_then(|rest| rest.trim_start_matches('#').strip_prefix(' '));
        match heading.filter(|_| syntax == Syntax::Markdown) {
            Some(heading) => apply_style(&convert_line(heading, syntax, render).replace(BOLD, ""), BOLD),
            None => convert_line(line, syntax, render),
        }
    });
    converted.trim_matches('\n').to_owned()
}

fn convert_line(line: &str, syntax: Syntax, render: &mut RenderInline<'_>) -> String {
    let mut output = String::new();
    let mut emphasis = Emphasis::default();
    let mut rest = line;
    while let Some(first) = rest.chars().next() {
        let parsed = match first {
            '&' => parse_escaped_mention(rest).or_else(|| parse_entity(rest)),
            '`' => parse_code(rest),
            'h' => parse_bare_url(rest),
            ':' if is_word_boundary(output.chars().rev(), "(>*_") => parse_emoji(rest),
            '<' if syntax >= Syntax::Links => parse_angle_brackets(rest, syntax),
            '[' if syntax == Syntax::Markdown => parse_markdown_link(rest),
            '*' | '_' if syntax >= Syntax::Mrkdwn => {
                let (marker, after) = split_while(rest, |c| c == first);
                emphasis.push_marker(&mut output, marker, after, syntax);
                rest = after;
                continue;
            }
            _ => None,
        };
        if let Some((inline, after)) = parsed {
            // Without its brackets, a mention or URL would merge with the words around it.
            if matches!(inline, Inline::Mention { .. })
                && output.ends_with(|c: char| c.is_ascii_alphanumeric())
            {
                output.push(' ');
            }
            output.push_str(&render(inline));
            if first == '<' && after.starts_with(|c: char| c.is_alphanumeric() || c == '<') {
                output.push(' ');
            }
            rest = after;
        } else {
            output.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    output
}

/// Positions in the output of the emphasis markers that have not been closed yet.
#[derive(Default)]
struct Emphasis {
    asterisk: Option<usize>,
    double_asterisk: Option<usize>,
    underscore: Option<usize>,
}

impl Emphasis {
    /// Appends a run of asterisks or underscores. If it closes an earlier one, both become formatting codes.
    fn push_marker(&mut self, output: &mut String, marker: &str, after: &str, syntax: Syntax) {
        let (opened_at, code) = match marker {
            "*" if syntax == Syntax::Markdown => (&mut self.asterisk, ITALIC),
            "*" => (&mut self.asterisk, BOLD),
            // Slack has no such marker, but Grafana's default template uses it.
            "**" => (&mut self.double_asterisk, BOLD),
            "_" => (&mut self.underscore, ITALIC),
            _ => return output.push_str(marker),
        };
        if let Some(start) = opened_at.take_if(|_| can_close_emphasis(output, after)) {
            output.replace_range(start..start + marker.len(), code);
            output.push_str(code);
            // Spans cannot overlap, so markers that were opened inside this span stay literal.
            for inner in [&mut self.asterisk, &mut self.double_asterisk, &mut self.underscore] {
                inner.take_if(|position| *position > start);
            }
            return;
        }
        if can_open_emphasis(output, after) {
            *opened_at = Some(output.len());
        } else if marker != "_" {
            // A span may contain the underscores of identifiers, but a stray asterisk makes its end ambiguous.
            *opened_at = None;
        }
        output.push_str(marker);
    }
}

/// Returns whether a marker between `before` and `after` starts a word, and is not part of a glob like `*.log`.
fn can_open_emphasis(before: &str, after: &str) -> bool {
    is_word_boundary(before.chars().rev(), "([>*_")
        && after.starts_with(|c: char| !c.is_whitespace() && !"./,;)]=-".contains(c))
}

/// Returns whether a marker between `before` and `after` ends a word, and is not part of a pattern like `db-*`
/// or `(db.*)`.
fn can_close_emphasis(before: &str, after: &str) -> bool {
    let follows_text = before.ends_with(|c: char| !c.is_whitespace() && !"/([=-".contains(c));
    let ends_regex_group = before.ends_with('.') && after.starts_with(')');
    let ends_word = after.starts_with([':', '<', '`']) || is_word_boundary(after.chars(), ".,:;!?)]*_");
    follows_text && ends_word && !ends_regex_group
}

/// Returns whether only `punctuation` separates a position from whitespace, an emoji or the edge of the line.
/// `neighbors` yields the characters on one side of the position, nearest first.
fn is_word_boundary(neighbors: impl Iterator<Item = char>, punctuation: &str) -> bool {
    let neighbor =
        neighbors.chain([' ']).take(MAX_BOUNDARY_PUNCTUATION + 1).find(|c| !punctuation.contains(*c));
    neighbor.is_some_and(|c| !c.is_alphanumeric() && !c.is_ascii_punctuation())
}

/// The construct at the start of the input, and the input that follows it.
type Parsed<'a> = Option<(Inline, &'a str)>;

fn split_while(text: &str, is_included: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !is_included(c)).unwrap_or(text.len()))
}

fn is_url(text: &str) -> bool {
    let has_scheme =
        |scheme: &str| text.get(..scheme.len()).is_some_and(|start| start.eq_ignore_ascii_case(scheme));
    ["http://", "https://", "mailto:"].into_iter().any(has_scheme)
}

fn parse_entity(text: &str) -> Parsed<'_> {
    ENTITIES.into_iter().find_map(|(entity, character)| {
        Some((Inline::Prose(character.to_owned()), text.strip_prefix(entity)?))
    })
}

/// Parses a mention whose brackets are escaped, as in `&lt;@ann&gt;`. That is how Slack's senders quote a mention.
fn parse_escaped_mention(text: &str) -> Parsed<'_> {
    let rest = text.strip_prefix("&lt;").filter(|rest| rest.starts_with(['@', '!']))?;
    let (contents, after) = split_while(rest, |c| !c.is_whitespace() && !"&<`".contains(c));
    let after = after.strip_prefix("&gt;")?;
    Some((Inline::Literal(format!("<{contents}>")), after))
}

/// Parses code between single or double backticks.
fn parse_code(text: &str) -> Parsed<'_> {
    ["``", "`"].into_iter().find_map(|delimiter| {
        let (code, after) = split_while(text.strip_prefix(delimiter)?, |c| c != '`');
        let after = after.strip_prefix(delimiter)?;
        Some((Inline::Prose(format!("{delimiter}{}{delimiter}", decode_entities(code))), after))
    })
}

fn parse_bare_url(text: &str) -> Parsed<'_> {
    is_url(text).then(|| {
        let (word, _) = split_while(text, |c| !c.is_whitespace() && c != '<');
        let url = word.trim_end_matches(['*', '_', '.', ',', ')']);
        (Inline::Prose(decode_entities(url)), &text[url.len()..])
    })
}

fn parse_emoji(text: &str) -> Parsed<'_> {
    let (name, after) = split_while(&text[1..], |c| c.is_ascii_alphanumeric() || "_+-".contains(c));
    let after =
        after.strip_prefix(':').filter(|after| !after.starts_with(|c: char| c.is_ascii_alphanumeric()))?;
    // The table has GitHub's names, which are shorter than Slack's `large_green_circle` and `robot_face`.
    let github_name = name.trim_start_matches("large_").trim_end_matches("_face");
    let emoji = emojis::get_by_shortcode(name).or_else(|| emojis::get_by_shortcode(github_name))?;
    Some((Inline::Prose(emoji.as_str().to_owned()), after))
}

/// Parses `<URL|label>`, `<@user>`, `<#channel>` and `<!command|label>`.
fn parse_angle_brackets(text: &str, syntax: Syntax) -> Parsed<'_> {
    let (contents, after) = split_at_closing_bracket(&text[1..])?;
    let (target, label) = contents.split_once('|').unwrap_or((contents, ""));
    let label = convert_line(label.trim(), syntax, &mut Inline::into_text);
    let mention =
        |shown: &str, name: &str| Inline::Mention { text: format!("@{shown}"), name: name.to_owned() };
    let inline = match target.split_at_checked(1)? {
        _ if label.is_empty() && target.trim_end().contains(' ') => return None,
        _ if is_url(target) => Inline::Link(format_link(&label, target)),
        ("!", command) => match command.strip_prefix("subteam^") {
            Some(group) if label.is_empty() => mention(group, group),
            Some(_) => Inline::Mention { name: label.trim_start_matches('@').to_owned(), text: label },
            None if command.contains('^') && !label.is_empty() => Inline::Literal(label),
            None => broadcast_name(command.trim()).map(|name| mention(name, name))?,
        },
        (sigil @ ("@" | "#"), id) if !id.is_empty() && !id.contains(' ') => {
            // A sender may know a managed account by its key in the Secret, such as `zoe.mueller`.
            let account = (sigil == "@" && id.contains('.')).then(|| configured_account(id));
            let id = account.as_deref().unwrap_or(id);
            let shown = if label.is_empty() { id } else { label.trim_start_matches(sigil) };
            match sigil {
                "@" => mention(shown, if is_user_name(id) { id } else { shown }),
                _ => Inline::Literal(format!("#{shown}")),
            }
        }
        _ => return None,
    };
    Some((inline, after))
}

/// Returns whether the `id` in `<@id|label>` is a user's name. If it is one of Slack's IDs, such as `U024BE7LH`, only the
/// label can identify a user.
fn is_user_name(id: &str) -> bool {
    let is_slack_id =
        id.starts_with(['U', 'W']) && id.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit());
    is_valid_nick(id, usize::MAX) && !is_slack_id
}

/// Splits the text that follows a `<` at the matching `>`. Alert templates do not escape the labels of links,
/// so a comparison as in `<URL|latency > 3s>` does not end a link that has another closing bracket.
fn split_at_closing_bracket(text: &str) -> Option<(&str, &str)> {
    let mut closing = None;
    for (at, bracket) in text.match_indices(['<', '>']) {
        let (before, after) = (&text[..at], &text[at + 1..]);
        let is_comparison = is_url(text) && before.ends_with(' ') && after.starts_with([' ', '=']);
        if bracket == ">" && (closing.is_none() || !is_comparison) {
            closing = Some((before, after));
        }
        if !is_comparison {
            break;
        }
    }
    closing
}

fn parse_markdown_link(text: &str) -> Parsed<'_> {
    let (label, after) = split_while(&text[1..], |c| c != '[' && c != ']');
    let (url, after) = split_while(after.strip_prefix("](")?, |c| !" [()".contains(c));
    let after = after.strip_prefix(')')?;
    is_url(url).then(|| {
        let label = convert_line(label, Syntax::Markdown, &mut Inline::into_text);
        (Inline::Link(format_link(&label, url)), after)
    })
}
