//! Runs transcripts against the session layer in an in-memory [`room`].

mod client;
pub(crate) mod random;
pub(crate) mod room;
mod server;

use self::server::InProcess;

/// Runs a transcript against a room with `shards` channel shards, which must be 1 or 4.
pub(crate) fn run_script(text: &str, shards: u16) -> Result<(), String> {
    match shards {
        1 => chat_transcripts::run::<InProcess<1>>(text),
        _ => chat_transcripts::run::<InProcess<4>>(text),
    }
}
