//! Converts actions to the stored commands of a feature level.
//!
//! Optional details that the level cannot store are omitted. The caller must check that the level has the action.

use std::sync::Arc;

use chat_features::{Feature, FeatureLevel};

use super::{
    Authority, Heir, Invite, Join, Kick, OriginalMessage, Redact, RemoveUser, ServerAction, UserAction,
};
use crate::{
    channels::CopyCursor,
    command::{ChannelAccount, ChannelCommand as Stored, Command},
    ids::UserId,
};

impl UserAction<'_> {
    /// Returns the command that requests this action from a shard at `level`.
    pub fn encode(self, authority: Authority, level: FeatureLevel) -> Command {
        let command = match self {
            Self::Join(join) => encode_join(join, level),
            Self::Part { channel, reason, prefix } => {
                Stored::Part { channel, reason: reason.map(str::to_owned), prefix: Arc::clone(prefix) }
            }
            Self::Message { target, message } => {
                Stored::Message { target: target.clone(), message: Arc::clone(message) }
            }
            Self::Redact(redact) => encode_redact(redact),
            Self::SetTopic { channel, record: Some(message), .. }
                if level.supports(Feature::TopicHistory) =>
            {
                Stored::SetTopic { channel, message: Arc::clone(message) }
            }
            Self::SetTopic { channel, topic, prefix, .. } => {
                Stored::Topic { channel, topic: topic.to_owned(), prefix: Arc::clone(prefix) }
            }
            Self::Kick(Kick {
                channel,
                target,
                target_nick,
                target_account,
                invited_users,
                reason,
                prefix,
            }) => {
                let kick = Stored::Kick {
                    channel,
                    target,
                    target_nick: target_nick.to_owned(),
                    reason: reason.to_owned(),
                    prefix: Arc::clone(prefix),
                };
                wrap_kick(kick, target_account, invited_users, level)
            }
            Self::KickAbsent { channel, account, details, invited_users } => {
                wrap_kick(Stored::KickAccount { channel, account }, details, invited_users, level)
            }
            Self::Mode { channel, changes, prefix } => {
                Stored::Mode { channel, changes: changes.to_vec(), prefix: Arc::clone(prefix) }
            }
            Self::Invite(invite) => encode_invite(invite, level),
            Self::Register { channel, founder } => Stored::Register { channel, founder: founder.clone() },
            Self::Keep { channel, founder } => Stored::Keep { channel, founder: founder.clone() },
            Self::Transfer { channel, by, to } => {
                Stored::Transfer { channel, by: by.clone(), to: to.clone() }
            }
            Self::SetAccess { channel, by, account, rank } => {
                Stored::SetAccess { channel, by: by.clone(), account: account.clone(), rank }
            }
            Self::Unregister { channel, by } => Stored::Unregister { channel, by: by.clone() },
            Self::Archive { channel, account, prefix } => {
                Stored::Archive { channel, account: account.cloned(), prefix: Arc::clone(prefix) }
            }
            Self::Reopen { channel, account, prefix } => {
                Stored::Reopen { channel, account: account.cloned(), prefix: Arc::clone(prefix) }
            }
            Self::Restore { channel, by, name } => {
                Stored::Restore { channel, by: by.clone(), name: name.to_owned() }
            }
        };
        Command::Channel(match authority {
            Authority::Member => command,
            Authority::ServerOperator => Stored::AsServerOperator(Box::new(command)),
        })
    }
}

impl ServerAction<'_> {
    /// Returns the command that requests this action from a shard at `level`.
    pub fn encode(self, level: FeatureLevel) -> Command {
        Command::Channel(match self {
            Self::RemoveUser(removal) => encode_removal(removal, level),
            Self::LinkAccount { user, account } => Stored::LinkAccount { user, account },
            Self::PartAccount { account, name } => Stored::PartAccount { account, name: name.to_owned() },
            Self::RemoveAccount { account, ended } => Stored::RemoveAccount { account, ended: ended.clone() },
            Self::Erase { users } => Stored::Erase { users: users.clone() },
            Self::CopyDirectMessage(original) => {
                let OriginalMessage { source, cursor, sender, recipient, time_ms, message } = original;
                let CopyCursor { lineage, position } = cursor;
                let message = Arc::clone(message);
                Stored::CopyDirectMessage { source, lineage, position, sender, recipient, time_ms, message }
            }
            Self::GrantRank { channel, user, nick, rank, by } => {
                Stored::GrantRank { channel, user, nick: nick.to_owned(), rank, by: Arc::clone(by) }
            }
            Self::SetProviderRank { channel, user, nick, set, by } => {
                Stored::SetProviderRank { channel, user, nick: nick.to_owned(), set, by: Arc::clone(by) }
            }
            Self::SyncMember(sync) => Stored::SyncMember(Box::new(sync.clone())),
            Self::SetModes { channel, flags, key, flood, by } => Stored::SetModes {
                channel,
                flags: flags.to_vec(),
                key: key.map(str::to_owned),
                flood,
                by: Arc::clone(by),
            },
            Self::UnregisterOrphaned { channel } => Stored::UnregisterOrphaned { channel },
            Self::Adopt { channel, founder } => Stored::Adopt { channel, founder: founder.cloned() },
            Self::RemoveUnusedChannel { channel } => Stored::RemoveUnusedChannel { channel },
            Self::DropMessageIds { sessions } => Stored::DropMessageIds { sessions: sessions.to_vec() },
            Self::ShedHistory { through, until_ms } => Stored::ShedHistory { through, until_ms },
            Self::PostHookMessage { message, tags } => {
                let message = Box::new(message.clone());
                if tags.is_empty() || !level.supports(Feature::HookAddressees) {
                    Stored::PostHookMessage(message)
                } else {
                    Stored::PostTaggedHookMessage { message, tags: tags.to_owned() }
                }
            }
        })
    }
}

fn encode_join(join: Join<'_>, level: FeatureLevel) -> Stored {
    let Join { name, key, prefix, real_name, identity, entrant, founder } = join;
    let mut command = Stored::Join {
        name: name.to_owned(),
        key: key.map(str::to_owned),
        prefix: Arc::clone(prefix),
        real_name: real_name.to_owned(),
    };
    if let Some(identity) = identity.filter(|_| level.supports(Feature::ExtendedBans)) {
        command = Stored::JoinWithIdentity { identity: identity.clone(), join: Box::new(command) };
    }
    let Some(entrant) = entrant.filter(|_| level.supports(Feature::AccountOwnership)) else { return command };
    let join = Box::new(command);
    match founder {
        Some(founder) => Stored::JoinAndKeep { founder: founder.clone(), entrant, join },
        None => Stored::JoinAsAccount { entrant, join },
    }
}

fn wrap_kick(
    kick: Stored,
    account: Option<&ChannelAccount>,
    invited_users: &[UserId],
    level: FeatureLevel,
) -> Stored {
    match account.filter(|_| level.supports(Feature::AccountKicks)) {
        Some(account) => Stored::KickWithAccount {
            account: account.clone(),
            invited_users: invited_users.to_vec(),
            kick: Box::new(kick),
        },
        None => kick,
    }
}

fn encode_redact(Redact { original, is_own, target, message, account }: Redact<'_>) -> Stored {
    let command = Stored::Redact {
        original: Box::new(*original),
        is_own,
        target: target.clone(),
        message: Arc::clone(message),
    };
    match account {
        Some(account) => Stored::RedactAsAccount { account: account.clone(), redact: Box::new(command) },
        None => command,
    }
}

fn encode_invite(invite: Invite<'_>, level: FeatureLevel) -> Stored {
    let Invite { channel, target, target_nick, prefix, invitee } = invite;
    let command =
        Stored::Invite { channel, target, target_nick: target_nick.to_owned(), prefix: Arc::clone(prefix) };
    match invitee.filter(|_| level.supports(Feature::AccountOwnership)) {
        Some(invitee) => Stored::InviteWithIdentity { invitee: invitee.clone(), invite: Box::new(command) },
        None => command,
    }
}

fn encode_removal(removal: RemoveUser<'_>, level: FeatureLevel) -> Stored {
    let RemoveUser { user, heir, closing, prefix, cause, reason } = removal;
    let prefix = Arc::clone(prefix);
    let account = match heir {
        Heir::UnnumberedAccount if level.supports(Feature::PersistentConversations) => {
            return Stored::ForgetSignedInUser { user, closing, prefix, reason: reason.to_owned() };
        }
        Heir::UnnumberedAccount | Heir::None => None,
        Heir::Account(account) => Some(account),
    };
    if level.supports(Feature::QuitCauses) {
        return Stored::RemoveUser { user, account, closing, prefix, cause };
    }
    let reason = reason.to_owned();
    match account {
        Some(account) => Stored::ForgetUserOfAccount { account, user, closing, prefix, reason },
        None => Stored::ForgetUser { user, closing, prefix, reason },
    }
}
