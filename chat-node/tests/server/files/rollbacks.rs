//! Rooms whose data was rolled back without a restore, while their file storage was not.

use fixtures::copy_directory;

use super::*;

#[test]
#[ignore = "slow"]
fn a_file_whose_message_was_rolled_back_is_deleted_only_after_a_confirmation() {
    let storage = temp_dir();
    let (room, mut ann) = Standalone::start(&directory_yaml(&storage, ""));
    let [first, redacted, _unshared] =
        ["first", "redacted", "unshared"].map(|name| upload_note(&room.node, name));
    let msgid = say(&mut ann, "#lounge", &redacted.url);
    redact(&mut ann, "#lounge", &msgid);
    let room = share_and_roll_back(room, storage.path(), &first);
    room.reload(&directory_yaml(&storage, FAST_CLEANUP));
    assert_cleanup_keeps_content(&room.node, &storage, &[&first]);
    let first_confirmation = suggested_setting(&room.node);

    // The confirmation for one rollback must have no effect on the files of the next rollback.
    room.reload(&directory_yaml(&storage, ""));
    let second = upload_note(&room.node, "second");
    let room = share_and_roll_back(room, storage.path(), &second);
    room.reload(&directory_yaml(&storage, &format!("{FAST_CLEANUP}, {first_confirmation}")));
    assert_cleanup_keeps_content(&room.node, &storage, &[&second]);

    room.reload(&directory_yaml(&storage, &format!("{FAST_CLEANUP}, {}", suggested_setting(&room.node))));
    wait_until("the confirmed files are deleted", || list_directory(&storage).is_empty());
    wait_until("the problem is resolved", || files_status(&room.node).cleanup_problem.is_none());
}

#[test]
#[ignore = "slow"]
fn a_file_that_is_shared_while_the_storage_is_unavailable_is_protected_afterwards() {
    let directory = temp_dir();
    let [storage, unmounted] = ["storage", "unmounted"].map(|name| directory.path().join(name));
    fs::create_dir(&storage).expect("created");
    let yaml = directory_yaml(&storage, "");
    let (room, _ann) = Standalone::start(&yaml);
    let file = upload_note(&room.node, "shared");
    let room = roll_back_after(room, &yaml, |node| {
        fs::rename(&storage, &unmounted).expect("renamed");
        share(node, &file);
        wait_until("the node reports the failure", || {
            node.log_output().contains("cannot record that a file")
        });
        fs::rename(&unmounted, &storage).expect("renamed");
        wait_for_stored_claim(&storage, &file);
    });
    room.reload(&directory_yaml(&storage, FAST_CLEANUP));
    assert_cleanup_keeps_content(&room.node, &storage, &[&file]);
}

#[test]
#[ignore = "slow"]
fn a_file_is_retained_while_its_stored_claim_is_damaged() {
    let storage = temp_dir();
    let (room, _ann) = Standalone::start(&directory_yaml(&storage, ""));
    let file = upload_note(&room.node, "unshared");
    let name = format!("claim-{}", files_status(&room.node).owner_id);
    let claim = storage.path().join(file.id()).join(&name);
    fs::write(&claim, "").expect("written");
    room.reload(&directory_yaml(&storage, FAST_CLEANUP));
    assert_cleanup_keeps_content(&room.node, &storage, &[&file]);
    wait_until("the status reports the damage", || {
        files_status(&room.node).cleanup_problem.is_some_and(|problem| problem.contains(&name))
    });

    fs::remove_file(claim).expect("removed");
    wait_until("the file is deleted", || list_directory(&storage).is_empty());
}

fn share_and_roll_back(room: Standalone, storage: &Path, file: &UploadedFile) -> Standalone {
    roll_back_after(room, &directory_yaml(storage, ""), |node| {
        share(node, file);
        wait_for_stored_claim(storage, file);
    })
}

/// Copies the room's data directory, runs `action`, and restarts the room from the copy.
fn roll_back_after(room: Standalone, yaml: &str, action: impl FnOnce(&Node)) -> Standalone {
    let snapshot = room.directory.path().join("snapshot");
    room.node.kill();
    copy_directory(&room.data, &snapshot);
    let node = start_node(&room.data, yaml);
    action(&node);
    node.kill();
    fs::remove_dir_all(&room.data).expect("removed");
    fs::rename(snapshot, &room.data).expect("renamed");
    Standalone { node: start_node(&room.data, yaml), ..room }
}

fn share(node: &Node, file: &UploadedFile) {
    let mut ann = sign_in(node, "ann", CAPABILITIES);
    ann.join("#files");
    say(&mut ann, "#files", &file.url);
}

pub(super) fn wait_for_stored_claim(storage: &Path, file: &UploadedFile) {
    // The name of an unfinished object contains a `#`.
    let is_claim = |name: &String| name.starts_with("claim-") && !name.contains('#');
    wait_until("the claim is stored", || list_directory(storage.join(file.id())).iter().any(is_claim));
}

/// Waits until the status reports one retained file, and returns the setting that the message suggests.
fn suggested_setting(node: &Node) -> String {
    let problem = eventually("the status reports the retained file", || {
        files_status(node).cleanup_problem.filter(|problem| problem.contains("shared 1 of its files"))
    });
    problem.split_once("set files.").expect("a remedy").1.replace(" to ", ": ")
}
