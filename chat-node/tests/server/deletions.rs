//! Tests that a configuration mistake deletes no data before the deletion grace period expires.

use std::{fs, path::PathBuf};

use contract::deletion::{DeletionKind, PendingDeletions};
use harness::process::Signal;
use tempfile::TempDir;

use crate::{
    client::Client,
    node::{NO_RATE_LIMIT, Node, eventually, temp_dir, until},
    store,
};

const CAPABILITIES: &str = "message-tags echo-message batch draft/chathistory";
const OPS: &str = "channels: [{name: '#ops'}]";

/// A node with the managed accounts `olga` and `ann`. The account `ann` is a server operator.
struct Team {
    node: Node,
    accounts: PathBuf,
    /// The node's configuration without the `chat` section.
    fixed: String,
    dir: TempDir,
}

impl Team {
    /// Starts the node. `lines` is extra top-level configuration, and `chat` is the contents of the `chat`
    /// section.
    fn start(lines: &str, chat: &str) -> Self {
        let dir = temp_dir();
        let accounts = dir.path().join("accounts");
        fs::create_dir(&accounts).expect("created");
        for name in ["olga", "ann"] {
            fs::write(accounts.join(name), "correct-horse").expect("written");
        }
        let fixed = format!(
            "{NO_RATE_LIMIT}{lines}accounts: {{directory: {}, operators: [ann]}}\n",
            accounts.display()
        );
        let node = Node::start_with(&dir.path().join("node"), &format!("{fixed}chat: {{{chat}}}\n"));
        let fixture = Self { node, accounts, fixed, dir };
        let mut guest = fixture.guest("first");
        until("the accounts exist", || info(&mut guest, "NickServ", "olga").contains("was registered"));
        fixture
    }

    /// Rewrites the `chat` section of the configuration file, and waits until the new settings are in the
    /// log.
    fn configure(&self, chat: &str) {
        let before = self.node.status().settings_revision;
        let text = format!("{}chat: {{motd: after {before}, {chat}}}\n", self.fixed);
        fs::write(self.dir.path().join("node.yaml"), text).expect("written");
        until("the settings are in force", || self.node.status().settings_revision > before);
    }

    fn restart(self, lines: &str, chat: &str) -> Self {
        let Self { node, accounts, fixed, dir } = self;
        node.kill();
        let fixed = format!("{}{lines}", fixed.replace("featureLevel: 4\n", ""));
        let node = Node::start_with(&dir.path().join("node"), &format!("{fixed}chat: {{{chat}}}\n"));
        Self { node, accounts, fixed, dir }
    }

    fn set_olga(&self, content: &str) {
        fs::write(self.accounts.join("olga"), content).expect("written");
    }

    fn guest(&self, nick: &str) -> Client {
        Client::tcp(&self.node).register(nick, CAPABILITIES)
    }

    /// Signs in to `account`. Returns `None` if the password is rejected.
    fn sign_in(&self, account: &str) -> Option<Client> {
        let mut client = Client::tcp(&self.node);
        client.send(&format!("CAP REQ :{CAPABILITIES}"));
        for line in ["PASS correct-horse", &format!("NICK {account}"), "USER test 0 * :A test", "CAP END"] {
            client.send(line);
        }
        client.wait_any(&[" 001 ", " 464 "]).contains(" 001 ").then_some(client)
    }

    /// Signs in as Olga, registers a channel, and sends messages to the channel and to Ann. Returns Olga's
    /// client.
    fn with_olgas_data(&self) -> Client {
        let (mut olga, _ann) = (self.sign_in("olga").expect("signed in"), self.sign_in("ann"));
        olga.join("#olgas");
        olga.send("PRIVMSG ChanServ :REGISTER #olgas");
        olga.wait("is registered");
        say(&mut olga, "#olgas", "kept");
        say(&mut olga, "ann", "psst");
        olga
    }

    fn assert_olga_is_whole(&self) {
        let mut guest = self.guest("witness");
        // Wait before signing in, because a failed attempt counts against the limit for the client's address.
        until("no account waits", || self.node.status().pending_deletions.is_none());
        let mut olga = eventually("her password works again", || {
            std::thread::sleep(std::time::Duration::from_secs(1));
            self.sign_in("olga")
        });
        assert!(info(&mut guest, "ChanServ", "#olgas").contains("registered by olga"));
        olga.join("#olgas");
        assert_eq!((olga.history("#olgas"), olga.history("ann")), (vec!["kept".into()], vec!["psst".into()]));
    }

    fn pending(&self) -> PendingDeletions {
        *eventually("the status lists a deletion", || self.node.status().pending_deletions)
    }

    fn wait_until_deleted(&self) {
        until("nothing waits", || self.node.status().pending_deletions.is_none());
    }
}

fn info(client: &mut Client, service: &str, name: &str) -> String {
    client.send(&format!("PRIVMSG {service} :INFO {name}"));
    client.wait_any(&[&format!(":{service}!"), " 403 "])
}

fn say(client: &mut Client, target: &str, text: &str) {
    client.send(&format!("PRIVMSG {target} :{text}"));
    client.wait(&format!("PRIVMSG {target} :{text}"));
}

#[test]
fn a_blank_entry_locks_its_account_which_is_whole_when_it_returns() {
    let fixture = Team::start("", "");
    let mut olga = fixture.with_olgas_data();
    fixture.set_olga("\n");
    olga.wait("Your account is locked");
    assert!(fixture.sign_in("olga").is_none());
    assert!(fixture.pending().describe().contains("account olga"));
    let entries = fixture.node.status().managed_accounts.expect("reported");
    assert_eq!((entries.usable, &*entries.problems[0].entry), (1, "olga"));

    let fixture = fixture.restart("", "");
    fixture.set_olga("correct-horse");
    fixture.assert_olga_is_whole();
}

#[test]
fn a_configuration_without_the_directory_deletes_no_account() {
    let mut fixture = Team::start("", "");
    fixture.with_olgas_data();
    let right = std::mem::replace(&mut fixture.fixed, NO_RATE_LIMIT.into());
    let mut fixture = fixture.restart("", "");
    until("both accounts wait", || fixture.pending().count == 2);
    fixture.fixed = right;
    fixture.restart("", "").assert_olga_is_whole();
}

#[test]
fn below_the_feature_level_a_missing_entry_deletes_nothing_either() {
    let fixture = Team::start("featureLevel: 4\n", "");
    let mut olga = fixture.with_olgas_data();
    fs::remove_file(fixture.accounts.join("olga")).expect("removed");
    olga.wait("Your account is locked");
    assert!(fixture.sign_in("olga").is_none());
    fixture.set_olga("correct-horse");
    fixture.assert_olga_is_whole();
}

#[test]
fn an_unreadable_entry_changes_nothing_and_is_reported_once() {
    let fixture = Team::start("", "deletionGracePeriod: 0s");
    fixture.with_olgas_data();
    fixture.set_olga("correct-horse\nbattery-staple\n");
    let entries = eventually("it is reported", || {
        fixture.node.status().managed_accounts.filter(|all| all.unusable > 0)
    });
    assert!(entries.problems[0].problem.contains("several lines"), "{entries:?}");
    fixture.assert_olga_is_whole();
    let log = fixture.node.log_output();
    assert!(log.matches("is unusable").count() == 1 && !log.contains("battery"), "{log}");
}

#[test]
fn an_account_is_deleted_with_its_channels_after_the_period() {
    let fixture = Team::start("", "deletionGracePeriod: 2s");
    fixture.with_olgas_data();
    fs::remove_file(fixture.accounts.join("olga")).expect("removed");
    let mut guest = fixture.guest("witness");
    until("the account is gone", || info(&mut guest, "NickServ", "olga").contains("no account"));
    until("its channel is gone", || !info(&mut guest, "ChanServ", "#olgas").contains("registered by"));
}

#[test]
fn a_server_operator_deletes_a_locked_account() {
    let fixture = Team::start("", "");
    let mut ann = fixture.sign_in("ann").expect("signed in");
    ann.send("OPER ann");
    ann.send("PRIVMSG NickServ :DROP olga");
    ann.wait("only they can change it");
    fixture.set_olga("");
    fixture.pending();
    ann.send("PRIVMSG NickServ :DROP olga");
    ann.wait("The account olga is deleted");
    fixture.wait_until_deleted();
}

#[test]
fn a_bad_merge_and_its_revert_lose_no_history() {
    let fixture = Team::start("", OPS);
    let mut ben = fixture.guest("ben");
    ben.join("#ops");
    for text in ["1", "2"] {
        say(&mut ben, "#ops", text);
    }
    ben.send("PART #ops");
    ben.wait("PART #ops");
    fixture.configure("history: {maxMessages: 1}");
    until("both wait", || fixture.pending().count == 2);
    let mut stranger = fixture.guest("stranger");
    stranger.send("LIST");
    assert!(stranger.wait_any(&[" 322 ", " 323 "]).contains(" 323 "), "the channel is not listed");
    stranger.join("#ops");
    assert_eq!(stranger.history("#ops"), [""; 0]);

    fixture.configure(OPS);
    ben.join("#ops");
    assert_eq!(ben.history("#ops"), ["1", "2"]);
    fixture.wait_until_deleted();
}

#[test]
fn an_upgrade_together_with_a_bad_merge_loses_no_history() {
    let fixture = Team::start("featureLevel: 4\n", OPS);
    let mut ben = fixture.guest("ben");
    ben.join("#ops");
    say(&mut ben, "#ops", "kept");
    ben.send("PART #ops");
    ben.wait("PART #ops");
    let fixture = fixture.restart("", "history: {maxMessages: 0}").restart("", OPS);
    let mut cy = fixture.guest("cy");
    cy.join("#ops");
    assert_eq!(cy.history("#ops"), ["kept"]);
}

#[test]
fn a_confirmation_deletes_what_it_names_and_nothing_later() {
    let fixture = Team::start("", OPS);
    let mut ben = fixture.guest("ben");
    ben.join("#ops");
    for text in ["1", "2", "3"] {
        say(&mut ben, "#ops", text);
    }
    fixture.set_olga("");
    fixture.configure(&format!("{OPS}, history: {{maxMessages: 2}}"));
    let pending = eventually("both wait", || Some(fixture.pending()).filter(|pending| pending.count == 2));
    let id = pending
        .next
        .iter()
        .map(|next| next.id.to_string())
        .find(|id| id.starts_with("history@"))
        .expect("listed");
    fixture.configure(&format!("{OPS}, history: {{maxMessages: 2}}, deleteNow: ['{id}']"));
    until("only the account waits", || fixture.pending().count == 1);
    assert_eq!(ben.history("#ops"), ["2", "3"]);

    fixture.configure(&format!("{OPS}, history: {{maxMessages: 1}}, deleteNow: ['{id}', '{}']", pending.all));
    until("only the new limit waits", || {
        let next = fixture.pending().next;
        next.len() == 1 && next[0].id.to_string().starts_with("history@")
    });
    assert_eq!(ben.history("#ops"), ["2", "3"]);
}

#[test]
fn a_stopped_room_that_starts_upgraded_and_with_a_bad_merge_loses_no_history() {
    let mut room = store::Room::new();
    let mut old = room.node_with(&format!("featureLevel: 4\nchat: {{{OPS}}}\n"));
    let mut ben = Client::tcp(&old).register("ben", CAPABILITIES);
    ben.join("#ops");
    say(&mut ben, "#ops", "kept");
    ben.send("PART #ops");
    ben.wait("PART #ops");
    old.signal(Signal::TERM);
    drop(ben);
    old.wait();

    let new = room.node_with("chat: {motd: merged}\n");
    eventually("the channel waits", || new.status().pending_deletions);
    room.reconfigure(2, &format!("chat: {{{OPS}}}\n"));
    until("nothing waits", || new.status().pending_deletions.is_none());
    let mut cy = Client::tcp(&new).register("cy", CAPABILITIES);
    cy.join("#ops");
    assert_eq!(cy.history("#ops"), ["kept"]);
}

#[test]
fn without_a_period_nothing_waits() {
    let fixture = Team::start("", &format!("{OPS}, deletionGracePeriod: 0s"));
    let mut ben = fixture.guest("ben");
    ben.join("#ops");
    for text in ["1", "2"] {
        say(&mut ben, "#ops", text);
    }
    fixture.configure(&format!("{OPS}, deletionGracePeriod: 0s, history: {{maxMessages: 1}}"));
    until("the limit applies", || ben.history("#ops") == ["2"]);
}

#[test]
fn an_account_whose_name_an_entry_has_taken_is_deleted_after_the_period() {
    let fixture = Team::start("", "deletionGracePeriod: 3s");
    let mut cy = fixture.guest("cy");
    cy.send("REGISTER * * battery-staple");
    cy.wait("REGISTER SUCCESS");
    fs::write(fixture.accounts.join("cy"), "correct-horse").expect("written");
    assert_eq!(fixture.pending().next[0].kind, DeletionKind::ReplacedAccount);
    fixture.wait_until_deleted();
    assert!(fixture.sign_in("cy").is_some(), "the entry keeps the name");
}
