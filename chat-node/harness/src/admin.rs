//! A client of a node's admin port. It blocks, so async code calls it through `spawn_blocking`.

use std::{net::SocketAddr, sync::LazyLock, time::Duration};

use contract::status::{
    BOOTSTRAP, BootstrapRequest, CRASH, MEMBERS, METRICS, MOVE_CLIENTS, MoveClientsRequest, NodeStatus,
    STATUS, TRANSFER_LEADER,
};
use reqwest::blocking::{Client, Response};
pub use reqwest::{Method, StatusCode};

/// A node that takes longer counts as down or frozen.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

static CLIENT: LazyLock<reqwest::Result<Client>> = LazyLock::new(|| {
    // The library wants a provider even without TLS. The program may have installed it already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    // Nodes restart, so no connection is kept. Images have no certificates of a system to load.
    Client::builder().no_proxy().pool_max_idle_per_host(0).tls_certs_only([]).build()
});

#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    #[error("{address} does not answer: {reason}")]
    NoAnswer { address: SocketAddr, reason: String },
    #[error("{url} answers {status}: {text}")]
    Refused { url: String, status: StatusCode, text: String },
    #[error("the JSON of the admin API cannot be converted: {0}")]
    Json(#[from] serde_json::Error),
}

#[derive(Clone, Copy, Debug)]
pub struct Admin {
    address: SocketAddr,
    within: Duration,
}

impl Admin {
    pub fn at(address: SocketAddr) -> Self {
        Self { address, within: ANSWER_WITHIN }
    }

    /// The same client with another time limit for each request, which includes the whole answer.
    pub fn within(self, within: Duration) -> Self {
        Self { within, ..self }
    }

    pub fn status(self) -> Result<NodeStatus, AdminError> {
        Ok(serde_json::from_str(&self.get(STATUS)?)?)
    }

    /// The node's member ID; `None` until it answers and has opened its log.
    pub fn member(self) -> Option<String> {
        self.status().ok().map(|status| status.member).filter(|member| !member.is_empty())
    }

    pub fn metrics(self) -> Result<String, AdminError> {
        self.get(METRICS)
    }

    pub fn bootstrap(self, member: &str) -> Result<(), AdminError> {
        let request = BootstrapRequest { member: member.to_owned() };
        self.succeed(Method::POST, BOOTSTRAP, &serde_json::to_string(&request)?).map(drop)
    }

    pub fn remove_member(self, member: &str) -> Result<(), AdminError> {
        self.succeed(Method::DELETE, &format!("{MEMBERS}{member}"), "").map(drop)
    }

    pub fn transfer_leadership(self) -> Result<(), AdminError> {
        self.succeed(Method::POST, TRANSFER_LEADER, "").map(drop)
    }

    pub fn move_clients(self, request: MoveClientsRequest) -> Result<(), AdminError> {
        self.succeed(Method::POST, MOVE_CLIENTS, &serde_json::to_string(&request)?).map(drop)
    }

    /// Asks the node to end at once. Returns whether it is gone: a node that ends does not answer, and one without the
    /// route refuses.
    pub fn crash(self) -> bool {
        self.send(Method::POST, CRASH, "").is_err()
    }

    /// The text of a page. Any status but a success is an error.
    pub fn get(self, path: &str) -> Result<String, AdminError> {
        self.succeed(Method::GET, path, "")
    }

    /// The status and text of the answer to any request.
    pub fn request(self, method: Method, path: &str, body: &str) -> Result<(StatusCode, String), AdminError> {
        let response = self.send(method, path, body)?;
        Ok((response.status(), response.text().map_err(|error| self.no_answer(&error))?))
    }

    /// Sends a request and leaves the body of the answer unread, since that of a watch never ends.
    pub fn send(self, method: Method, path: &str, body: &str) -> Result<Response, AdminError> {
        let client = CLIENT.as_ref().map_err(|error| self.no_answer(error))?;
        let request = client.request(method, self.url(path)).body(body.to_owned()).timeout(self.within);
        request.send().map_err(|error| self.no_answer(&error))
    }

    fn succeed(self, method: Method, path: &str, body: &str) -> Result<String, AdminError> {
        match self.request(method, path, body)? {
            (status, text) if status.is_success() => Ok(text),
            (status, text) => {
                Err(AdminError::Refused { url: self.url(path), status, text: text.trim().to_owned() })
            }
        }
    }

    fn url(self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    fn no_answer(self, error: &reqwest::Error) -> AdminError {
        let cause = anyhow::Chain::new(error).last();
        AdminError::NoAnswer {
            address: self.address,
            reason: cause.map(ToString::to_string).unwrap_or_default(),
        }
    }
}
