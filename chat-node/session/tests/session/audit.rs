//! Tests which audit events each action causes.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use chat_features::FeatureLevel;
use chat_session::{ClientInfo, ConnectionId, FileOperation, Framing, HttpCredentials, derive_password_keys};
use chat_state::{command::Fingerprint, settings::Settings};
use contract::config::ConnectionLimits;

use crate::harness::room::Room;

/// Every secret and message text in these tests contains this word.
const SECRET: &str = "hush";
const PASSWORD: &str = "hush-password";

/// A room in which ann has founded the private channel `#team`, ben is not a member, and root is a server operator.
struct Office {
    room: Room,
    ann: ConnectionId,
    ben: ConnectionId,
    root: ConnectionId,
}

fn office() -> Office {
    let limits = ConnectionLimits { command_burst: 10_000, ..ConnectionLimits::default() };
    let mut room = Room::new(2, Settings::default(), limits, FeatureLevel::SUPPORTED, |config| {
        config.access.server_operators = vec!["root".into()];
        config.hide_addresses = true;
        config.access.stay_signed_in_ms = 86_400_000;
        config.identity_provider = Some("https://login.test".into());
    });
    room.repeats_entries = true;
    let [ann, ben, root] = ["ann", "ben", "root"].map(|name| {
        room.manage_account(name, Some(PASSWORD));
        sign_in(&mut room, name, name, "192.0.2.1").0
    });
    room.run(ann, &["JOIN #team", "CS KEEP #team", "MODE #team +is"]);
    room.run(root, &["OPER root"]);
    room.advance_time(3_000);
    room.worker.take_audit_events();
    Office { room, ann, ben, root }
}

fn connect(room: &mut Room, host: &str) -> ConnectionId {
    let certificate = Some(Fingerprint([1; 32]));
    let id = room.connect_as(ClientInfo {
        host: host.into(),
        secure: true,
        framing: Framing::Tcp,
        certificate,
        is_gateway: false,
        must_resume: false,
    });
    room.run(
        id,
        &["CAP REQ :sasl batch server-time standard-replies message-tags echo-message chatroom.dev/resume chatroom.dev/sign-in", "CAP END"],
    );
    id
}

fn sign_in(room: &mut Room, account: &str, nick: &str, host: &str) -> (ConnectionId, String) {
    let id = connect(room, host);
    (id, room.run(id, &[&format!("PASS {account}:{PASSWORD}"), &format!("NICK {nick}"), "USER u 0 * :U"]))
}

fn word_after<'a>(output: &'a str, marker: &str) -> &'a str {
    output.split_once(marker).expect(marker).1.split([' ', ';', '\r']).next().expect("a word")
}

/// Returns the new events, separated by `; `. Omits the nick, the address and the names of most fields.
fn events(room: &mut Room) -> String {
    let mut lines = Vec::new();
    for event in room.worker.take_audit_events() {
        assert!(!format!("{event:?}").contains(SECRET), "{event:?}");
        assert!(event.actor.account.is_none() || event.actor.address.is_some(), "{event:?}");
        let words = event.text_fields().filter_map(|(name, value)| match name {
            "outcome" | "nick" | "address" => None,
            "reason" => Some(format!("FAILED {value}")),
            "account" => Some(format!("by {value}")),
            "operator" => Some(format!("as {value}")),
            _ => Some(value.to_owned()),
        });
        lines.push(Vec::from_iter(words).join(" "));
    }
    lines.join("; ")
}

/// Sends each line, and compares the events that follow within two seconds.
#[track_caller]
fn check(room: &mut Room, steps: &[(ConnectionId, &str, &str)]) {
    let mut mismatches = Vec::new();
    for (id, line, expected) in steps {
        room.run(*id, &[line]);
        room.advance_time(2_000);
        let logged = events(room);
        if logged != *expected {
            mismatches.push(format!("{line}: logged {logged:?}, expected {expected:?}"));
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
fn changes_of_rights_in_a_channel() {
    let Office { mut room, ann, ben, .. } = office();
    #[rustfmt::skip]
    check(&mut room, &[
        (ben, "NICK benny", ""),
        (ben, "JOIN #team hush", "channel.join FAILED invite-only by ben #team"),
        (ben, "CHATHISTORY LATEST #team * 5", "channel.read FAILED not-permitted by ben #team"),
        (ben, "CS INFO #team", "channel.read FAILED not-permitted by ben #team"),
        (ben, "CS ACCESS #team", "channel.read FAILED not-permitted by ben #team"),
        (ben, "INVITE root #team", "channel.invite FAILED not-permitted by ben #team root"),
        (ann, "INVITE benny #team", "channel.invite by ann #team ben"),
        (ben, "JOIN #team", "channel.join by ben #team"),
        (ben, "PRIVMSG #team :hush", ""),
        (ann, "TOPIC #team :hush", ""),
        (ben, "TOPIC #team :hush!", "channel.topic FAILED not-permitted by ben #team"),
        (ben, "KICK #team ann :hush", "channel.kick FAILED not-permitted by ben #team ann"),
        (ben, "MODE #team -i", "channel.mode FAILED not-permitted by ben #team"),
        (ben, "MODE #team I", "channel.read FAILED not-permitted by ben #team"),
        (ben, "CS ACCESS #team", "channel.read FAILED not-permitted by ben #team"),
        (ben, "CS DROP #team", "channel.drop FAILED rejected by ben #team"),
        (ann, "MODE #team +ikb hush ~a:mal", "channel.mode by ann #team +k; channel.mode by ann #team ~a:mal +b"),
        (ann, "MODE #team +h benny", "channel.rank by ann #team ben +h"),
        (ben, "MODE #team +k hush2", "channel.mode FAILED not-permitted by ben #team +k"),
        (ann, "CS VOICE #team benny", "channel.rank by ann #team ben +v"),
        (ann, "CS ACCESS #team ADD ben OP", "channel.access by ann #team ben operator; channel.rank #team ben +o"),
        (ann, "CS ACCESS #team DEL ben", "channel.access by ann #team ben none; channel.rank #team ben -o"),
        (ann, "KICK #team benny :hush", "channel.kick by ann #team ben benny"),
        (ann, "CS ACCESS #team DEL ben", ""),
        (ann, "PART #team :hush", "channel.part by ann #team"),
        (ann, "CS ARCHIVE #team", "channel.archive by ann #team"),
        (ann, "CS DROP #team", "channel.drop by ann #team"),
        (ann, "CS RESTORE #team", "channel.restore by ann #team #team"),
        (ann, "JOIN #kept", "channel.create by ann #kept kept; channel.rank #kept ann +q"),
        (ann, "@chatroom.dev/keep=no JOIN #open", "channel.create by ann #open temporary"),
        (ben, "JOIN #open", ""),
        (ann, "CS REGISTER #open", "channel.register by ann #open; channel.rank #open ann +q"),
        (ann, "CS KEEP #open", "channel.keep by ann #open"),
    ]);
}

#[test]
fn privileges_in_a_channel() {
    let Office { mut room, ann, root, .. } = office();
    let echo = room.run(ann, &["PRIVMSG #team :hush"]);
    let id = word_after(echo.lines().last().expect("an echo"), "msgid=");
    #[rustfmt::skip]
    check(&mut room, &[
        (root, "NAMES #team", ""),
        (root, "MODE #team", "operator.read by root as root #team modes"),
        (root, "MODE #team I", "operator.read by root as root #team masks"),
        (root, "CS INFO #team", "operator.read by root as root #team registration"),
        (root, "CS ACCESS #team", "operator.read by root as root #team access-list"),
        (root, &format!("REDACT #team {id} :hush"), &format!("channel.redact by root as root #team ann {id}")),
        (root, "JOIN #team", "channel.join by root as root #team"),
        (root, "CHATHISTORY LATEST #team * 5", "operator.read by root as root #team history"),
        (root, "SEARCH text=hush", "operator.read by root as root #team search"),
        (root, "NAMES #team", "operator.read by root as root #team members"),
        (root, "WHO #team", "operator.read by root as root #team members"),
        (root, "LIST", "operator.read by root as root #team topic"),
        (root, "MODE #team +o root", "channel.rank by root as root #team root +o"),
        (root, "CS ACCESS #team", "operator.read by root as root #team access-list"),
        (root, "TOPIC #team :hush", "channel.topic by root as root #team"),
        (root, "CS ARCHIVE #team", "channel.archive by root as root #team"),
        (root, "CHATHISTORY LATEST #team * 5", "operator.read by root as root #team history"),
        (root, "SEARCH text=hush;in=#team", "operator.read by root as root #team search"),
        (root, "TOPIC #team", "operator.read by root as root #team topic"),
        (root, "ARCHIVES", "operator.read by root as root #team topic"),
        (root, "CS ARCHIVED", "operator.read by root as root #team topic"),
        (root, "CS TRANSFER #team ben", "channel.transfer by root as root #team ben"),
        (root, "CS DROP #team", "channel.drop by root as root #team"),
        (root, "CS RESTORE #team", "channel.restore by root as root #team #team"),
    ]);
}

#[test]
fn privileged_reads_of_members_and_bans() {
    let Office { mut room, ann, ben, root } = office();
    room.run(ann, &["MODE #team -s", "JOIN #stage", "MODE #stage +u", "JOIN #old", "MODE #old +s"]);
    room.run(ben, &["JOIN #stage"]);
    room.run(root, &["JOIN #team,#stage,#old", "CS ARCHIVE #old"]);
    events(&mut room);
    #[rustfmt::skip]
    check(&mut room, &[
        // Only members can list the absent members.
        (root, "CHANNELINFO #team", "operator.read by root as root #team members"),
        (root, "NAMES #stage", ""),
        (root, "MODE #stage +o root", "channel.rank by root as root #stage root +o"),
        (root, "NAMES #stage", "operator.read by root as root #stage members"),
        // A former member can read a secret archive, but not its bans.
        (root, "TOPIC #old", ""),
        (root, "MODE #old b", "operator.read by root as root #old masks"),
    ]);
}

#[test]
fn a_read_just_after_giving_up_the_status_is_privileged() {
    let Office { mut room, ann, root, .. } = office();
    room.run(ann, &["PRIVMSG #team :hush"]);
    room.run(root, &["JOIN #team"]);
    room.pause_logs(false, true);
    room.run(root, &["MODE root -o"]);
    events(&mut room);
    assert!(room.run(root, &["CHATHISTORY LATEST #team * 5"]).contains("hush"));
    assert_eq!(events(&mut room), "operator.read by root as * #team history");
}

#[test]
fn each_connection_that_receives_a_bypassed_channel_is_logged() {
    let Office { mut room, root, .. } = office();
    room.run(root, &["JOIN #team,#open"]);
    events(&mut room);
    let (phone, welcome) = sign_in(&mut room, "root", "root", "192.0.2.4");
    let read = "operator.read by root as root #team history";
    assert_eq!(events(&mut room), format!("sign-in by root password; {read}"));
    room.disconnect(phone);
    let phone = connect(&mut room, "192.0.2.5");
    let resume = format!("RESUME {} *", word_after(&welcome, "RESUME TOKEN "));
    check(&mut room, &[(phone, &resume, &format!("session.resume by root root; {read}"))]);
}

#[test]
fn an_absent_member_leaves_a_private_channel() {
    let Office { mut room, ann, ben, .. } = office();
    room.run(ann, &["INVITE ben #team"]);
    room.run(ben, &["JOIN #team", "QUIT"]);
    let (ben, _) = sign_in(&mut room, "ben", "ben", "192.0.2.4");
    events(&mut room);
    check(&mut room, &[(ben, "PART #team", "channel.part by ben #team")]);
}

#[test]
fn ordinary_actions_of_a_server_operator_are_not_privileged() {
    let Office { mut room, ann, root, .. } = office();
    #[rustfmt::skip]
    check(&mut room, &[
        (ann, "INVITE root #team", "channel.invite by ann #team root"),
        (root, "JOIN #team", "channel.join by root #team"),
        (root, "CHATHISTORY LATEST #team * 5", ""),
        (root, "LIST", ""),
        (root, "WHOIS root", ""),
        (ann, "MODE #team +o root", "channel.rank by ann #team root +o"),
        (root, "MODE #team +l 5", "channel.mode by root #team +l 5"),
        (root, "KICK #team ann", "channel.kick by root as root #team ann ann"),
        (root, "CS ARCHIVE #team", "channel.archive by root #team"),
        (root, "CHATHISTORY LATEST #team * 5", ""),
    ]);
}

#[test]
fn commands_of_server_operators() {
    let Office { mut room, ann, .. } = office();
    let cat = room.register("cat", "192.0.2.3");
    #[rustfmt::skip]
    check(&mut room, &[
        (ann, "KILL cat :hush", "server.kill FAILED not-permitted by ann guest:cat"),
        (ann, "NS SUSPEND ben", "account.suspend FAILED not-permitted by ann ben"),
        (ann, "NS PASSWD hush hush", "account.password FAILED not-permitted by ann"),
        (ann, "OPER hush-password root", "operator.grant FAILED not-permitted by ann"),
        (ann, "OPER root hush", "operator.grant FAILED wrong-password by ann root"),
        (ann, "OPER root hush-password", "operator.grant by ann as root"),
        (ann, "WHOIS ben", "operator.read by ann as root ben address"),
        (ann, "STATS k", "operator.read by ann as root server-bans"),
        (ann, "NS SUSPENDED", "operator.read by ann as root suspensions"),
        (ann, "WALLOPS :hush", "server.announce by ann as root"),
        (ann, "KLINE 1h ~a:mal :hush", "server.ban by ann as root ~a:mal 3600s"),
        (ann, "UNKLINE ~a:mal", "server.unban by ann as root ~a:mal"),
        (cat, "REGISTER * * hush-password", "account.register cat"),
        (cat, "NS PASSWD hush-password2", "account.password by cat cat"),
        (ann, "KILL cat :hush", "server.kill by ann as root cat"),
        (ann, "NS PASSWD cat hush-password", "account.password by ann as root cat"),
        (ann, "NS PASSWD hush hush-password", "account.password FAILED not-found by ann as root"),
        (ann, "NS DROP cat", "account.drop by ann as root cat"),
        (ann, "NS SUSPEND ben", "account.suspend by ann as root ben; session.revoke ben suspended"),
        (ann, "NS UNSUSPEND ben", "account.unsuspend by ann as root ben"),
        (ann, "NS LOGOUT ALL-USERS", "server.sign-out by ann as root"),
        (ann, "MODE ann -o", "operator.revoke by ann ann"),
        (ann, "SIGNOUT *", "sign-out by ann ann everywhere"),
    ]);
}

#[test]
fn sasl_mechanisms() {
    let Office { mut room, .. } = office();
    let cat = connect(&mut room, "192.0.2.3");
    let welcome = room.run(cat, &["NICK cat", "REGISTER * * hush-password", "USER u 0 * :U", "NS CERT ADD"]);
    assert_eq!(
        events(&mut room),
        "account.register cat; sign-in by cat password; account.certificate by cat cat added"
    );
    let cases: [(&str, &[&str], &str); 10] = [
        ("PLAIN", &["\0ANN\0hush-password"], "sign-in by ann password"),
        ("PLAIN", &["\0ann\0hush"], "sign-in FAILED wrong-password by ann password"),
        ("PLAIN", &["\0hush-password\0ann"], "sign-in FAILED wrong-password password"),
        ("PLAIN", &["hush"], "sign-in FAILED malformed password"),
        (
            "SCRAM-SHA-256",
            &["n,,n=ann,r=a", "c=biws,r=a,p=hush"],
            "sign-in FAILED wrong-password by ann scram",
        ),
        ("EXTERNAL", &["cat"], "sign-in by cat certificate"),
        ("EXTERNAL", &["ann"], "sign-in FAILED invalid-certificate by ann certificate"),
        ("CHATROOM-TOKEN", &[word_after(&welcome, "SIGNIN TOKEN ")], "sign-in by cat device-token"),
        ("CHATROOM-TOKEN", &["hush"], "sign-in FAILED invalid-token device-token"),
        (
            "OAUTHBEARER",
            &["n,,\x01auth=Bearer hush\x01\x01", "\x01"],
            "sign-in FAILED invalid-token provider",
        ),
    ];
    for (mechanism, responses, expected) in cases {
        authenticate(&mut room, mechanism, responses);
        assert_eq!(events(&mut room), expected);
    }
    for (claims, change) in [
        ("", "; account.register by dan dan provider"),
        ("", ""),
        ("group=staff", "; account.claims by dan dan"),
    ] {
        let id = authenticate(
            &mut room,
            "OAUTHBEARER",
            &[&format!("n,,\x01auth=Bearer 1/dan/hush/{claims}\x01\x01")],
        );
        room.run(id, &["NICK dan", "USER u 0 * :U"]);
        assert_eq!(events(&mut room), format!("sign-in by dan provider{change}"));
    }
}

fn authenticate(room: &mut Room, mechanism: &str, responses: &[&str]) -> ConnectionId {
    let id = connect(room, "192.0.2.4");
    room.run(id, &[&format!("AUTHENTICATE {mechanism}")]);
    for response in responses {
        room.run(id, &[&format!("AUTHENTICATE {}", STANDARD.encode(response))]);
    }
    id
}

#[test]
fn other_ways_of_signing_in() {
    let Office { mut room, root, .. } = office();
    let (guest, _) = sign_in(&mut room, "hush", "guest", "192.0.2.4");
    assert_eq!(events(&mut room), "sign-in FAILED wrong-password password");
    #[rustfmt::skip]
    check(&mut room, &[
        (guest, "NS IDENTIFY ann hush", "sign-in FAILED wrong-password by ann password"),
        (guest, "NS IDENTIFY ann hush-password", "sign-in by ann password"),
        (root, "NS SUSPEND ben", "account.suspend by root as root ben; session.revoke ben suspended"),
        (root, "KLINE 192.0.2.9", "server.ban by root as root *!*@192.0.2.9 permanent"),
    ]);
    sign_in(&mut room, "ben", "ben", "192.0.2.4");
    assert_eq!(events(&mut room), "sign-in FAILED suspended by ben password");
    sign_in(&mut room, "ann", "ann2", "192.0.2.9");
    assert_eq!(events(&mut room), "sign-in by ann password; session.open FAILED banned by ann");

    for (account, expected) in [
        ("ann", "sign-in by ann upload"),
        ("ben", "sign-in FAILED suspended by ben upload"),
        ("hush", "sign-in FAILED wrong-password upload"),
    ] {
        let keys = derive_password_keys(PASSWORD, [7; 16], 1);
        let _ = room.worker.authenticate_http(
            FileOperation::Upload,
            "192.0.2.4",
            &HttpCredentials::Password { account: account.into(), keys },
            room.now,
        );
        assert_eq!(events(&mut room), expected);
    }

    room.manage_account("shared", Some(PASSWORD));
    room.reconfigure(|config| config.access.guest_account = Some("shared".into()));
    let id = connect(&mut room, "192.0.2.4");
    room.run(id, &["PASS hush-password", "NICK visitor", "USER u 0 * :U"]);
    assert_eq!(events(&mut room), "account.manage shared; sign-in by shared password");
}

#[test]
fn a_rejected_sign_in_identifies_a_user_whose_account_is_locked_or_missing() {
    let Office { mut room, root, .. } = office();
    room.manage_account("ben", None);
    events(&mut room);
    for (pass, nick) in [("PASS hush-password", "NICK ben"), ("PASS BEN:hush-password", "NICK visitor")] {
        let id = connect(&mut room, "192.0.2.4");
        room.run(id, &[pass, nick, "USER u 0 * :U"]);
        assert_eq!(events(&mut room), "sign-in FAILED wrong-password by ben password");
    }
    authenticate(&mut room, "PLAIN", &["\0BEN\0hush-password"]);
    assert_eq!(events(&mut room), "sign-in FAILED wrong-password by ben password");

    // The provider's user is not the owner of the account with the same name.
    let cat = room.register("cat", "192.0.2.3");
    room.run(cat, &["REGISTER * * hush-password"]);
    events(&mut room);
    let bearer = |token| format!("n,,\x01auth=Bearer {token}/hush\x01\x01");
    authenticate(&mut room, "OAUTHBEARER", &[&bearer("1/cat")]);
    assert_eq!(events(&mut room), "sign-in FAILED rejected provider:cat provider");

    let dan = authenticate(&mut room, "OAUTHBEARER", &[&bearer("2/dan")]);
    room.run(dan, &["NICK dan", "USER u 0 * :U"]);
    room.run(root, &["NS DROP dan"]);
    events(&mut room);
    authenticate(&mut room, "OAUTHBEARER", &[&bearer("2/dan")]);
    assert_eq!(events(&mut room), "sign-in FAILED invalid-token provider:dan provider");
}

#[test]
fn a_session_is_resumed_and_expires() {
    let Office { mut room, .. } = office();
    let (phone, welcome) = sign_in(&mut room, "ben", "phone", "192.0.2.4");
    let resume = format!("RESUME {} *", word_after(&welcome, "RESUME TOKEN "));
    room.disconnect(phone);
    let phone = connect(&mut room, "192.0.2.5");
    room.run(phone, &[&resume]);
    room.disconnect(phone);
    room.advance_time(310_000);
    assert!(
        events(&mut room)
            .starts_with("sign-in by ben password; session.resume by ben ben; session.expire ben")
    );
    let phone = connect(&mut room, "192.0.2.5");
    check(&mut room, &[(phone, &resume, "session.resume FAILED invalid-token")]);
}

#[test]
fn automatic_revocations_are_logged_but_not_replayed() {
    let Office { mut room, root, .. } = office();
    check(&mut room, &[(root, "JOIN #team", "channel.join by root as root #team")]);
    room.register("cat", "192.0.2.3");
    room.reconfigure(|config| config.access.server_operators.clear());
    room.advance_time(5_000);
    assert_eq!(events(&mut room), "operator.revoke root; channel.kick #team root");
    room.reconfigure(|config| config.access.account_required = true);
    room.advance_time(5_000);
    room.manage_account("ben", None);
    assert_eq!(
        events(&mut room),
        "session.revoke guest:cat account-required; account.lock ben; session.revoke ben locked"
    );
    room.fail_over();
    assert_eq!(events(&mut room), "");
}

#[test]
fn a_status_ends_with_the_account_that_granted_it() {
    let Office { mut room, ann, .. } = office();
    room.run(ann, &["OPER root hush-password"]);
    room.manage_account("root", Some("hush-password2"));
    room.advance_time(5_000);
    let logged = events(&mut room);
    let expected = "operator.grant by ann as root; account.manage root; session.revoke root credentials-changed; \
                    operator.revoke ann";
    assert!(logged.starts_with(expected), "{logged}");
}

/// Connects ben under two more nicks, which send `lines`.
fn add_nicks_of_ben(room: &mut Room, lines: &[&str]) {
    for nick in ["ben2", "ben3"] {
        let (id, _) = sign_in(room, "ben", nick, "192.0.2.2");
        room.run(id, lines);
    }
    room.advance_time(2_000);
    events(room);
}

#[test]
fn a_change_of_an_accounts_rights_is_logged_once_for_all_its_nicks() {
    let Office { mut room, ann, ben, root } = office();
    room.reconfigure(|config| config.access.server_operators.push("ben".into()));
    add_nicks_of_ben(&mut room, &["OPER ben", "JOIN #team"]);
    room.reconfigure(|config| config.access.server_operators = vec!["root".into()]);
    room.advance_time(5_000);
    assert_eq!(events(&mut room), "operator.revoke ben; channel.kick #team ben");
    check(&mut room, &[(root, "KILL ben2", "server.kill by root as root ben")]);
    assert!(room.closed.contains_key(&ben));

    room.run(ann, &["INVITE ben #team"]);
    add_nicks_of_ben(&mut room, &["JOIN #team"]);
    let promotion = "channel.access by ann #team ben operator; channel.rank #team ben +o";
    #[rustfmt::skip]
    check(&mut room, &[
        (ann, "CS ACCESS #team ADD ben OP", promotion),
        (ann, "CS ACCESS #team DEL ben", "channel.access by ann #team ben none; channel.rank #team ben -o"),
        (ann, "CS ACCESS #team ADD ben OP", promotion),
        (ann, "MODE #team -o ben2", "channel.rank by ann #team ben -o"),
        (ann, "KICK #team ben2", "channel.kick by ann #team ben ben2"),
    ]);
}

#[test]
fn each_session_that_a_revocation_closes_is_logged_with_the_cause() {
    for (line, action, cause, session_count) in [
        ("NS SUSPEND ben", "account.suspend by root as root ben", "suspended", 3),
        ("KLINE ~a:ben", "server.ban by root as root ~a:ben permanent", "banned", 3),
        ("KLINE 192.0.2.2", "server.ban by root as root *!*@192.0.2.2 permanent", "banned", 2),
    ] {
        let Office { mut room, root, .. } = office();
        add_nicks_of_ben(&mut room, &[]);
        let revocations = format!("; session.revoke ben {cause}").repeat(session_count);
        check(&mut room, &[(root, line, &format!("{action}{revocations}"))]);
    }
}

#[test]
fn a_change_has_the_address_of_its_connection_even_if_the_user_has_left() {
    let Office { mut room, root, .. } = office();
    let (phone, _) = sign_in(&mut room, "ann", "ann", "198.51.100.7");
    room.pause_logs(false, true);
    room.run(phone, &["MODE #team -i"]);
    room.doubt();
    room.run(root, &["KILL ann"]);
    room.worker.remove_connection(phone);
    room.worker.take_audit_events();
    room.pause_logs(false, false);
    let [event] = &room.worker.take_audit_events()[..] else { panic!("one event") };
    let values = Vec::from_iter(event.text_fields().map(|(_, value)| value));
    assert_eq!(values, ["channel.mode", "success", "ann", "ann", "198.51.100.7", "#team", "-i"]);
}

#[test]
fn a_request_that_the_log_rejects_is_a_failure() {
    let Office { mut room, root, .. } = office();
    room.pause_logs(true, true);
    room.run(root, &["NS SUSPEND ben"]);
    room.refuse("the disk is full");
    assert_eq!(events(&mut room), "account.suspend FAILED unavailable by root as root ben");
}

#[test]
fn failures_cannot_fill_the_queue() {
    let Office { mut room, .. } = office();
    for _ in 0..40_000 {
        let _ = room.worker.authenticate_http(
            FileOperation::Upload,
            "192.0.2.4",
            &HttpCredentials::ResumeToken(String::new()),
            room.now,
        );
    }
    sign_in(&mut room, "ann", "ann", "192.0.2.1");
    let [failures @ .., success, overflow] = &room.worker.take_audit_events()[..] else { panic!("events") };
    assert_eq!(success.failure, None);
    assert_eq!(overflow.count, Some(40_000 - failures.len() as u64));
}
