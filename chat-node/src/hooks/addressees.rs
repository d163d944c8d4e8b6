//! Collects the addressees of a webhook payload: the users that it mentions, `@here` and `@channel`.
//!
//! Each field is examined on its own, before the fields are joined and truncated. Neither step can therefore add or
//! remove an addressee.

use std::collections::BTreeSet;

use chat_protocol::name::is_valid_nick;
use chat_session::HookAddressees;
use contract::setting_ranges::NICK_LENGTH;

use super::markup::{self, LinkLabels, Syntax};
use crate::push::mentions::{Word, visit_words};

/// Maximum total size of the names in a [`NameSet`]. The limit is twice the size of a message, so only a payload
/// whose text is truncated can reach it.
const MAX_SET_BYTES: usize = 32 * 1024;

/// Which parts of a field address users. Each variant includes the ones before it.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Scope {
    /// Mentions in angle brackets, such as `<@ann>` and `<!channel>`.
    Explicit,
    /// Words with an at sign, such as `@ann` and `@channel`.
    AtSigns,
    /// Everything that is a mention in a user's message, which includes `ann`.
    AllWords,
}

#[derive(Default)]
pub(super) struct Addressees {
    here: bool,
    channel: bool,
    /// The names in explicit mentions. They have their own set, so that no amount of other text displaces them.
    explicit: NameSet,
    with_at_sign: NameSet,
    /// The other words that may be names.
    words: NameSet,
}

impl Addressees {
    /// Adds the addressees of a field, and returns its converted text.
    pub(super) fn convert_field(&mut self, text: &str, syntax: Syntax, scope: Scope) -> String {
        self.add_field(text, syntax, scope);
        markup::convert(text, syntax)
    }

    pub(super) fn add_field(&mut self, text: &str, syntax: Syntax, scope: Scope) {
        let labels = if scope == Scope::AllWords { LinkLabels::Prose } else { LinkLabels::Literal };
        let prose = markup::extract_prose(text, syntax, labels, |name| self.add_explicit(name));
        if scope != Scope::Explicit {
            self.add_prose(&prose, scope);
        }
    }

    /// Adds an explicit mention of a user's name, `here` or `channel`.
    pub(super) fn add_explicit(&mut self, name: &str) {
        let folded = name.to_ascii_lowercase();
        if !is_possible_name(&folded) {
            // A label such as `Ann Lee` addresses whom `@Ann Lee` would address.
            self.add_prose(&format!("@{name}"), Scope::AtSigns);
        } else if !self.add_broadcast(&folded) {
            self.explicit.insert(&folded);
        }
    }

    /// Returns the mentions that `text` lacks, separated by spaces, as far as they fit into `max_bytes`.
    ///
    /// Words without an at sign are omitted. Only the room knows which of them are names, and the text of a retried
    /// request must not depend on the room's state.
    pub(super) fn missing_mentions(&self, text: &str, max_bytes: usize) -> String {
        let shown = Self::of_message(text);
        let broadcasts = [
            (self.channel && !shown.channel).then_some("channel"),
            (self.here && !shown.here).then_some("here"),
        ];
        let shown_names = shown.all_names();
        let names = self.mentioned_names().filter(|name| !shown_names.contains(name));
        let mut line = String::new();
        for name in broadcasts.into_iter().flatten().chain(names) {
            if line.len() + " @".len() + name.len() > max_bytes {
                break;
            }
            line.extend([if line.is_empty() { "@" } else { " @" }, name]);
        }
        line
    }

    /// Returns the addressees for the session layer, or `None` if `text` mentions exactly these addressees.
    pub(super) fn unless_evident_from(&self, text: &str) -> Option<HookAddressees> {
        let shown = Self::of_message(text);
        if (shown.here, shown.channel, shown.all_names()) == (self.here, self.channel, self.all_names()) {
            return None;
        }
        let words = self
            .words
            .iter()
            .filter(|word| !self.explicit.contains(word) && !self.with_at_sign.contains(word));
        Some(HookAddressees {
            here: self.here,
            channel: self.channel,
            names: Vec::from_iter(self.mentioned_names()).join(" "),
            words: Vec::from_iter(words).join(" "),
        })
    }

    /// Returns the addressees that `text` would have if a user had sent it.
    fn of_message(text: &str) -> Self {
        let mut addressees = Self::default();
        addressees.add_prose(text, Scope::AllWords);
        addressees
    }

    fn add_prose(&mut self, prose: &str, scope: Scope) {
        visit_words(prose, |Word { text, has_at_sign }| {
            if has_at_sign && !self.add_broadcast(text) {
                self.with_at_sign.insert(text);
            } else if !has_at_sign && scope == Scope::AllWords {
                self.words.insert(text);
            }
        });
    }

    /// Adds `@here` or `@channel`. Returns `false` if `name` is neither.
    fn add_broadcast(&mut self, name: &str) -> bool {
        match name {
            "here" => self.here = true,
            "channel" => self.channel = true,
            _ => return false,
        }
        // As in a user's message, `@here` also mentions a user whose nick is `here`.
        self.words.insert(name);
        true
    }

    /// Returns the names that were written as mentions, starting with the explicit mentions.
    fn mentioned_names(&self) -> impl Iterator<Item = &str> {
        self.explicit.iter().chain(self.with_at_sign.iter().filter(|name| !self.explicit.contains(name)))
    }

    fn all_names(&self) -> BTreeSet<&str> {
        self.mentioned_names().chain(self.words.iter()).collect()
    }
}

/// A bounded set of case-folded names.
#[derive(Default)]
struct NameSet {
    names: BTreeSet<String>,
    bytes: usize,
}

impl NameSet {
    /// Adds a word, unless it cannot be a name or the set is full.
    fn insert(&mut self, word: &str) {
        if is_possible_name(word) && self.bytes + word.len() <= MAX_SET_BYTES && !self.contains(word) {
            self.bytes += word.len();
            self.names.insert(word.to_owned());
        }
    }

    fn contains(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    fn iter(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }
}

fn is_possible_name(word: &str) -> bool {
    is_valid_nick(word, NICK_LENGTH.max.into())
}
