//! Sends refused clients the reason why they cannot connect.

use std::{io, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::Semaphore,
    time,
};

/// Maximum number of refused connections that stay open until the client has closed them.
const MAX_CONCURRENT: usize = 64;
/// Time limit for sending the text.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(crate) struct RefusalSender {
    permits: Arc<Semaphore>,
}

impl RefusalSender {
    pub(crate) fn new() -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_CONCURRENT)) }
    }

    /// Sends the text and closes the connection in a background task.
    pub(crate) fn send_and_close(&self, stream: TcpStream, text: String) {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            // The empty buffer of a new socket takes the text at once. A reset may follow it.
            let _ =
                stream.into_std().and_then(|mut stream| io::Write::write_all(&mut stream, text.as_bytes()));
            return;
        };
        tokio::spawn(async move {
            // A client that does not read misses the text.
            let _ = time::timeout(TIMEOUT, send_and_close(stream, &text)).await;
            drop(permit);
        });
    }
}

/// Reads and discards what the client sends in the meantime. Unread bytes would turn the close into
/// a reset, which could overtake the text.
async fn send_and_close(mut stream: TcpStream, text: &str) -> io::Result<()> {
    stream.write_all(text.as_bytes()).await?;
    stream.shutdown().await?;
    let mut ignored = [0; 512];
    while stream.read(&mut ignored).await? > 0 {}
    Ok(())
}
