//! Splits a line from the server without allocating.
//!
//! Most lines are names and presence updates that the clients ignore, so only the command is located in advance.

pub(super) struct Line<'a> {
    /// The whole line, without its line ending.
    pub(super) text: &'a str,
    tags: &'a str,
    source: &'a str,
    pub(super) command: &'a str,
    params: &'a str,
}

impl<'a> Line<'a> {
    pub(super) fn parse(text: &'a str) -> Self {
        let (tags, rest) = text.strip_prefix('@').map_or(("", text), split_word);
        let (source, rest) = rest.strip_prefix(':').map_or(("", rest), split_word);
        let (command, params) = split_word(rest);
        Self { text, tags, source, command, params }
    }

    /// Returns the keys and the escaped values of the tags that have a value.
    pub(super) fn tags(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.tags.split(';').filter_map(|tag| tag.split_once('='))
    }

    /// Returns whether the line is in a batch that responds to a request, such as a page of history.
    pub(super) fn is_in_response_batch(&self) -> bool {
        self.tags().any(|(key, value)| key == "batch" && value != "resume")
    }

    pub(super) fn is_from(&self, nick: &str) -> bool {
        self.source.strip_prefix(nick).is_some_and(|rest| rest.starts_with('!'))
    }

    /// Returns the parameter at `index`, or an empty string if there is none.
    pub(super) fn param(&self, index: usize) -> &'a str {
        let mut rest = self.params;
        for _ in 0..index {
            rest = if rest.starts_with(':') { "" } else { split_word(rest).1 };
        }
        rest.strip_prefix(':').unwrap_or_else(|| split_word(rest).0)
    }

    /// Returns whether the line is a `FAIL` or an error numeric.
    pub(super) fn is_rejection(&self) -> bool {
        match self.command {
            "FAIL" | "902" | "904" | "905" => true,
            // This numeric ends the registration on a server without a message of the day.
            "422" => false,
            command => command.starts_with(['4', '5']),
        }
    }
}

fn split_word(text: &str) -> (&str, &str) {
    memchr::memchr(b' ', text.as_bytes()).map_or((text, ""), |at| (&text[..at], &text[at + 1..]))
}
