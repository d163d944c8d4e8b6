//! Tests the rules for users of an identity provider: who may sign in, who is an operator, and who owns an
//! account.

use std::{
    fs,
    path::PathBuf,
    sync::atomic::{AtomicU64, Ordering},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    client::Client,
    identity_provider::{Provider, authenticate, sign_in_at},
    node::{NO_RATE_LIMIT, Node, Signal, http, temp_dir, until},
    pki::Authority,
};

const NOT_ADMITTED: &str = "This network does not admit you";
const ENDED: &str = "Your sign-in has ended";
const RESUME_CAPABILITIES: &str = "message-tags batch echo-message server-time chatroom.dev/resume";
const ALLOW_STAFF_YAML: &str = "allow: [{claims: {groups: [staff]}}]";
/// Configuration fragment that makes `ann` a server operator and an operator of `#lounge`.
const ANN_IS_OPERATOR_YAML: &str =
    "operators: [ann]}\nchat: {channels: [{name: '#lounge', operators: [ann]}]";

/// A node and its identity provider.
struct Room {
    node: Node,
    provider: Provider,
    authority: Authority,
    dir: TempDir,
}

/// Returns a node configuration that uses `provider`.
///
/// `oidc` is inserted into `accounts.oidc`, and `rest` into `accounts`. `rest` may close `accounts` and open
/// another section, whose closing brace this function adds.
fn yaml(provider: &Provider, dir: &TempDir, oidc: &str, rest: &str) -> String {
    let (issuer, ca) = (&provider.issuer, dir.path().join("ca.crt"));
    let provider = format!("issuer: '{issuer}', clientId: chat, caFile: '{}'", ca.display());
    format!("{NO_RATE_LIMIT}accounts: {{oidc: {{{provider}, {oidc}}}, {rest}}}\n")
}

impl Room {
    fn start(oidc: &str, rest: &str) -> Self {
        let (dir, authority) = (temp_dir(), Authority::default());
        fs::write(dir.path().join("ca.crt"), &authority.certificate).expect("written");
        let provider = Provider::start(&authority.issue("localhost"));
        let node = Node::start_with(&dir.path().join("node"), &yaml(&provider, &dir, oidc, rest));
        Self { node, provider, authority, dir }
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("node")
    }

    fn reload(&self, oidc: &str, rest: &str) {
        let reloads = || self.node.log_output().matches("reloaded the changed").count();
        let before = reloads();
        fs::write(self.data().with_extension("yaml"), yaml(&self.provider, &self.dir, oidc, rest))
            .expect("written");
        until("the node has reloaded its file", || reloads() > before);
    }

    /// Restarts the node with a new configuration. The node stops gracefully, so it restarts from a snapshot.
    fn restart(&mut self, oidc: &str, rest: &str) {
        self.node.signal(Signal::TERM);
        self.node.wait();
        self.node = Node::start_with(&self.data(), &yaml(&self.provider, &self.dir, oidc, rest));
    }

    /// Returns a token with `claims` whose issue time is later than that of all previous tokens.
    fn token(&self, mut claims: Value) -> String {
        static ISSUED_AT: AtomicU64 = AtomicU64::new(1);
        let issued_at = ISSUED_AT.fetch_add(1, Ordering::Relaxed);
        let standard =
            json!({"iss": self.provider.issuer, "aud": "chat", "exp": 9_999_999_999_u64, "iat": issued_at});
        claims.as_object_mut().expect("claims").extend(standard.as_object().expect("claims").clone());
        self.provider.sign(&claims.to_string())
    }

    /// Returns a token with `name` as both subject and username, and with `groups` as the `groups` claim.
    fn member(&self, name: &str, groups: &[&str]) -> String {
        self.token(json!({"sub": name, "preferred_username": name, "groups": groups}))
    }

    fn addressed(&self, subject: &str, email: &str, is_verified: bool) -> String {
        self.token(json!({"sub": subject, "preferred_username": email, "email": email, "email_verified": is_verified}))
    }

    #[track_caller]
    fn enter(&self, account: &str, token: &str, capabilities: &str) -> Client {
        let (client, reply) = sign_in_at(self.node.irc, token);
        assert!(reply.ends_with(&format!("logged in as {account}")), "{reply}");
        client.register(account, capabilities)
    }

    #[track_caller]
    fn refuses(&self, token: &str, text: &str) {
        let (_, reply) = sign_in_at(self.node.irc, token);
        assert!(reply.contains(" 904 ") && reply.contains(text), "{reply}");
    }

    fn accepts(&self, mechanism: &str, message: &str) -> bool {
        let mut client = Client::tcp(&self.node);
        client.send("CAP REQ :sasl chatroom.dev/sign-in");
        client.send(&format!("AUTHENTICATE {mechanism}"));
        client.wait("AUTHENTICATE +");
        client.send(&format!("AUTHENTICATE {}", STANDARD.encode(message)));
        client.wait_any(&[" 903 ", " 904 "]).contains(" 903 ")
    }

    fn resumes(&self, token: &str) -> bool {
        let mut client = Client::tcp(&self.node);
        for line in [&*format!("CAP REQ :{RESUME_CAPABILITIES}"), &format!("RESUME {token} *"), "CAP END"] {
            client.send(line);
        }
        client.wait_any(&["RESUME SUCCESS", "FAIL RESUME"]).contains("SUCCESS")
    }

    /// Posts an authorization code to the node's `/sign-in` route, and returns the status code and the body.
    ///
    /// The mock provider returns the code itself as the ID token.
    fn exchange(&self, code: &str) -> (u16, String) {
        let head = "POST /sign-in HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length";
        let (status, _, body) =
            http(self.node.web, &format!("{head}: {}\r\n\r\ncode={code}", code.len() + 5));
        (status, body)
    }
}

fn last_word(line: &str) -> String {
    line.rsplit(' ').next().expect("a word").to_owned()
}

fn set_password(client: &mut Client) {
    client.send("NS PASSWD correct-horse");
    client.wait("Your password is changed");
}

/// Returns whether the client can become a server operator, and whether it is an operator of `#lounge`, in
/// that order.
fn rights(client: &mut Client, account: &str) -> [bool; 2] {
    client.join("#lounge");
    // The operator rank is proposed together with the JOIN, so it precedes this TOPIC in the same shard.
    client.send("TOPIC #lounge :Mine");
    let in_channel = client.wait_any(&["TOPIC #lounge", " 482 "]).contains("TOPIC");
    client.send(&format!("OPER {account}"));
    [client.wait_any(&[" 381 ", " 491 "]).contains(" 381 "), in_channel]
}

#[test]
fn an_address_alone_gives_a_new_account_no_rights() {
    let mut room = Room::start("", ANN_IS_OPERATOR_YAML);
    let mut stranger = room.enter("ann", &room.addressed("stranger", "ann@other.example", true), "");
    assert_eq!(rights(&mut stranger, "ann"), [false, false]);
    set_password(&mut stranger);
    stranger.send("OPER ann correct-horse");
    assert!(stranger.wait_any(&[" 381 ", " 491 "]).contains("accounts.oidc.allow"));
    drop(stranger);

    // A verified email address is not enough, since anyone can have one. Neither is a new username at the
    // provider.
    room.restart("allow: [{requireVerifiedEmail: true}]", ANN_IS_OPERATOR_YAML);
    let renamed = json!({"sub": "stranger", "preferred_username": "ann", "email": "a@b.example", "email_verified": true});
    assert_eq!(rights(&mut room.enter("ann", &room.token(renamed), ""), "ann"), [false, false]);
}

#[test]
fn a_rule_about_domains_shuts_strangers_out_and_gives_names_their_rights() {
    let room = Room::start("", ANN_IS_OPERATOR_YAML);
    let mut ann = room.enter("ann", &room.addressed("1", "ann@example.org", true), "");
    let mut eve = room.enter("eve", &room.addressed("2", "eve@other.example", true), "");
    let mut ben = Client::registered(&room.node, "ben");
    ben.send("NS REGISTER correct-horse");
    ben.wait(" 900 ");

    room.reload("allow: [{domains: [example.org]}]", ANN_IS_OPERATOR_YAML);
    eve.wait(ENDED);
    assert_eq!(rights(&mut ann, "ann"), [true, true]);
    room.refuses(&room.addressed("2", "eve@other.example", true), NOT_ADMITTED);
    room.refuses(&room.addressed("3", "cat@example.org", false), NOT_ADMITTED);

    // Linking an account is a sign-in like any other.
    let token = room.addressed("4", "ben@other.example", true);
    assert!(authenticate(&mut ben, &token).contains(NOT_ADMITTED));
}

#[test]
fn leaving_a_group_closes_every_way_in() {
    let room = Room::start(ALLOW_STAFF_YAML, "required: true");
    let earlier = room.member("ann", &["staff"]);
    let mut ann = room.enter("ann", &earlier, &format!("{RESUME_CAPABILITIES} chatroom.dev/sign-in"));
    let resume = last_word(&ann.wait("RESUME TOKEN"));
    ann.wait("SIGNIN TOKEN");
    set_password(&mut ann);
    let device = last_word(&ann.wait("SIGNIN TOKEN"));
    let ways = || [room.accepts("PLAIN", "\0ann\0correct-horse"), room.accepts("CHATROOM-TOKEN", &device)];
    assert_eq!(ways(), [true, true]);
    ann.send("NICK spare");
    ann.send("REGISTER * * battery-staple");
    ann.wait("Only administrators can create this account");

    room.refuses(&room.member("ann", &[]), NOT_ADMITTED);
    ann.wait(ENDED);
    assert_eq!(ways(), [false, false]);
    assert!(!room.resumes(&resume));
    room.refuses(&earlier, NOT_ADMITTED);

    // Nothing was deleted.
    let mut back = room.enter("ann", &room.member("ann", &["staff"]), "");
    assert_eq!(ways(), [true, true]);
    assert!(room.resumes(&resume));
    back.send("NS DROP ann");
    back.wait(ENDED);
}

#[test]
fn claims_count_only_for_a_while() {
    let room = Room::start(ALLOW_STAFF_YAML, "");
    let mut ann = room.enter("ann", &room.member("ann", &["staff"]), "");
    set_password(&mut ann);
    room.reload(&format!("{ALLOW_STAFF_YAML}, recheckAfter: 1s"), "");
    ann.wait(ENDED);
    assert!(!room.accepts("PLAIN", "\0ann\0correct-horse"));
}

#[test]
fn rights_from_a_claim_end_with_it() {
    let rules = "operatorRules: [{claims: {groups: [admins]}}]";
    let room = Room::start("", &format!("{rules}}}\nchat: {{channels: [{{name: '#lounge', {rules}}}]"));
    let mut ben = room.enter("ben", &room.member("ben", &["staff"]), "");
    assert_eq!(rights(&mut ben, "ben"), [false, false]);
    let mut ann = room.enter("ann", &room.member("ann", &["admins"]), "");
    assert_eq!(rights(&mut ann, "ann"), [true, true]);
    set_password(&mut ann);
    let mut other = Client::registered(&room.node, "other");
    other.send("OPER ann correct-horse");
    other.wait(" 381 ");
    ann.send("MODE #lounge +o ben");
    ben.wait("+o ben");

    let _second = room.enter("ann", &room.member("ann", &[]), "");
    ben.wait("MODE #lounge -o ann");
    other.wait("MODE other :-o");
    ann.send("KILL ben");
    ann.wait(" 481 ");
    ben.send("TOPIC #lounge :A rank from a person stays");
    ben.wait("TOPIC #lounge :A rank");

    let _third = room.enter("ann", &room.member("ann", &["admins"]), "");
    ben.wait("MODE #lounge +o ann");
}

#[test]
fn below_level_5_no_stranger_gets_in_or_gets_rights_and_accounts_keep_theirs() {
    let held = |rest: &str| format!("{rest}}}\nfeatureLevel: 4\ntelemetry: {{");
    let mut room = Room::start("", &held(""));
    set_password(&mut room.enter("ann", &room.addressed("1", "ann@example.org", true), ""));
    room.reload("", &held("operators: [ann, ben]"));
    room.refuses(&room.addressed("2", "ben@other.example", true), "The name ben is reserved for an operator");

    room.reload("allow: [{domains: [example.org]}]", &held(""));
    room.refuses(&room.addressed("3", "eve@other.example", true), NOT_ADMITTED);
    assert!(!room.accepts("PLAIN", "\0ann\0correct-horse"));
    room.enter("ann", &room.addressed("1", "ann@example.org", true), "");

    room.restart("", ANN_IS_OPERATOR_YAML);
    until("the level has risen", || room.node.status().feature_level >= 5);
    let mut ann = room.enter("ann", &room.addressed("1", "ann@example.org", true), "");
    assert_eq!(rights(&mut ann, "ann"), [true, true]);
}

#[test]
fn accounts_outlast_a_new_issuer_and_a_new_client() {
    let mut room = Room::start("idClaim: oid", "");
    let person = |room: &Room, subject: &str, oid: &str| {
        room.token(json!({"sub": subject, "oid": oid, "preferred_username": "ann"}))
    };
    let old_token = person(&room, "a", "1");
    room.enter("ann", &old_token, "");
    // Under another client ID, the subjects differ.
    room.enter("ann", &person(&room, "b", "1"), "");
    room.refuses(&person(&room, "1", "a"), "belongs to somebody else");

    let previous = format!("previousIssuers: ['{}']", room.provider.issuer);
    room.provider = Provider::start(&room.authority.issue("localhost"));
    room.restart("", "");
    room.refuses(&person(&room, "b", "1"), "belongs to somebody else");
    assert!(room.node.log_output().contains("accounts.oidc.previousIssuers"));
    room.reload(&previous, "");
    room.refuses(&old_token, "has not signed this token");
    room.refuses(&person(&room, "c", "2"), "belongs to somebody else");
    room.enter("ann", &person(&room, "b", "1"), "");
    room.reload("", "");
    room.enter("ann", &person(&room, "b", "1"), "");
}

#[test]
fn a_link_gives_an_account_to_one_person_and_ends_the_former_owner() {
    let room = Room::start("", ANN_IS_OPERATOR_YAML);
    let mut former = room.enter("ann", &room.addressed("old", "ann@other.example", true), "");
    set_password(&mut former);
    room.reload("links: {ann: new}", ANN_IS_OPERATOR_YAML);
    room.refuses(&room.member("ann", &[]), "belongs to somebody else");

    let mut ann = room.enter("ann", &room.addressed("new", "ann.smith@example.org", true), "");
    former.wait(ENDED);
    assert_eq!(rights(&mut ann, "ann"), [true, true]);
    assert!(!room.accepts("PLAIN", "\0ann\0correct-horse"));
    room.refuses(&room.addressed("old", "ann@other.example", true), "belongs to somebody else");
}

#[test]
fn missing_claims_come_from_user_info_about_the_same_person() {
    let room = Room::start(ALLOW_STAFF_YAML, "");
    let complete = room.member("ben", &["staff"]);
    assert_eq!(room.exchange(&complete), (200, complete));

    let bare = room.token(json!({"sub": "1"}));
    let (_, tokens) = room.exchange(&bare);
    room.provider.set_user_info(&json!({"sub": "2", "preferred_username": "ann", "groups": ["staff"]}));
    room.refuses(&tokens, "The access token is for somebody else");
    room.provider.set_user_info(&json!({"sub": "1", "email": "ann@example.org", "groups": ["staff"]}));
    room.enter("ann", &tokens, "");
    room.refuses(&format!("{bare}~guessed"), "did not tell who you are");
    let (_, unrelated) = room.exchange(&room.token(json!({"sub": "1", "at_hash": "of-another-token"})));
    room.refuses(&unrelated, "was not issued with the ID token");
}

#[test]
fn a_known_person_needs_no_name() {
    let room = Room::start("", "");
    room.refuses(&room.token(json!({"sub": "ann"})), "does not have the claim preferred_username");
    room.enter("ann", &room.member("ann", &[]), "");
    room.enter("ann", &room.token(json!({"sub": "ann"})), "");
}

#[test]
fn a_client_with_a_secret_authenticates_in_one_way() {
    let secret = temp_dir();
    fs::write(secret.path().join("secret"), "sesame").expect("written");
    let room = Room::start(&format!("clientSecretFile: '{}/secret'", secret.path().display()), "");
    let token = room.member("ann", &[]);
    assert_eq!(room.exchange(&token), (200, token));
}

#[test]
fn a_single_page_registration_at_entra_is_named_as_the_cause() {
    let (_, message) = Room::start("", "").exchange("single-page");
    assert!(message.contains("platform \"Web\", and set a client secret"), "{message}");
}

#[test]
fn a_provider_without_a_signing_key_is_named_as_the_cause() {
    let mut room = Room::start("", "");
    let token = room.member("ann", &[]);
    room.provider.remove_keys();
    room.restart("", "");
    room.refuses(&token, "must choose a signing key");
}
