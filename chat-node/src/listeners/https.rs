//! Performs the TLS handshake for HTTPS connections.

use std::{io, pin::pin, sync::Arc, time::Duration};

use rustls::ServerConfig;
use tokio::{net::TcpStream, sync::Semaphore, time};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::{audit, listeners::rejection_sender::RejectionSender};

/// Timeout for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of concurrent TLS handshakes. Handshakes that exceed [`SLOW_HANDSHAKE_THRESHOLD`] no longer
/// count.
const MAX_CONCURRENT_HANDSHAKES: usize = 32;
/// Time after which a TLS handshake stops counting toward the concurrency limit, so that slow clients cannot
/// block other handshakes.
const SLOW_HANDSHAKE_THRESHOLD: Duration = Duration::from_millis(250);
/// Content type of a TLS handshake record, which is the first byte of every TLS connection (RFC 8446 section
/// 5.1).
const HANDSHAKE_RECORD_TYPE: u8 = 22;

/// Limits the number of concurrent TLS handshakes.
///
/// Without a limit, all handshakes in a burst of connections could time out, and all clients would retry.
#[derive(Debug)]
pub(crate) struct HandshakeLimiter {
    permits: Semaphore,
}

impl HandshakeLimiter {
    pub(crate) fn new() -> Self {
        Self { permits: Semaphore::new(MAX_CONCURRENT_HANDSHAKES) }
    }

    /// Waits for a permit in FIFO order, then runs `handshake`. A slow handshake releases its permit early
    /// and keeps running.
    pub(crate) async fn run<T>(&self, handshake: impl Future<Output = T>) -> T {
        let mut handshake = pin!(handshake);
        let permit = self.permits.acquire().await.expect("nobody closes the semaphore");
        let early_result = time::timeout(SLOW_HANDSHAKE_THRESHOLD, &mut handshake).await;
        drop(permit);
        match early_result {
            Ok(result) => result,
            Err(_) => handshake.await,
        }
    }
}

/// Performs the server side of a TLS handshake. Returns `None` if it fails or times out.
///
/// A client that sends plain HTTP gets a response that tells it to use HTTPS.
pub(crate) async fn handshake(
    stream: TcpStream,
    config: Arc<ServerConfig>,
    refusal_sender: &RejectionSender,
) -> Option<TlsStream<TcpStream>> {
    let peer = stream.peer_addr().ok()?;
    let handshake = time::timeout(HANDSHAKE_TIMEOUT, async {
        let mut first = [0];
        if stream.peek(&mut first).await? == 1 && first[0] != HANDSHAKE_RECORD_TYPE {
            refusal_sender.send_and_close(stream, https_required_response());
            return Ok(None);
        }
        TlsAcceptor::from(config).accept(stream).await.map(Some)
    });
    match handshake.await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            tracing::debug!(%error, "a TLS handshake failed");
            if is_rejected_client_certificate(&error) {
                audit::record_failed_sign_in(peer.ip(), "control-port", "invalid-certificate");
            }
            None
        }
        Err(_) => None,
    }
}

/// Returns whether a handshake failed because of the client's certificate. Only the control port requires one.
fn is_rejected_client_certificate(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(rustls::Error::NoCertificatesPresented | rustls::Error::InvalidCertificate(_)))
}

fn https_required_response() -> String {
    let text = "This port requires HTTPS: use https:// in the address.\n";
    format!(
        "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\r\n{text}",
        text.len()
    )
}

#[cfg(test)]
mod tests {
    use std::{future, sync::Arc};

    use super::*;

    #[tokio::test]
    async fn slow_clients_do_not_keep_others_out() {
        let queue = Arc::new(HandshakeLimiter::new());
        for _ in 0..MAX_CONCURRENT_HANDSHAKES {
            let queue = Arc::clone(&queue);
            tokio::spawn(async move { queue.run(future::pending::<()>()).await });
        }
        tokio::task::yield_now().await;
        let waiting = queue.run(future::ready(()));
        let mut waiting = pin!(waiting);
        assert!(
            time::timeout(SLOW_HANDSHAKE_THRESHOLD / 5, &mut waiting).await.is_err(),
            "all permits are in use"
        );
        time::timeout(SLOW_HANDSHAKE_THRESHOLD * 20, waiting)
            .await
            .expect("a slow client released its permit");
    }
}
