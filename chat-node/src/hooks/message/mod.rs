//! Converts a payload in Slack's format to one chat message: its text, and whom it addresses.
//!
//! The fields `channel` and `username` are never read: the hook's declaration decides both.

#[cfg(test)]
mod addressee_tests;
#[cfg(test)]
mod tests;

use chat_protocol::multiline;
use chat_session::HookAddressees;
use serde_json::Value;

use super::{
    addressees::{Addressees, Scope},
    blocks,
    markup::{self, BOLD, CODE_FENCE, ITALIC, Syntax, apply_style, format_link, join_non_blank},
    payload::{as_items, as_text, is_enabled},
};

/// Size above which a text is truncated. The rest of a multiline message is reserved for the truncation notice
/// and the appended mentions.
const MAX_TEXT_BYTES: usize = multiline::MAX_BYTES - 384;
/// Maximum size of the line with the mentions that the text would otherwise lack.
const MAX_APPENDED_MENTION_BYTES: usize = 300;
/// Maximum number of bytes by which the truncation point moves back to avoid splitting a word.
const MAX_SPLIT_WORD_BYTES: usize = 256;
/// Number of lines above which a text is truncated. The remaining lines of a multiline message are reserved for
/// the truncation notice, and for long lines, which are sent as several IRC lines.
const MAX_TEXT_LINES: usize = multiline::MAX_LINES - 50;

const RED_STATUS: &str = "🔴";
const YELLOW_STATUS: &str = "🟡";
/// A check mark instead of a circle, so that firing and resolved alerts differ in more than their colour.
const GREEN_STATUS: &str = "✅";
const BLUE_STATUS: &str = "🔵";
/// Minimum difference between the RGB components of a colour that does not count as grey.
const MIN_CHROMA: i32 = 40;

/// The message for a payload.
#[derive(Debug)]
pub(crate) struct RenderedMessage {
    pub(crate) text: String,
    /// Whom the sender addressed, or `None` if `text` mentions exactly those users.
    pub(crate) addressees: Option<HookAddressees>,
}

/// The settings of a payload that apply to its attachments.
#[derive(Clone, Copy)]
struct Options {
    /// The markup of ordinary text.
    syntax: Syntax,
    /// Which mentions count in titles, footers and other captions.
    caption_scope: Scope,
}

/// Returns the message, or `None` if the payload contains no text.
pub(crate) fn render(payload: &Value) -> Option<RenderedMessage> {
    let links_names = is_enabled(&payload["link_names"]) || payload["parse"] == "full";
    let options = Options {
        syntax: if payload["mrkdwn"] == false { Syntax::Links } else { Syntax::Mrkdwn },
        caption_scope: if links_names { Scope::AtSigns } else { Scope::Explicit },
    };
    let mut addressees = Addressees::default();
    let mut parts = vec![render_body(payload, options, &mut addressees)];
    for attachment in as_items(&payload["attachments"]) {
        parts.push(render_attachment(attachment, options, &mut addressees));
    }
    let text = join_non_blank(parts, "\n");
    if text.is_empty() {
        return None;
    }
    let text = truncate(text.trim_start_matches('\n'));
    // Readers should see why they were notified, and IRC clients find mentions only in the text.
    let missing_mentions = addressees.missing_mentions(&text, MAX_APPENDED_MENTION_BYTES);
    let text = join_non_blank([text, missing_mentions], "\n");
    Some(RenderedMessage { addressees: addressees.unless_evident_from(&text), text })
}

/// Converts `blocks` and `text`. As in Slack, `text` is only a fallback if there are blocks.
fn render_body(payload: &Value, options: Options, addressees: &mut Addressees) -> String {
    let blocks = blocks::render_lines(&payload["blocks"], addressees);
    let text = as_text(&payload["text"]);
    if blocks.contains(char::is_alphanumeric) {
        // A fallback often repeats the literal text of the blocks.
        addressees.add_field(&text, options.syntax, Scope::Explicit);
        return blocks;
    }
    join_non_blank([addressees.convert_field(&text, options.syntax, Scope::AllWords), blocks], "\n")
}

fn render_attachment(attachment: &Value, options: Options, addressees: &mut Addressees) -> String {
    if attachment.is_string() {
        return render_text(attachment, options, addressees);
    }
    let link = |label: &str, key: &str| format_link(label, &as_text(&attachment[key]));

    let pretext = render_text(&attachment["pretext"], options, addressees);
    let title = apply_style(&render_caption(&attachment["title"], options, addressees), BOLD);
    let mut content = vec![
        render_text(&attachment["text"], options, addressees),
        blocks::render_lines(&attachment["blocks"], addressees),
    ];
    for field in as_items(&attachment["fields"]) {
        content.push(render_field(field, options, addressees));
    }
    let mut content = join_non_blank(content, "\n");
    if title.is_empty() && content.is_empty() {
        content = render_caption(&attachment["fallback"], options, addressees);
    }
    let parts = [
        link(&title, "title_link"),
        link(&render_caption(&attachment["author_name"], options, addressees), "author_link"),
        content,
        link("", "image_url"),
        blocks::render_row(&attachment["actions"], addressees),
        render_caption(&attachment["footer"], options, addressees),
    ];
    let mut body = join_non_blank(parts, "\n");
    if let Some(status) = status_emoji(&as_text(&attachment["color"]))
        && !body.is_empty()
        && !body.trim_start_matches(BOLD).starts_with(status)
    {
        body = prepend_label(status, body);
    }
    join_non_blank([pretext, body], "\n")
}

fn render_field(field: &Value, options: Options, addressees: &mut Addressees) -> String {
    if field.is_string() {
        return render_text(field, options, addressees);
    }
    let title = render_caption(&field["title"], options, addressees);
    let value = match &field["value"] {
        value @ (Value::Array(_) | Value::Object(_)) => markup::remove_controls(&value.to_string()),
        value => render_text(value, options, addressees),
    };
    if title.is_empty() {
        return value;
    }
    prepend_label(&apply_style(&format!("{}:", title.trim_end_matches(':')), BOLD), value)
}

/// Converts ordinary text of an attachment, whose mentions work as in a user's message.
fn render_text(text: &Value, options: Options, addressees: &mut Addressees) -> String {
    addressees.convert_field(&as_text(text), options.syntax, Scope::AllWords)
}

/// Converts a part of an attachment that Slack does not format, such as its title.
fn render_caption(text: &Value, options: Options, addressees: &mut Addressees) -> String {
    addressees.convert_field(&as_text(text), Syntax::Links, options.caption_scope)
}

/// Puts `label` before `text`, on the same line unless `text` starts with a code block.
fn prepend_label(label: &str, text: String) -> String {
    let separator = if text.starts_with(CODE_FENCE) { "\n" } else { " " };
    join_non_blank([label.to_owned(), text], separator)
}

/// Returns the emoji that stands for an attachment's colour bar.
fn status_emoji(color: &str) -> Option<&'static str> {
    Some(match color.trim().to_ascii_lowercase().as_str() {
        "danger" | "red" => RED_STATUS,
        "warning" | "yellow" | "orange" => YELLOW_STATUS,
        "good" | "green" => GREEN_STATUS,
        hex => match hue_degrees(hex.trim_start_matches('#'))? {
            20..70 => YELLOW_STATUS,
            70..170 => GREEN_STATUS,
            170..320 => BLUE_STATUS,
            _ => RED_STATUS,
        },
    })
}

/// Returns the HSV hue of a colour of the form `RGB` or `RRGGBB`, or `None` if the colour is grey or invalid.
fn hue_degrees(hex: &str) -> Option<i32> {
    let digits: Vec<i32> =
        hex.chars().map(|digit| Some(digit.to_digit(16)? as i32)).collect::<Option<_>>()?;
    let [red, green, blue] = match digits.len() {
        3 => [0, 1, 2].map(|at| digits[at] * 0x11),
        6 => [0, 2, 4].map(|at| digits[at] * 0x10 + digits[at + 1]),
        _ => return None,
    };
    let max = red.max(green).max(blue);
    let chroma = max - red.min(green).min(blue);
    let (primary_hue, difference) = if max == red {
        (0, green - blue)
    } else if max == green {
        (120, blue - red)
    } else {
        (240, red - green)
    };
    (chroma >= MIN_CHROMA).then(|| (primary_hue + 60 * difference / chroma).rem_euclid(360))
}

/// Shortens a text that does not fit into one message, and appends a notice of how much is missing.
fn truncate(text: &str) -> String {
    let (kept, omitted) = text.split_at(truncation_point(text));
    let mut output = kept.to_owned();
    if omitted.is_empty() {
        return output;
    }
    let is_in_code_block = kept.lines().filter(|line| line.starts_with(CODE_FENCE)).count() % 2 == 1;
    let last_line = kept.rsplit('\n').next().unwrap_or_default();
    let is_in_inline_code = !is_in_code_block
        && last_line.matches('`').count() % 2 == 1
        && omitted.lines().next().is_some_and(|rest_of_line| rest_of_line.contains('`'));
    if is_in_inline_code {
        output.push('`');
    }
    for code in [BOLD, ITALIC] {
        if kept.matches(code).count() % 2 == 1 {
            output.push_str(code);
        }
    }
    if is_in_code_block {
        output = format!("{output}\n{CODE_FENCE}");
    }
    format!("{output}\n[… truncated: {} more characters]", omitted.chars().count())
}

/// Returns the length of the part of `text` that fits into one message. The part ends between words if possible,
/// because the start of a word can be another user's name.
fn truncation_point(text: &str) -> usize {
    let end_of_lines = text.match_indices('\n').nth(MAX_TEXT_LINES - 1).map_or(text.len(), |(at, _)| at);
    let end = text.floor_char_boundary(end_of_lines.min(MAX_TEXT_BYTES));
    let splits_word = text[end..].starts_with(|c: char| !c.is_whitespace());
    let word_start = text[..end].rfind(char::is_whitespace);
    word_start.filter(|start| splits_word && end - start <= MAX_SPLIT_WORD_BYTES).unwrap_or(end)
}
