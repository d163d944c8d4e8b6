//! The REDACT command (IRCv3 `draft/message-redaction`), which deletes a message from history.
//!
//! The chat node first reads the message to find its author. The state machine then checks that the message
//! still exists, and whether a moderator may delete it.

use std::sync::Arc;

use chat_features::Feature;
use chat_protocol::{Line, multiline::split_pieces, name, wire_sizes::MAX_BODY_TEXT_BYTES};
use chat_state::{
    channels::{
        action::{Redact, UserAction},
        history::{ConversationKey, ConversationPart, PageRange, Query, Record, RecordFilter},
    },
    command::{Attribution, Message, MessageKind, Target},
    ids::{PersonId, UserId},
    outcome::Refusal,
};

use crate::{
    audit::AuditAction,
    clients::context::CommandContext,
    commands::message::{attribution_for, blocked_by_account_error},
    connection::{
        history_read::{HistoryReply, QueryResult},
        pending_commands::PendingKind,
    },
    history::HistoryReads,
    lines::redaction::Redaction,
    room::RoomView,
    types::LineOutcome,
};

pub(crate) fn handle_redact(
    cx: &mut CommandContext<'_>,
    history: &mut HistoryReads,
    line: &Line<'_>,
) -> LineOutcome {
    let params @ [target, msgid] = [0, 1].map(|at| line.params.get_or_empty(at));
    let read = cx.connection_mut().commands.redact_lookup.take();
    if !cx.check_log_writable("REDACT") {
        return LineOutcome::Done;
    }
    let (replicas, is_read) = (&cx.room.replicas, read.is_some());
    let Some(mut parts) = redactable_history(cx.room, cx.identity.user, target) else {
        cx.audit_denial_in(target, AuditAction::Redact, "");
        reject_redaction(cx, params, &Refusal::NoSuchChannel);
        return LineOutcome::Done;
    };
    let place = msgid.parse().ok().and_then(|msgid| replicas.resolve_msgid(msgid));
    parts.retain(|part| place.is_some_and(|(shard, _)| part.source() == shard));
    let Some((shard, position)) = place.filter(|_| !parts.is_empty()) else {
        reject_redaction(cx, params, &Refusal::NoSuchMessage);
        return LineOutcome::Done;
    };
    let query: Query = replicas
        .history_query(parts, PageRange::Only(position), 1)
        .with_filter(RecordFilter { redactions: false, ..RecordFilter::ALL });
    if !is_read && !cx.ensure_shard_access(&[shard]) {
        return LineOutcome::Wait;
    }
    let Some(found): Option<QueryResult> =
        read.map(|found| *found).or_else(|| query.execute_in_memory().map(Ok))
    else {
        // The response label stays with the client's command, which will be retried.
        history.read_history(&mut cx.unlabelled(), vec![query], HistoryReply::RedactLookup);
        return LineOutcome::Wait;
    };
    match found.as_deref() {
        Ok([original, ..]) => propose_redaction(cx, params, original, line.params.get_or_empty(2)),
        Ok([]) => reject_redaction(cx, params, &Refusal::NoSuchMessage),
        Err(text) => cx.fail("REDACT", "INTERNAL_ERROR", &params, text),
    }
    LineOutcome::Done
}

/// Returns the history of the conversation with `target`, in which to look up a message to redact.
/// Returns `None` if the user has no access to it.
fn redactable_history<'a>(
    room: &'a RoomView,
    user: UserId,
    target: &str,
) -> Option<Vec<ConversationPart<'a>>> {
    let replicas = &room.replicas;
    match replicas.find_channel(target).filter(|_| room.is_server_operator(user)) {
        Some(channel) => Some(vec![replicas.shard(channel.id.shard).history(channel.id)]),
        None => Some(room.readable_conversation_or_archive(user, target)?.parts),
    }
}

fn propose_redaction(
    cx: &mut CommandContext<'_>,
    params @ [written, msgid]: [&str; 2],
    original: &Record,
    reason: &str,
) {
    let (replicas, user, shard) = (&cx.room.replicas, cx.identity.user, original.source);
    let (Some(sender), Some((sent_to, sent))) = (original.event.actor, original.message()) else {
        return;
    };
    let is_by_author = original.event.author().is_some_and(|author| replicas.is_same_person(user, author));
    let (mut target, mut to_nick, mut reason) = (sent_to.clone(), String::new(), reason);
    let mut attribution = attribution_for(cx, shard, &target);
    if let Target::User { user: recipient } = &mut target {
        if !is_by_author {
            return reject_redaction(cx, params, &Refusal::NotOperator);
        }
        // Only messages with an attribution have a copy in the sender's shard.
        let Some(Attribution { recipient: account, .. }) = sent.attribution else {
            let text = "Direct messages from before the room's upgrade cannot be deleted one by one";
            return cx.fail("REDACT", "REDACT_WINDOW_EXPIRED", &[written, msgid, "0"], text);
        };
        // Address the redaction to the recipient's current user ID, via the shard of the original
        // message.
        let person = PersonId::new(*recipient, account);
        let current_user = current_user_of(cx, person, written);
        *recipient = current_user.unwrap_or(*recipient);
        to_nick = match replicas.addressee(written) {
            Some(addressee) if addressee.id == *recipient => addressee.name.to_owned(),
            // The original recipient may remain as a guest after its account was deleted. That guest's
            // current nick must not rename the conversation with the deleted account.
            _ if current_user.is_none() => written.to_owned(),
            _ => replicas.nick_or(*recipient, written),
        };
        attribution = attribution_for(cx, shard, &Target::User { user: *recipient });
        attribution =
            attribution.map(|found| Attribution { recipient: replicas.account_of_person(person), ..found });
        if blocked_by_account_error(replicas, *recipient, user).is_some()
            || replicas.directory().user(*recipient).is_none()
        {
            reason = "";
        }
    }
    let Some(prefix) = replicas.prefix_of(cx.identity) else { return };
    let age_seconds = cx.room.now.unix_ms.saturating_sub(original.event.time_ms) / 1_000;
    let message = Arc::new(Message {
        kind: MessageKind::Redact,
        prefix,
        to_nick,
        text: name::truncate(reason, usize::from(replicas.directory().settings().limits.kick_length))
            .to_owned(),
        tags: Redaction {
            msgid,
            age_seconds,
            is_by_author,
            is_reaction: !sent.kind.is_text(),
            has_several_lines: replicas.shard(shard).level().supports(Feature::MultilineRedactions)
                && has_several_lines(sent, written),
        }
        .encode(),
        id: None,
        attribution,
    });
    let original = &(ConversationKey::for_message(sender, sent_to, sent), original.stamp());
    let is_archived = matches!(target, Target::Channel { channel, .. } if replicas.is_archived(channel));
    let account = replicas.acting_account(user).filter(|_| is_archived);
    let redact = Redact {
        original,
        is_own: is_by_author,
        target: &target,
        message: &message,
        account: account.as_ref(),
    };
    let kind = PendingKind::Redact { target: written.to_owned(), msgid: msgid.to_owned() };
    cx.propose_action(shard, UserAction::Redact(redact), kind);
}

/// Returns the ID of a user that currently represents `person` (an account or a guest). If there are
/// several, prefers the user named `nick`.
fn current_user_of(cx: &CommandContext<'_>, person: PersonId, nick: &str) -> Option<UserId> {
    let users = cx.room.replicas.users_of_person(person);
    let named = cx.room.replicas.addressee(nick).map(|addressee| addressee.id);
    named.filter(|user| users.contains(user)).or(users.first().copied())
}

/// Returns whether a client without `draft/multiline` receives the message to `target` as several lines.
fn has_several_lines(message: &Message, target: &str) -> bool {
    let overhead = message.prefix.len() + target.len() + ": PRIVMSG  :".len();
    let pieces = split_pieces(&message.text, MAX_BODY_TEXT_BYTES.saturating_sub(overhead));
    message.is_multiline() && pieces.filter(|piece| !piece.text.is_empty()).count() > 1
}

/// Sends the FAIL reply for a rejected REDACT. `params` holds the command's target and msgid.
pub(crate) fn reject_redaction<Who>(cx: &mut CommandContext<'_, Who>, params: [&str; 2], refusal: &Refusal) {
    match refusal {
        Refusal::NoSuchMessage => {
            let text = "The history of this conversation has no such message: it may be deleted already";
            cx.fail("REDACT", "UNKNOWN_MSGID", &params, text);
        }
        Refusal::NotOperator => {
            let text = "Only its author may delete this message, and in a channel also its moderators";
            cx.fail("REDACT", "REDACT_FORBIDDEN", &params, text);
        }
        _ => cx.fail(
            "REDACT",
            "INVALID_TARGET",
            &params[..1],
            "There is no such conversation, or you are not in it",
        ),
    }
}
