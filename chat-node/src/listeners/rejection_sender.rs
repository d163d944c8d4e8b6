//! Tells rejected clients why they cannot connect.

use std::{io, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::Semaphore,
    time,
};

/// Maximum number of rejected connections that are kept open while waiting for the client to close them.
const MAX_LINGERING_CONNECTIONS: usize = 64;
/// Timeout for sending the rejection message and waiting for the client to close the connection.
const SEND_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(crate) struct RejectionSender {
    permits: Arc<Semaphore>,
}

impl RejectionSender {
    pub(crate) fn new() -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_LINGERING_CONNECTIONS)) }
    }

    /// Sends `text` and closes the connection, without blocking the caller.
    pub(crate) fn send_and_close(&self, stream: TcpStream, text: String) {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            // A new socket's send buffer is empty, so the write completes immediately. The client may receive
            // a TCP reset after the text.
            let _ =
                stream.into_std().and_then(|mut stream| io::Write::write_all(&mut stream, text.as_bytes()));
            return;
        };
        tokio::spawn(async move {
            // A client that does not read in time misses the message.
            let _ = time::timeout(SEND_TIMEOUT, send_and_close(stream, &text)).await;
            drop(permit);
        });
    }
}

/// Sends `text`, then discards incoming data until the client closes the connection.
///
/// Closing a socket with unread data causes a TCP reset, which could make the client lose the text.
async fn send_and_close(mut stream: TcpStream, text: &str) -> io::Result<()> {
    stream.write_all(text.as_bytes()).await?;
    stream.shutdown().await?;
    let mut ignored = [0; 512];
    while stream.read(&mut ignored).await? > 0 {}
    Ok(())
}
