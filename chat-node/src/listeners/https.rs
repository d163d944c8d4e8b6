//! Performs the TLS handshake for HTTPS connections.

use std::{pin::pin, sync::Arc, time::Duration};

use rustls::ServerConfig;
use tokio::{net::TcpStream, sync::Semaphore, time};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::listeners::refusal_sender::RefusalSender;

/// Timeout for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of TLS handshakes that run concurrently, not counting slow ones.
const AT_ONCE: usize = 32;
/// Time after which an unfinished TLS handshake releases its permit, so that the next handshake can start.
const PROMPT: Duration = Duration::from_millis(250);
/// Content type of a TLS handshake record, which is the first byte of every TLS connection (RFC 8446 section
/// 5.1).
const HANDSHAKE_RECORD: u8 = 22;

/// Limits the number of concurrent TLS handshakes.
///
/// Without a limit, all handshakes in a burst of connections could time out, and all clients would retry.
#[derive(Debug)]
pub(crate) struct Queue {
    places: Semaphore,
}

impl Queue {
    pub(crate) fn new() -> Self {
        Self { places: Semaphore::new(AT_ONCE) }
    }

    /// Waits for a permit in FIFO order, then runs `handshake`. A slow handshake releases its permit early
    /// and keeps running.
    pub(crate) async fn take_turn<T>(&self, handshake: impl Future<Output = T>) -> T {
        let mut handshake = pin!(handshake);
        let permit = self.places.acquire().await.expect("nobody closes the semaphore");
        let early_result = time::timeout(PROMPT, &mut handshake).await;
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
    refusal_sender: &RefusalSender,
) -> Option<TlsStream<TcpStream>> {
    let handshake = time::timeout(HANDSHAKE_TIMEOUT, async {
        let mut first = [0];
        if stream.peek(&mut first).await? == 1 && first[0] != HANDSHAKE_RECORD {
            refusal_sender.send_and_close(stream, plain_http());
            return Ok(None);
        }
        TlsAcceptor::from(config).accept(stream).await.map(Some)
    });
    match handshake.await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            tracing::debug!(%error, "a TLS handshake failed");
            None
        }
        Err(_) => None,
    }
}

fn plain_http() -> String {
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
        let queue = Arc::new(Queue::new());
        for _ in 0..AT_ONCE {
            let queue = Arc::clone(&queue);
            tokio::spawn(async move { queue.take_turn(future::pending::<()>()).await });
        }
        tokio::task::yield_now().await;
        let waiting = queue.take_turn(future::ready(()));
        let mut waiting = pin!(waiting);
        assert!(time::timeout(PROMPT / 5, &mut waiting).await.is_err(), "all permits are in use");
        time::timeout(PROMPT * 20, waiting).await.expect("a slow client released its permit");
    }
}
