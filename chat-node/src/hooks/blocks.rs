//! Converts Slack's Block Kit blocks to text. The JSON parser's nesting limit bounds the recursion.

use serde_json::Value;

use super::{
    markup::{self, BOLD, ITALIC, Syntax, apply_style, format_link, join_non_blank},
    payload::{as_items, as_text},
};

const DIVIDER: &str = "────────";
/// Separator between elements that Slack shows side by side.
const ELEMENT_SEPARATOR: &str = " · ";
/// Maximum nesting level of a list, as in Slack.
const MAX_LIST_INDENT: u64 = 8;

/// Converts blocks, and starts a new line for each.
pub(super) fn render_lines(blocks: &Value) -> String {
    join_non_blank(as_items(blocks).map(render_block), "\n")
}

/// Converts elements that belong on one line, such as buttons.
pub(super) fn render_row(elements: &Value) -> String {
    join_non_blank(as_items(elements).map(render_block), ELEMENT_SEPARATOR)
}

/// Converts a block, an element or a text object.
fn render_block(block: &Value) -> String {
    if !block.is_object() {
        return markup::convert(&as_text(block), Syntax::Mrkdwn);
    }
    let convert = |key: &str, syntax| markup::convert(&as_text(&block[key]), syntax);
    let elements = &block["elements"];
    match block["type"].as_str().unwrap_or_default() {
        "plain_text" | "raw_text" => convert("text", Syntax::Plain),
        "markdown" => convert("text", Syntax::Markdown),
        "header" => {
            let text = block["text"].get("text").unwrap_or(&block["text"]);
            apply_style(&markup::convert(&as_text(text), Syntax::Plain), BOLD)
        }
        "divider" => DIVIDER.to_owned(),
        "context" => {
            // The images in a context block are icons.
            let texts = as_items(elements).filter(|element| element["type"] != "image");
            join_non_blank(texts.map(render_block), ELEMENT_SEPARATOR)
        }
        "actions" => render_row(elements),
        "button" => match block["url"].as_str() {
            Some(url) if !url.is_empty() => format_link(&render_block(&block["text"]), url),
            // Without a URL, a button needs a Slack app to do anything.
            _ => String::new(),
        },
        "image" => {
            let title = render_block(&block["title"]);
            let label = if title.is_empty() { convert("alt_text", Syntax::Plain) } else { title };
            format_link(&label, &as_text(&block["image_url"]))
        }
        "video" => format_link(&render_block(&block["title"]), &as_text(&block["video_url"])),
        "table" => join_non_blank(as_items(&block["rows"]).map(render_table_row), "\n"),
        "rich_text_section" => render_rich_text(elements),
        "rich_text_preformatted" => markup::code_block(&render_rich_text(elements)),
        "rich_text_quote" => markup::map_lines(&render_rich_text(elements), |line| format!("> {line}")),
        "rich_text_list" => render_list(block),
        // This covers `section`, `mrkdwn` and `rich_text`, and shows the text of unknown types.
        _ => {
            let parts = [
                render_block(&block["text"]),
                render_lines(&block["fields"]),
                render_lines(elements),
                render_block(&block["accessory"]),
            ];
            join_non_blank(parts, "\n")
        }
    }
}

fn render_table_row(cells: &Value) -> String {
    as_items(cells).map(render_block).collect::<Vec<_>>().join(" | ")
}

fn render_list(list: &Value) -> String {
    let indent = "  ".repeat(list["indent"].as_u64().unwrap_or(0).min(MAX_LIST_INDENT) as usize);
    let offset = list["offset"].as_u64().unwrap_or(0);
    let items = as_items(&list["elements"]).zip(1..).map(|(item, number)| {
        let text = render_rich_text(&item["elements"]);
        if list["style"] == "ordered" {
            format!("{indent}{}. {text}", offset.saturating_add(number))
        } else {
            format!("{indent}• {text}")
        }
    });
    join_non_blank(items, "\n")
}

fn render_rich_text(elements: &Value) -> String {
    as_items(elements).map(render_rich_text_element).collect::<String>().trim_end().to_owned()
}

/// Converts an inline element of rich text. Its text is literal, and its style is a separate field.
fn render_rich_text_element(element: &Value) -> String {
    let literal = |key: &str| markup::remove_controls(&as_text(&element[key]));
    let mut text = match element["type"].as_str().unwrap_or_default() {
        "link" => format_link(&literal("text"), &literal("url")),
        "emoji" => markup::convert(&format!(":{}:", literal("name")), Syntax::Plain),
        "broadcast" => markup::broadcast_mention(&literal("range")).unwrap_or_default().to_owned(),
        "user" => format!("@{}", literal("user_id")),
        "usergroup" => format!("@{}", literal("usergroup_id")),
        "channel" => format!("#{}", literal("channel_id")),
        "date" if element["fallback"].is_string() => literal("fallback"),
        "date" => literal("timestamp"),
        "color" => literal("value"),
        _ => literal("text"),
    };
    for (style, code) in [("code", "`"), ("strike", "~"), ("italic", ITALIC), ("bold", BOLD)] {
        if element["style"][style] == true {
            text = apply_style(&text, code);
        }
    }
    text
}
