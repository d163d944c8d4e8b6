//! The identity provider of the people in a sample.
//!
//! An account belongs to an issuer and a subject, so the issuer must be the same when a sample is made and
//! whenever it is opened. It is a name without an address, which the nodes reach through a proxy on any port.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    iter,
    net::{SocketAddr, TcpListener, TcpStream},
    process::Command,
};

use tempfile::TempDir;

use super::{resumable_client::ResumableClient, rooms::Program};
use crate::{
    identity_provider::{Provider, sign_in_at},
    node::temp_dir,
    pki::Authority,
};

const HOST: &str = "login.invalid";

pub(super) struct Company {
    provider: Provider,
    proxy: SocketAddr,
    directory: TempDir,
}

impl Company {
    pub(super) fn start() -> Self {
        let (authority, directory) = (Authority::default(), temp_dir());
        fs::write(directory.path().join("ca.crt"), &authority.certificate).expect("written");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let proxy = listener.local_addr().expect("an address");
        let tunnels = iter::from_fn(move || Some(listener.accept().ok()?.0)).filter_map(tunnel);
        // The nodes' clock shows the year 2100 while a sample is made.
        let certificate = authority.issue_until(HOST, 2200);
        let provider = Provider::serve(tunnels, format!("https://{HOST}/company"), &certificate);
        Self { provider, proxy, directory }
    }

    /// A program that reaches this provider.
    pub(super) fn program(&self, binary: fn() -> Command) -> Program {
        Program { binary, proxy: self.proxy }
    }

    /// A key of the section `accounts` in a node's configuration.
    pub(super) fn setting(&self) -> String {
        let (issuer, ca) = (&self.provider.issuer, self.directory.path().join("ca.crt"));
        format!("oidc: {{issuer: '{issuer}', clientId: chat, caFile: '{}'}}", ca.display())
    }

    /// Signs in to an account whose name is the person's subject. `username` is what the provider calls the
    /// person at present.
    pub(super) fn sign_in(
        &self,
        address: SocketAddr,
        account: &str,
        username: &str,
        capabilities: &str,
    ) -> ResumableClient {
        let (client, reply) = sign_in_at(address, &self.provider.token(account, username, 300));
        assert!(reply.ends_with(&format!("logged in as {account}")), "{account} cannot sign in: {reply}");
        ResumableClient::registered(client.register(account, capabilities), account)
    }

    /// The reply to somebody else whom the provider calls like this account.
    pub(super) fn reply_to_namesake(&self, address: SocketAddr, account: &str) -> String {
        sign_in_at(address, &self.provider.token("a namesake", account, 300)).1
    }
}

/// Answers a `CONNECT`, after which the connection leads to the provider.
fn tunnel(mut stream: TcpStream) -> Option<TcpStream> {
    // The client sends no more before it has the answer, so the buffer takes nothing of the handshake.
    BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty)?;
    stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").ok()?;
    Some(stream)
}
