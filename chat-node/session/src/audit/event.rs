//! The events of the audit log. `docs/operate/audit-log.md` specifies their fields and values.

/// One line of the audit log. No field may contain a secret or the text of a message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AuditEvent {
    pub action: AuditAction,
    /// The reason why the action failed, or `None` if it succeeded.
    pub failure: Option<&'static str>,
    pub actor: Actor,
    /// The account that granted the actor's server operator status. Set only if the action needed that status.
    pub operator: Option<String>,
    pub channel: Option<String>,
    /// The account, guest, mask or setting that the action affects.
    pub target: Option<String>,
    pub detail: Option<String>,
    /// Number of events that this event summarises.
    pub count: Option<u64>,
}

/// The client that requested an action. All fields are `None` for an automatic change.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Actor {
    pub account: Option<String>,
    pub nick: Option<String>,
    /// The IP address of the client's connection, which is never cloaked.
    pub address: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuditAction {
    SignIn,
    SignOut,
    OpenSession,
    ResumeSession,
    ExpireSession,
    RevokeSession,
    RegisterAccount,
    ChangePassword,
    ChangeCertificate,
    ChangeClaims,
    ManageAccount,
    LockAccount,
    SuspendAccount,
    UnsuspendAccount,
    DropAccount,
    GrantOperator,
    RevokeOperator,
    Read,
    Kill,
    Ban,
    Unban,
    Announce,
    SignOutAllUsers,
    ChangeSetting,
    CreateChannel,
    Join,
    Part,
    ReadChannel,
    Invite,
    Kick,
    ChangeMode,
    ChangeRank,
    ChangeAccess,
    ChangeTopic,
    Redact,
    RegisterChannel,
    KeepChannel,
    TransferChannel,
    ArchiveChannel,
    ReopenChannel,
    DropChannel,
    RestoreChannel,
    Overflow,
}

impl AuditEvent {
    /// Creates the event of a successful automatic action.
    pub fn new(action: AuditAction) -> Self {
        Self {
            action,
            failure: None,
            actor: Actor::default(),
            operator: None,
            channel: None,
            target: None,
            detail: None,
            count: None,
        }
    }

    pub fn by(self, actor: Actor) -> Self {
        Self { actor, ..self }
    }

    pub fn failed(self, reason: &'static str) -> Self {
        Self { failure: Some(reason), ..self }
    }

    pub fn in_channel(self, name: &str) -> Self {
        Self { channel: Some(name.to_owned()), ..self }
    }

    pub fn with_target(self, target: impl Into<String>) -> Self {
        Self { target: Some(target.into()), ..self }
    }

    pub fn with_detail(self, detail: impl Into<String>) -> Self {
        Self { detail: Some(detail.into()), ..self }
    }

    /// Returns the name and value of each field that is set, except for `count`, which is a number.
    pub fn text_fields(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let fields = [
            ("action", Some(self.action.name())),
            ("outcome", Some(if self.failure.is_some() { "failure" } else { "success" })),
            ("reason", self.failure),
            ("account", self.actor.account.as_deref()),
            ("nick", self.actor.nick.as_deref()),
            ("address", self.actor.address.as_deref()),
            ("operator", self.operator.as_deref()),
            ("channel", self.channel.as_deref()),
            ("target", self.target.as_deref()),
            ("detail", self.detail.as_deref()),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }
}

impl AuditAction {
    /// Returns the value of the `action` field. Administrators' queries depend on it, so it must not change.
    pub fn name(self) -> &'static str {
        match self {
            Self::SignIn => "sign-in",
            Self::SignOut => "sign-out",
            Self::OpenSession => "session.open",
            Self::ResumeSession => "session.resume",
            Self::ExpireSession => "session.expire",
            Self::RevokeSession => "session.revoke",
            Self::RegisterAccount => "account.register",
            Self::ChangePassword => "account.password",
            Self::ChangeCertificate => "account.certificate",
            Self::ChangeClaims => "account.claims",
            Self::ManageAccount => "account.manage",
            Self::LockAccount => "account.lock",
            Self::SuspendAccount => "account.suspend",
            Self::UnsuspendAccount => "account.unsuspend",
            Self::DropAccount => "account.drop",
            Self::GrantOperator => "operator.grant",
            Self::RevokeOperator => "operator.revoke",
            Self::Read => "operator.read",
            Self::Kill => "server.kill",
            Self::Ban => "server.ban",
            Self::Unban => "server.unban",
            Self::Announce => "server.announce",
            Self::SignOutAllUsers => "server.sign-out",
            Self::ChangeSetting => "server.setting",
            Self::CreateChannel => "channel.create",
            Self::Join => "channel.join",
            Self::Part => "channel.part",
            Self::ReadChannel => "channel.read",
            Self::Invite => "channel.invite",
            Self::Kick => "channel.kick",
            Self::ChangeMode => "channel.mode",
            Self::ChangeRank => "channel.rank",
            Self::ChangeAccess => "channel.access",
            Self::ChangeTopic => "channel.topic",
            Self::Redact => "channel.redact",
            Self::RegisterChannel => "channel.register",
            Self::KeepChannel => "channel.keep",
            Self::TransferChannel => "channel.transfer",
            Self::ArchiveChannel => "channel.archive",
            Self::ReopenChannel => "channel.reopen",
            Self::RestoreChannel => "channel.restore",
            Self::DropChannel => "channel.drop",
            Self::Overflow => "audit.overflow",
        }
    }
}
