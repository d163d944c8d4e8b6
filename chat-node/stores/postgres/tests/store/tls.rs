//! Tests databases over TLS: which certificates are trusted, and how errors are explained.

use std::fs;

use chat_log::shared::open::CredentialFiles;
use chat_postgres::{Options, test_server::TestServer};
use fixtures::{CertificateAuthority, StoreServer};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};

use crate::{assert_open_fails, node};

/// Starts a server with TLS enabled and a certificate for `name`. Returns the server and its CA certificate.
fn server(name: &str) -> (TestServer, String) {
    let server = TestServer::start();
    let authority = CertificateAuthority::default();
    let pair = authority.issue(name);
    use_certificate(&server, &pair.certificate, &pair.key);
    (server, authority.certificate)
}

/// Enables TLS on the server with the given PEM certificate and key.
fn use_certificate(server: &TestServer, certificate: &str, key: &str) {
    server.write_data_file("server.crt", certificate);
    server.write_data_file("server.key", key);
    server.execute("ALTER SYSTEM SET ssl = on");
    server.execute("SELECT pg_reload_conf()");
}

fn options(server: &TestServer, parameters: &str, ca: Option<&str>) -> Options {
    server.write_url(&format!("{}{parameters}", server.url()));
    let path = server.directory().join("ca.crt");
    let ca = ca.map(|ca| {
        fs::write(&path, ca).expect("written");
        path
    });
    Options { files: CredentialFiles { ca, ..server.credential_files() }, ..server.options(1) }
}

fn is_encrypted(server: &TestServer) -> bool {
    let used =
        "SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE usename = 'chat'";
    server.execute(used) == ["t"]
}

#[test]
fn the_certificate_is_verified_with_the_configured_ca() {
    let (server, ca) = server("127.0.0.1");
    let (_, other_ca) = self::server("127.0.0.1");
    // Each test process uses its own address, so the certificate for 127.0.0.1 does not match.
    assert_open_fails(options(&server, "", Some(&ca)), "for another name than the one in its URL");
    assert_open_fails(
        options(&server, "?sslmode=verify-ca", Some(&other_ca)),
        "a CA that is not trusted here",
    );
    assert_open_fails(options(&server, "?sslmode=verify-full", None), "a CA that is not trusted here");
    assert_open_fails(options(&server, "", Some("no certificate")), "does not hold a certificate (PEM)");
    assert_open_fails(options(&server, "?sslmode=disable", Some(&ca)), "but a CA certificate is configured");
    let mut node = node(&options(&server, "?sslmode=verify-ca", Some(&ca)), 1);
    node.commit_message();
    assert!(is_encrypted(&server));
}

#[test]
fn a_url_without_ssl_mode_encrypts_if_the_server_can() {
    let (server, _) = server("db.example.org");
    let mut node = node(&options(&server, "", None), 1);
    node.commit_message();
    assert!(is_encrypted(&server));
}

#[test]
fn a_server_without_tls_is_explained() {
    let server = TestServer::start();
    assert_open_fails(options(&server, "?sslmode=require", None), "does not support TLS");
}

/// The CA bundle that AWS provides for its databases contains 186 certificates.
#[test]
fn the_right_ca_may_be_the_last_of_many() {
    let (server, ca) = server("127.0.0.1");
    let other = |n: u32| {
        let mut other = CertificateParams::new(Vec::new()).expect("valid");
        other.distinguished_name.push(DnType::CommonName, format!("CA {n}"));
        other.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        other.self_signed(&KeyPair::generate().expect("made")).expect("signed").pem()
    };
    let bundle = (0..186).map(other).collect::<String>() + &ca;
    assert!(bundle.len() > 64 << 10);
    node(&options(&server, "?sslmode=verify-ca", Some(&bundle)), 1).commit_message();
    assert_open_fails(
        options(&server, "?sslmode=verify-ca", Some(&bundle.repeat(20))),
        "is larger than 1024 KiB",
    );
}

/// Uses the commands from the PostgreSQL manual, which produce an X.509 v1 certificate with some OpenSSL
/// versions.
#[test]
fn a_certificate_created_as_in_the_postgres_manual_works() {
    let server = TestServer::start();
    let run = |arguments: &str| {
        fixtures::run(
            std::process::Command::new("openssl").args(arguments.split(' ')).current_dir(server.directory()),
        );
    };
    run("req -new -nodes -text -out server.csr -keyout server.key -subj /CN=db.example.org");
    run("x509 -req -in server.csr -text -days 365 -signkey server.key -out server.crt");
    let [key, certificate] = ["server.key", "server.crt"]
        .map(|file| fs::read_to_string(server.directory().join(file)).expect("text"));
    use_certificate(&server, &certificate, &key);
    let mut node = node(&options(&server, "", None), 1);
    node.commit_message();
    assert!(is_encrypted(&server));
}

#[test]
fn a_self_signed_certificate_is_trusted_when_it_is_configured() {
    let server = TestServer::start();
    let key = KeyPair::generate().expect("made");
    let mut certificate = CertificateParams::new(vec!["db.example.org".to_owned()]).expect("valid");
    // Mark the certificate as a CA, as `openssl req -x509` does.
    certificate.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = certificate.self_signed(&key).expect("signed").pem();
    use_certificate(&server, &certificate, &key.serialize_pem());
    assert_open_fails(options(&server, "", Some(&certificate)), "for another name than the one in its URL");
    let mut node = node(&options(&server, "?sslmode=verify-ca", Some(&certificate)), 1);
    node.commit_message();
    assert!(is_encrypted(&server));
}

#[test]
fn a_common_name_counts_only_in_a_self_signed_certificate() {
    let server = TestServer::start();
    let [key, ca_key] = [(); 2].map(|()| KeyPair::generate().expect("made"));
    let mut certificate = CertificateParams::default();
    certificate.distinguished_name.push(DnType::CommonName, server.address().ip().to_string());
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca_pem = ca.self_signed(&ca_key).expect("signed").pem();
    let issued = certificate.signed_by(&key, &rcgen::Issuer::new(ca, ca_key)).expect("signed").pem();
    use_certificate(&server, &issued, &key.serialize_pem());
    assert_open_fails(options(&server, "", Some(&ca_pem)), "give it a subjectAltName");
    node(&options(&server, "?sslmode=verify-ca", Some(&ca_pem)), 1).commit_message();

    let server = TestServer::start();
    certificate.distinguished_name.push(DnType::CommonName, server.address().ip().to_string());
    let own = certificate.self_signed(&key).expect("signed").pem();
    use_certificate(&server, &own, &key.serialize_pem());
    node(&options(&server, "", Some(&own)), 1).commit_message();
}
