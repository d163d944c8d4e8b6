//! Requests to the ports of chat nodes for their administrators.

use std::{net::SocketAddr, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Sends a request to a node. Returns the body of its answer, if it answers.
pub(super) async fn request(node: SocketAddr, method: &str, path: &str, body: &str) -> Option<String> {
    let exchange = async {
        let mut stream = TcpStream::connect(node).await.ok()?;
        let length = body.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.ok()?;
        Some(answer.split_once("\r\n\r\n")?.1.to_owned())
    };
    timeout(ANSWER_WITHIN, exchange).await.ok()?
}
