//! The sample of a single node that has had incidents, such as an outage and a sign-out of all users.
//!
//! The main scenario cannot include these incidents, because its sessions and device tokens must stay valid.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use chat_state::command::Preference;
use fixtures::MemoryLimit;
use serde::{Deserialize, Serialize};

use super::{
    files,
    members::{PASSWORD, become_server_operator, connect_with_new_account},
    notifications,
    resumable_client::ResumableClient,
    rooms::{self, LocalRoom},
    samples_of,
    scenario::READER_CAPABILITIES,
    uploads, visits,
};
use crate::{
    client::Client,
    node::{Node, node_command, temp_dir, wait_until},
};

pub(super) const KIND: &str = "incidents";
const MESSAGE: &str = "before the outage";
/// The resume window is short, so that sessions end and events leave the replay buffer.
const RESUME_WINDOW: Duration = Duration::from_secs(1);
const MEMORY_LIMIT_MIB: u64 = 512;

/// The random values from one day that the checks need.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct DayRecord {
    revoked_token: String,
    deleted_file_url: String,
}

#[test]
fn a_released_room_retains_the_effects_of_its_incidents() {
    for sample in samples_of(KIND) {
        let records = fs::read(sample.with_extension("json")).expect("read");
        let records: [DayRecord; 2] = serde_json::from_slice(&records).expect("a record for each day");
        let directory = temp_dir();
        files::unpack(&sample, &directory.path().join("data"));
        let node = start_node(node_command(), directory.path());
        for (day, record) in (1..).zip(records) {
            assert_eq!(visits::authenticate(node.irc, "CHATROOM-TOKEN", &record.revoked_token), None);

            let mut owner = Client::connect(node.irc);
            owner.send(&format!(
                "PASS {PASSWORD}\r\nCAP REQ :batch standard-replies chatroom.dev/preferences"
            ));
            let welcome = notifications::read_welcome(&mut owner, &account(day));
            assert!(
                welcome.contains("NOTIFY #last all") && !welcome.contains("NOTIFY #closed-"),
                "{welcome}"
            );
            owner.join("#lounge");
            owner.send(&format!("PRIVMSG #lounge :{}", record.deleted_file_url));
            owner.wait("FAIL PRIVMSG FILE_DELETED");

            // The join also shows that the memory shortage has ended with the node that reported it.
            let mut guest = join_as_guest(&node, day);
            assert_eq!(guest.history(&format!("#stranded-{day}")), [MESSAGE]);
            guest.find_or_wait(&format!("+o guest{day}"));
        }
    }
}

/// Creates the sample, unless it exists. The first day is in the snapshots, and the second day only in the log.
pub(super) fn make_sample(sample: &Path) {
    let records_file = sample.with_extension("json");
    if records_file.exists() {
        return;
    }
    let directory = temp_dir();
    let (node, first_day) = run_day(directory.path(), 1);
    rooms::stop(&mut vec![node]);
    let (node, second_day) = run_day(directory.path(), 2);
    node.kill();
    files::pack(&directory.path().join("data"), sample);
    let records = serde_json::to_string_pretty(&[first_day, second_day]).expect("JSON");
    fs::write(records_file, records + "\n").expect("written");
}

/// Runs the incidents of one day. Returns the node that was started after the outage.
fn run_day(directory: &Path, day: u32) -> (Node, DayRecord) {
    let limit = MemoryLimit::new(Path::new(node_command().get_program()), MEMORY_LIMIT_MIB)
        .expect("this sample needs a cgroup: create it as root");
    let node = start_node(Command::new(limit.script_path()), directory);
    uploads::wait_for_storage(&node);
    overfill_notification_levels(connect_with_new_account(node.irc, &account(day)), day);
    let deleted_file_url = uploads::upload_and_wait_for_cleanup(&node, &account(day));
    let revoked_token = sign_out_all_users(&node, day);

    let mut guest = join_as_guest(&node, day);
    guest.run([&*format!("PRIVMSG #stranded-{day} :{MESSAGE}")]);
    kill_during_memory_shortage(node, &limit);
    let node = start_node(node_command(), directory);
    wait_until("the guest's session ends", || node.status().sessions == 0);
    // After an ordinary disconnect, the channel would end within this time.
    thread::sleep(3 * RESUME_WINDOW);
    // These entries advance the shard's time, and evict the earlier joins from the replay buffer.
    let mut visitor = ResumableClient::register(node.irc, "visitor", "");
    visitor.run([&*format!("JOIN #stranded-{day}")]);
    visitor.quit("");
    (node, DayRecord { revoked_token, deleted_file_url })
}

/// Sets one notification level more than an account may have, so that the room removes that of an archived channel.
fn overfill_notification_levels(mut client: ResumableClient, day: u32) {
    client.run([&*format!("JOIN #closed-{day}"), &format!("NOTIFY #closed-{day} all")]);
    client.send_and_wait(&format!("CHANSERV ARCHIVE #closed-{day}"), "is archived.");
    for n in 1..Preference::MAX_NOTIFICATION_LEVELS {
        client.run([&*format!("NOTIFY #{n} all")]);
    }
    client.run(["NOTIFY #last all"]);
    client.quit("");
}

/// Signs in a device and then signs out all users. Returns the device's token.
fn sign_out_all_users(node: &Node, day: u32) -> String {
    let mut device = ResumableClient::sign_in_with(node.irc, &account(day), PASSWORD, "chatroom.dev/sign-in");
    let token = visits::device_token(&mut device);
    assert_eq!(visits::authenticate(node.irc, "CHATROOM-TOKEN", &token), Some(account(day)));
    let mut operator = ResumableClient::register(node.irc, "admin", "");
    become_server_operator(&mut operator);
    operator.send_and_wait("NICKSERV LOGOUT ALL-USERS", "All devices are signed out");
    operator.quit("");
    token
}

fn kill_during_memory_shortage(node: Node, limit: &MemoryLimit) {
    // Another process in the node's cgroup holds the memory until its stdout is closed.
    let script = "echo $$ >\"$0/cgroup.procs\" && exec dd if=/dev/zero count=1 bs=\"$1\"";
    let bytes = (MEMORY_LIMIT_MIB << 20) / 100 * 93 - limit.usage_bytes(node.pid()).expect("read");
    let mut ballast = Command::new("sh");
    ballast.args(["-c", script]).arg(limit.cgroup_of(node.pid())).arg(bytes.to_string());
    let mut ballast = ballast.stdout(Stdio::piped()).spawn().expect("started");
    wait_until("the node is read-only", || node.status().reason.contains("out of memory"));
    node.kill();
    drop(ballast.stdout.take());
    ballast.wait().expect("the process exits");
}

fn join_as_guest(node: &Node, day: u32) -> ResumableClient {
    let mut guest = ResumableClient::register(node.irc, &format!("guest{day}"), READER_CAPABILITIES);
    guest.run([&*format!("JOIN #stranded-{day}")]);
    guest
}

/// Starts a node whose data and uploaded files are in `directory`.
fn start_node(command: Command, directory: &Path) -> Node {
    let settings = format!(
        "resumeWindow: {RESUME_WINDOW:?}\n\
         accounts: {{required: false, directory: tests/server/released_data/accounts, operators: [mod]}}\n\
         files: {{publicUrl: 'https://chat.example.org', directory: '{}', cleanupInterval: 3s}}\n",
        directory.display()
    );
    Node::spawn(command, &directory.join("data"), &LocalRoom::config(&settings))
}

fn account(day: u32) -> String {
    format!("owner{day}")
}
