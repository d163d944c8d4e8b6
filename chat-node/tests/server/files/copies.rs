//! Rooms that were restored or copied, or have lost their data, and that use the original room's file storage.

use super::*;
use crate::backup::commands::{backup_command, restore_command, run_command};

#[test]
#[ignore = "slow"]
fn a_room_that_lost_its_data_or_suspends_cleanups_deletes_nothing() {
    let storage = temp_dir();
    let yaml = directory_yaml(&storage, FAST_CLEANUP);
    let (suspended, _ann) =
        Standalone::start(&directory_yaml(&storage, &format!("{FAST_CLEANUP}, suspendCleanup: true")));
    let unshared = upload_note(&suspended.node, "unshared");

    // The cleanups of the emptied room also prove that two of the suspended room's intervals have passed.
    let (emptied, _ann) = Standalone::start(&yaml);
    for _ in 0..2 {
        assert_cleanup_keeps(&emptied.node, &[]);
    }
    unshared.assert_readable(&suspended.node);

    suspended.reload(&yaml);
    wait_until("the resumed cleanup deletes the file", || list_directory(&storage).is_empty());
}

#[test]
#[ignore = "slow"]
fn a_restored_room_deletes_inherited_files_only_after_adopting_them() {
    let storage = temp_dir();
    let yaml =
        |keys: &str| format!("listeners: {{backupsOnAdmin: true}}\n{}", directory_yaml(&storage, keys));
    let adopting = |owner_id: &str| yaml(&format!("{FAST_CLEANUP}, adoptInherited: '{owner_id}'"));
    let restore = |source: &Node, yaml: &str| {
        let directory = temp_dir();
        let [backups, data] = ["backups", "node"].map(|name| directory.path().join(name));
        run_command(&mut backup_command(source, &backups)).expect("a backup");
        run_command(&mut restore_command(&backups, &data, yaml)).expect("restored");
        // The backup would otherwise retain all files.
        fs::remove_dir_all(&backups).expect("removed");
        super::backups::remove_reports(storage.path());
        Standalone { node: start_node(&data, yaml), data, directory }
    };
    let (original, mut ann) = Standalone::start(&yaml(""));
    let [shared, shared_later] = ["shared", "shared-later"].map(|name| upload_note(&original.node, name));
    say(&mut ann, "#lounge", &shared.url);
    let first_copy = restore(&original.node, &yaml(FAST_CLEANUP));
    say(&mut ann, "#lounge", &shared_later.url);
    let newer_than_backup = upload_note(&original.node, "newer");

    // The confirmation for one copy must have no effect in the next copy.
    let confirmed_yaml = adopting(&files_status(&first_copy.node).owner_id);
    let second_copy = restore(&first_copy.node, &confirmed_yaml);
    for copy in [&first_copy, &second_copy] {
        assert_cleanup_keeps_content(&copy.node, &storage, &[&shared, &shared_later]);
        assert_eq!(files_status(&copy.node).inherited, 2);
    }

    let first_copy = first_copy.restart(&confirmed_yaml);
    assert_cleanup_keeps(&first_copy.node, &[&shared]);
    assert_eq!(files_status(&first_copy.node).inherited, 0);
    newer_than_backup.assert_readable(&original.node);
}

#[test]
#[ignore = "slow"]
fn another_instance_deletes_inherited_files_only_after_adopting_them() {
    let (original, mut ann) = Standalone::start(&files_yaml("instance: original"));
    let [shared, unshared] = ["shared", "unshared"].map(|name| upload_note(&original.node, name));
    say(&mut ann, "#lounge", &shared.url);
    let adopting_id_of = |node: &Node| {
        let owner_id = files_status(node).owner_id;
        files_yaml(&format!("{FAST_CLEANUP}, instance: copy, adoptInherited: '{owner_id}'"))
    };

    let copied_yaml = adopting_id_of(&original.node);
    let copy = original.restart(&copied_yaml);
    assert_cleanup_keeps(&copy.node, &[&shared, &unshared]);
    assert_eq!(files_status(&copy.node).inherited, 2);

    copy.reload(&adopting_id_of(&copy.node));
    assert_cleanup_keeps(&copy.node, &[&shared]);
}
