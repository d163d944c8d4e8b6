//! The TLS handshake of HTTP connections.

use std::{pin::pin, sync::Arc, time::Duration};

use rustls::ServerConfig;
use tokio::{net::TcpStream, sync::Semaphore, time};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::listeners::refusal_sender::RefusalSender;

/// Time limit for a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Handshakes of a crowd that run together.
const AT_ONCE: usize = 32;
/// A client that takes longer lets the next one begin.
const PROMPT: Duration = Duration::from_millis(250);
/// First byte of every TLS connection (RFC 8446 section 5.1).
const HANDSHAKE_RECORD: u8 = 22;

/// Lets the clients of a crowd in by turns. If all began together, none might be complete in time, and all
/// would start again.
#[derive(Debug)]
pub(crate) struct Queue {
    places: Semaphore,
}

impl Queue {
    pub(crate) fn new() -> Self {
        Self { places: Semaphore::new(AT_ONCE) }
    }

    /// Begins the handshake after those that came before.
    pub(crate) async fn take_turn<T>(&self, handshake: impl Future<Output = T>) -> T {
        let mut handshake = pin!(handshake);
        let place = self.places.acquire().await.expect("nobody closes the semaphore");
        let prompt = time::timeout(PROMPT, &mut handshake).await;
        drop(place);
        match prompt {
            Ok(result) => result,
            Err(_) => handshake.await,
        }
    }
}

/// Performs the handshake. Returns `None` if it fails. A client that uses plain HTTP gets a
/// response that names HTTPS.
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
    let text = "This port speaks HTTPS: write https:// in the address.\n";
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
        assert!(time::timeout(PROMPT / 5, &mut waiting).await.is_err(), "all places are taken");
        time::timeout(PROMPT * 20, waiting).await.expect("a slow client gave up its place");
    }
}
