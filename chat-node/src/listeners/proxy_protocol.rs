//! Reads the header of the [PROXY protocol](https://www.haproxy.org/download/3.2/doc/proxy-protocol.txt),
//! versions 1 and 2. A proxy sends this header to identify the client before it forwards the client's data.

use std::time::Duration;

use proxy_protocol_rs::{ParseError, ProxyInfo, SslClientFlags, V2_SIGNATURE};
use tokio::{
    io::AsyncReadExt,
    net::TcpStream,
    time::{Instant, sleep, timeout_at},
};

use crate::listeners::trusted_proxies::Client;

/// The first bytes of a PROXY protocol version 1 header.
const V1_SIGNATURE: &[u8] = b"PROXY ";
/// Timeout for receiving the PROXY header, or the first bytes of a connection that has none.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before peeking again at an incomplete PROXY header.
///
/// Peeked bytes stay in the socket, so it remains readable. Waiting for readiness therefore cannot detect
/// that more bytes have arrived.
const PEEK_RETRY_DELAY: Duration = Duration::from_millis(10);
/// Maximum size of a PROXY header. A version 2 header may contain the client's certificate.
const MAX_HEADER_BYTES: usize = 16 * 1024;

/// Reads the PROXY header, if present, and returns the client that it identifies. Any data after the header
/// stays in the socket.
///
/// Returns `None` if there is no header, or if the header has no client address, as in a proxy's health
/// checks.
pub(crate) async fn read_header(stream: &mut TcpStream) -> Result<Option<Client>, ParseError> {
    let deadline = Instant::now() + HEADER_TIMEOUT;
    let mut buffer = vec![0; MAX_HEADER_BYTES];
    loop {
        // Leave a timeout, a closed connection or an I/O error for the next reader of the socket to handle.
        let Ok(Ok(count @ 1..)) = timeout_at(deadline, stream.peek(&mut buffer)).await else {
            return Ok(None);
        };
        match proxy_protocol_rs::parse(&buffer[..count]) {
            Ok((header, length)) => {
                // These bytes were just peeked, so the read neither blocks nor fails.
                let _ = stream.read_exact(&mut buffer[..length]).await;
                return Ok(client_from_header(&header));
            }
            Err(ParseError::NotProxyProtocol) => return Ok(None),
            Err(ParseError::Incomplete) if count < MAX_HEADER_BYTES && Instant::now() < deadline => {
                sleep(PEEK_RETRY_DELAY).await;
            }
            Err(ParseError::Incomplete) if !has_signature(&buffer[..count]) => return Ok(None),
            Err(error) => return Err(error),
        }
    }
}

fn has_signature(bytes: &[u8]) -> bool {
    bytes.starts_with(V1_SIGNATURE) || bytes.starts_with(V2_SIGNATURE)
}

pub(crate) fn client_from_header(header: &ProxyInfo) -> Option<Client> {
    let address = header.source_ip()?.to_canonical();
    let tls = header.tlvs.ssl.as_ref();
    Some(Client { address, secure: tls.is_some_and(|tls| tls.client_flags.contains(SslClientFlags::SSL)) })
}
