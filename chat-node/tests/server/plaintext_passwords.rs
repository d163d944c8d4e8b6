//! Passwords and tokens on the plaintext ports of a node that offers TLS.
//!
//! The tests connect over loopback as a trusted proxy, and name a client on another host in the proxy's header.

use std::{
    io::Write,
    net::{SocketAddr, TcpStream},
    process::Command,
};

use contract::process::ALLOW_PLAINTEXT_PASSWORDS_VARIABLE;
use proxy_protocol_rs::{HeaderBuilder, SslClientFlags, SslInfo};

use crate::{
    client::Client,
    files::{PASSWORD, create_account},
    node::{ANY_PORT, NO_RATE_LIMIT, Node, node_command, raw_http_request},
    pki::{self, TlsStream},
    store::{RESUMABLE, read_resume_token},
    tls::{Fixture, SERVER_NAME},
};

const ADVICE: &str = "connect with TLS to port 16697";
const DOWNLOAD: &str = "GET /files/00000000000000000000000000000000/a";

/// Starts a node with the account `ann`. `more` is appended to the keys of `listeners`.
fn start(command: Command, more: &str) -> Fixture {
    let fixture = Fixture::spawn(command, 2090, |keys| {
        format!(
            "{NO_RATE_LIMIT}files: {{publicUrl: 'https://chat.test'}}\n\
             listeners: {{trustedProxies: [127.0.0.1/32], ircs: {{address: '{ANY_PORT}', stsPort: 16697, {keys}}}{more}}}\n"
        )
    });
    create_account(&fixture.node, "ann");
    fixture
}

fn proxy_header() -> HeaderBuilder {
    let client: SocketAddr = "192.0.2.1:4711".parse().expect("an address");
    HeaderBuilder::v2_proxy(client, client)
}

fn connect_through_proxy(to: SocketAddr, header: &HeaderBuilder) -> TcpStream {
    let mut stream = TcpStream::connect(to).expect("connected");
    stream.write_all(&header.build()).expect("sent");
    stream
}

fn remote_client(node: &Node) -> Client {
    Client::plain(connect_through_proxy(node.irc, &proxy_header()))
}

fn remote_tls_stream(fixture: &Fixture) -> TlsStream {
    let stream = connect_through_proxy(fixture.node.address("ircs"), &proxy_header());
    pki::wrap_stream(stream, &fixture.client_config, SERVER_NAME)
}

/// Signs in as `ann` with `PASS`, and returns the server's verdict.
fn send_password(client: &mut Client) -> String {
    for line in [&format!("PASS ann:{PASSWORD}"), "NICK ann", "USER ann 0 * :Ann"] {
        client.send(line);
    }
    client.wait_any(&[" 900 ", " 464 "])
}

/// Sends a request of a remote client to the web port. Returns the status code and the body.
fn request(node: &Node, method_and_path: &str, headers: &str) -> (u16, String) {
    let request = format!(
        "{method_and_path} HTTP/1.1\r\nHost: chat.test\r\nConnection: close\r\nContent-Length: 0\r\n\
         X-Forwarded-For: 192.0.2.1\r\n{headers}\r\n"
    );
    let (status, _, body) = raw_http_request(node.web, &request);
    (status, body)
}

#[test]
fn credentials_in_plaintext_are_rejected_with_the_tls_port() {
    let fixture = start(node_command(), "");
    let node = &fixture.node;

    let mut client = remote_client(node);
    let verdict = send_password(&mut client);
    assert!(verdict.contains(" 464 ") && verdict.contains(ADVICE), "{verdict}");
    client.read_until_closed();

    let mut guest = remote_client(node).register("guest", "sasl chatroom.dev/sign-in");
    let mechanisms = ["PLAIN", "SCRAM-SHA-256"];
    let sasl = mechanisms.map(|mechanism| (format!("AUTHENTICATE {mechanism}"), " 904 "));
    for (command, reply) in sasl.into_iter().chain([
        (format!("REGISTER * * {PASSWORD}"), "FAIL REGISTER TLS_REQUIRED"),
        (format!("NS REGISTER {PASSWORD}"), ":NickServ!"),
        (format!("NS IDENTIFY ann {PASSWORD}"), ":NickServ!"),
        (format!("PRIVMSG NickServ :REGAIN ann {PASSWORD}"), ":NickServ!"),
        (format!("OPER ann {PASSWORD}"), " 464 "),
    ]) {
        guest.send(&command);
        let line = guest.wait(ADVICE);
        assert!(line.contains(reply), "{command}: {line}");
    }
    guest.join("#lounge");
    guest.send("AUTHENTICATE CHATROOM-TOKEN");
    assert!(guest.wait(ADVICE).starts_with("ERROR "), "a device must not be told that its token is invalid");

    let stream = TcpStream::connect(node.web).expect("connected");
    let mut page =
        Client::websocket_with_headers(stream, &[("x-forwarded-for", "192.0.2.1")]).expect("upgraded");
    assert!(send_password(&mut page).contains(ADVICE));
    for (target, headers) in [
        ("POST /files", ""),
        ("GET /files/0/a", "Authorization: Basic YTpi\r\n"),
        ("GET /files/0/a", "Authorization: Bearer token\r\n"),
        (DOWNLOAD, ""),
        ("GET /sign-in", ""),
        ("POST /sign-in", ""),
    ] {
        let (status, body) = request(node, target, headers);
        assert!(status == 403 && body.contains(ADVICE), "{target}: {status} {body}");
    }
    assert_eq!(request(node, "GET /", "").0, 200);
}

#[test]
fn only_guests_download_in_plaintext() {
    let fixture = start(node_command(), "");
    let node = &fixture.node;
    let download = |client: &mut Client| {
        request(node, DOWNLOAD, &format!("Authorization: Chatroom-Session {}\r\n", read_resume_token(client)))
    };
    assert_eq!(download(&mut remote_client(node).register("guest", RESUMABLE)).0, 404);
    let (status, body) = download(&mut crate::files::sign_in(node, "ann", RESUMABLE));
    assert!(status == 403 && body.contains(ADVICE), "{status} {body}");
}

#[test]
fn only_guests_resume_in_plaintext() {
    let fixture = start(node_command(), "");
    let resume = |mut original: Client| {
        let token = read_resume_token(&mut original);
        let mut client = remote_client(&fixture.node);
        for line in [&*format!("CAP REQ :{RESUMABLE}"), &format!("RESUME {token} *"), "CAP END"] {
            client.send(line);
        }
        client.wait_any(&["RESUME SUCCESS", "FAIL RESUME"])
    };
    assert!(resume(remote_client(&fixture.node).register("guest", RESUMABLE)).contains("RESUME SUCCESS"));

    let mut ann = Client::tcp(&fixture.node);
    ann.send(&format!("PASS {PASSWORD}"));
    assert!(resume(ann.register("ann", RESUMABLE)).contains(ADVICE));
}

#[test]
fn passwords_are_accepted_over_tls_from_a_proxy_that_terminated_it_and_over_loopback() {
    let fixture = start(node_command(), "");
    let node = &fixture.node;
    let tls = SslInfo { client_flags: SslClientFlags::SSL, ..SslInfo::default() };
    let gateway = |options: &str| {
        let mut client = Client::tcp(node);
        client.send(&format!("WEBIRC secret gateway client.test 192.0.2.1 :{options}"));
        client
    };
    let https = [("x-forwarded-for", "192.0.2.1"), ("x-forwarded-proto", "https")];
    let web = TcpStream::connect(node.web).expect("connected");
    for (path, mut client) in [
        ("loopback", Client::tcp(node)),
        ("TLS", Client::tls(remote_tls_stream(&fixture))),
        ("PROXY", Client::plain(connect_through_proxy(node.irc, &proxy_header().with_ssl(tls)))),
        ("WEBIRC", gateway("secure")),
        ("HTTPS proxy", Client::websocket_with_headers(web, &https).expect("upgraded")),
    ] {
        let verdict = send_password(&mut client);
        assert!(verdict.contains(" 900 "), "{path}: {verdict}");
    }
    assert!(send_password(&mut gateway("")).contains(ADVICE));
    assert_eq!(request(node, "POST /files", "X-Forwarded-Proto: https\r\n").0, 401);
}

#[test]
fn the_configuration_can_allow_plaintext_passwords() {
    let mut with_variable = node_command();
    with_variable.env(ALLOW_PLAINTEXT_PASSWORDS_VARIABLE, "true");
    for fixture in [start(node_command(), ", allowPlaintextPasswords: true"), start(with_variable, "")] {
        assert!(send_password(&mut remote_client(&fixture.node)).contains(" 900 "));
        assert_eq!(request(&fixture.node, "POST /files", "").0, 401);
    }
}

#[test]
fn a_node_without_tls_accepts_plaintext_passwords() {
    let node =
        Node::temporary_with(&format!("{NO_RATE_LIMIT}listeners: {{trustedProxies: [127.0.0.1/32]}}\n"));
    create_account(&node, "ann");
    assert!(send_password(&mut remote_client(&node)).contains(" 900 "));
}
