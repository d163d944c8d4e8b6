//! Tests kubectl's connection flags, the accepted forms of room names, and the errors shown when a room
//! cannot be fetched.

use std::{io, os::unix::fs::symlink, process::Command};

use serde_json::json;
use tokio::net::TcpListener;

use super::server::{ROOM, Server, room, wait_for_exit};

#[tokio::test]
async fn flags_choose_namespace_and_user() {
    let server = Server::start().await;
    let last = || server.requests(ROOM).pop().unwrap();
    server.run("status lounge").await.expect(0, &[]);
    assert!(last().uri.contains("/namespaces/team/"));
    assert!(!last().headers.contains_key("authorization"), "a stored token was sent without TLS");
    for line in [
        "-n other status lounge",
        "status -nother chatroom/lounge",
        "--namespace=other status ChatRooms.chatroom.dev/lounge",
    ] {
        server.run(line).await.expect(0, &[]);
        assert!(last().uri.contains("/namespaces/other/"), "{line}");
    }
    server
        .run("status lounge --token given --as ann --as-group one --as-group two --as-uid 7")
        .await
        .expect(0, &[]);
    let headers = last().headers;
    assert_eq!(headers["authorization"], "Bearer given");
    assert_eq!(headers["impersonate-user"], "ann");
    assert_eq!(headers["impersonate-uid"], "7");
    assert_eq!(headers.get_all("impersonate-group").iter().collect::<Vec<_>>(), ["one", "two"]);
    server.run("status lounge --user boss").await.expect(0, &[]);
    assert_eq!(last().headers["impersonate-user"], "boss");
}

#[tokio::test]
async fn flags_choose_the_cluster() {
    let (server, other) = (Server::start().await, Server::start().await);
    let more = json!({
        "contexts": [{"name": "there", "context": {"cluster": "there"}}],
        "clusters": [{"name": "there", "cluster": {"server": other.url}}],
    });
    server.write("more", &more.to_string());
    let by_address = format!("--server {}", other.url);
    for (before, flags) in
        ["--context there", "--cluster there", "--kubeconfig more --context there", &by_address]
            .iter()
            .enumerate()
    {
        let mut command = server.command(&format!("status lounge {flags}"));
        wait_for_exit(command.env("KUBECONFIG", "missing:.kube/config:more").spawn().unwrap())
            .await
            .expect(0, &[]);
        assert_eq!(other.requests(ROOM).len(), before + 1, "{flags}");
    }
    assert!(server.requests("").is_empty());
}

#[tokio::test]
async fn mistakes_in_the_command_line_are_named() {
    let server = Server::start().await;
    server.write("empty", "");
    server.write("broken", "users: [{name: me, user: {token: private-token}\n");
    for (line, code, words) in [
        ("status lounge --context typo", 1, "no context typo"),
        ("status lounge --cluster typo", 1, "no cluster typo"),
        ("status lounge --user typo", 1, "no user typo"),
        ("status lounge --kubeconfig typo", 1, "kubeconfig typo"),
        ("status lounge --kubeconfig broken", 1, "kubeconfig broken"),
        ("status lounge --kubeconfig empty", 1, "no cluster is configured"),
        ("status lounge --certificate-authority typo", 1, "typo"),
        ("status lounge --as-group one", 2, "--as <USER>"),
        ("status lounge --request-timeout soon", 2, "such as 30s"),
        ("status lounge --output wide", 2, "text, json"),
        ("status pod/lounge", 2, "pod is not a ChatRoom"),
        ("status", 2, "kubectl chatroom status"),
    ] {
        assert!(!server.run(line).await.expect(code, &[words]).stderr.contains("private-token"));
    }
    assert!(server.requests("").is_empty());
}

#[tokio::test]
async fn missing_room_crd_permission_and_cluster_are_told_apart() {
    let server = Server::start().await;
    server.run("status other").await.expect(1, &["no ChatRoom other in namespace team", "--namespace"]);
    server.set_list("chatrooms", &[room()]);
    server.run("restart other").await.expect(1, &["available rooms: lounge"]);
    server.set_response("GET chatrooms", 404, "404 page not found");
    server.run("backup other").await.expect(1, &["CRD is not installed"]);
    server.set_error(&format!("GET {ROOM}"), 403);
    server.run("report lounge").await.expect(1, &["permission denied", "ann"]);
    server.set_error(&format!("GET {ROOM}"), 401);
    server.run("status lounge").await.expect(1, &["log in again"]);

    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let line = format!("status lounge --server http://{}", silent.local_addr().unwrap());
    server.run(&format!("{line} --request-timeout 200ms")).await.expect(1, &["did not respond within 200ms"]);
    let hang_up = async { drop([silent.accept().await, silent.accept().await]) };
    tokio::join!(server.run(&line), hang_up).0.expect(1, &["no connection to the cluster"]);
}

#[tokio::test]
async fn proxy_is_used_as_kubectl_does() {
    let (server, proxy) = (Server::start().await, Server::start().await);
    let mut command = server.command("status lounge");
    command.env("HTTPS_PROXY", &proxy.url).env("HTTP_PROXY", &proxy.url);
    wait_for_exit(command.spawn().unwrap()).await.expect(0, &[]);
    assert!(proxy.requests("").is_empty(), "the proxy of the environment was used for this host");
    let cluster = json!({"name": "behind", "cluster": {"server": server.url, "proxy-url": proxy.url}});
    server.write("behind", &json!({"clusters": [cluster]}).to_string());
    server.run("status lounge --kubeconfig behind --cluster behind").await;
    assert!(!proxy.requests("CONNECT").is_empty());
}

#[tokio::test]
async fn proxy_errors_mention_the_proxy_but_not_its_password() {
    let (server, proxy) = (Server::start().await, Server::start().await);
    proxy.set_error("CONNECT ", 502);
    let address = proxy.url.trim_start_matches("http://");
    let run = async |line: &str, scheme: &str| {
        let mut command = server.command(line);
        command.env("HTTPS_PROXY", format!("{scheme}ann:hush@{address}")).env("NO_PROXY", "localhost,");
        let output = wait_for_exit(command.spawn().unwrap()).await;
        assert!(!output.stderr.contains("hush"), "{}", output.stderr);
        output
    };
    run("status lounge", "http://").await.expect(0, &[]);
    let remote = "status lounge --server https://cluster.invalid";
    run(remote, "").await.expect(1, &[&format!("through the proxy {address} from HTTPS_PROXY")]);
    assert!(proxy.wait_for("CONNECT").await.headers.contains_key("proxy-authorization"));
    run(remote, "ftp://").await.expect(1, &["HTTPS_PROXY is not a valid proxy URL"]);
}

#[tokio::test]
async fn closed_pipe_is_no_failure() {
    let server = Server::start().await;
    for (line, code) in [("status lounge", 0), ("status lounge -o json", 0), ("status other", 1)] {
        let (_, writer) = io::pipe().unwrap();
        let mut command = server.command(line);
        command.stdout(writer.try_clone().unwrap()).stderr(writer);
        wait_for_exit(command.spawn().unwrap()).await.expect(code, &[]);
    }
}

#[test]
fn chatctl_is_the_plugin_under_its_name() {
    let folder = tempfile::tempdir().unwrap();
    let (chatctl, plugin) = (env!("CARGO_BIN_EXE_chatctl"), folder.path().join("kubectl-chatroom"));
    symlink(chatctl, &plugin).unwrap();
    let help = |mut command: Command| {
        String::from_utf8(command.args(["backup", "--help"]).output().unwrap().stdout).unwrap()
    };
    let of_plugin = help(Command::new(plugin));
    assert!(
        of_plugin.starts_with("Take a backup now") && of_plugin.contains("Usage: kubectl chatroom backup"),
        "{of_plugin}"
    );
    assert!(help(Command::new(chatctl)).contains("Usage: chatctl backup"));
}
