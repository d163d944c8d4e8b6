//! The positions from which a client resumes its session.

use std::collections::BTreeMap;

use crate::session::push_line;

/// Maximum number of event streams whose last received position is sent in one `RESUME` line.
const MAX_STREAMS_PER_LINE: usize = 6;

/// The sequence number of the last event received from each of the server's event streams. The key is the
/// msgid prefix that identifies the stream.
#[derive(Default)]
pub struct StreamPositions(BTreeMap<String, u64>);

impl StreamPositions {
    /// Updates a position from a `msgid` or `chatroom.dev/seen` message tag. Ignores other tags.
    pub fn record_tag(&mut self, key: &str, value: &str) {
        if matches!(key, "msgid" | "chatroom.dev/seen")
            && let Some((stream, at)) = value.rsplit_once('-')
            && let Ok(at) = at.parse::<u64>()
        {
            match self.0.get_mut(stream) {
                Some(last) => *last = at.max(*last),
                None => drop(self.0.insert(stream.to_owned(), at)),
            }
        }
    }

    /// Appends the `RESUME` lines for `token` and these positions to `out`.
    pub fn write_resume(&self, token: &str, out: &mut String) {
        let seen: Vec<_> = self.0.iter().map(|(stream, at)| format!("{stream}-{at}")).collect();
        let mut parts = seen.chunks(MAX_STREAMS_PER_LINE).map(|seen| seen.join(","));
        push_line(out, format_args!("RESUME {token} {}", parts.next().as_deref().unwrap_or("*")));
        parts.for_each(|more| push_line(out, format_args!("RESUME + {more}")));
    }
}
