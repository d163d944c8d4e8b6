//! The KICK command.

use chat_protocol::{Line, name, numeric};
use chat_state::{
    channels::action::{Kick, UserAction},
    ids::UserId,
};

use crate::{
    clients::context::CommandContext,
    commands::{
        account_channels::announce_account_to_shard,
        mode::check_channel_operator,
        params::{check_member_or_server_operator, require_channel, require_user, split_unique_names},
    },
    connection::pending_commands::PendingKind,
    room::replicas::ChannelRef,
    service::Service,
};

pub(crate) fn handle_kick(cx: &mut CommandContext<'_>, line: &Line<'_>) {
    let (name, nicks) = (line.params.get_or_empty(0), line.params.get_or_empty(1));
    let Some(channel_ref) = require_channel(cx, name) else { return };
    if !check_member_or_server_operator(cx, &channel_ref) || !cx.check_log_writable("KICK") {
        return;
    }
    if !check_channel_operator(cx, &channel_ref) {
        return;
    }
    let limit = usize::from(cx.room.replicas.directory().settings().limits.kick_length);
    let by = cx.client_name();
    let reason = name::truncate(line.params.non_empty(2).unwrap_or(&by), limit).to_owned();
    let nicks = split_unique_names(nicks);
    cx.connection_mut().rate_limit.charge_for_size(reason.len(), 1, nicks.len());
    for nick in nicks {
        kick_one(cx, &channel_ref, nick, &reason);
    }
}

fn kick_one(cx: &mut CommandContext<'_>, channel_ref: &ChannelRef, nick: &str, reason: &str) {
    if kick_absent_account(cx, channel_ref, nick) {
        return;
    }
    let Some((target, target_nick)) = require_user(cx, nick) else { return };
    let channel = cx.room.replicas.shard(channel_ref.id.shard).channel(channel_ref.id);
    if channel.is_none_or(|channel| channel.member(target).is_none()) {
        cx.send_numeric(numeric::ERR_USERNOTINCHANNEL, &[&target_nick, &channel_ref.name]);
        return;
    }
    let Some(prefix) = cx.room.replicas.prefix_of(cx.identity) else { return };
    let kind = PendingKind::Kick { name: channel_ref.name.to_string(), nick: target_nick.clone() };
    announce_account_to_shard(cx, channel_ref.id.shard, target);
    let kick = Kick { channel: channel_ref.id, target, target_nick: &target_nick, reason, prefix: &prefix };
    cx.propose_action(channel_ref.id.shard, UserAction::Kick(kick), kind);
}

/// Handles a KICK of an account that is not currently in the channel. Revokes the account's invitation or
/// its right to rejoin.
///
/// Returns `false` if `nick` is not such an account, or if there is nothing to revoke.
fn kick_absent_account(cx: &mut CommandContext<'_>, channel_ref: &ChannelRef, nick: &str) -> bool {
    let (directory, id) = (cx.room.replicas.directory(), channel_ref.id);
    let shard = cx.room.replicas.shard(id.shard);
    let user = cx.room.replicas.user_by_nick(nick).map(|(user, _)| user);
    let Some(name) =
        user.map_or(directory.account(nick), |user| directory.account_of(user)).map(|found| &found.name)
    else {
        return false;
    };
    let is_member = |user: &UserId| shard.channel(id).is_some_and(|channel| channel.member(*user).is_some());
    let account = directory.account_number(name).filter(|account| shard.has_revocable_access(*account, id));
    let Some(account) = account.filter(|_| !directory.users_of_account(name).iter().any(is_member)) else {
        return false;
    };
    let channel = &channel_ref.name;
    let listed = directory.account(name).zip(shard.registration(id));
    if listed.is_some_and(|(account, registration)| registration.rank_of(&account.id()).is_some()) {
        let text =
            format!("{name} is not in {channel}, and may return while ChanServ ACCESS {channel} lists it.");
        cx.notice_from(Service::ChanServ, &text);
        return true;
    }
    let success_notice =
        format!("{name} was not in {channel}, and is no longer invited or remembered there.");
    let kind = PendingKind::Registration { name: channel.to_string(), success_notice };
    cx.propose_action(id.shard, UserAction::KickAbsent { channel: id, account }, kind);
    true
}
