//! An optional TLS or WebSocket layer between a connection's buffers and its socket.

use std::io::{self, Read, Write};

use rustls::ClientConnection;

const FINAL_BINARY_FRAME: u8 = 0x82;
pub(crate) const CONTROL_FRAME_BIT: u8 = 0x08;
const MASK_BIT: u8 = 0x80;

pub(crate) enum Layer {
    Tls(Box<ClientConnection>),
    /// Minimal WebSocket framing. `tungstenite` is not used because it would spend more time per frame than
    /// the servers under test.
    WebSocket {
        payload: Framing,
        /// The received bytes of a frame that is not complete yet.
        partial_frame: Vec<u8>,
    },
}

/// How application data is divided into WebSocket frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    /// Each frame contains one line, without the line terminator.
    Line,
    /// Each frame contains an arbitrary part of the byte stream.
    Stream,
}

impl Layer {
    /// Encodes application data for sending, as TLS records or WebSocket frames, and appends it to `wire`.
    pub(super) fn encode(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> io::Result<()> {
        match self {
            Self::Tls(tls) => {
                tls.writer().write_all(plain)?;
                while tls.wants_write() {
                    tls.write_tls(wire)?;
                }
            }
            Self::WebSocket { payload: Framing::Line, .. } => {
                let lines = str::from_utf8(plain).map_err(io::Error::other)?.lines();
                lines.for_each(|line| write_frame(line.as_bytes(), wire));
            }
            Self::WebSocket { payload: Framing::Stream, .. } => {
                plain.chunks(u16::MAX.into()).for_each(|chunk| write_frame(chunk, wire));
            }
        }
        Ok(())
    }

    /// Decodes the TLS records or WebSocket frames in `wire`, and appends the application data to `plain`.
    pub(super) fn decode(&mut self, mut wire: &[u8], plain: &mut Vec<u8>) -> io::Result<()> {
        match self {
            Self::Tls(tls) => {
                while !wire.is_empty() && tls.read_tls(&mut wire)? > 0 {
                    let state = tls.process_new_packets().map_err(io::Error::other)?;
                    let start = plain.len();
                    plain.resize(start + state.plaintext_bytes_to_read(), 0);
                    tls.reader().read_exact(&mut plain[start..])?;
                }
            }
            Self::WebSocket { payload, partial_frame } => {
                partial_frame.extend_from_slice(wire);
                let mut rest = &partial_frame[..];
                while let Some((bytes, after)) = split_frame(rest) {
                    if rest[0] & CONTROL_FRAME_BIT == 0 {
                        plain.extend_from_slice(bytes);
                        plain.extend((*payload == Framing::Line).then_some(b'\n'));
                    }
                    rest = after;
                }
                partial_frame.drain(..partial_frame.len() - rest.len());
            }
        }
        Ok(())
    }
}

/// Appends a masked WebSocket frame to `wire`.
pub(crate) fn write_frame(payload: &[u8], wire: &mut Vec<u8>) {
    match u16::try_from(payload.len()).expect("lines and chunks are short").to_be_bytes() {
        [0, length @ ..126] => wire.extend([FINAL_BINARY_FRAME, MASK_BIT | length]),
        [high, low] => wire.extend([FINAL_BINARY_FRAME, MASK_BIT | 126, high, low]),
    }
    // An all-zero mask leaves the payload unchanged, and costs the server as much to apply as any other mask.
    wire.extend([0; 4]);
    wire.extend_from_slice(payload);
}

/// Splits the first unmasked WebSocket frame off `bytes`. Returns its payload and the remaining bytes, or
/// `None` if the frame is incomplete.
pub(crate) fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let ([_, length], rest) = bytes.split_first_chunk()?;
    let (length, rest) = match length {
        126 => rest.split_at_checked(2)?,
        127 => rest.split_at_checked(8)?,
        _ => (&bytes[1..2], rest),
    };
    rest.split_at_checked(length.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
}
