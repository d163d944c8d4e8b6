//! A node whose disk becomes full.

use std::{
    fs,
    io::Write,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use contract::status::NodeState;
use harness::process::Process;

use crate::{
    client::Client,
    node::{NO_RATE_LIMIT, Node, eventually, node_command, temp_dir, wait_until},
};

/// Returns a command that runs the node with a small tmpfs mounted at `data_dir`.
///
/// The mount is in a mount namespace that disappears with the process. Without root, a user namespace is
/// created as well.
pub(crate) fn command_with_small_disk(data_dir: &Path, megabytes: u32) -> Command {
    let mut command = small_disk_wrapper(data_dir, megabytes);
    command.arg(node_command().get_program());
    command
}

/// Returns a command that mounts a small tmpfs at `data_dir`, and then runs the arguments that the caller adds.
pub(crate) fn small_disk_wrapper(data_dir: &Path, megabytes: u32) -> Command {
    let namespaces = [&["--mount"][..], &["--map-root-user", "--mount"]]
        .into_iter()
        .find(|flags| harness::process::run(Command::new("unshare").args(*flags).arg("true"), "").is_ok())
        .expect("this test mounts a small disk: run it as root, or allow unprivileged user namespaces");
    fs::create_dir_all(data_dir).expect("a directory");
    let mut command = Command::new("unshare");
    command
        .args(namespaces)
        .args(["sh", "-c"])
        .arg(format!("mount -t tmpfs -o size={megabytes}m tmpfs \"$0\" && exec \"$@\""))
        .arg(data_dir);
    command
}

/// A small file system that outlives its node's process.
pub(crate) struct SmallDisk {
    filler: PathBuf,
    _namespace_holder: Process,
}

impl SmallDisk {
    pub(crate) fn mount(data: &Path, size_mib: u32) -> Self {
        let mount_point = data.with_extension("disk");
        let mut command = small_disk_wrapper(&mount_point, size_mib);
        command.args(["sh", "-c", "mkdir \"$0/data\" && exec sleep 600"]).arg(&mount_point);
        let holder = Process::start(&mut command).expect("started");
        let root = PathBuf::from(format!("/proc/{}/root{}", holder.id(), mount_point.display()));
        wait_until("the disk is mounted", || root.join("data").exists());
        symlink(root.join("data"), data).expect("linked");
        Self { filler: root.join("filler"), _namespace_holder: holder }
    }

    pub(crate) fn fill(&self) {
        let mut file = fs::File::create(&self.filler).expect("created");
        while file.write_all(&[0; 4096]).is_ok() {}
    }

    /// Takes `mib` MiB of the disk, until [`Self::free`] is called.
    pub(crate) fn occupy(&self, mib: usize) {
        fs::write(&self.filler, vec![0; mib << 20]).expect("written");
    }

    pub(crate) fn free(&self) {
        fs::remove_file(&self.filler).expect("removed");
    }
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_full_disk_refuses_writes_and_recovers() {
    fill_and_free(200);
}

/// Uses the smallest reasonable volume size, at which the write-ahead log uses smaller segments.
#[test]
#[ignore = "needs a mount namespace"]
fn a_small_disk_recovers_as_well() {
    fill_and_free(64);
}

fn fill_and_free(megabytes: u32) {
    let data = temp_dir();
    let data_dir = data.path().join("node");
    let node = Node::spawn(command_with_small_disk(&data_dir, megabytes), &data_dir, NO_RATE_LIMIT);
    let mut client =
        Client::tcp(&node).register("client", "message-tags echo-message batch draft/chathistory");
    client.join("#lounge");
    client.send("PRIVMSG #lounge :before");
    client.wait(":before");

    // The node's file system as seen from outside of its mount namespace.
    let inside = Path::new("/proc").join(node.pid().to_string()).join("root");
    let filler = inside.join(data_dir.strip_prefix("/").expect("absolute")).join("filler");
    fs::write(&filler, vec![0_u8; 1 << 20]).expect("there is space for the first MiB");
    let mut filled_mib = 1_usize;
    while fs::OpenOptions::new()
        .append(true)
        .open(&filler)
        .and_then(|mut file| file.write_all(&vec![0_u8; 1 << 20]))
        .is_ok()
    {
        filled_mib += 1;
        assert!(filled_mib < 400, "the small disk does not become full");
    }
    // Send large messages, because the current log segment still has preallocated space.
    let tags = format!("+filler={}", "x".repeat(4000));
    let mut sent = 0;
    client.disable_retries();
    loop {
        assert!(sent < 50_000, "200 MB were stored on a full disk of {megabytes} MB");
        for _ in 0..100 {
            sent += 1;
            client.send(&format!("@{tags} PRIVMSG #lounge :{sent}."));
        }
        let last = format!(":{sent}.");
        if client.wait_any(&[&last, "READ_ONLY"]).contains("READ_ONLY") {
            break;
        }
    }
    let full = eventually("the status is ReadOnly", || {
        Some(node.status()).filter(|status| status.state == NodeState::ReadOnly)
    });
    assert!(full.reason.contains("disk is full"), "{}", full.reason);
    assert_eq!(node.metric("chat_read_only"), 1.0);
    // Reads still work.
    client.send("CHATHISTORY LATEST #lounge * 1");
    client.wait("BATCH +");
    client.wait("BATCH -");
    client.send("NAMES #lounge");
    client.wait(" 366 ");

    fs::remove_file(&filler).expect("removed");
    wait_until("the node serves again", || node.status().state == NodeState::Serving);
    // Retry until the message is stored, as a real client would.
    wait_until("a message is stored again", || {
        client.send("PRIVMSG #lounge :after");
        let answer = client.wait_any(&[":after", "READ_ONLY"]);
        !answer.contains("READ_ONLY")
    });
}
