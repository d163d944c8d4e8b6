//! The control port, which serves `/v1/*` to clients with a certificate.

use std::{
    fs,
    net::{SocketAddr, TcpStream},
    path::Path,
};

use contract::status::{NodeState, NodeStatus};
use harness::{admin::Method, reserve};
use tempfile::TempDir;

use crate::{
    node::{self, ANY_PORT, NO_RATE_LIMIT, Node, StartingNode, eventually, node_command, temp_dir},
    pki::{self, CertificateAndKey, CertificateAuthority, SecretMount, client_config, https_get},
};

const NAME: &str = "node.test";

struct Fixture {
    data: TempDir,
    authority: CertificateAuthority,
    node: Node,
}

/// Writes the certificate files, and returns a `listeners` configuration section with a control port at
/// `address`.
fn listeners_yaml(data: &Path, authority: &CertificateAuthority, address: SocketAddr) -> String {
    let keys = SecretMount::new(data.join("secret"), &authority.issue(NAME)).listener_yaml();
    let ca = data.join("ca.crt");
    fs::write(&ca, &authority.certificate).expect("written");
    format!("listeners: {{control: {{address: '{address}', {keys}, clientCaFile: '{}'}}}}\n", ca.display())
}

impl Fixture {
    fn new() -> Self {
        let data = temp_dir();
        let authority = CertificateAuthority::default();
        let yaml = listeners_yaml(data.path(), &authority, ANY_PORT.parse().expect("an address"));
        let node = Node::start_with(&data.path().join("node"), &(NO_RATE_LIMIT.to_owned() + &yaml));
        Self { data, authority, node }
    }

    fn get(
        &self,
        client_certificate: Option<&CertificateAndKey>,
        path: &str,
    ) -> std::io::Result<(u16, String)> {
        let config = client_config(&self.authority.certificate, client_certificate);
        https_get(pki::connect(self.node.address("control"), &config, NAME), path)
    }
}

#[test]
fn status_requires_a_client_certificate() {
    let fixture = Fixture::new();
    let operator = fixture.authority.issue("operator.test");
    let (status, answer) = fixture.get(Some(&operator), "/v1/status").expect("an answer");
    assert_eq!(status, 200);
    let body = answer.lines().find(|line| line.starts_with('{')).expect("a body");
    let status: NodeStatus = serde_json::from_str(body).expect("a status");
    assert_eq!(status.state, NodeState::Serving);

    let stranger = CertificateAuthority::default().issue("operator.test");
    for (who, own) in [("no certificate", None), ("a certificate of another authority", Some(&stranger))] {
        assert!(fixture.get(own, "/v1/status").is_err(), "{who}");
    }
    node::wait_until("the audit log has both attempts", || {
        fixture.node.log_output().matches("reason=invalid-certificate address=127.0.0.1").count() == 2
    });
}

#[test]
fn admin_and_control_ports_serve_separate_routes() {
    let fixture = Fixture::new();
    let (status, body) = fixture.node.admin_get("/v1/status");
    assert!(status == 404 && body.contains("listeners.control"), "{status} {body}");
    assert_eq!(fixture.node.admin_get("/v1/anything").0, 404);
    assert_eq!(fixture.node.admin_get("/readyz").0, 200);
    assert!(fixture.node.metric("chat_certificate_not_after_seconds{listener=\"control\"}") > 0.0);
    let operator = fixture.authority.issue("operator.test");
    for path in ["/readyz", "/livez", "/metrics", "/"] {
        assert_eq!(fixture.get(Some(&operator), path).expect("an answer").0, 404, "{path}");
    }
}

#[test]
fn a_rotated_client_ca_is_reloaded() {
    let fixture = Fixture::new();
    let next = CertificateAuthority::default();
    let (old, new) = (fixture.authority.issue("operator.test"), next.issue("operator.test"));
    assert!(fixture.get(Some(&new), "/v1/status").is_err());
    fs::write(fixture.data.path().join("ca.crt"), &next.certificate).expect("written");
    eventually("the node trusts the new authority", || fixture.get(Some(&new), "/v1/status").ok());
    assert!(fixture.get(Some(&old), "/v1/status").is_err());
}

#[test]
fn the_control_port_reports_an_unreachable_store() {
    let data = temp_dir();
    let authority = CertificateAuthority::default();
    let (control, admin, nobody) = (reserve(), reserve(), reserve());
    let url = data.path().join("url");
    fs::write(&url, format!("redis://{nobody}/0\n")).expect("written");
    let listeners = listeners_yaml(data.path(), &authority, control);
    let log = format!("log: {{valkey: {{shards: 1, room: r, urlFile: '{}'}}}}\n", url.display());
    let _waiting = StartingNode::new(node_command(), &data.path().join("node"), &(listeners + &log), admin);
    eventually("the control port is open", || TcpStream::connect(control).ok());
    let operator = authority.issue("operator.test");
    let ask = |own| {
        https_get(pki::connect(control, &client_config(&authority.certificate, own), NAME), "/v1/status")
    };
    // While the node waits for its store, it closes slow connections, so the request is retried.
    let (status, answer) = eventually("the control port answers", || ask(Some(&operator)).ok());
    assert!(status == 200 && answer.contains("waiting for the store"), "{status} {answer}");
    assert!(ask(None).is_err());
    eventually("the control port answers before a silent connection has timed out", || {
        let silent = TcpStream::connect(control).expect("connected");
        silent.set_nonblocking(true).expect("set");
        ask(Some(&operator)).ok()?;
        silent.peek(&mut [0]).err().filter(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    });
    let get = |path| {
        eventually("the admin port answers", || node::admin_client(admin).request(Method::GET, path, "").ok())
            .0
            .as_u16()
    };
    assert_eq!((get("/v1/status"), get("/livez"), get("/readyz")), (404, 200, 503));
}
