//! Tests S3 responses that AWS, proxies and other servers send, but SeaweedFS does not. A local mock server
//! sends them.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use super::{
    commands::{LOCAL, Original, backup, fails_with, outcome, restore},
    folders::list,
    object_store::{FOLDER, at, fill},
};

const STORED: &str = "200 OK\r\netag: \"1\"\r\n\r\n";

/// Starts a mock HTTP server, and returns its URL.
///
/// `respond` receives the request head in lowercase. It returns the status, any headers, an empty line and
/// the body.
fn listen(respond: impl Fn(&str) -> String + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let serve = move |stream: TcpStream| {
        let (mut reader, mut head) = (BufReader::new(&stream), String::new());
        while !head.ends_with("\r\n\r\n") && reader.read_line(&mut head)? > 0 {}
        let head = head.to_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        io::copy(&mut reader.take(length.unwrap_or(0)), &mut io::sink())?;
        let response = respond(&head);
        let (head, body) = response.split_once("\r\n\r\n").expect("an empty line");
        write!(
            &stream,
            "HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
    };
    thread::spawn(move || listener.incoming().map_while(Result::ok).for_each(|stream| drop(serve(stream))));
    url
}

fn error(status: &str, code: &str, message: &str) -> String {
    format!("{status}\r\n\r\n<Error><Code>{code}</Code><Message>{message}</Message></Error>")
}

/// Returns the response of a server that accepts uploads but denies listing.
fn accept(request: &str) -> String {
    match request.split(' ').next() {
        Some("post") if request.contains("?uploads") => {
            "200 OK\r\n\r\n<Result><UploadId>1</UploadId></Result>".to_owned()
        }
        Some("post") => "200 OK\r\n\r\n<Result><ETag>1</ETag></Result>".to_owned(),
        Some("get") => error("403 Forbidden", "AccessDenied", "Access Denied"),
        _ => STORED.to_owned(),
    }
}

#[test]
fn checksums_go_to_a_bucket_with_object_lock_and_to_no_server_that_refuses_them() {
    let locked = listen(|request| {
        if request.starts_with("put") && !request.contains("x-amz-checksum-sha256: ") {
            let message =
                "Content-MD5 OR x-amz-checksum- HTTP header is required with Object Lock parameters";
            return error("400 Bad Request", "InvalidRequest", message);
        }
        accept(request)
    });
    let without_checksums = listen(|request| {
        if request.contains("x-amz-checksum") {
            return error("400 Bad Request", "InvalidArgument", "Unsupported header");
        }
        accept(request)
    });
    let original = Original::start();
    let back_up = || {
        for endpoint in [&locked, &without_checksums] {
            outcome(&mut at(backup(&original.node, FOLDER), endpoint)).expect("a backup");
        }
    };
    back_up();
    fill(&original.node);
    back_up();
}

#[test]
fn a_refusal_keeps_the_message_of_the_server_and_is_not_waited_out() {
    let original = Original::start();
    let refusals: [(String, &[&str]); 5] = [
        (
            error("403 Forbidden", "AccessDenied", "role/chat is not authorized to use key/7"),
            &["role/chat is not authorized to use key/7", "s3:PutObject", "kms:Decrypt"],
        ),
        (error("400 Bad Request", "KMS.DisabledException", "key/7 is disabled"), &["key/7 is disabled"]),
        (
            "301 Moved Permanently\r\nx-amz-bucket-region: eu-west-3\r\n\r\n".to_owned(),
            &["in another region, eu-west-3", "s3.region"],
        ),
        ("301 Moved Permanently\r\n\r\n".to_owned(), &["in another region"]),
        (
            "400 Bad Request\r\n\r\n<Code>AuthorizationHeaderMalformed</Code><Region>eu-west-3</Region>"
                .to_owned(),
            &["in another region, eu-west-3"],
        ),
    ];
    for (answer, words) in refusals {
        let endpoint = listen(move |_| answer.clone());
        fails_with(at(backup(&original.node, FOLDER), &endpoint).args(["--wait", "1h"]), words);
    }
}

#[test]
fn a_server_in_trouble_is_waited_for() {
    let original = Original::start();
    // Fail more requests than the S3 client library retries by itself.
    let uploads = AtomicUsize::new(0);
    let endpoint = listen(move |request| match uploads.fetch_add(1, Ordering::Relaxed) {
        0..7 => "503 Service Unavailable\r\n\r\n".to_owned(),
        7 => "404 Not Found\r\n\r\nno backend".to_owned(),
        _ => accept(request),
    });
    outcome(at(backup(&original.node, FOLDER), &endpoint).args(["--wait", "1h"])).expect("a backup");
    let endpoint = listen(|_| "503 Service Unavailable\r\n\r\n".to_owned());
    fails_with(at(backup(&original.node, FOLDER), &endpoint).args(["--wait", "1s"]), &["is unavailable"]);
}

#[test]
fn only_a_listing_of_s3_counts_as_empty() {
    let directory = crate::node::temp_dir();
    let optional = |answer: &'static str| {
        let mut command =
            at(restore(FOLDER, &directory.path().join("new"), LOCAL), &listen(move |_| answer.to_owned()));
        outcome(command.arg("--optional"))
    };
    for answer in
        ["200 OK\r\n\r\n<html><body>Sign in</body></html>", "200 OK\r\n\r\n", "404 Not Found\r\n\r\n"]
    {
        let error = optional(answer).unwrap_err();
        assert!(error.contains("cannot list") && error.contains("s3.endpoint"), "{error}");
    }
    let made_in_a_console = "200 OK\r\n\r\n<ListBucketResult><Contents><Key>team/lounge/</Key><Size>0</Size>\
                             <LastModified>2026-12-25T03:00:00Z</LastModified></Contents></ListBucketResult>";
    optional(made_in_a_console).expect("it is empty");
}

#[test]
fn failures_of_sts_are_told_from_those_of_the_bucket() {
    let original = Original::start();
    let bucket = listen(|_| STORED.to_owned());
    let with_role = |sts: &str| {
        let mut command = list(FOLDER);
        command.env_clear().env("AWS_ENDPOINT_URL", &bucket).env("AWS_ENDPOINT_URL_STS", sts);
        command
            .env("AWS_ROLE_ARN", "chat")
            .env("AWS_WEB_IDENTITY_TOKEN_FILE", original.write("token", "hush"));
        let error = outcome(&mut command).unwrap_err();
        assert!(!error.contains("hush"), "{error}");
        error
    };
    let unreachable = with_role(&format!("http://{}", harness::reserve()));
    assert!(
        unreachable.contains("cannot reach STS") && unreachable.contains("s3.stsEndpoint"),
        "{unreachable}"
    );
    let denied = with_role(&listen(|_| error("403 Forbidden", "AccessDenied", "Not authorized")));
    assert!(denied.contains("trust policy") && denied.contains("Not authorized"), "{denied}");
}
