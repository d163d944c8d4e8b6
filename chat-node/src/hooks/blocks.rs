//! Converts Slack's Block Kit blocks to text, and collects their addressees. The JSON parser's nesting limit bounds the
//! recursion.

use serde_json::Value;

use super::{
    addressees::{Addressees, Scope},
    markup::{self, BOLD, ITALIC, Syntax, apply_style, format_link, join_non_blank},
    payload::{as_items, as_text, is_enabled},
};

const DIVIDER: &str = "────────";
/// Separator between elements that Slack shows side by side.
const ELEMENT_SEPARATOR: &str = " · ";
/// Maximum nesting level of a list, as in Slack.
const MAX_LIST_INDENT: u64 = 8;

/// Converts blocks, and starts a new line for each.
pub(super) fn render_lines(blocks: &Value, addressees: &mut Addressees) -> String {
    join_non_blank(as_items(blocks).map(|block| render_block(block, addressees)), "\n")
}

/// Converts elements that belong on one line, such as buttons.
pub(super) fn render_row(elements: &Value, addressees: &mut Addressees) -> String {
    join_non_blank(as_items(elements).map(|element| render_block(element, addressees)), ELEMENT_SEPARATOR)
}

/// Converts a block, an element or a text object.
fn render_block(block: &Value, addressees: &mut Addressees) -> String {
    if !block.is_object() {
        return addressees.convert_field(&as_text(block), Syntax::Mrkdwn, Scope::AllWords);
    }
    let plain_text = |value: &Value| markup::convert(&as_text(value), Syntax::Plain);
    let (text, elements) = (&block["text"], &block["elements"]);
    match block["type"].as_str().unwrap_or_default() {
        "plain_text" | "raw_text" => plain_text(text),
        "markdown" => addressees.convert_field(&as_text(text), Syntax::Markdown, scope_of(block)),
        "header" => apply_style(&plain_text(text.get("text").unwrap_or(text)), BOLD),
        "divider" => DIVIDER.to_owned(),
        "context" => {
            // The images in a context block are icons.
            let texts = as_items(elements).filter(|element| element["type"] != "image");
            join_non_blank(texts.map(|element| render_block(element, addressees)), ELEMENT_SEPARATOR)
        }
        "actions" => render_row(elements, addressees),
        "button" => match block["url"].as_str() {
            Some(url) if !url.is_empty() => format_link(&render_label(text), url),
            // Without a URL, a button needs a Slack app to do anything.
            _ => String::new(),
        },
        "image" => {
            let title = render_label(&block["title"]);
            let label = if title.is_empty() { plain_text(&block["alt_text"]) } else { title };
            format_link(&label, &as_text(&block["image_url"]))
        }
        "video" => format_link(&render_label(&block["title"]), &as_text(&block["video_url"])),
        "table" => {
            join_non_blank(as_items(&block["rows"]).map(|row| render_table_row(row, addressees)), "\n")
        }
        "rich_text_section" => render_rich_text(elements, addressees),
        "rich_text_preformatted" => markup::code_block(&render_rich_text(elements, addressees)),
        "rich_text_quote" => {
            markup::map_lines(&render_rich_text(elements, addressees), |line| format!("> {line}"))
        }
        "rich_text_list" => render_list(block, addressees),
        // This covers `section`, `mrkdwn` and `rich_text`, and shows the text of unknown types.
        _ => {
            let parts = [
                if text.is_object() {
                    render_block(text, addressees)
                } else {
                    addressees.convert_field(&as_text(text), Syntax::Mrkdwn, scope_of(block))
                },
                render_lines(&block["fields"], addressees),
                render_lines(elements, addressees),
                render_block(&block["accessory"], addressees),
            ];
            join_non_blank(parts, "\n")
        }
    }
}

/// Returns which mentions count in the string `text` of a block. In other types, such as a legacy menu, that string
/// is a caption.
fn scope_of(block: &Value) -> Scope {
    let is_ordinary_text = matches!(block["type"].as_str(), None | Some("mrkdwn" | "markdown" | "section"));
    if is_ordinary_text && !is_enabled(&block["verbatim"]) { Scope::AllWords } else { Scope::Explicit }
}

/// Converts the label of a link, which addresses nobody.
fn render_label(label: &Value) -> String {
    render_block(label, &mut Addressees::default())
}

fn render_table_row(cells: &Value, addressees: &mut Addressees) -> String {
    as_items(cells).map(|cell| render_block(cell, addressees)).collect::<Vec<_>>().join(" | ")
}

fn render_list(list: &Value, addressees: &mut Addressees) -> String {
    let indent = "  ".repeat(list["indent"].as_u64().unwrap_or(0).min(MAX_LIST_INDENT) as usize);
    let offset = list["offset"].as_u64().unwrap_or(0);
    let items = as_items(&list["elements"]).zip(1..).map(|(item, number)| {
        let text = render_rich_text(&item["elements"], addressees);
        if list["style"] == "ordered" {
            format!("{indent}{}. {text}", offset.saturating_add(number))
        } else {
            format!("{indent}• {text}")
        }
    });
    join_non_blank(items, "\n")
}

/// Converts the inline elements of rich text. Only its mention elements address users.
fn render_rich_text(elements: &Value, addressees: &mut Addressees) -> String {
    let is_word_character = |c: char| c.is_ascii_alphanumeric();
    let mut output = String::new();
    let mut follows_mention = false;
    for element in as_items(elements) {
        let name = mentioned_name(element);
        let text = match &name {
            Some(name) => {
                addressees.add_explicit(name);
                format!("@{name}")
            }
            None => render_rich_text_element(element),
        };
        // Slack draws a box around a mention, which separates it from the words around it.
        let touches_mention = name.is_some() || (follows_mention && text.starts_with(is_word_character));
        if touches_mention && output.ends_with(is_word_character) {
            output.push(' ');
        }
        output.push_str(&apply_element_style(text, element));
        follows_mention = name.is_some();
    }
    output.trim_end().to_owned()
}

/// Returns the name that an inline element of rich text mentions: a user's name, `here` or `channel`.
fn mentioned_name(element: &Value) -> Option<String> {
    let literal = |key: &str| markup::remove_controls(&as_text(&element[key]));
    match element["type"].as_str()? {
        "broadcast" => markup::broadcast_name(&literal("range")).map(str::to_owned),
        "user" => Some(literal("user_id")),
        "usergroup" => Some(literal("usergroup_id")),
        _ => None,
    }
}

/// Converts an inline element of rich text that is not a mention. Its text is literal.
fn render_rich_text_element(element: &Value) -> String {
    let literal = |key: &str| markup::remove_controls(&as_text(&element[key]));
    match element["type"].as_str().unwrap_or_default() {
        "link" => format_link(&literal("text"), &literal("url")),
        "emoji" => markup::convert(&format!(":{}:", literal("name")), Syntax::Plain),
        "channel" => format!("#{}", literal("channel_id")),
        "date" if element["fallback"].is_string() => literal("fallback"),
        "date" => literal("timestamp"),
        "color" => literal("value"),
        _ => literal("text"),
    }
}

fn apply_element_style(mut text: String, element: &Value) -> String {
    for (style, code) in [("code", "`"), ("strike", "~"), ("italic", ITALIC), ("bold", BOLD)] {
        if element["style"][style] == true {
            text = apply_style(&text, code);
        }
    }
    text
}
