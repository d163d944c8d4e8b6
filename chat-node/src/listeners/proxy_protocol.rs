//! Reads the header of the [PROXY protocol](https://www.haproxy.org/download/3.2/doc/proxy-protocol.txt),
//! versions 1 and 2, with which a proxy names its client before it passes on the client's bytes.

use std::time::Duration;

use proxy_protocol_rs::{ParseError, ProxyInfo, SslClientFlags, V2_SIGNATURE};
use tokio::{
    io::AsyncReadExt,
    net::TcpStream,
    time::{Instant, sleep, timeout_at},
};

use crate::listeners::trusted_proxies::Client;

/// First bytes of version 1.
const V1_SIGNATURE: &[u8] = b"PROXY ";
/// Time limit for a header, or for the first bytes of a client without one.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Time until more bytes of an incomplete header are looked for. The kernel does not announce them,
/// because the first ones were left in the socket.
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// Maximum size of a header. Version 2 may contain the client's certificate.
const MAX_BYTES: usize = 16 * 1024;

/// Reads the header if there is one, and nothing of what follows it. Returns the client that it
/// names; `None` without a header, or if the proxy speaks for itself, as it does in health checks.
pub(crate) async fn read_header(stream: &mut TcpStream) -> Result<Option<Client>, ParseError> {
    let deadline = Instant::now() + TIMEOUT;
    let mut buffer = vec![0; MAX_BYTES];
    loop {
        // A silent client, a closed and a broken connection are for the one who reads next.
        let Ok(Ok(count @ 1..)) = timeout_at(deadline, stream.peek(&mut buffer)).await else {
            return Ok(None);
        };
        match proxy_protocol_rs::parse(&buffer[..count]) {
            Ok((header, length)) => {
                // These bytes are there, so this neither waits nor fails.
                let _ = stream.read_exact(&mut buffer[..length]).await;
                return Ok(client(&header));
            }
            Err(ParseError::NotProxyProtocol) => return Ok(None),
            Err(ParseError::Incomplete) if count < MAX_BYTES && Instant::now() < deadline => {
                sleep(RETRY_DELAY).await;
            }
            Err(ParseError::Incomplete) if !has_signature(&buffer[..count]) => return Ok(None),
            Err(error) => return Err(error),
        }
    }
}

fn has_signature(bytes: &[u8]) -> bool {
    bytes.starts_with(V1_SIGNATURE) || bytes.starts_with(V2_SIGNATURE)
}

pub(crate) fn client(header: &ProxyInfo) -> Option<Client> {
    let address = header.source_ip()?.to_canonical();
    let tls = header.tlvs.ssl.as_ref();
    Some(Client { address, secure: tls.is_some_and(|tls| tls.client_flags.contains(SslClientFlags::SSL)) })
}
