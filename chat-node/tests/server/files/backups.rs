//! Files in backups, and files that are retained because a backup may link to them.

use super::*;
use crate::backup::commands::{backup_command, restore_command, run_command};

const ON_ADMIN: &str = "listeners: {backupsOnAdmin: true}\n";

fn yaml(keys: &str) -> String {
    format!("{ON_ADMIN}{}", files_yaml(keys))
}

/// Takes a backup, keeps the latest `keep` backups in `directory`, and returns the command's output.
fn back_up(node: &Node, directory: &Path, keep: &str) -> String {
    // The name of a backup has a precision of one second.
    std::thread::sleep(std::time::Duration::from_secs(1));
    run_command(backup_command(node, directory).args(["--keep", keep])).expect("a backup")
}

fn wait_until_retained_for(node: &Node, directory: &Path) {
    let location = directory.canonicalize().expect("a directory").display().to_string();
    wait_until("a cleanup retains files for these backups", || {
        files_status(node).retained_for_backups.is_some_and(|text| text.contains(&location))
    });
}

/// Makes a room forget its backup directories, as its status describes.
pub(super) fn remove_reports(storage: &Path) {
    let directory = storage.join("retention");
    for name in list_directory(&directory).iter().filter(|name| name.starts_with("backups-")) {
        fs::remove_file(directory.join(name)).expect("removed");
    }
}

#[test]
fn a_single_nodes_backup_restores_its_files() {
    let (room, mut ann) = Standalone::start(&yaml(""));
    create_account(&room.node, "bob");
    let file = upload(&room.node, "ann", "dump", random_bytes(2 * MIB + 1));
    say(&mut ann, "#lounge", &file.url);
    let _unfinished = start_partial_upload(&room.node);
    wait_until("the second upload has started", || room.stored_ids().len() == 2);
    let directory = temp_dir();
    let [backups, data] = ["backups", "node"].map(|name| directory.path().join(name));
    let printed = run_command(&mut backup_command(&room.node, &backups)).expect("a backup");
    assert!(printed.trim().ends_with("uploaded files in the backup: 1"), "{printed}");
    drop(room);

    let verified =
        run_command(restore_command(&backups, &data, &yaml("")).arg("--dry-run")).expect("verified");
    assert!(
        verified.contains("uploaded files in the backup: 1") && !data.join("files").exists(),
        "{verified}"
    );
    run_command(&mut restore_command(&backups, &data, &yaml(""))).expect("restored");
    file.assert_readable_by(&start_node(&data, &yaml("")), "bob");
}

#[test]
fn a_restore_that_cannot_write_the_files_writes_no_room() {
    let (room, _ann) = Standalone::start(&yaml(""));
    upload_note(&room.node, "note");
    let [backups, data, missing] =
        ["backups", "restored", "missing"].map(|name| room.directory.path().join(name));
    run_command(&mut backup_command(&room.node, &backups)).expect("a backup");
    let error = run_command(&mut restore_command(&backups, &data, &directory_yaml(&missing, "")));
    assert!(error.expect_err("the directory is missing").contains("Create or mount"));
    assert!(!data.join("identity").exists());
}

#[test]
#[ignore = "slow"]
fn a_backup_reports_the_files_that_it_cannot_read() {
    let parent = temp_dir();
    let [storage, moved, backups] = ["volume", "moved", "backups"].map(|name| parent.path().join(name));
    fs::create_dir(&storage).expect("created");
    let (room, _ann) = Standalone::start(&format!("{ON_ADMIN}{}", directory_yaml(&storage, "")));
    upload_note(&room.node, "note");
    back_up(&room.node, &backups, "1");
    let complete = list_directory(&backups);
    fs::rename(&storage, moved).expect("moved");
    std::thread::sleep(std::time::Duration::from_secs(1));
    let error =
        run_command(backup_command(&room.node, &backups).args(["--keep", "1"])).expect_err("it lacks a file");
    assert!(error.contains("the backup lacks 1 more"), "{error}");
    assert!(list_directory(&backups).contains(&complete[0]), "the complete backup has expired");
}

#[test]
#[ignore = "slow"]
fn another_rooms_backup_says_where_the_files_are() {
    let [storage, backups] = [temp_dir(), temp_dir()];
    let mut room = Room::new(1);
    room.tolerate = 0;
    room.shared_config = config_with(&directory_yaml(&storage, ""));
    let mut config = room.config(0);
    config.listeners.backups_on_admin = true;
    let starting = StartingNode::with_config(isolated_node_command(), &config);
    room.bootstrap(0);
    let node = starting.wait_until_ready();
    wait_for_file_service(&node);
    create_account(&node, "ann");
    upload(&node, "ann", "noise", random_bytes(MIB));

    let note = format!("does not contain the uploaded files, which are in {}", storage.path().display());
    let printed = back_up(&node, backups.path(), "1");
    assert!(printed.contains(&note), "{printed}");
    let bytes = fs::metadata(printed.split(' ').nth(1).expect("a path")).expect("a backup").len();
    assert!(bytes < MIB as u64 / 10, "{printed}");
    let verified = run_command(node_command().args(["restore", "--dry-run", "--from"]).arg(backups.path()));
    assert!(verified.expect("verified").contains(&note));
}

#[test]
#[ignore = "slow"]
fn a_deleted_file_stays_until_every_earlier_backup_has_expired() {
    let (room, mut ann) = Standalone::start(&yaml(""));
    let [daily, monthly] = ["daily", "monthly"].map(|name| room.directory.path().join(name));
    let file = upload_note(&room.node, "secret");
    let msgid = say(&mut ann, "#lounge", &file.url);
    rollbacks::wait_for_stored_claim(&room.data.join("files"), &file);
    back_up(&room.node, &daily, "2");
    back_up(&room.node, &monthly, "1");
    redact(&mut ann, "#lounge", &msgid);
    room.reload(&yaml(FAST_CLEANUP));
    wait_until_retained_for(&room.node, &daily);
    assert_eq!(send(get(&room.node, &file.url)).status, 404);

    // A later backup neither has the file, nor releases it while an earlier backup remains.
    assert!(back_up(&room.node, &daily, "2").contains("uploaded files in the backup: 0"));
    let room = room.restart(&yaml(FAST_CLEANUP));
    wait_until_retained_for(&room.node, &daily);
    back_up(&room.node, &daily, "2");
    wait_until_retained_for(&room.node, &monthly);
    assert_eq!(room.stored_ids(), [file.id()]);

    back_up(&room.node, &monthly, "1");
    wait_until("the file is deleted", || room.stored_ids().is_empty());
    assert_eq!(files_status(&room.node).retained_for_backups, None);
}

#[test]
#[ignore = "slow"]
fn a_restored_room_retains_files_for_the_backups_of_the_original() {
    let storage = temp_dir();
    let yaml = |keys: &str| format!("{ON_ADMIN}{}", directory_yaml(&storage, keys));
    let (original, mut ann) = Standalone::start(&yaml(""));
    let file = upload_note(&original.node, "shared");
    let msgid = say(&mut ann, "#lounge", &file.url);
    let directory = temp_dir();
    let [backups, data] = ["backups", "node"].map(|name| directory.path().join(name));
    back_up(&original.node, &backups, "1");
    drop(original);
    run_command(&mut restore_command(&backups, &data, &yaml(""))).expect("restored");
    let room = Standalone { node: start_node(&data, &yaml("")), data, directory };

    let mut ann = sign_in(&room.node, "ann", CAPABILITIES);
    ann.join("#lounge");
    redact(&mut ann, "#lounge", &msgid);
    room.reload(&yaml(&format!("{FAST_CLEANUP}, adoptInherited: '{}'", files_status(&room.node).owner_id)));
    wait_until_retained_for(&room.node, &backups);
    assert_eq!(list_directory(&storage), [file.id()]);

    remove_reports(storage.path());
    wait_until("the file is deleted", || list_directory(&storage).is_empty());
}
