//! Tests what users and administrators find in a room that was restored from a backup.

use std::{fs, path::PathBuf, thread, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use tempfile::TempDir;

use crate::{
    backup::commands::{backup_command, restore_command, run_command},
    client::Client,
    node::{NO_RATE_LIMIT, Node, temp_dir},
    store::{RESUMABLE, read_resume_token, resume},
};

const PASSWORD: &str = "correct-horse";

/// The directories of a standalone room with the managed accounts `ann` and `mod`, a server operator.
struct Fixture(TempDir);

impl Fixture {
    fn new() -> Self {
        let fixture = Self(temp_dir());
        fs::create_dir(fixture.path("accounts")).expect("created");
        fixture.write_account("ann", PASSWORD);
        fixture.write_account("mod", PASSWORD);
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write_account(&self, name: &str, password: &str) {
        fs::write(self.path("accounts").join(name), password).expect("written");
    }

    fn yaml(&self) -> String {
        format!(
            "{NO_RATE_LIMIT}listeners: {{backupsOnAdmin: true}}\naccounts: {{required: false, directory: {}, operators: [mod]}}\n",
            self.path("accounts").display()
        )
    }

    fn start(&self) -> Node {
        Node::start_with(&self.path("data"), &self.yaml())
    }

    fn back_up_and_kill(&self, node: Node) {
        run_command(&mut backup_command(&node, self.path("backups"))).expect("a backup");
        node.kill();
    }

    /// Restores the backup, and starts a node with the additional settings in `lines`.
    fn restore(&self, lines: &str) -> Node {
        let (data, yaml) = (self.path("restored"), self.yaml() + lines);
        run_command(&mut restore_command(self.path("backups"), &data, &yaml)).expect("restored");
        Node::start_with(&data, &yaml)
    }
}

/// Signs in with a password, and returns the client and whether the password was accepted.
fn sign_in(node: &Node, account: &str, password: &str) -> (Client, bool) {
    let mut client = Client::tcp(node);
    client.send(&format!("CAP REQ :{RESUMABLE} chatroom.dev/sign-in"));
    for line in [&format!("PASS {password}"), &format!("NICK {account}"), "USER test 0 * :A test", "CAP END"]
    {
        client.send(line);
    }
    let is_accepted = client.wait_any(&[" 900 ", " 464 ", "ACCOUNT_UNKNOWN"]).contains(" 900 ");
    (client, is_accepted)
}

fn read_device_token(client: &mut Client) -> String {
    client.wait("SIGNIN TOKEN ").rsplit(' ').next().expect("a token").to_owned()
}

fn is_device_signed_in(node: &Node, token: &str) -> bool {
    let mut client = Client::tcp(node);
    client.send("CAP REQ :sasl chatroom.dev/sign-in");
    client.send("AUTHENTICATE CHATROOM-TOKEN");
    client.send(&format!("AUTHENTICATE {}", STANDARD.encode(token)));
    client.wait_any(&[" 903 ", " 904 "]).contains(" 903 ")
}

#[test]
#[ignore = "slow"]
fn the_first_sign_ins_after_a_restore_follow_the_current_account_files() {
    let fixture = Fixture::new();
    let node = fixture.start();
    let (mut ann, _) = sign_in(&node, "ann", PASSWORD);
    let (resume_token, device_token) = (read_resume_token(&mut ann), read_device_token(&mut ann));
    assert!(sign_in(&node, "mod", PASSWORD).1);
    fixture.back_up_and_kill(node);

    fs::remove_file(fixture.path("accounts/ann")).expect("removed");
    fixture.write_account("mod", "battery-staple");
    // Hashing all of these passwords takes minutes.
    for number in 0..10_000 {
        fixture.write_account(&format!("user{number}"), PASSWORD);
    }
    let node = fixture.restore("");
    assert!(resume(&node, &resume_token, &[]).wait(" RESUME ").contains("INVALID_TOKEN"));
    assert!(!is_device_signed_in(&node, &device_token));
    assert!(!sign_in(&node, "ann", PASSWORD).1);
    assert!(!sign_in(&node, "mod", PASSWORD).1);
    assert!(sign_in(&node, "mod", "battery-staple").1);
    assert!(sign_in(&node, "user5000", PASSWORD).1);

    // A change is noticed while passwords are being hashed.
    let (mut user, _) = sign_in(&node, "user7", PASSWORD);
    user.wait(" 001 ");
    fs::remove_file(fixture.path("accounts/user7")).expect("removed");
    user.wait("Your account is locked");
}

#[test]
#[ignore = "slow"]
fn temporary_channels_outlast_the_resume_window_after_a_restore() {
    let fixture = Fixture::new();
    let node = fixture.start();
    let mut bob = Client::tcp(&node).register("bob", RESUMABLE);
    bob.join("#team");
    bob.send("PRIVMSG #team :the plan");
    bob.wait("PRIVMSG #team :the plan");
    fixture.back_up_and_kill(node);

    let node = fixture.restore("resumeWindow: 1s\n");
    let mut cy = Client::tcp(&node).register("cy", RESUMABLE);
    cy.send("MONITOR + bob");
    cy.wait(" 731 ");
    // Bob's session has expired. Let the second resume window pass too.
    thread::sleep(Duration::from_secs(3));
    cy.join("#team");
    assert_eq!(cy.history("#team"), ["the plan"]);
}

#[test]
#[ignore = "slow"]
fn a_server_operator_signs_out_the_devices_that_a_restore_brought_back() {
    let fixture = Fixture::new();
    let node = fixture.start();
    let (mut ann, _) = sign_in(&node, "ann", PASSWORD);
    let (resume_token, device_token) = (read_resume_token(&mut ann), read_device_token(&mut ann));
    fixture.back_up_and_kill(node);

    let node = fixture.restore("");
    assert!(is_device_signed_in(&node, &device_token));
    let (mut operator, _) = sign_in(&node, "mod", PASSWORD);
    operator.send("OPER mod");
    operator.send("PRIVMSG NickServ :LOGOUT ALL-USERS");
    operator.wait("All devices are signed out");
    assert!(!is_device_signed_in(&node, &device_token));
    assert!(resume(&node, &resume_token, &[]).wait(" RESUME ").contains("INVALID_TOKEN"));
    assert!(sign_in(&node, "ann", PASSWORD).1);
}
