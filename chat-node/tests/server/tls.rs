//! TLS listeners: clients, resume tokens, certificates and their rotation, strict transport
//! security.

use std::{
    fs,
    io::{Read, Write},
    path::Path,
    process::Command,
    sync::Arc,
    time::Instant,
};

use rustls::ClientConfig;
use tempfile::TempDir;

use crate::{
    backup::commands::run_command,
    client::{Client, Disconnect},
    node::{
        ANY_PORT, NO_RATE_LIMIT, Node, TIMEOUT, eventually, node_command, raw_http_request, temp_dir,
        wait_until,
    },
    pki::{self, CertificateAndKey, CertificateAuthority, SecretMount, client_config, https_get},
};

pub(crate) const SERVER_NAME: &str = "chat.test";

/// A node with plain and TLS listeners, its certificate, and a client configuration that trusts it.
pub(crate) struct Fixture {
    pub(crate) node: Node,
    pub(crate) client_config: Arc<ClientConfig>,
    authority: CertificateAuthority,
    mount: SecretMount,
    data: TempDir,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        Self::with_options(2090, "")
    }

    /// Starts a node whose certificate expires in `until_year`. `more` is appended to the keys of
    /// `listeners.ircs`.
    fn with_options(until_year: i32, more: &str) -> Self {
        Self::spawn(node_command(), until_year, |keys| {
            let listener = format!("address: '{ANY_PORT}', {keys}");
            format!("{NO_RATE_LIMIT}listeners:\n  ircs: {{{listener}{more}}}\n  webs: {{{listener}}}\n")
        })
    }

    /// Starts a node with `command` and a certificate that expires in `until_year`.
    ///
    /// `yaml` receives the certificate settings from [`SecretMount::listener_yaml`], and returns the node's
    /// configuration.
    pub(crate) fn spawn(command: Command, until_year: i32, yaml: impl FnOnce(&str) -> String) -> Self {
        let data = temp_dir();
        let authority = CertificateAuthority::default();
        let mount =
            SecretMount::new(data.path().join("secret"), &authority.issue_until(SERVER_NAME, until_year));
        let node = Node::spawn(command, &data.path().join("node"), &yaml(&mount.listener_yaml()));
        let client_config = client_config(&authority.certificate, None);
        Self { node, client_config, authority, mount, data }
    }

    pub(crate) fn stream(&self, listener: &str) -> pki::TlsStream {
        pki::connect(self.node.address(listener), &self.client_config, SERVER_NAME)
    }

    fn irc(&self) -> Client {
        Client::tls(self.stream("ircs"))
    }

    fn not_after(&self, listener: &str) -> f64 {
        self.node.metric(&format!("chat_certificate_not_after_seconds{{listener=\"{listener}\"}}"))
    }

    /// Returns the certificate that `listener` presents to new connections.
    fn server_certificate(&self, listener: &str) -> Vec<u8> {
        pki::server_certificate(self.node.address(listener), &self.client_config, SERVER_NAME)
            .expect("a handshake")
    }
}

/// Runs `chat-node check` against the TLS listener with extra `arguments`. Returns stdout on success, and
/// stderr on failure.
fn run_check(fixture: &Fixture, arguments: &[&str]) -> Result<String, String> {
    let address = fixture.node.address("ircs").to_string();
    run_command(node_command().args(["check", &address, "--timeout", "120"]).args(arguments))
}

#[test]
fn a_certificate_signs_in() {
    let fixture = Fixture::new();
    // Users create their own client certificates, so the node does not need to trust the issuer.
    let (own, other) =
        (CertificateAuthority::default().issue("phone"), CertificateAuthority::default().issue("phone"));
    let connect = |certificate: &CertificateAndKey| {
        let config = client_config(&fixture.authority.certificate, Some(certificate));
        Client::tls(pki::connect(fixture.node.address("ircs"), &config, SERVER_NAME))
    };
    let mut ann = connect(&own).register("ann", "");
    ann.send("REGISTER * * correct-horse");
    ann.wait("REGISTER SUCCESS ann");
    ann.send("NICKSERV CERT ADD");
    ann.wait("signs you in as ann from now on");
    for (certificate, answer) in [(&own, " 903 "), (&other, " 904 ")] {
        let mut client = connect(certificate);
        client.send("AUTHENTICATE EXTERNAL");
        client.wait("AUTHENTICATE +");
        client.send("AUTHENTICATE +");
        client.wait_any(&[" 903 ", " 904 "]).find(answer).expect(answer);
    }
}

#[test]
fn check_tries_a_listener_over_tls() {
    let fixture = Fixture::new();
    let file = |name: &str, text: &str| {
        let path = fixture.data.path().join(name);
        fs::write(&path, text).expect("written");
        path.display().to_string()
    };
    let ours = file("ours", &fixture.authority.certificate);
    let theirs = file("theirs", &CertificateAuthority::default().certificate);
    let shown = fixture.mount.file("tls.crt").display().to_string();
    for trusted in [&["--trust", &ours, "--name", SERVER_NAME][..], &["--trust", &shown]] {
        let output_text = run_check(&fixture, &[&["--tls"], trusted].concat()).expect("it works");
        assert!(output_text.contains("over TLS") && output_text.ends_with("ok\n"), "{output_text}");
    }
    for (arguments, words) in [
        (&["--tls", "--trust", &theirs, "--name", SERVER_NAME][..], "is not trusted"),
        (&["--tls", "--trust", &ours], "not valid for name"),
        (&["--tls", "--trust", &file("empty", "")], "holds no certificate"),
        (&["--tls", "--name", SERVER_NAME], "is not trusted"),
        (&["--trust", &ours], "--tls"),
        (&[], "This port is for TLS"),
    ] {
        let why = run_check(&fixture, arguments).expect_err("it cannot");
        assert!(why.contains(words), "{why}");
    }
}

#[test]
fn plain_and_tls_clients_exchange_messages() {
    let fixture = Fixture::new();
    let mut plain = Client::registered(&fixture.node, "plain");
    let mut tls = fixture.irc().register("tls", "");
    let mut page = Client::secure_websocket(fixture.stream("webs"), "text.ircv3.net").register("page", "");
    for client in [&mut plain, &mut tls, &mut page] {
        client.join("#lounge");
    }
    plain.send("PRIVMSG #lounge :from plain");
    for client in [&mut tls, &mut page] {
        assert!(client.wait("PRIVMSG").starts_with(":plain!"));
    }
    tls.send("PRIVMSG #lounge :from tls");
    assert!(plain.wait("from tls").starts_with(":tls!"));
    assert!(page.wait("from tls").starts_with(":tls!"));
    page.send("PRIVMSG #lounge :from page ☃");
    assert!(plain.wait("from page").ends_with("☃"));
    assert!(tls.wait("from page").ends_with("☃"));

    for (nick, secure) in [("tls", true), ("page", true), ("plain", false)] {
        plain.send(&format!("WHOIS {nick}"));
        let found = plain.wait_any(&[" 671 ", " 318 "]).contains(" 671 ");
        assert_eq!(found, secure, "{nick}");
        if secure {
            plain.wait(" 318 ");
        }
    }
    tls.send("QUIT :bye");
    let (lines, end) = tls.read_until_closed();
    assert_eq!(end, Disconnect::Closed, "the node ends TLS with a close_notify");
    assert!(lines.last().is_some_and(|line| line.starts_with("ERROR ")), "{lines:?}");
}

#[test]
fn both_tls_versions_are_supported() {
    let fixture = Fixture::new();
    for (nick, version) in [("two", &rustls::version::TLS12), ("three", &rustls::version::TLS13)] {
        let config = pki::client_config_for_version(&fixture.authority.certificate, version);
        let stream = pki::connect(fixture.node.address("ircs"), &config, SERVER_NAME);
        Client::tls(stream).register(nick, "").join("#lounge");
        let (status, _) = https_get(pki::connect(fixture.node.address("webs"), &config, SERVER_NAME), "/")
            .expect("an answer");
        assert_eq!(status, 200);
    }
}

#[test]
fn plaintext_on_a_tls_port_is_explained() {
    let fixture = Fixture::new();
    let mut client = Client::connect(fixture.node.address("ircs"));
    client.send("CAP LS 302");
    let (lines, end) = client.read_until_closed();
    assert_eq!(end, Disconnect::Closed);
    assert!(lines.len() == 1 && lines[0].starts_with("ERROR :") && lines[0].contains("TLS"), "{lines:?}");

    let (status, _, body) =
        raw_http_request(fixture.node.address("webs"), "GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    assert!(status == 400 && body.contains("https://"), "{status} {body}");

    let mut stream = fixture.stream("ircs");
    stream.write_all(b"GET / HTTP/1.1\r\n").expect("sent");
    let (lines, _) = Client::tls(stream).read_until_closed();
    assert!(lines.len() == 1 && lines[0].contains("not a web server"), "{lines:?}");
    fixture.node.wait_for_metric("chat_connections{kind=\"tcp\"}", 0.0);
}

#[test]
fn frames_right_after_the_handshake_are_processed() {
    let fixture = Fixture::new();
    // Both counts exceed what the HTTP server reads at once. With the first count, the remainder is only in
    // the TLS buffer. With the second, part of it is still in the socket.
    for lines in [900, 3_000] {
        send_after_the_handshake(&fixture, lines);
    }
}

fn send_after_the_handshake(fixture: &Fixture, lines: usize) {
    let mut stream = fixture.stream("webs");
    let mut bytes = b"GET /irc HTTP/1.1\r\nHost: chat.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
        Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        .to_vec();
    for n in 0..lines {
        let line = format!("PING {n:04}.");
        bytes.extend([0x81, 0x80 | u8::try_from(line.len()).expect("short"), 0, 0, 0, 0]);
        bytes.extend(line.as_bytes());
    }
    stream.write_all(&bytes).expect("sent");
    let mut received = String::new();
    let mut buffer = [0; 4096];
    let since = Instant::now();
    while !received.contains(&format!("{:04}.", lines - 1)) {
        assert!(since.elapsed() < TIMEOUT, "timed out waiting for the last PONG; received: {received}");
        let count = stream.read(&mut buffer).expect("read");
        assert!(count > 0, "the connection was closed before all answers");
        received.push_str(&String::from_utf8_lossy(&buffer[..count]));
    }
    assert!((0..lines).all(|n| received.contains(&format!("{n:04}."))));
}

#[test]
fn a_resume_token_from_tls_is_only_valid_over_tls() {
    const CAPABILITIES: &str = "message-tags batch chatroom.dev/resume";
    let resume = |mut client: Client, token: &str| {
        client.send("CAP LS 302");
        client.send(&format!("CAP REQ :{CAPABILITIES}"));
        client.send(&format!("RESUME {token} *"));
        client.send("CAP END");
        client
    };
    let fixture = Fixture::new();
    let mut first = fixture.irc().register("ann", CAPABILITIES);
    let line = first.wait("RESUME TOKEN ");
    let token = line.rsplit(' ').next().expect("a token");
    drop(first);
    resume(Client::tcp(&fixture.node), token).wait("FAIL RESUME INVALID_TOKEN");
    resume(fixture.irc(), token).wait("RESUME SUCCESS ann");
}

#[test]
fn a_rotated_certificate_is_used_without_disconnects() {
    let mut fixture = Fixture::new();
    let mut client = fixture.irc().register("ann", "");
    let before = fixture.server_certificate("ircs");
    assert_eq!(fixture.not_after("ircs"), 3_786_912_000.0);
    let next = fixture.authority.issue_until(SERVER_NAME, 2080);
    fixture.mount.replace_certificate(&next);
    for listener in ["ircs", "webs"] {
        wait_until("new connections get the new certificate", || {
            fixture.server_certificate(listener) != before
        });
        assert_eq!(fixture.not_after(listener), 3_471_292_800.0);
        assert_eq!(fixture.node.status().certificate_expiry[listener], 3_471_292_800);
    }
    client.send("PING still");
    client.wait("still");
    client.send("JOIN #lounge");
    client.wait(" 366 ");
}

#[test]
fn a_broken_certificate_is_reported_and_the_old_one_stays() {
    let mut fixture = Fixture::new();
    let before = fixture.server_certificate("ircs");
    let (one, other) = (fixture.authority.issue(SERVER_NAME), fixture.authority.issue(SERVER_NAME));
    fixture.mount.replace_certificate(&CertificateAndKey { certificate: one.certificate, key: other.key });
    eventually("the node logs the wrong key", || {
        let output_text = fixture.node.log_output();
        let line = output_text.lines().find(|line| line.contains("listeners.ircs.keyFile"))?;
        assert!(
            line.contains("WARN") && line.contains("tls.key") && line.contains("is not the key"),
            "{line}"
        );
        Some(())
    });
    assert_eq!(fixture.server_certificate("ircs"), before);
    fs::remove_file(fixture.mount.file("tls.crt")).expect("removed");
    wait_until("the node logs the missing file", || {
        let output_text = fixture.node.log_output();
        output_text
            .lines()
            .any(|line| line.contains("listeners.ircs.certificateFile") && line.contains("No such file"))
    });
    assert_eq!(fixture.server_certificate("ircs"), before);
    fs::write(fixture.mount.file("tls.crt"), &fixture.authority.issue(SERVER_NAME).certificate)
        .expect("written");
    // The key still belongs to another certificate; only a matching pair is used.
    fixture.mount.replace_certificate(&fixture.authority.issue(SERVER_NAME));
    fs::remove_file(fixture.mount.file("tls.crt")).expect("removed");
    std::os::unix::fs::symlink("..data/tls.crt", fixture.mount.file("tls.crt")).expect("linked");
    wait_until("new connections get the repaired certificate", || {
        fixture.server_certificate("ircs") != before
    });
}

#[test]
fn an_expired_certificate_is_logged() {
    let fixture = Fixture::with_options(2001, "");
    eventually("the node logs the expired certificate", || {
        let output_text = fixture.node.log_output();
        let line = output_text.lines().find(|line| line.contains("has expired") && line.contains("ircs"))?;
        assert!(line.contains("WARN") && line.contains("tls.crt"), "{line}");
        Some(())
    });
    assert_eq!(fixture.not_after("webs"), 978_307_200.0);
}

#[test]
fn unusable_certificate_files_are_configuration_errors() {
    let data = temp_dir();
    let authority = CertificateAuthority::default();
    let mount = SecretMount::new(data.path().join("secret"), &authority.issue(SERVER_NAME));
    let run = |listeners: &str| {
        let config = data.path().join("node.yaml");
        fs::write(&config, format!("listeners:\n  {listeners}\n")).expect("written");
        let output = fixtures::output(
            node_command()
                .args(["--irc", ANY_PORT, "--web", "off", "--admin", ANY_PORT])
                .arg("--config")
                .arg(config)
                .arg("--data")
                .arg(data.path().join("node")),
        );
        assert_eq!(output.status.code(), Some(2));
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let pair = |certificate: &Path, key: &Path| {
        format!("certificateFile: '{}', keyFile: '{}'", certificate.display(), key.display())
    };
    let (certificate, key) = (mount.file("tls.crt"), mount.file("tls.key"));
    let missing = data.path().join("nowhere.pem");
    let error = run(&format!("ircs: {{{}}}", pair(&missing, &key)));
    assert!(error.contains("listeners.ircs.certificateFile") && error.contains("nowhere.pem"), "{error}");
    let error = run(&format!("webs: {{{}}}", pair(&certificate, &certificate)));
    assert!(error.contains("listeners.webs.keyFile") && error.contains("tls.crt"), "{error}");
    let error = run(&format!("control: {{{}, clientCaFile: '{}'}}", pair(&certificate, &key), key.display()));
    assert!(error.contains("listeners.control.clientCaFile") && error.contains("tls.key"), "{error}");
    let error = run("ircs: {keyFile: k}");
    assert!(error.contains("listeners.ircs.certificateFile: must be set"), "{error}");
}

#[test]
fn clients_are_offered_sts() {
    let fixture = Fixture::with_options(2090, ", stsDuration: 30d");
    let port = fixture.node.address("ircs").port();
    let offered = |mut client: Client, version: &str| {
        client.send(&format!("CAP LS{version}"));
        let lines = client.read_until("the last line of CAP LS", |line| line.contains(" LS :")).join(" ");
        lines.split([' ', ':']).find(|word| word.starts_with("sts")).map(str::to_owned)
    };
    assert_eq!(offered(Client::tcp(&fixture.node), " 302"), Some(format!("sts=port={port}")));
    assert_eq!(
        offered(Client::tcp(&fixture.node), ""),
        None,
        "without CAP 302 there are no values, and sts needs one"
    );
    assert_eq!(offered(fixture.irc(), " 302"), Some("sts=duration=2592000".to_owned()));
    let page = Client::websocket(&fixture.node, "text.ircv3.net");
    assert_eq!(offered(page, " 302"), None);
    let mut client = Client::tcp(&fixture.node);
    client.send("CAP REQ :sts");
    client.wait(" NAK :sts");

    let behind = Fixture::with_options(2090, ", stsDuration: 0s, stsPort: 7000");
    assert_eq!(offered(Client::tcp(&behind.node), " 302"), Some("sts=port=7000".to_owned()));

    let without = Fixture::new();
    assert_eq!(offered(Client::tcp(&without.node), " 302"), None);
    assert_eq!(offered(without.irc(), " 302"), None);
    drop(fixture.data);
}

#[test]
fn the_ca_certificate_may_come_first_in_the_certificate_file() {
    let (data, authority) = (temp_dir(), CertificateAuthority::default());
    let CertificateAndKey { certificate, key } = authority.issue(SERVER_NAME);
    let certificate = format!("{}{certificate}", authority.certificate);
    let mount = SecretMount::new(data.path().join("secret"), &CertificateAndKey { certificate, key });
    let yaml = format!("listeners: {{ircs: {{address: '{ANY_PORT}', {}}}}}", mount.listener_yaml());
    let node = Node::start_with(&data.path().join("node"), &yaml);
    let trusting = client_config(&authority.certificate, None);
    Client::tls(pki::connect(node.address("ircs"), &trusting, SERVER_NAME)).register("ann", "");
}
