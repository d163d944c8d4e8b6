//! Tests shell completion, by running the plugin as kubectl does.

use serde_json::json;

use super::server::{Server, room, wait_for_exit};

#[tokio::test]
async fn commands_flags_and_names_are_completed() {
    let server = Server::start().await;
    server.set_list("chatrooms", &[room()]);
    server.set_list("/api/v1/namespaces", &[json!({"metadata": {"name": "team"}})]);
    for (line, expected) in [
        ("back", "backup backups :4"),
        ("-n team st", "status :4"),
        ("backups --from-n", "--from-namespace :4"),
        ("--names", "--namespace :4"),
        ("status -o ", "text json :4"),
        ("status --output=j", "json :4"),
        ("status --context ", "here :4"),
        ("-n ", "team :4"),
        ("backups -f ", ":0"),
        ("status lounge ", ":4"),
        ("status --context typo ", ":4"),
        ("help -n ", ":4"),
        ("restart --wait l", "lounge :4"),
        ("-n other backups ", "lounge :4"),
    ] {
        let child = server.command(line).arg0("kubectl_complete-chatroom").spawn().unwrap();
        let output = wait_for_exit(child).await.expect(0, &[]);
        assert_eq!(output.stdout.lines().collect::<Vec<_>>().join(" "), expected, "{line}");
        assert_eq!(output.stderr, "", "{line}");
    }
    assert!(server.wait_for("GET chatrooms").await.uri.contains("/namespaces/other/"));
}
