//! Encodes a published message in the wire format of IRC, Redis or NATS.

use std::io::Write;

use super::{TEXT_BYTES, write_text};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    Irc,
    Redis,
    Nats,
}

impl Dialect {
    pub(super) fn write_message(self, channel: &str, number: u32, out: &mut Vec<u8>) {
        let head = match self {
            Self::Irc => write!(out, "PRIVMSG {channel} :"),
            Self::Redis => {
                write!(out, "*3\r\n$7\r\nPUBLISH\r\n${}\r\n{channel}\r\n${TEXT_BYTES}\r\n", channel.len())
            }
            Self::Nats => write!(out, "PUB {channel} {TEXT_BYTES}\r\n"),
        };
        head.expect("writing to a Vec does not fail");
        write_text(number, out);
        out.extend_from_slice(b"\r\n");
    }
}
