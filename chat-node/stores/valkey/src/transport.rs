//! A connection to one server.
//!
//! The `redis` crate can only trust CA certificates, not a server's own certificate. If a CA file is
//! configured, this module therefore performs the TLS handshake itself.

use std::{io, sync::Arc, time::Duration};

use futures::future::select_ok;
use redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionAddr, Pipeline, RedisError, RedisFuture, Value,
    aio::{ConnectionLike, MultiplexedConnection},
};
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::{
    net::{TcpStream, lookup_host},
    task::JoinSet,
    time,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

#[derive(Clone)]
pub(crate) struct Connection {
    multiplexed: MultiplexedConnection,
    /// Handle to the task that drives the socket, or `None` if the `redis` crate manages that task.
    ///
    /// Dropping the last clone of the connection aborts the task, even if replies are outstanding.
    _driver: Option<Arc<JoinSet<()>>>,
}

impl Connection {
    pub(crate) async fn open(
        client: &Client,
        tls: Option<&Arc<ClientConfig>>,
        connect_timeout: Duration,
        request_timeout: Duration,
    ) -> Result<Self, RedisError> {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(connect_timeout))
            .set_response_timeout(Some(request_timeout));
        let info = client.get_connection_info();
        let (Some(tls), ConnectionAddr::TcpTls { host, port, .. }) = (tls, info.addr()) else {
            let multiplexed = client.get_multiplexed_async_connection_with_config(&config).await?;
            return Ok(Self { multiplexed, _driver: None });
        };
        let connecting = async {
            let stream = connect_tls(host, *port, tls).await?;
            MultiplexedConnection::new_with_config(info.redis_settings(), stream, config).await
        };
        let connected = time::timeout(connect_timeout, connecting).await;
        let (multiplexed, driver) = connected.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        let mut task = JoinSet::new();
        task.spawn(driver);
        Ok(Self { multiplexed, _driver: Some(Arc::new(task)) })
    }

    pub(crate) fn set_response_timeout(&mut self, timeout: Duration) {
        self.multiplexed.set_response_timeout(timeout);
    }
}

/// Opens a TLS connection to `host`. Like the `redis` crate, it tries all resolved addresses concurrently and
/// uses the first that succeeds.
async fn connect_tls(host: &str, port: u16, tls: &Arc<ClientConfig>) -> io::Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let attempt = |address| {
        let (connector, name) = (TlsConnector::from(Arc::clone(tls)), name.clone());
        Box::pin(async move { connector.connect(name, TcpStream::connect(address).await?).await })
    };
    let attempts: Vec<_> = lookup_host((host, port)).await?.map(attempt).collect();
    if attempts.is_empty() {
        return Err(io::Error::other(format!("{host} has no address")));
    }
    Ok(select_ok(attempts).await?.0)
}

impl ConnectionLike for Connection {
    fn req_packed_command<'a>(&'a mut self, command: &'a Cmd) -> RedisFuture<'a, Value> {
        self.multiplexed.req_packed_command(command)
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        pipeline: &'a Pipeline,
        offset: usize,
        count: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        self.multiplexed.req_packed_commands(pipeline, offset, count)
    }

    fn get_db(&self) -> i64 {
        self.multiplexed.get_db()
    }
}
