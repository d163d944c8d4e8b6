//! Tests of whom a payload addresses: examples, and random payloads that are compared with a reference model.

use std::collections::BTreeSet;

use proptest::{prelude::*, sample::select};
use serde_json::json;

use super::*;
use crate::push::mentions::Mentions;

/// The users of the room. `anna` starts with another user's name, and `more` is a word of the truncation notice.
const USERS: [&str; 4] = ["ann", "anna", "bob", "more"];

/// A set of users, `@here` and `@channel`.
type Audience = BTreeSet<&'static str>;

fn audience(here: bool, channel: bool, has_name: impl Fn(&str) -> bool) -> Audience {
    let broadcasts = [here.then_some("@here"), channel.then_some("@channel")];
    USERS.into_iter().filter(|user| has_name(user)).chain(broadcasts.into_iter().flatten()).collect()
}

/// Returns whom a client notifies that reads only the text.
fn mentioned_in(text: &str) -> Audience {
    let mentions = Mentions::find(text);
    audience(mentions.here, mentions.channel, |user| mentions.has_name(user))
}

fn notified_by(message: &RenderedMessage) -> Audience {
    let Some(HookAddressees { here, channel, names, words }) = &message.addressees else {
        return mentioned_in(&message.text);
    };
    audience(*here, *channel, |user| names.split(' ').chain(words.split(' ')).any(|name| name == user))
}

#[track_caller]
fn assert_notifies(payload: &Value, expected: &[&'static str]) {
    let message = render(payload).expect("a text");
    assert_eq!(notified_by(&message), expected.iter().copied().collect(), "{payload}");
}

fn section(text: &Value) -> Value {
    json!({"type": "section", "text": text})
}

#[test]
fn ordinary_text_needs_no_list_of_addressees() {
    for text in [
        "ann: *disk* full @here",
        "<!channel> <@bob> `anna` https://a.test/more",
        "[cc @ann]",
        "<https://a.test|ask @ann>",
    ] {
        assert!(render(&json!({"text": text})).expect("a text").addressees.is_none(), "{text}");
    }
}

#[test]
fn options_do_not_disable_the_mentions_in_ordinary_text() {
    let payload = json!({
        "text": "ann", "mrkdwn": false, "parse": "none", "link_names": false,
        "attachments": [{"text": "@channel", "mrkdwn_in": []}],
    });
    assert_notifies(&payload, &["ann", "@channel"]);
}

#[test]
fn a_mention_with_a_label_addresses_one_user() {
    for (text, expected) in [
        ("<@ann|bob>", "ann"),
        ("<@U024BE7LH|bob>", "bob"),
        ("<@U1|Ann Bob>", "ann"),
        ("<!subteam^S1|@bob>", "bob"),
        ("<!here|bob>", "@here"),
    ] {
        assert_notifies(&json!({"text": text}), &[expected]);
    }
}

#[test]
fn a_mention_of_a_name_with_dots_addresses_its_account() {
    assert_eq!(render(&json!({"text": "<@zoe.mueller> disk"})).expect("a text").text, "@zoe-mueller disk");
    let labelled = render(&json!({"text": "<@ann.lee|bob>"})).expect("a text");
    assert_eq!(labelled.addressees.expect("the label is no addressee").names, "ann-lee");
}

#[test]
fn a_mention_that_the_text_would_lack_is_appended() {
    let shown = |payload: Value| render(&payload).expect("a text").text;
    let truncated = shown(json!({"text": format!("{}<!channel> @bob ann", "log\n".repeat(200))}));
    assert!(truncated.ends_with(" more characters]\n@channel @bob"), "{truncated}");
    assert_eq!(shown(json!({"text": "<@ann>.txt"})), "@ann.txt\n@ann");
    assert_eq!(shown(json!({"text": "<!here> a", "blocks": [section(&json!("b"))]})), "b\n@here");
}

#[test]
fn a_flood_of_words_displaces_no_explicit_mention() {
    let flood: String = (0..20_000).map(|number| format!("w{number} @a{number} ")).collect();
    let message = render(&json!({"text": format!("ann {flood} <@bob> @channel")})).expect("a text");
    assert_eq!(notified_by(&message), ["ann", "bob", "@channel"].into());
    assert!(message.text.len() <= multiline::MAX_BYTES && message.text.contains("\n@channel @bob @a"));
}

#[test]
fn truncation_at_any_position_keeps_the_addressees() {
    let ending = " @anna @channels `a bob` ann.txt &lt;@bob&gt; end";
    for kept_bytes in 0..ending.len() {
        let text = "-".repeat(MAX_TEXT_BYTES - kept_bytes) + ending;
        assert_notifies(&json!({"text": text}), &["anna"]);
    }
}

/// How a sender has written a name.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Spelling {
    /// In code, in a URL or escaped.
    Quoted,
    LinkLabel,
    Bare,
    AtSign,
    Explicit,
}

/// A word of a text, and the addressee whose name it contains.
#[derive(Clone, Debug)]
struct Token {
    text: String,
    addressee: &'static str,
    spelling: Spelling,
}

fn token() -> impl Strategy<Value = Token> {
    let addressees = vec!["ann", "anna", "bob", "@here", "@channel"];
    (select(addressees), 0..14).prop_map(|(addressee, form)| {
        let name = addressee.trim_start_matches('@');
        let is_user = name == addressee;
        let command = format!("{}{name}", if is_user { '@' } else { '!' });
        let (text, spelling) = match form {
            0 => (format!("<{command}>"), Spelling::Explicit),
            1 => (format!("x<{command}>.txt"), Spelling::Explicit),
            2 => (format!("*<{command}>*"), Spelling::Explicit),
            3 => (format!("@{name}"), Spelling::AtSign),
            4 => (format!("_@{name}_"), Spelling::AtSign),
            5 => (format!("\x1b[31m@{name}\x1b[0m,"), Spelling::AtSign),
            6 if is_user => (format!("{name}:"), Spelling::Bare),
            7 if is_user => (format!("&lt;{name}&gt;"), Spelling::Bare),
            8 => (format!("`@{name} <{command}>`"), Spelling::Quoted),
            9 => (format!("\n```\n@{name}\n```\n"), Spelling::Quoted),
            10 => (format!("<https://a.test|ask @{name}>"), Spelling::LinkLabel),
            11 => (format!("&lt;{command}&gt;"), Spelling::Quoted),
            12 => (format!("<!date^1^{{date}}|@{name}>"), Spelling::Quoted),
            _ => (format!("https://a.test/@{name}"), Spelling::Quoted),
        };
        Token { text, addressee, spelling }
    })
}

/// A place for text in a payload.
#[derive(Clone, Copy, Debug)]
enum Place {
    /// A key of an attachment, whose text is ordinary.
    Text(&'static str),
    /// A key of an attachment, whose text is a caption.
    Caption(&'static str),
    FieldTitle,
    FieldValue,
    FieldList,
    /// A text object of this type, in a section.
    Formatted(&'static str),
    Verbatim,
    PlainText,
    Header,
    Button,
    Image,
    TableCell,
    /// A container of rich text, which also has a mention element for each explicit token.
    RichText(&'static str),
}

impl Place {
    const ALL: [Self; 20] = [
        Self::Text("text"),
        Self::Text("pretext"),
        Self::Caption("title"),
        Self::Caption("author_name"),
        Self::Caption("footer"),
        Self::Caption("fallback"),
        Self::FieldTitle,
        Self::FieldValue,
        Self::FieldList,
        Self::Formatted("mrkdwn"),
        Self::Formatted("markdown"),
        Self::Verbatim,
        Self::PlainText,
        Self::Header,
        Self::Button,
        Self::Image,
        Self::TableCell,
        Self::RichText("rich_text_section"),
        Self::RichText("rich_text_quote"),
        Self::RichText("rich_text_preformatted"),
    ];

    /// The reference model: returns whether a name with this spelling addresses its user in this place.
    fn addresses(self, spelling: Spelling, links_names: bool) -> bool {
        match self {
            Self::Text(_) | Self::FieldValue | Self::Formatted(_) => spelling >= Spelling::LinkLabel,
            Self::Caption(_) | Self::FieldTitle if links_names => spelling >= Spelling::AtSign,
            Self::Caption(_) | Self::FieldTitle | Self::Verbatim | Self::RichText(_) => {
                spelling == Spelling::Explicit
            }
            Self::FieldList
            | Self::PlainText
            | Self::Header
            | Self::Button
            | Self::Image
            | Self::TableCell => false,
        }
    }
}

/// A text in its place. The tokens follow `filler`, and `ending` may leave markup open for the next field.
#[derive(Clone, Debug)]
struct Field {
    place: Place,
    filler: (&'static str, usize),
    tokens: Vec<Token>,
    ending: &'static str,
}

impl Field {
    fn to_attachment(&self) -> Value {
        let words = Vec::from_iter(self.tokens.iter().map(|token| token.text.as_str())).join(" ");
        let text = format!("{} {words} {}", self.filler.0.repeat(self.filler.1), self.ending);
        let object = |kind: &str| json!({"type": kind, "text": text});
        let block = match self.place {
            Place::Text(key) | Place::Caption(key) => return json!({key: text, "color": "danger"}),
            Place::FieldTitle => return json!({"fields": [{"title": text, "value": "x"}]}),
            Place::FieldValue => return json!({"fields": [{"title": "x", "value": text}]}),
            Place::FieldList => return json!({"fields": [{"value": [text]}]}),
            Place::Formatted(kind) => section(&object(kind)),
            Place::Verbatim => section(&json!({"type": "mrkdwn", "text": text, "verbatim": true})),
            Place::PlainText => json!({"type": "context", "elements": [object("plain_text")]}),
            Place::Header => json!({"type": "header", "text": object("plain_text")}),
            Place::Button => json!({"type": "button", "text": text, "url": "https://a.test"}),
            Place::Image => json!({"type": "image", "alt_text": text, "image_url": "https://a.test"}),
            Place::TableCell => json!({"type": "table", "rows": [[object("raw_text")]]}),
            Place::RichText(kind) => {
                let explicit = self.tokens.iter().filter(|token| token.spelling == Spelling::Explicit);
                let mentions = explicit.map(|token| match token.addressee.strip_prefix('@') {
                    Some(range) => json!({"type": "broadcast", "range": range}),
                    None => json!({"type": "user", "user_id": token.addressee}),
                });
                let elements = Vec::from_iter(mentions.chain([object("text")]));
                json!({"type": "rich_text", "elements": [{"type": kind, "elements": elements}]})
            }
        };
        json!({"blocks": [block]})
    }
}

fn field() -> impl Strategy<Value = Field> {
    let filler = prop_oneof![
        8 => Just(("x", 1)),
        1 => (MAX_TEXT_LINES - 10..MAX_TEXT_LINES + 2).prop_map(|count| ("x\n", count)),
        1 => (MAX_TEXT_BYTES - 100..MAX_TEXT_BYTES).prop_map(|count| ("x", count)),
    ];
    let ending = select(vec!["", "`", "\n```", "*", "_x", "<", "https://a.test/"]);
    (select(Place::ALL.to_vec()), filler, prop::collection::vec(token(), 0..4), ending)
        .prop_map(|(place, filler, tokens, ending)| Field { place, filler, tokens, ending })
}

proptest! {
    #[test]
    fn a_payload_notifies_exactly_those_whom_it_addresses(
        fields in prop::collection::vec(field(), 1..5),
        links_names: bool,
        has_mrkdwn: bool,
    ) {
        let attachments = Vec::from_iter(fields.iter().map(Field::to_attachment));
        let payload = json!({"attachments": attachments, "link_names": links_names, "mrkdwn": has_mrkdwn});
        let message = render(&payload).expect("a text");

        let mut addressed = Audience::new();
        let shown = mentioned_in(&message.text);
        for field in &fields {
            for token in field.tokens.iter().filter(|token| field.place.addresses(token.spelling, links_names)) {
                addressed.insert(token.addressee);
                let is_visible = token.spelling == Spelling::Bare || shown.contains(token.addressee);
                prop_assert!(is_visible, "{token:?} is missing from the text");
            }
        }
        prop_assert_eq!(notified_by(&message), addressed);
        prop_assert!(message.text.len() <= multiline::MAX_BYTES);
    }
}
