//! Status, admin port, metrics and exit codes of a node.

use std::{
    fs,
    net::{SocketAddr, TcpListener},
};

use chat_valkey::test_server::TestServer;
use contract::status::{Durability, Membership, NodeState};
use fixtures::StoreServer;
use released::{
    json_values, name_lists,
    parsers::{parse_status, variant_names},
};
use serde_json::Value;

use crate::{
    node::{Node, Signal, admin_client, node_command, temp_dir},
    pki::{CertificateAuthority, SecretMount},
};

/// Checks that a node's status has every key of the released `sample`, and that the operator of the previous
/// release can parse it.
pub(super) fn check_status(sample: &str, status: &Value) {
    let text = serde_json::to_string_pretty(status).expect("plain data") + "\n";
    released::check(&format!("status/{sample}.json"), &text, |released, _| {
        json_values::incompatible_keys(&serde_json::from_str(released).expect("a sample of a status"), status)
    });
    assert_eq!(
        parse_status(&text),
        Ok(()),
        "the released operator cannot read the status `{sample}`: {text}"
    );
}

/// Sends a request to the admin port, and returns the HTTP status code. The body is not read, because some
/// responses are endless streams.
pub(super) fn status_code(address: SocketAddr, method: &str, path: &str, body: &str) -> u16 {
    admin_client(address)
        .send(method.parse().expect("a method"), path, body)
        .expect("an answer")
        .status()
        .as_u16()
}

fn status(node: &Node) -> Value {
    serde_json::from_str(&node.admin_get("/v1/status").1).expect("a status")
}

#[test]
fn a_standalone_node_responds_as_in_the_previous_release() {
    let node = Node::temporary();
    check_status("lone", &status(&node));
    let pages = [
        ("GET", "/livez"),
        ("HEAD", "/livez"),
        ("GET", "/readyz"),
        ("GET", "/metrics"),
        ("GET", "/v1/status"),
        ("GET", "/v1/status?watch"),
        ("GET", "/v1/status?watch=1"),
        ("POST", "/v1/status"),
    ];
    let codes = pages
        .map(|(method, path)| format!("{method} {path} -> {}\n", status_code(node.admin, method, path, "")));
    released::check("pages/lone.txt", &codes.concat(), name_lists::removed_lines);
}

#[test]
fn a_node_sends_backups_as_in_the_previous_release() {
    let mut codes = String::new();
    for on_admin in [false, true] {
        let yaml = format!("listeners: {{backupsOnAdmin: {on_admin}}}\n");
        let node = Node::temporary_with(&yaml);
        for method in ["GET", "POST"] {
            let code = status_code(node.admin, method, "/v1/backup", "");
            codes += &format!("backupsOnAdmin={on_admin} {method} /v1/backup -> {code}\n");
        }
    }
    released::check("pages/backup.txt", &codes, name_lists::removed_lines);
}

#[test]
#[ignore = "needs Valkey"]
fn a_node_with_a_store_responds_as_in_the_previous_release() {
    let (server, data) = (TestServer::start(), temp_dir());
    let yaml =
        format!("log: {{valkey: {{shards: 1, room: lounge, urlFile: {}}}}}\n", server.url_file().display());
    check_status("store", &status(&Node::start_with(&data.path().join("node"), &yaml)));
}

/// An earlier operator treats a node as unreachable if its status has an unknown value.
#[test]
fn the_operator_of_the_previous_release_knows_all_values_of_a_status() {
    let status = status(&Node::temporary());
    let cluster = |membership: String| serde_json::json!({"id": "", "membership": membership, "members": [], "groups": []});
    let values = variant_names::<NodeState>().into_iter().map(|name| ("state", name.into()));
    let values =
        values.chain(variant_names::<Durability>().into_iter().map(|name| ("durability", name.into())));
    let values =
        values.chain(variant_names::<Membership>().into_iter().map(|name| ("cluster", cluster(name))));
    for (key, value) in values {
        let mut status = status.clone();
        status[key] = value;
        assert_eq!(
            parse_status(&status.to_string()),
            Ok(()),
            "the released operator cannot read {key} {}",
            status[key]
        );
    }
}

#[test]
fn metrics_keep_their_names_types_and_labels() {
    let (data, authority) = (temp_dir(), CertificateAuthority::default());
    let keys = SecretMount::new(data.path().join("secret"), &authority.issue("chat.test")).listener_yaml();
    let ca = data.path().join("ca.crt");
    fs::write(&ca, &authority.certificate).expect("written");
    let listener = format!("address: '127.0.0.1:0', {keys}");
    let yaml = format!(
        "log: {{local: {{shards: 1}}}}\n\
         listeners: {{ircs: {{{listener}}}, webs: {{{listener}}}, control: {{{listener}, clientCaFile: '{}'}}}}\n",
        ca.display()
    );
    let node = Node::start_with(&data.path().join("node"), &yaml);
    released::check(
        "metrics/chat-node.txt",
        &name_lists::metric_names(&node.admin_get("/metrics").1),
        name_lists::removed_lines,
    );
}

#[test]
fn exit_codes_stay_as_they_are() {
    let mut node = Node::temporary();
    node.signal(Signal::TERM);
    let mut codes = format!("stopped by TERM -> {}\n", node.wait().code().expect("it was not killed"));
    // Closes every connection at once, as a server that is not a chat node may do.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    std::thread::spawn(move || listener.incoming().for_each(drop));
    for arguments in [
        &["--help"][..],
        &["--version"],
        &["--no-such-flag"],
        &["--workers", "0"],
        &["--config", "no/such/file.yaml"],
        &["check", "--timeout", "5", &address],
    ] {
        let output = fixtures::output(node_command().args(arguments));
        let code = output.status.code().expect("it was not killed");
        codes += &format!("{} -> {code}\n", arguments.join(" ").replace(&address, "NO-SERVER"));
    }
    released::check("exit-codes.txt", &codes, name_lists::removed_lines);
}
