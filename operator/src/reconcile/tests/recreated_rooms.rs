//! Tests which data a room with an external store starts from, after earlier rooms with its name have been deleted.

use api::{condition_types::STALLED, names};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::DEPLOYMENT;
use crate::testing::{ApiServer, format_condition, room};

const CONFIG_MAP: &str = "configmaps/lounge-config";
const IDENTITY_LIST: &str = "configmaps/lounge-identities";
const RESTORE_JOB: &str = "jobs/lounge-restore";

/// Returns a server on which the room with the UID `first` has served clients from a store of the given kind.
async fn after_first_room(kind: &str) -> ApiServer {
    let store = json!({kind: {"urlFrom": {"secretKeyRef": {"name": "database", "key": "url"}}}});
    let server = ApiServer::with_room(&room(json!({"mode": {"stateless": {"store": store}}})));
    recreate(&server, "first");
    assert_eq!(serve(&server).await, "first");
    server
}

/// Deletes the room with the objects that it owns, and creates it again with the same spec.
fn recreate(server: &ApiServer, uid: &str) {
    server.store().objects.retain(|_, object| object["metadata"]["ownerReferences"].is_null());
    server.edit_room(|room| {
        room["metadata"]["uid"] = uid.into();
        room["metadata"]["creationTimestamp"] = json!(Timestamp::now());
        room["metadata"]["annotations"] = json!({});
        room["status"] = json!({"crdRevisions": room["status"]["crdRevisions"]});
    });
}

/// Reconciles the room, and returns the identity under which its chat nodes are configured to open the store.
async fn configured_identity(server: &ApiServer) -> Option<String> {
    // The mock server cannot merge the patch that annotates an existing ConfigMap.
    server.store().objects.remove(CONFIG_MAP);
    server.reconcile().await.unwrap();
    let config_map = serde_json::from_value(server.get(CONFIG_MAP)?).unwrap();
    let log = json!(crate::build::read_config(&config_map).unwrap().log);
    Some(log.as_object()?.values().next()?["room"].as_str()?.to_owned())
}

/// Starts the room, and records that it has served clients. Returns its identity.
async fn serve(server: &ApiServer) -> String {
    let identity = configured_identity(server).await.expect("the room starts");
    server.edit_room(|room| room["status"]["data"] = json!({"identity": identity}));
    server.reconcile().await.unwrap();
    identity
}

/// Asserts that the room waits, and returns the message that asks for a choice.
async fn question(server: &ApiServer) -> String {
    assert_eq!(configured_identity(server).await, None);
    assert_eq!((server.get(DEPLOYMENT), server.get(RESTORE_JOB)), (None, None));
    let stalled = format_condition(&server.status(), STALLED);
    assert!(stalled.starts_with("True IdentityAmbiguous"), "{stalled}");
    stalled
}

/// Sets the annotation of the first command that follows `choice` in the `question`.
fn answer(server: &ApiServer, question: &str, choice: &str) {
    let (_, rest) = question.split_once(choice).expect(question);
    let (_, rest) = rest.split_once("chatroom.dev/identity=").expect(question);
    set_identity(server, rest.split(' ').next().into());
}

fn set_identity(server: &ApiServer, identity: Value) {
    server.edit_room(|room| room["metadata"]["annotations"][names::IDENTITY_ANNOTATION] = identity);
}

/// Returns a server on which the rooms `first` and `second` have each written their own history.
async fn after_two_histories() -> ApiServer {
    let server = after_first_room("postgres").await;
    recreate(&server, "second");
    set_identity(&server, "second".into());
    assert_eq!(serve(&server).await, "second");
    server
}

#[tokio::test]
async fn recreated_room_continues_with_the_data_in_its_store() {
    for kind in ["postgres", "jetstream", "valkey"] {
        let server = after_first_room(kind).await;
        for uid in ["second", "third"] {
            recreate(&server, uid);
            assert_eq!(serve(&server).await, "first", "{kind}");
            assert_eq!(server.status().identity.as_deref(), Some("first"));
        }
    }
}

#[tokio::test]
async fn room_starts_empty_once_the_list_is_deleted() {
    let server = after_first_room("postgres").await;
    recreate(&server, "second");
    server.store().objects.remove(IDENTITY_LIST);
    assert_eq!(serve(&server).await, "second");
}

#[tokio::test]
async fn room_with_another_number_of_shards_waits_for_a_choice() {
    let server = after_first_room("postgres").await;
    recreate(&server, "second");
    server.edit_room(|room| room["spec"]["mode"]["stateless"]["shards"] = 8.into());
    answer(&server, &question(&server).await, "To start empty");
    assert_eq!(serve(&server).await, "second");
}

#[tokio::test]
async fn room_with_several_candidates_waits_for_a_choice() {
    let server = after_two_histories().await;
    recreate(&server, "third");
    let text = question(&server).await;
    assert!(text.contains("identity=first ") && text.contains("identity=second "), "{text}");
    set_identity(&server, "first".into());
    assert_eq!(serve(&server).await, "first");

    recreate(&server, "fourth");
    answer(&server, &question(&server).await, "To start empty");
    assert_eq!(serve(&server).await, "fourth");
}

#[tokio::test]
async fn running_room_keeps_its_data_despite_other_candidates() {
    let server = after_two_histories().await;
    server.edit_room(|room| room["metadata"]["annotations"] = json!({}));
    assert_eq!(configured_identity(&server).await.as_deref(), Some("second"));
    // The pod template has the identity too, before the room has served and after its status was erased.
    server.edit_room(|room| room["status"]["data"] = Value::Null);
    assert_eq!(configured_identity(&server).await.as_deref(), Some("second"));
}

#[tokio::test]
async fn restore_waits_for_a_choice_between_the_store_and_the_backup() {
    for (choice, identity) in [("To continue", "first"), ("To restore the backup", "second")] {
        let server = after_first_room("postgres").await;
        recreate(&server, "second");
        server.edit_room(|room| {
            room["spec"]["restore"] = json!({"from": {"volume": {"claimName": "backups"}}});
        });
        answer(&server, &question(&server).await, choice);
        assert_eq!(configured_identity(&server).await.as_deref(), Some(identity));
        assert!(server.get(RESTORE_JOB).is_some());
    }
}

#[tokio::test]
async fn room_of_an_experiment_starts_empty_and_is_not_listed() {
    let server = after_first_room("postgres").await;
    let list = server.get(IDENTITY_LIST);
    recreate(&server, "second");
    server.edit_room(|room| room["metadata"]["labels"] = json!({names::EXPERIMENT_LABEL: "trial"}));
    assert_eq!(serve(&server).await, "second");
    assert_eq!(server.get(IDENTITY_LIST), list);
}
