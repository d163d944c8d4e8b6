//! The identity provider of the users in a sample.
//!
//! An account is tied to an issuer and a subject, so the issuer must be the same whenever a sample is created
//! or opened. The issuer therefore has a fixed host name that does not resolve. Nodes reach it through an
//! HTTP proxy, which may use any port.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    iter,
    net::{SocketAddr, TcpListener, TcpStream},
};

use tempfile::TempDir;

use super::{resumable_client::ResumableClient, rooms::NodeBinary};
use crate::{
    identity_provider::{MockProvider, sign_in_at},
    node::temp_dir,
    pki::CertificateAuthority,
};

const HOST: &str = "login.invalid";

pub(super) struct SampleProvider {
    provider: MockProvider,
    proxy: SocketAddr,
    directory: TempDir,
    /// Whether the room gets an `allow` rule. The claims in earlier samples match no rule.
    has_rule: bool,
}

impl SampleProvider {
    pub(super) fn start() -> Self {
        let (authority, directory) = (CertificateAuthority::default(), temp_dir());
        fs::write(directory.path().join("ca.crt"), &authority.certificate).expect("written");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let proxy = listener.local_addr().expect("an address");
        let tunnels = iter::from_fn(move || Some(listener.accept().ok()?.0)).filter_map(accept_tunnel);
        // The nodes' clock shows the year 2100 while a sample is made.
        let certificate = authority.issue_until(HOST, 2200);
        let provider = MockProvider::serve(tunnels, format!("https://{HOST}/company"), &certificate);
        Self { provider, proxy, directory, has_rule: false }
    }

    /// Starts a provider whose users can create accounts, as they do while a sample is made.
    pub(super) fn start_with_rule() -> Self {
        Self { has_rule: true, ..Self::start() }
    }

    /// Returns the binary together with the proxy through which it reaches this provider.
    pub(super) fn proxied_binary(&self) -> NodeBinary {
        NodeBinary { proxy: self.proxy }
    }

    /// Returns the `oidc` entry for the `accounts` section of a node's configuration.
    pub(super) fn oidc_yaml(&self) -> String {
        let (issuer, ca) = (&self.provider.issuer, self.directory.path().join("ca.crt"));
        let allow =
            if self.has_rule { format!("[{{claims: {{iss: ['{issuer}']}}}}]") } else { "null".to_owned() };
        format!("oidc: {{issuer: '{issuer}', clientId: chat, caFile: '{}', allow: {allow}}}", ca.display())
    }

    /// Signs in to `account` with a token whose subject is the account name. `username` is the user's current
    /// name at the provider.
    pub(super) fn sign_in(
        &self,
        address: SocketAddr,
        account: &str,
        username: &str,
        capabilities: &str,
    ) -> ResumableClient {
        let (client, reply) = sign_in_at(address, &self.provider.token(account, username, 300));
        assert!(reply.ends_with(&format!("logged in as {account}")), "{account} cannot sign in: {reply}");
        ResumableClient::from_registered(client.register(account, capabilities), account)
    }

    /// Returns whether a new token of `subject` passes the room's revocations. A new user then lacks only a rule.
    ///
    /// The token is older than every revocation in a sample, because the samples are dated 2100.
    pub(super) fn accepts_token(&self, address: SocketAddr, subject: &str, username: &str) -> bool {
        let (_, reply) = sign_in_at(address, &self.provider.token(subject, username, 300));
        reply.contains(" 900 ") || reply.contains("admits no new users")
    }

    /// Tries to sign in with a different subject whose username is `account`, and returns the server's reply.
    pub(super) fn sign_in_as_other_subject(&self, address: SocketAddr, account: &str) -> String {
        sign_in_at(address, &self.provider.token("a namesake", account, 300)).1
    }
}

/// Accepts an HTTP `CONNECT` request, and returns the stream for the provider to serve.
fn accept_tunnel(mut stream: TcpStream) -> Option<TcpStream> {
    // The client waits for the response before it starts TLS, so the `BufReader` consumes no bytes of the
    // handshake.
    BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty)?;
    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").ok()?;
    Some(stream)
}
