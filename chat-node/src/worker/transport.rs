//! Non-blocking transport of bytes to and from a client, with or without TLS.
//!
//! An idle connection over TLS keeps the buffer that rustls reads into, usually 4 KiB.

use std::{
    io::{self, Read, Write},
    net::Shutdown,
};

use chat_state::command::Fingerprint;
use mio::net::TcpStream;
use rustls::{InvalidMessage, ServerConnection};
use sha2::{Digest, Sha256};
use socket2::SockRef;

/// Maximum number of bytes to encrypt at a time: one TLS record. Other output stays in the
/// connection's buffer, where it counts towards the limit.
const MAX_WRITE_BYTES: usize = 16 * 1024;

pub(crate) struct Transport {
    pub(crate) stream: TcpStream,
    tls: Option<Box<ServerConnection>>,
    certificate: Option<Fingerprint>,
}

/// Why nothing more can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransportError {
    /// The client signalled the end of its stream.
    Closed,
    /// The client does not use TLS. From now on the transport does not either.
    NotTls,
    /// The client violated the TLS protocol or rejected the server's parameters. It gets an alert
    /// if possible.
    Tls,
}

impl Transport {
    pub(crate) fn new(stream: TcpStream, tls: Option<Box<ServerConnection>>) -> Self {
        Self { stream, tls, certificate: None }
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// The client's certificate, once the handshake is over.
    pub(crate) fn take_certificate(&mut self) -> Option<Fingerprint> {
        self.certificate.take()
    }

    /// Whether lines can be written: no handshake is in progress.
    pub(crate) fn is_open(&self) -> bool {
        self.tls.as_ref().is_none_or(|tls| !tls.is_handshaking())
    }

    /// Whether the client has yet to begin its TLS handshake.
    pub(crate) fn expects_hello(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.negotiated_cipher_suite().is_none())
    }

    /// Whether TLS itself has output.
    pub(crate) fn wants_write(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }

    /// Reads bytes from the socket, for [`Self::decrypt`].
    pub(crate) fn read(&mut self, wire: &mut [u8]) -> io::Result<usize> {
        self.stream.read(wire)
    }

    /// Decrypts bytes from the socket; only for TLS. Returns 0 once `wire` has been consumed and
    /// yields no more.
    pub(crate) fn decrypt(&mut self, wire: &mut &[u8], plain: &mut [u8]) -> Result<usize, TransportError> {
        let Some(tls) = &mut self.tls else { return Ok(0) };
        loop {
            match tls.reader().read(plain) {
                Ok(0) => return Err(TransportError::Closed),
                Ok(count) => return Ok(count),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return Err(TransportError::Closed),
            }
            if wire.is_empty() {
                return Ok(0);
            }
            if let Err(error) = tls.read_tls(wire) {
                tracing::debug!(%error, "a TLS connection broke");
                return Err(TransportError::Tls);
            }
            let opening = tls.is_handshaking();
            let processed = tls.process_new_packets();
            if opening && !tls.is_handshaking() {
                // The client's last handshake message gets no reply.
                acknowledge_now(&self.stream);
                let shown = tls.peer_certificates().and_then(|chain| chain.first());
                self.certificate = shown.map(|certificate| Fingerprint(Sha256::digest(certificate).into()));
            }
            if let Err(error) = processed {
                tracing::debug!(%error, "a TLS connection broke");
                let no_tls = error == rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)
                    && tls.is_handshaking();
                if no_tls {
                    self.tls = None;
                }
                return Err(if no_tls { TransportError::NotTls } else { TransportError::Tls });
            }
        }
    }

    /// Accepts some of the bytes and returns their number. Encrypted bytes count as accepted, but
    /// are only sent by the next call of this method or [`Self::flush`].
    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        match &mut self.tls {
            None => self.stream.write(bytes),
            Some(tls) => tls.writer().write(&bytes[..bytes.len().min(MAX_WRITE_BYTES)]),
        }
    }

    /// Writes the encrypted bytes.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        let Some(tls) = &mut self.tls else { return Ok(()) };
        while tls.wants_write() {
            if tls.write_tls(&mut self.stream)? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    /// Signals the end of the stream to the client.
    pub(crate) fn shut(&mut self) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
        }
        self.flush()?;
        self.stream.shutdown(Shutdown::Write)
    }
}

/// Acknowledges received data immediately. Many clients only send a line once their previous bytes
/// have been acknowledged (Nagle's algorithm). The kernel would delay that by 40 ms.
pub(super) fn acknowledge_now(stream: &TcpStream) {
    // If this fails, the line arrives a little later.
    let _ = SockRef::from(stream).set_tcp_quickack(true);
}
