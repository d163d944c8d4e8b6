//! A chronological log of what the clients sent and received, and of the results of the checks.

use std::{
    fmt::{Display, Write as _},
    sync::{Arc, Mutex, PoisonError},
    time::SystemTime,
};

use chat_protocol::time::UnixMillis;

use crate::record::SeenMessage;

/// An in-memory log of test activity, with lines of the form `TIME WHO WHAT`.
///
/// Clones append to the same log. The default value discards everything, which suits long runs.
#[derive(Clone, Default)]
pub struct Transcript(Option<Arc<Mutex<String>>>);

impl Transcript {
    pub fn in_memory() -> Self {
        Self(Some(Arc::default()))
    }

    pub fn log(&self, who: &str, what: impl Display) {
        let Some(text) = &self.0 else { return };
        let mut text = text.lock().unwrap_or_else(PoisonError::into_inner);
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let now = UnixMillis(u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
        writeln!(text, "{now} {who} {what}").expect("writing to a String does not fail");
    }

    /// Logs messages that were read from a channel's history, each prefixed with `label`.
    pub fn log_history(&self, label: &str, messages: &[SeenMessage]) {
        for SeenMessage { msgid, sender, text } in messages {
            self.log("check", format_args!("{label}: {msgid} {sender} {text}"));
        }
    }

    pub fn text(&self) -> String {
        let text = self.0.as_ref().map(|text| text.lock().unwrap_or_else(PoisonError::into_inner).clone());
        text.unwrap_or_default()
    }
}
