//! IRC on the wire: parses lines and tags to typed values, and writes typed values as lines.
//!
//! Nothing here does I/O, reads a clock or uses randomness. No input can cause a panic, and the
//! length of a line bounds all allocations (see [`wire_sizes`]).
//!
//! Sources: the Modern IRC Client Protocol (modern.ircdocs.horse), the IRCv3 specifications
//! (ircv3.net), RFC 2812.
//!
//! `framer.rs` finds the ends of lines, `line.rs` and `tags.rs` parse them, and `write.rs` writes them.
//! `name.rs` has the rules for nicks and channel names, `casemap.rs` compares them, and `mask.rs` matches
//! bans. The lists are `capability.rs`, `numeric.rs` and `isupport.rs`.

pub mod capability;
pub mod casemap;
pub mod chathistory;
pub mod framer;
mod glob;
pub mod isupport;
pub mod line;
pub mod list;
pub mod mask;
pub mod mode;
pub mod msgid;
pub mod multiline;
pub mod name;
pub mod numeric;
pub mod search;
pub mod tags;
pub mod time;
pub mod who;
pub mod wire_sizes;
pub mod write;

pub use capability::{Capabilities, Capability};
pub use casemap::Folded;
pub use framer::{Framed, LineFramer};
pub use line::{Line, LineError, Params};
pub use mask::Mask;
pub use msgid::{MsgId, StreamId};
pub use numeric::Numeric;
pub use tags::Tags;
pub use time::UnixMillis;
pub use write::{BodyWriter, LineWriter, Source};
