//! The permissions of the files that a node and its commands write.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

use crate::{
    backup::{
        commands::{restore_command, run_command},
        log_archive::Archiver,
    },
    files::upload_as_new_account,
    node::{NO_RATE_LIMIT, Node, node_command},
};

/// The permissions to read a file and to enter a directory.
#[derive(Clone, Copy)]
struct Access {
    read: u32,
    enter: u32,
}

const GROUP: Access = Access { read: 0o040, enter: 0o010 };
const OTHERS: Access = Access { read: 0o004, enter: 0o001 };

/// Returns the files below `path` that can be read with `access`.
fn readable_files(path: &Path, access: Access) -> Vec<PathBuf> {
    // A running node may delete a file.
    let Ok(metadata) = fs::metadata(path) else { return Vec::new() };
    if metadata.is_file() && metadata.mode() & access.read != 0 {
        return vec![path.to_owned()];
    }
    if metadata.mode() & access.enter == 0 {
        return Vec::new();
    }
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.flat_map(|entry| readable_files(&entry.path(), access)).collect()
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("the test owns it");
}

/// Gives `path` and everything below it the permissions that result from the umask 022.
fn make_world_readable(path: &Path) {
    set_mode(path, if path.is_dir() { 0o755 } else { 0o644 });
    for entry in fs::read_dir(path).into_iter().flatten() {
        make_world_readable(&entry.expect("an entry").path());
    }
}

/// Creates a directory with `mode`. It is in `/tmp`, because `TMPDIR` may be shared with a group.
fn volume(mode: u32) -> TempDir {
    let volume = tempfile::tempdir_in("/tmp").expect("a temporary directory");
    set_mode(volume.path(), mode);
    volume
}

/// Returns a command that runs `chat-node` with the usual umask of a shell.
fn command_with_default_umask() -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", "umask 022 && exec \"$@\"", "sh"]).arg(node_command().get_program());
    command
}

fn start_node(volume: &Path) -> Node {
    let yaml = format!(
        "{NO_RATE_LIMIT}listeners: {{backupsOnAdmin: true}}\n\
         files: {{publicUrl: 'https://chat.test', directory: '{}'}}\n",
        volume.join("uploads").display()
    );
    Node::spawn(command_with_default_umask(), &volume.join("data"), &yaml)
}

/// Writes every kind of data to `volume`, and returns the directories that contain it.
fn write_all_data(volume: &Path) -> [PathBuf; 4] {
    let directories = ["data", "uploads", "backups", "restored"].map(|name| volume.join(name));
    let [_, uploads, backups, restored] = &directories;
    for existing in [uploads, backups] {
        fs::create_dir(existing).expect("created");
        make_world_readable(existing);
    }
    let node = start_node(volume);
    upload_as_new_account(&node, "ann");
    let backup_tool = |name: &str| {
        let mut command = command_with_default_umask();
        command.args([name, &node.admin.to_string(), "--to"]).arg(backups);
        command
    };
    Archiver::start(&mut backup_tool("archive"), &node).stop();
    run_command(&mut backup_tool("backup")).expect("a backup");
    let restore = restore_command(backups, restored, "");
    run_command(command_with_default_umask().args(restore.get_args())).expect("restored");
    directories
}

#[track_caller]
fn assert_unreadable(directory: &Path, access: Access) {
    assert_eq!(readable_files(directory, access), Vec::<PathBuf>::new());
}

#[test]
fn only_the_owner_can_read_data_uploads_backups_and_restores() {
    let volume = volume(0o755);
    for directory in write_all_data(volume.path()) {
        assert_unreadable(&directory, OTHERS);
        assert_unreadable(&directory, GROUP);
    }
}

#[test]
fn the_group_of_a_shared_volume_can_read_everything() {
    const OWNER: Access = Access { read: 0o400, enter: 0o100 };
    // The mode of a volume with an `fsGroup`, and of many NFS exports.
    for mode in [0o2775, 0o777] {
        let volume = volume(mode);
        for directory in write_all_data(volume.path()) {
            assert_unreadable(&directory, OTHERS);
            let all_files = readable_files(&directory, OWNER);
            assert!(!all_files.is_empty(), "{}", directory.display());
            assert_eq!(readable_files(&directory, GROUP), all_files);
        }
    }
}

#[test]
fn existing_directories_become_private_when_the_node_starts() {
    let volume = volume(0o755);
    let [data, uploads, ..] = write_all_data(volume.path());
    make_world_readable(volume.path());

    let node = start_node(volume.path());
    upload_as_new_account(&node, "bob");
    for directory in [&data, &uploads] {
        assert_unreadable(directory, OTHERS);
        assert_unreadable(directory, GROUP);
    }
    node.kill();

    // The root of a volume keeps its mode, so that a pod with another user ID can still write to it.
    make_world_readable(&data);
    set_mode(&data, 0o777);
    let _node = start_node(volume.path());
    assert_eq!(fs::metadata(&data).expect("it exists").mode() & 0o777, 0o777);
    assert_unreadable(&data, OTHERS);
}
