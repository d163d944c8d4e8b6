//! Sets up and closes the stream of a connection: TLS, and the first and last frames.

use std::{io, time::Duration};

use bytes::BytesMut;
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf},
    time,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::{
    CallError, Tls,
    dial::HandshakeError,
    frame::{self, Frame, FrameKind},
    hello::MAX_HELLO_BYTES,
    net::Stream,
};

/// Timeout for delivering the final `Goodbye` frame when a connection is closed.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(1);
/// Size of the buffer used to discard incoming bytes while a connection is closing.
const DISCARD_BUFFER_BYTES: usize = 16 << 10;
/// First byte that a TLS client sends (RFC 8446 section 5.1). A plaintext connection starts with the high byte of the
/// hello's length, which is zero.
const TLS_HANDSHAKE_RECORD: u8 = 22;

pub(super) async fn connect_tls(stream: Stream, tls: Option<&Tls>) -> Result<Stream, CallError> {
    let Some(tls) = tls else { return Ok(stream) };
    let name = ServerName::try_from(tls.server_name).map_err(|error| {
        CallError::Refused(HandshakeError::InvalidServerName { name: tls.server_name, error }.into())
    })?;
    let secured = TlsConnector::from((tls.client)()).connect(name, stream).await;
    Ok(Box::new(secured.map_err(to_call_error)?))
}

pub(super) async fn accept_tls(mut stream: Stream, tls: Option<&Tls>) -> Result<Stream, CallError> {
    let Some(tls) = tls else { return Ok(stream) };
    if tls.allows_plaintext {
        // All later reads bypass a buffer of one byte.
        let mut peekable = BufReader::with_capacity(1, stream);
        let is_tls = peekable.fill_buf().await.map_err(to_call_error)? == [TLS_HANDSHAKE_RECORD];
        stream = Box::new(peekable);
        if !is_tls {
            return Ok(stream);
        }
    }
    let secured = TlsAcceptor::from((tls.server)()).accept(stream).await;
    Ok(Box::new(secured.map_err(to_call_error)?))
}

/// Reads the peer's first frame. Any bytes that follow the frame are left in `received`.
pub(super) async fn read_first_frame(
    stream: &mut Stream,
    received: &mut BytesMut,
) -> Result<Frame, CallError> {
    loop {
        match frame::decode(received, MAX_HELLO_BYTES) {
            Ok(Some(frame)) => return Ok(frame),
            Ok(None) => {}
            Err(error) => return Err(CallError::Refused(error.into())),
        }
        if stream.read_buf(received).await.map_err(to_call_error)? == 0 {
            return Err(CallError::Unreachable(HandshakeError::ClosedBeforeHello.into()));
        }
    }
}

pub(super) async fn write_frame(stream: &mut Stream, kind: FrameKind, body: &[u8]) -> Result<(), CallError> {
    let mut out = BytesMut::new();
    frame::encode(&mut out, 0, kind, body);
    let written = async {
        stream.write_all(&out).await?;
        stream.flush().await
    };
    written.await.map_err(to_call_error)
}

/// Closes a connection gracefully: writes `unsent` and a `Goodbye` frame with `reason`, then waits for the
/// peer to close.
///
/// Incoming bytes are discarded meanwhile. Closing a socket with unread bytes would reset it and lose the
/// `Goodbye` frame.
pub(super) async fn close_with_reason(
    mut reader: ReadHalf<Stream>,
    mut writer: WriteHalf<Stream>,
    mut unsent: BytesMut,
    reason: &str,
) {
    frame::encode(&mut unsent, 0, FrameKind::Goodbye, reason.as_bytes());
    let writing = async {
        writer.write_all_buf(&mut unsent).await?;
        writer.shutdown().await
    };
    let mut ignored = vec![0; DISCARD_BUFFER_BYTES];
    let reading = async { while let Ok(1..) = reader.read(&mut ignored).await {} };
    // If the goodbye is not delivered, the other side still sees the connection close.
    let _ = time::timeout(GOODBYE_TIMEOUT, async { tokio::join!(writing, reading) }).await;
}

/// Converts an I/O error to a `CallError`. A TLS error, such as an untrusted certificate, becomes `Refused`.
/// All other errors become `Unreachable`.
fn to_call_error(error: io::Error) -> CallError {
    if error.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<rustls::Error>) {
        return CallError::Refused(HandshakeError::Tls { error }.into());
    }
    CallError::Unreachable(error.into())
}
