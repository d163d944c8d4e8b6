//! Samples of log entries, and of the commands in them.

use std::sync::Arc;

use chat_state::{
    channels::history::{self, ConversationKey},
    command::{
        AccountId, AttachSession, Attestation, AttestedPerson, Attribution, ChannelCommand, ChannelFlag,
        Command, CommonCommand, Credentials, DirectoryCommand, EndedAccount, Entrant, Fact, Fingerprint,
        FloodLimit, HostKey, Identity, IdentityHash, Invitee, ListKind, MemberPrefix, Message, MessageKind,
        ModeChange, NameSource, NamedAccount, OpenSession, PasswordKeys, Period, Preference, Proof,
        ProviderCommand, SignedIn, Target, TokenHash, UserModes,
    },
    deletions::{Deletion, GracePeriod, Subject},
    entry::{Entry, Origin, Proposal, Stamp},
    ids::{
        AccountNumber, ChannelId, FeatureLevel, Generation, Incarnation, Index, Lineage, MemberId, PersonId,
        Position, SessionId, ShardId, UserId,
    },
    replay_buffer::ReplayBudget,
    settings::{Bounds, DeclaredChannel, Limits, Settings},
};

use crate::list::List;

pub(crate) const CHANNEL: ChannelId = ChannelId { shard: ShardId(1), created: Position(2), nth: 3 };

pub(crate) const ACCOUNT: AccountNumber = AccountNumber(6);

fn named_account() -> NamedAccount {
    NamedAccount { number: ACCOUNT, name: "ann".into() }
}

pub(crate) fn message() -> Arc<Message> {
    Arc::new(Message {
        kind: MessageKind::Notice,
        prefix: "ann!~a@host".into(),
        to_nick: "bob".into(),
        text: "Grüße".into(),
        tags: "+typing=active".into(),
        id: Some(300),
        attribution: None,
    })
}

fn redaction() -> ChannelCommand {
    let stamp =
        history::Stamp { at: Position(1), number: 2, time_ms: 3, author: Some(PersonId::Account(ACCOUNT)) };
    ChannelCommand::Redact {
        original: Box::new((ConversationKey::Channel(CHANNEL), stamp)),
        is_own: true,
        target: Target::Channel { channel: CHANNEL, at_least: None },
        message: message(),
    }
}

/// Returns a sample of each `ModeChange` variant that existed in the first release.
pub(crate) fn mode_changes() -> Vec<ModeChange> {
    vec![
        ModeChange::Flag { flag: ChannelFlag::Moderated, set: true },
        ModeChange::Key { key: Some("sesame".into()) },
        ModeChange::Limit { limit: Some(25) },
        ModeChange::List { list: ListKind::Exception, mask: "*!*@host".into(), set: true },
        ModeChange::Member {
            prefix: MemberPrefix::Operator,
            user: UserId(5),
            nick: "bob".into(),
            set: false,
        },
    ]
}

fn settings() -> Settings {
    Settings {
        revision: 1,
        motd: "Be kind.".into(),
        channels: vec![DeclaredChannel { name: "#lounge".into(), topic: "Everything".into() }],
        history_max_age_ms: 2,
        history_max_messages: 3,
        resume_window_ms: 4,
        limits: Limits {
            nick_length: 5,
            channels_per_user: 6,
            channel_length: 7,
            topic_length: 8,
            kick_length: 9,
            away_length: 10,
            key_length: 11,
            list_entries: 12,
        },
        bounds: Bounds {
            detached_per_address: 13,
            detached_sessions: 14,
            history_bytes: 15,
            history_bytes_per_shard: 16,
        },
    }
}

fn account(name: &str) -> AccountId {
    AccountId { name: name.into(), registered_at_ms: 5 }
}

fn common() -> Vec<CommonCommand> {
    vec![
        CommonCommand::Settings(Arc::new(settings())),
        CommonCommand::RaiseLevel(FeatureLevel(2)),
        CommonCommand::DropNode(Incarnation(3)),
        CommonCommand::BeginLineage(Lineage(4)),
        CommonCommand::SetGracePeriod(GracePeriod { revision: 1, period_ms: 2 }),
        CommonCommand::Delete(Deletion {
            subject: Subject::Channel(CHANNEL),
            since_ms: 3,
            is_confirmed: true,
        }),
        CommonCommand::Sweep,
        CommonCommand::SetReplayBudget(ReplayBudget(5)),
    ]
}

fn directory() -> Vec<DirectoryCommand> {
    let (session, generation) = (SessionId(1), Generation(2));
    let open = OpenSession {
        request: 1,
        nick: "ann".into(),
        username: "~a".into(),
        host: "host".into(),
        real_name: "Ann".into(),
        secure: true,
        token: Some(TokenHash([7; 32])),
        shards: 4,
    };
    let attach =
        AttachSession { request: 1, shown: TokenHash([8; 32]), token: TokenHash([9; 32]), secure: true };
    vec![
        DirectoryCommand::RegisterNode { member: MemberId(1), nonce: 2, level: FeatureLevel(3) },
        DirectoryCommand::Open(Box::new(open.clone())),
        DirectoryCommand::Nick { nick: "ann".into() },
        DirectoryCommand::Away { message: Some("lunch".into()) },
        DirectoryCommand::RealName { real_name: "Ann".into() },
        DirectoryCommand::UserModes {
            set: UserModes { invisible: true, bot: false },
            clear: UserModes { invisible: false, bot: true },
        },
        DirectoryCommand::Reach { shards: vec![ShardId(1), ShardId(2)] },
        DirectoryCommand::Detach { session, generation, reason: "gone".into() },
        DirectoryCommand::Attach(Box::new(attach)),
        DirectoryCommand::ConfirmToken { session, generation },
        DirectoryCommand::Close { session, generation, reason: "gone".into() },
        DirectoryCommand::Expire { session, generation },
        DirectoryCommand::ReleaseNick { user: UserId(1), forgotten: vec![(ShardId(2), Position(3))] },
        DirectoryCommand::SetTolerance { revision: 1, node_failures: 2 },
        DirectoryCommand::SendAway { session, generation, reason: "moved".into() },
        DirectoryCommand::RegisterAccount { password: password() },
        DirectoryCommand::SignIn(SignedIn {
            account: "ann".into(),
            proof: Proof::Identity(IdentityHash([7; 32])),
        }),
        DirectoryCommand::OpenAs {
            signed_in: Some(signed_in()),
            host_key: Some(HostKey([5; 32])),
            open: Box::new(open.clone()),
        },
        DirectoryCommand::SetPassword { password: password() },
        DirectoryCommand::DeleteAccount { with_messages: true },
        DirectoryCommand::ManageAccount {
            account: "ann".into(),
            credentials: Some(Credentials {
                password: Some(password()),
                certificates: [Fingerprint([6; 32])].into(),
            }),
        },
        DirectoryCommand::ServerOperator { is_operator: true },
        DirectoryCommand::Kill { user: UserId(1), reason: "spam".into() },
        DirectoryCommand::BanFromServer {
            mask: "*!*@192.0.2.0/24".into(),
            seconds: Some(60),
            reason: "spam".into(),
        },
        DirectoryCommand::UnbanFromServer { mask: "*!*@192.0.2.0/24".into() },
        DirectoryCommand::SetAlwaysOn { is_on: true },
        DirectoryCommand::EndAbsence { user: UserId(1) },
        DirectoryCommand::ModerateAccount { account: "ann".into(), password: None },
        DirectoryCommand::MarkRead { target: "#lounge".into(), at_ms: 1 },
        DirectoryCommand::Announce { text: "restart at noon".into() },
        DirectoryCommand::Erased { users: [UserId(1)].into() },
        DirectoryCommand::SetCertificate { certificate: Fingerprint([6; 32]), signs_in: true },
        DirectoryCommand::RememberDevice { signed_in: signed_in(), token: TokenHash([7; 32]), most: 20 },
        DirectoryCommand::ForgetDevice { account: "ann".into(), token: TokenHash([7; 32]) },
        DirectoryCommand::SignOutEverywhere,
        DirectoryCommand::OpenMailbox { account: "ann".into(), shards: 8 },
        DirectoryCommand::RegisterBeforeOpen { request: 1, account: "ann".into(), password: password() },
        DirectoryCommand::Provider(ProviderCommand::EndServerOperator { user: UserId(1) }),
        DirectoryCommand::ForgetAccount { account: ACCOUNT },
        DirectoryCommand::AnnounceAway { user: UserId(1) },
        DirectoryCommand::SetPreference { preference: Preference::AccountsOnly, is_set: true },
    ]
}

fn add_provider(list: &mut List) {
    let identity = IdentityHash([7; 32]);
    let attestation = Attestation { facts: [Fact([8; 32])].into(), issued_at_s: 9 };
    let commands = vec![
        ProviderCommand::Attest { identity, attestation: attestation.clone() },
        ProviderCommand::ServerOperator { account: "ann".into() },
        ProviderCommand::EndServerOperator { user: UserId(1) },
    ];
    list.variants("provider-command", commands);
    list.variants("name-source", vec![NameSource::Username, NameSource::Address, NameSource::Link]);
    let aliases = vec![IdentityHash([6; 32])];
    let person = AttestedPerson { identity, aliases, name_source: NameSource::Address, attestation };
    list.value("attested-proof", &Proof::Attested(Box::new(person)));
}

fn signed_in() -> SignedIn {
    SignedIn { account: "ann".into(), proof: Proof::PasswordSetAt(Position(3)) }
}

fn password() -> PasswordKeys {
    PasswordKeys { salt: [1; 16], iterations: 2, stored_key: [3; 32], server_key: [4; 32] }
}

fn channels() -> Vec<ChannelCommand> {
    let (channel, prefix) = (CHANNEL, Arc::<str>::from("ann!~a@host"));
    let (target, target_nick) = (UserId(5), "bob".to_owned());
    vec![
        ChannelCommand::Join {
            name: "#lounge".into(),
            key: Some("sesame".into()),
            prefix: Arc::clone(&prefix),
            real_name: "Ann".into(),
        },
        ChannelCommand::Part { channel, reason: Some("so long".into()), prefix: Arc::clone(&prefix) },
        ChannelCommand::Message {
            target: Target::Channel { channel, at_least: Some(MemberPrefix::Operator) },
            message: message(),
        },
        ChannelCommand::Topic { channel, topic: "Everything".into(), prefix: Arc::clone(&prefix) },
        ChannelCommand::Kick {
            channel,
            target,
            target_nick: target_nick.clone(),
            reason: "off topic".into(),
            prefix: Arc::clone(&prefix),
        },
        ChannelCommand::Mode { channel, changes: mode_changes(), prefix: Arc::clone(&prefix) },
        ChannelCommand::Invite { channel, target, target_nick, prefix: Arc::clone(&prefix) },
        ChannelCommand::Forget { user: UserId(1), closing: Position(2), prefix, reason: "gone".into() },
        ChannelCommand::Copy {
            source: ShardId(1),
            lineage: Lineage(2),
            position: Position(3),
            sender: UserId(4),
            recipient: UserId(5),
            time_ms: 6,
            message: message(),
        },
        ChannelCommand::AsServerOperator(Box::new(ChannelCommand::Topic {
            channel,
            topic: "Everything".into(),
            prefix: "ann!~a@host".into(),
        })),
        ChannelCommand::Grant {
            channel,
            user: target,
            nick: "bob".into(),
            rank: MemberPrefix::Voice,
            by: "irc.example".into(),
        },
        ChannelCommand::SetModes {
            channel,
            flags: vec![ChannelFlag::Moderated],
            key: Some("sesame".into()),
            flood: Some(FloodLimit { messages: 5, seconds: 10 }),
            by: "irc.example".into(),
        },
        ChannelCommand::Register { channel, founder: account("ann") },
        ChannelCommand::SetAccess {
            channel,
            by: account("ann"),
            account: account("bob"),
            rank: Some(MemberPrefix::Voice),
        },
        ChannelCommand::Unregister { channel, by: account("ann") },
        ChannelCommand::Abandon { channel },
        ChannelCommand::ForgetSignedIn {
            user: UserId(1),
            closing: Position(2),
            prefix: "ann!~a@host".into(),
            reason: "gone".into(),
        },
        ChannelCommand::Erase { users: [UserId(1)].into() },
        ChannelCommand::JoinAs {
            identity: Identity { address: Some("192.0.2.7".into()), account: Some("ann".into()) },
            join: Box::new(ChannelCommand::Join {
                name: "#lounge".into(),
                key: None,
                prefix: "ann!~a@host".into(),
                real_name: "Ann".into(),
            }),
        },
        ChannelCommand::LendRank {
            channel,
            user: UserId(5),
            nick: "bob".into(),
            set: true,
            by: "irc.test".into(),
        },
        ChannelCommand::ShedHistory { through: Position(1), until_ms: 2 },
        ChannelCommand::JoinAsAccount {
            entrant: Entrant {
                account: ACCOUNT,
                rank: Some(MemberPrefix::Voice),
                inherited: Some(Period { from_ms: 7, until_ms: 8 }),
            },
            join: Box::new(ChannelCommand::Abandon { channel }),
        },
        ChannelCommand::InviteAs {
            invitee: Invitee { prefix: "ann!~a@host".into(), account: Some(named_account()) },
            invite: Box::new(ChannelCommand::Abandon { channel }),
        },
        ChannelCommand::Introduce { user: UserId(1), account: ACCOUNT },
        ChannelCommand::Dismiss { channel, account: ACCOUNT },
        ChannelCommand::ForgetAs {
            account: ACCOUNT,
            user: UserId(1),
            closing: Position(2),
            prefix: "ann!~a@host".into(),
            reason: "gone".into(),
        },
        ChannelCommand::EndAccount {
            account: ACCOUNT,
            ended: EndedAccount {
                name: "ann".into(),
                had_name: Period { from_ms: 7, until_ms: 8 },
                nicks: vec!["annie".into()],
                erased: Some([UserId(1)].into()),
            },
        },
        ChannelCommand::Unlist { account: ACCOUNT, name: "#lounge".into() },
        redaction(),
    ]
}

fn entry() -> Entry {
    let origin = Origin { user: UserId(1), session: SessionId(2), generation: Generation(3), request: 4 };
    let proposals = [
        Command::Common(CommonCommand::RaiseLevel(FeatureLevel(2))),
        Command::Directory(DirectoryCommand::Nick { nick: "ann".into() }),
        Command::Channel(ChannelCommand::Part {
            channel: CHANNEL,
            reason: None,
            prefix: "ann!~a@host".into(),
        }),
    ]
    .into_iter()
    .zip(5..)
    .map(|(command, sequence)| Proposal {
        producer: Stamp { incarnation: Incarnation(9), sequence },
        origin: Some(origin),
        directory_position: Position(8),
        command,
    });
    Entry { index: Index(10), time_ms: 11, proposals: proposals.collect() }
}

pub(crate) fn add(list: &mut List) {
    let entry = entry();
    let mut bytes = Vec::new();
    entry.encode(&mut bytes);
    assert_eq!(Entry::decode(&bytes).as_ref(), Ok(&entry));
    list.bytes("entry", &bytes, &entry);
    let bytes = Entry::encode_proposals(&entry.proposals);
    assert_eq!(Entry::decode_proposals(entry.index, entry.time_ms, &bytes).as_ref(), Ok(&entry));
    list.bytes("proposals", &bytes, &entry.proposals);

    let attribution = Attribution {
        author: Some(named_account()),
        is_bot: true,
        recipient: Some(AccountNumber(7)),
        follows_ms: 8,
    };
    list.value(
        "attributed-message",
        &Message { attribution: Some(attribution), ..Message::clone(&message()) },
    );
    list.variants("person", vec![PersonId::Guest(UserId(1)), PersonId::Account(ACCOUNT)]);
    list.variants(
        "deletion-subject",
        vec![Subject::Account("ann".into()), Subject::Channel(CHANNEL), Subject::History],
    );
    list.variants(
        "command",
        vec![
            Command::Common(common().remove(1)),
            Command::Directory(directory().remove(2)),
            Command::Channel(channels().remove(1)),
        ],
    );
    list.variants("common-command", common());
    list.variants("directory-command", directory());
    list.variants("channel-command", channels());
    add_provider(list);
    list.variants(
        "target",
        vec![Target::Channel { channel: CHANNEL, at_least: None }, Target::User { user: UserId(5) }],
    );
    list.variants(
        "message-kind",
        vec![MessageKind::Privmsg, MessageKind::Notice, MessageKind::Tagmsg, MessageKind::Redact],
    );
    let (silence, mute) = (Preference::Silence("~a:bob".into()), Preference::Mute("#lounge".into()));
    list.variants("preference", vec![Preference::AccountsOnly, Preference::Accept(UserId(5)), silence, mute]);
    list.variants(
        "member-prefix",
        vec![
            MemberPrefix::Voice,
            MemberPrefix::Operator,
            MemberPrefix::HalfOperator,
            MemberPrefix::Admin,
            MemberPrefix::Founder,
        ],
    );
    let flood = ModeChange::Flood { limit: Some(FloodLimit { messages: 5, seconds: 10 }) };
    list.variants("mode-change", mode_changes().into_iter().chain([flood]).collect());
    list.variants(
        "channel-flag",
        vec![
            ChannelFlag::InviteOnly,
            ChannelFlag::Moderated,
            ChannelFlag::NoExternal,
            ChannelFlag::Secret,
            ChannelFlag::OpTopic,
            ChannelFlag::NoCtcp,
            ChannelFlag::AccountsOnly,
            ChannelFlag::OnlyAccountsSpeak,
        ],
    );
    list.variants("list", vec![ListKind::Ban, ListKind::Exception, ListKind::Invitation]);
}
