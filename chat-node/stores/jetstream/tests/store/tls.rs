//! Tests connections over TLS: which certificates are trusted, how errors are explained, and the
//! renewal of certificates.

use chat_jetstream::{
    Options,
    test_server::{AdminAuth, TestServer},
};
use chat_log::{log::RejectReason, shared::open::CredentialFiles};
use fixtures::{CertificateAndKey, CertificateAuthority, StoreServer};

use crate::{node, open_error};

/// Writes the certificate and key files, and returns a server configuration that uses them. It also allows
/// plaintext, which the test's own connection uses.
fn settings(server: &TestServer, pair: &CertificateAndKey) -> String {
    let (certificate, key) =
        (server.write_file("certificate", &pair.certificate), server.write_file("key", &pair.key));
    format!("tls {{ cert_file: {certificate:?}, key_file: {key:?} }}\nallow_non_tls: true")
}

/// Starts a server with a certificate for its address.
fn start(authority: &CertificateAuthority) -> TestServer {
    let mut server = TestServer::start();
    server.write_url(&server.url().replace("nats:", "tls:"));
    renew(&mut server, authority);
    server
}

fn renew(server: &mut TestServer, authority: &CertificateAuthority) {
    let settings = settings(server, &authority.issue(&server.address().ip().to_string()));
    server.restart_with(&settings, AdminAuth::Anonymous);
}

fn options(server: &TestServer, ca: &str) -> Options {
    let files = CredentialFiles { ca: Some(server.write_file("ca", ca)), ..server.credential_files() };
    Options { files, ..server.options(1) }
}

#[test]
fn untrusted_servers_are_rejected_with_a_reason() {
    let (ours, theirs) = (CertificateAuthority::default(), CertificateAuthority::default());
    let mut server = start(&ours);
    let refused = |options: Options, reason: &str| {
        let error = open_error(options);
        assert!(error.contains(reason), "{error}");
    };
    refused(options(&server, &theirs.certificate), "a CA that is not trusted here");
    refused(server.options(1), "a CA that is not trusted here");
    for damaged in ["", "no certificate", &ours.certificate.replace("END CERTIFICATE", "END")] {
        refused(options(&server, damaged), "does not hold a certificate (PEM)");
    }
    let other_name = settings(&server, &ours.issue("store.test"));
    server.restart_with(&other_name, AdminAuth::Anonymous);
    refused(options(&server, &ours.certificate), "for another name than the one in its URL");
    let expired = settings(&server, &ours.issue_until(&server.address().ip().to_string(), 2020));
    server.restart_with(&expired, AdminAuth::Anonymous);
    refused(options(&server, &ours.certificate), "invalid certificate: certificate expired");
    server.restart_with("", AdminAuth::Anonymous);
    refused(options(&server, &ours.certificate), "does not offer it");
}

#[test]
fn a_self_signed_certificate_is_trusted_when_it_is_configured() {
    let mut server = start(&CertificateAuthority::default());
    let [own, other] = [(); 2].map(|()| CertificateAndKey::self_signed(&server.address().ip().to_string()));
    let with_own = settings(&server, &own);
    server.restart_with(&with_own, AdminAuth::Anonymous);
    for options in [server.options(1), options(&server, &other.certificate)] {
        let error = open_error(options);
        assert!(error.contains("(caFile; caFrom in a ChatRoom)"), "{error}");
    }
    node(options(&server, &own.certificate), 1).commit_message();
}

#[test]
fn the_ca_can_be_rotated_without_a_restart_of_the_node() {
    let (old, new) = (CertificateAuthority::default(), CertificateAuthority::default());
    let mut server = start(&old);
    let mut node = node(options(&server, &old.certificate), 1);
    node.commit_message();
    renew(&mut server, &old);
    node.commit_message();
    // A node does not write to a server that it does not trust yet, but it keeps running.
    renew(&mut server, &new);
    node.wait_until_read_only(Some(RejectReason::StoreUnreachable));
    server.write_file("ca", &format!("{}{}", old.certificate, new.certificate));
    node.wait_until_read_only(None);
    node.commit_message();
    server.write_file("ca", &new.certificate);
    node.commit_message();
}
