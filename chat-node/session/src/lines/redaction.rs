//! Formats the notification of a deleted message: REDACT, or a NOTICE for clients without
//! `draft/message-redaction`.

use chat_protocol::Source;

use super::{Head, end};

/// Describes the message that a REDACT deleted.
///
/// The fields are stored, separated by spaces, in the `tags` field of the REDACT message. The author is not
/// included, because their account may be erased later.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Redaction<'a> {
    pub(crate) msgid: &'a str,
    pub(crate) age_seconds: u64,
    /// Whether the message was deleted by its own author.
    pub(crate) is_own: bool,
    pub(crate) is_reaction: bool,
}

impl<'a> Redaction<'a> {
    pub(crate) fn stored(self) -> String {
        format!(
            "{} {} {} {}",
            self.msgid,
            self.age_seconds,
            u8::from(self.is_own),
            u8::from(self.is_reaction)
        )
    }

    pub(super) fn of(stored: &'a str) -> Self {
        let mut fields = stored.split(' ');
        let mut next = || fields.next().unwrap_or_default();
        let (msgid, age_seconds) = (next(), next().parse().unwrap_or(0));
        Self { msgid, age_seconds, is_own: next() == "1", is_reaction: next() == "1" }
    }

    pub(super) fn write(
        self,
        context: Head<'_>,
        (prefix, target): (&str, &str),
        reason: &str,
        out: &mut Vec<u8>,
    ) {
        let (line, source) = (context.begin("", out), Source::User(prefix));
        if context.variant.redaction() {
            let line = line.command(source, "REDACT").param(target).param(self.msgid);
            return end(line, Some(reason).filter(|reason| !reason.is_empty()));
        }
        let whose = if self.is_own { "their own" } else { "another person's" };
        let colon = if reason.is_empty() { "" } else { ": " };
        let text = format!("(deleted {whose} message from {} ago{colon}{reason})", self.age());
        line.command(source, "NOTICE").param(target).trailing(&text);
    }

    fn age(self) -> String {
        let units = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
        match units
            .into_iter()
            .map(|(seconds, unit)| (self.age_seconds / seconds, unit))
            .find(|(count, _)| *count > 0)
        {
            None => "a moment".to_owned(),
            Some((1, unit)) => format!("1 {unit}"),
            Some((count, unit)) => format!("{count} {unit}s"),
        }
    }
}
