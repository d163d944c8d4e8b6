//! How a client handles each line, and the checks that a line must pass.

use chat_state::{
    command::Target,
    event::EventKind,
    ids::{Position, ShardId, channel_shard, home_shard},
};

use super::{
    Batch, Client, PendingMessage, Phase, SeenEvent, describe_event, first_word,
    line::{Line, Msgid},
};
use crate::{
    env::Env,
    reference::ReferenceReplica,
    violation::{Violation, ensure},
};

impl Client {
    pub(super) fn handle_line(
        &mut self,
        line: &Line,
        env: &mut Env,
        reference: &ReferenceReplica,
    ) -> Result<(), Violation> {
        if let Some(batch) = line.tag("batch").and_then(|batch| self.batches.get_mut(batch))
            && batch.kind == "chathistory"
        {
            let msgid = line.msgid();
            ensure!(msgid.is_some(), Reading, "a message of history has no msgid");
            batch.history.extend(msgid.map(|msgid| (msgid.shard, msgid.position)));
            return Ok(());
        }
        match &*line.command {
            "001" => {
                self.view.nick = line.param(0).to_owned();
                self.attached = true;
                self.session().registered = true;
            }
            "376" | "422" if self.phase == Phase::Registering => self.phase = Phase::Ready,
            "433" | "432" if self.phase == Phase::Registering => {
                let nick = self.new_nick(env);
                self.send_line(&format!("NICK {nick}"));
            }
            "REGISTER" | "464" => return self.handle_account(line),
            "PING" => self.send_line(&format!("PONG :{}", line.last())),
            "RESUME" => return self.handle_resume(line, reference),
            "BATCH" => return self.handle_batch(line, env, reference),
            "FAIL" => return self.handle_fail(line, env, reference),
            "NOTE" if line.param(1) == "DUPLICATE" => return self.handle_duplicate(line, reference),
            "ACK" => {
                // Without echo-message, this acknowledges a message.
                if let Some(id) = self.labeled_message_id(line) {
                    self.acknowledged(id);
                }
            }
            "353" => {
                let names = line.last().split(' ').map(|name| name.trim_start_matches(['@', '+']).to_owned());
                if let Some(channel) = self.view.channel(line.param(2)) {
                    channel.named.extend(names.filter(|name| !name.is_empty()));
                }
            }
            "366" => return self.handle_names_end(line.param(1), reference),
            "401" | "403" | "404" | "442" => self.refused(line),
            // The reply to a KICK of an absent account, which is no event of the log.
            "NOTICE" if line.source_user() == Some(("ChanServ", "services")) => {}
            "PRIVMSG" | "NOTICE" if self.has_waited(line) => {}
            "JOIN" | "PART" | "KICK" | "NICK" | "QUIT" | "TOPIC" | "MODE" | "PRIVMSG" | "NOTICE" | "AWAY"
            | "SETNAME" | "TAGMSG" | "INVITE" => return self.handle_event(line, reference),
            _ => {}
        }
        Ok(())
    }

    fn handle_event(&mut self, line: &Line, reference: &ReferenceReplica) -> Result<(), Violation> {
        let Some((nick, username)) = line.source_user() else {
            if line.command == "TOPIC" {
                self.note_position(line)?;
                self.record(line, reference, &describe_event("TOPIC", "server", line.param(0), line.last()))?;
            }
            return Ok(());
        };
        self.check_source(nick, username, line, reference)?;
        self.note_position(line)?;
        if let Some(Msgid { stream, position, .. }) = line.tag("chatroom.dev/seen").and_then(Msgid::parse) {
            let newest = self.newest.entry(stream).or_default();
            if position > newest.0 {
                *newest = (position, String::new());
            }
        }
        let place = line.param(0);
        let command = &*line.command;
        let in_channel = place.trim_start_matches(['@', '+']).starts_with('#');
        match command {
            "NICK" if self.is_known_nick_change(line) => {}
            "NICK" => self.view.renamed(username, nick, place),
            "QUIT" => self.view.quit(username, nick),
            "JOIN" => {
                // A JOIN that is repeated after a gap has no position of its own.
                let again = self.kind.tags && line.msgid().is_none();
                if !again {
                    self.record(line, reference, &describe_event(command, username, place, ""))?;
                }
                if nick == self.view.nick {
                    self.newest_message.remove(&place.to_ascii_lowercase());
                }
                self.view.joined(place, nick);
                self.view.met(username, nick);
            }
            "PART" => {
                self.record(line, reference, &describe_event(command, username, place, &text_of(line, 1)))?;
                self.view.left_channel(place, nick);
            }
            "KICK" => {
                self.record(line, reference, &describe_event(command, username, place, line.last()))?;
                self.view.left_channel(place, line.param(1));
            }
            "TOPIC" => {
                self.record(line, reference, &describe_event(command, username, place, line.last()))?;
            }
            "MODE" if in_channel => {
                self.record(line, reference, &describe_event(command, username, place, ""))?;
            }
            "PRIVMSG" | "NOTICE" => {
                let shown = if in_channel { place } else { "" };
                if !self.is_to_self(line) {
                    self.record(
                        line,
                        reference,
                        &describe_event(command, username, shown, first_word(line.last())),
                    )?;
                }
                if username == self.session().username {
                    self.handle_echo(line)?;
                }
                if let (true, Some(msgid)) = (in_channel, line.msgid()) {
                    self.newest_message.insert(place.to_ascii_lowercase(), msgid.position);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks that the source is a user who can be there, under the nick that the client knows.
    fn check_source(
        &mut self,
        nick: &str,
        username: &str,
        line: &Line,
        reference: &ReferenceReplica,
    ) -> Result<(), Violation> {
        if username == self.session().username {
            // The nick of RESUME SUCCESS holds from some line of the batch on, even if the change
            // itself is lost in a gap.
            let gap = !self.session().gaps.is_empty();
            if self.phase == Phase::Resuming && (nick == self.resumed_nick || line.command == "NICK" || gap) {
                nick.clone_into(&mut self.view.nick);
            }
            ensure!(nick == self.view.nick, Identity, "the client's own nick is {:?}", self.view.nick);
            return Ok(());
        }
        ensure!(!self.view.left.contains(username), Identity, "{username} has already quit");
        if self.is_known_nick_change(line) {
            return Ok(());
        }
        let known = self.view.nick_of(username);
        ensure!(
            known.is_none_or(|known| known == nick),
            Identity,
            "the client knows {username} as {known:?}"
        );
        let speaks = matches!(&*line.command, "PRIVMSG" | "NOTICE" | "PART" | "TOPIC" | "KICK" | "MODE");
        let members = self.view.channel(line.param(0)).and_then(|channel| channel.members.as_ref());
        if let (true, Some(members)) = (speaks, members) {
            ensure!(
                members.contains(nick) || reference.is_leaving(username),
                Subscription,
                "{nick} is not a known member of {}: {members:?}",
                line.param(0)
            );
        }
        if line.command == "NICK" && self.view.is_complete() {
            ensure!(
                self.view.shares_channel(nick) || reference.is_leaving(username),
                Subscription,
                "{nick} is in none of the client's channels"
            );
        }
        if line.param(0).starts_with('#') {
            self.view.met(username, nick);
        }
        Ok(())
    }

    /// Whether this is a nick change in a resume batch from before the client met the user. The
    /// server cannot always know that: see the documentation of `chat_state::replay`.
    fn is_known_nick_change(&self, line: &Line) -> bool {
        line.command == "NICK"
            && self.phase == Phase::Resuming
            && line
                .source_user()
                .is_some_and(|(nick, _)| nick != self.view.nick && !self.view.shares_channel(nick))
    }

    /// Checks that streams never go back and that no event comes twice.
    fn note_position(&mut self, line: &Line) -> Result<(), Violation> {
        let Some(Msgid { stream, position, .. }) = line.msgid() else { return Ok(()) };
        let to_self = self.is_to_self(line);
        let newest = self.newest.get(&stream);
        let is_new = newest.is_none_or(|(newest, command)| {
            // Several lines may have the same position: an AWAY comes with the JOIN of the same
            // user, topics of several channels may come from one event, and a message to oneself
            // comes with its echo.
            let may_share_position = *command != line.command || line.command == "TOPIC" || to_self;
            position > *newest || (position == *newest && may_share_position)
        });
        ensure!(is_new, Subscription, "the event is not new: the stream was at {newest:?}");
        self.newest.insert(stream, (position, line.command.clone()));
        Ok(())
    }

    /// Whether this is a direct message from the client to itself.
    fn is_to_self(&self, line: &Line) -> bool {
        let own = line.source_user().is_some_and(|(nick, _)| nick == self.view.nick);
        own && line.param(0).eq_ignore_ascii_case(&self.view.nick)
    }

    fn record(&mut self, line: &Line, reference: &ReferenceReplica, what: &str) -> Result<(), Violation> {
        let msgid = line.msgid();
        ensure!(
            msgid.is_some() == self.kind.tags,
            Subscription,
            "a line has a msgid only with message-tags; this one has one: {}",
            msgid.is_some()
        );
        let shards = u16::try_from(reference.channels.len()).expect("shards are numbered by u16");
        let place = line.param(0).trim_start_matches(['@', '+']);
        let shard = match &msgid {
            Some(msgid) => msgid.shard,
            None if place.starts_with('#') => channel_shard(&place.to_ascii_lowercase(), shards).0,
            None => reference.user(&self.session().username).map_or(0, |user| home_shard(user, shards).0),
        };
        let position = msgid.map(|msgid| msgid.position);
        let unreported_losses = self.session().unreported_losses.contains(&shard);
        ensure!(
            !unreported_losses,
            Subscription,
            "events that the client saw before were lost, and the server did not say so"
        );
        self.session().seen.entry(shard).or_default().push(SeenEvent { position, what: what.to_owned() });
        Ok(())
    }

    /// Handles the echo of the client's own message.
    fn handle_echo(&mut self, line: &Line) -> Result<(), Violation> {
        let text = line.last().to_owned();
        let id = line.tag("chatroom.dev/id").and_then(|id| id.parse().ok());
        let to_self = self.is_to_self(line);
        ensure!(
            id.is_some() == self.kind.ids || to_self,
            Deduplication,
            "the echo must have an id if the message had one, and has {id:?}"
        );
        if let Some(pending) = id.and_then(|id| self.pending_messages.remove(&id)) {
            ensure!(
                is_truncation_of(&text, &pending.text),
                Deduplication,
                "the id belongs to {:?}",
                pending.text
            );
        }
        self.session().acknowledged.push(first_word(&text).to_owned());
        Ok(())
    }

    fn acknowledged(&mut self, id: u64) {
        if let Some(pending) = self.pending_messages.remove(&id) {
            self.session().acknowledged.push(first_word(&pending.text).to_owned());
        }
    }

    fn handle_duplicate(&mut self, line: &Line, reference: &ReferenceReplica) -> Result<(), Violation> {
        let id: u64 = line.param(2).parse().unwrap_or(0);
        let at = Msgid::parse(line.param(3));
        let stored = at.and_then(|at| reference.event(ShardId(at.shard), Position(at.position)));
        if let Some(pending) = self.pending_messages.get(&id) {
            let right = stored.is_some_and(
                |event| matches!(&event.kind, EventKind::Message { message, .. } if is_truncation_of(&message.text, &pending.text)),
            );
            ensure!(right, Deduplication, "{:?} is not stored there", pending.text);
            self.acknowledged(id);
        }
        Ok(())
    }

    fn handle_fail(
        &mut self,
        line: &Line,
        env: &mut Env,
        reference: &ReferenceReplica,
    ) -> Result<(), Violation> {
        let id = line.param(2).parse::<u64>().ok();
        match (line.param(0), line.param(1)) {
            ("RESUME", "INVALID_TOKEN") if self.previous_token.is_some() => {
                // An earlier attempt of this client may have arrived late and replaced the token.
                self.token = self.previous_token.take();
                let token = self.token.clone().unwrap_or_default();
                self.request_resume(&token, env);
            }
            ("RESUME", "INVALID_TOKEN") => {
                let since = env.now_ms().saturating_sub(self.cut_at_ms);
                let since = since.max(reference.ms_without_node(&self.session().username).unwrap_or(0));
                let is_displaced = reference.has_lost_nick_to_owner(&self.session().username);
                ensure!(
                    since >= self.resume_window_ms || reference.has_lost() || is_displaced,
                    Identity,
                    "the session must stay for {} ms but is gone after {since} ms",
                    self.resume_window_ms
                );
                self.register(env);
            }
            ("RESUME", "TRY_AGAIN") => {}
            ("RESUME", code) => ensure!(false, Subscription, "the server refused RESUME: {code}"),
            (_, "ID_REUSED") => {
                if let Some(pending) = id.and_then(|id| self.pending_messages.remove(&id)) {
                    check_reuse(&pending, reference)?;
                }
            }
            ("PRIVMSG", "DUPLICATE_WINDOW" | "INVALID_ID" | "INVALID_TARGET") => {
                ensure!(false, Deduplication, "the server refused the id");
            }
            (_, "READ_ONLY" | "UNKNOWN_RESULT") if self.phase != Phase::Offline => {
                if let Some(session) = self.sessions.last_mut() {
                    session.reordered = true;
                }
                let about = id.or_else(|| self.labeled_message_id(line));
                let refused = self
                    .pending_messages
                    .iter_mut()
                    .filter(|(id, _)| about.is_none_or(|about| about == **id));
                refused.for_each(|(_, pending)| pending.refused = true);
            }
            _ => {}
        }
        Ok(())
    }

    fn handle_batch(
        &mut self,
        line: &Line,
        env: &mut Env,
        reference: &ReferenceReplica,
    ) -> Result<(), Violation> {
        let (sign, name) = line.param(0).split_at(usize::from(!line.param(0).is_empty()));
        if sign == "+" {
            let batch = Batch {
                kind: line.param(1).to_owned(),
                label: line.tag("label").map(str::to_owned),
                history: Vec::new(),
                target: line.param(2).to_ascii_lowercase(),
            };
            self.batches.insert(name.to_owned(), batch);
            return Ok(());
        }
        match self.batches.remove(name) {
            Some(batch) if batch.kind == "chatroom.dev/resume" => self.resumed(env),
            Some(batch) if batch.kind == "chathistory" && !batch.target.starts_with('#') => {
                self.check_conversation(&batch, reference)
            }
            Some(batch) if batch.kind == "chathistory" => {
                self.check_order(&batch)?;
                self.check_history(&batch, reference)
            }
            _ => Ok(()),
        }
    }

    /// Ends a resume: the server has sent everything that the client missed.
    fn resumed(&mut self, env: &mut Env) -> Result<(), Violation> {
        self.view.nick.clone_from(&self.resumed_nick);
        self.phase = Phase::Ready;
        self.resend_pending(env);
        let unknown: Vec<String> = self
            .view
            .channels
            .iter()
            .filter(|(_, channel)| channel.members.is_none())
            .map(|(name, _)| name.clone())
            .collect();
        for name in unknown {
            self.send_line(&format!("NAMES {name}"));
        }
        Ok(())
    }

    fn handle_names_end(&mut self, name: &str, reference: &ReferenceReplica) -> Result<(), Violation> {
        let own = self.view.nick.clone();
        let Some(channel) = self.view.channel(name) else { return Ok(()) };
        let named = std::mem::take(&mut channel.named);
        let Some(members) = &channel.members else {
            self.gap_reported &= self.phase == Phase::Resuming;
            if named.contains(&own) {
                channel.members = Some(named);
            } else {
                ensure!(
                    !channel.confirmed,
                    Reading,
                    "NAMES does not list the client in {name}, where it is a member: {named:?}"
                );
                // The client left the channel within the gap.
                self.view.channels.remove(&name.to_ascii_lowercase());
            }
            return Ok(());
        };
        let members = members.clone();
        let stranger = named.iter().find(|nick| !members.contains(*nick));
        ensure!(
            stranger.is_none(),
            Reading,
            "NAMES lists {stranger:?} in {name}, but the client never saw the JOIN: {members:?}"
        );
        // NAMES does not list users who are leaving. Their QUIT is still to come, though somebody
        // else may have the nick by now.
        let missing =
            members.iter().find(|nick| !named.contains(*nick) && !self.may_be_leaving(nick, reference));
        let excused = missing.is_some_and(|nick| !reference_has_member(reference, name, nick));
        ensure!(
            missing.is_none() || excused,
            Reading,
            "NAMES does not list {missing:?} in {name}: {named:?}"
        );
        Ok(())
    }

    /// Whether a user whom the client may know by this nick has no session any more, and the client
    /// has not seen the QUIT.
    fn may_be_leaving(&self, nick: &str, reference: &ReferenceReplica) -> bool {
        let folded = nick.to_ascii_lowercase();
        if reference.directory.user_by_nick(&folded).is_none() {
            return true;
        }
        let own = self.sessions.last().and_then(|session| reference.user(&session.username));
        let met_since = Position(own.map_or(0, |user| user.0));
        reference.events(ShardId::DIRECTORY).iter().rev().take_while(|event| event.position > met_since).any(
            |event| {
                let EventKind::NickReleased { prefix, .. } = &event.kind else { return false };
                let (freed, rest) = prefix.split_once('!').unwrap_or_default();
                let (username, _) = rest.split_once('@').unwrap_or_default();
                freed.eq_ignore_ascii_case(nick) && !self.view.left.contains(username)
            },
        )
    }

    /// Checks that messages sent before the request were answered before it.
    fn check_order(&self, batch: &Batch) -> Result<(), Violation> {
        let asked = batch.label.as_ref().and_then(|label| label.strip_prefix('h')?.parse::<u64>().ok());
        let mut before = self.pending_messages.range(..asked.unwrap_or_default());
        let open = before.find(|(_, pending)| !pending.refused).map(|(id, _)| id);
        ensure!(
            open.is_none(),
            Reading,
            "history came before the answer to message {open:?}, which was sent earlier"
        );
        Ok(())
    }

    fn check_history(&self, batch: &Batch, reference: &ReferenceReplica) -> Result<(), Violation> {
        let of_target = channel_shard(&batch.target, reference.shards().last().map_or(1, |last| last.0));
        let exists = |position: &u64| !reference.history.is_gone(of_target, Position(*position));
        let newest = self.newest_message.get(&batch.target).copied().filter(exists);
        let Some(&(shard, first)) = batch.history.first() else {
            ensure!(newest.is_none(), Reading, "history is empty, but the client saw {newest:?}");
            return Ok(());
        };
        let shard = ShardId(shard);
        let of = |event: &chat_state::event::Event| match &event.kind {
            EventKind::Message { target: Target::Channel { channel, .. }, number, .. } if *number > 0 => {
                Some(*channel)
            }
            _ => None,
        };
        let channel = reference.event(shard, Position(first)).and_then(|event| of(event));
        let all = reference.events(shard).iter().filter(|event| channel.is_some() && of(event) == channel);
        let received: Vec<u64> = batch.history.iter().map(|(_, position)| *position).collect();
        let expected: Vec<u64> = all
            .map(|event| event.position.0)
            .filter(|position| *position >= first && (received.contains(position) || exists(position)))
            .take(received.len())
            .collect();
        ensure!(received == expected, Reading, "history has {received:?}, the log has {expected:?}");
        let last = received.last().copied();
        ensure!(last >= newest, Reading, "history ends at {last:?}, but the client saw {newest:?}");
        Ok(())
    }

    /// Handles the refusal of a message.
    fn refused(&mut self, line: &Line) {
        let id = match self.labeled_message_id(line) {
            Some(id) => Some(id),
            None if self.kind.labels => None,
            None => {
                let about = line.param(1);
                let same = |target: &str| target.eq_ignore_ascii_case(about);
                self.pending_messages.iter().find(|(_, pending)| same(&pending.target)).map(|(id, _)| *id)
            }
        };
        if let Some(id) = id {
            self.pending_messages.remove(&id);
        }
    }

    /// Id of the message that a line answers, taken from the line's label.
    fn labeled_message_id(&self, line: &Line) -> Option<u64> {
        let batch = line.tag("batch").and_then(|batch| self.batches.get(batch));
        let label = line.tag("label").or_else(|| batch?.label.as_deref())?;
        label.strip_prefix('m')?.parse().ok()
    }
}

/// Whether a stored text is the text that was sent, or as much of it as fits into a line.
fn is_truncation_of(stored: &str, sent: &str) -> bool {
    sent.starts_with(stored) && first_word(stored) == first_word(sent)
}

/// Checks that the server refused an id rightly. This client never gives one id to two texts, so
/// the message that has the id must have another target by now.
fn check_reuse(pending: &PendingMessage, reference: &ReferenceReplica) -> Result<(), Violation> {
    let stored = reference.stored(&pending.text);
    ensure!(
        stored.len() == 1,
        Deduplication,
        "{:?} must be stored once, but is stored at {stored:?}",
        pending.text
    );
    let (shard, at) = stored[0];
    if let Some(event) = reference.event(shard, at)
        && let EventKind::Message { target: Target::Channel { channel, .. }, name, .. } = &event.kind
    {
        let same =
            name.eq_ignore_ascii_case(&pending.target) && reference.shard(shard).channel(*channel).is_some();
        ensure!(
            !same,
            Deduplication,
            "{:?} is stored at {at} of shard {shard} with the same target",
            pending.text
        );
    }
    Ok(())
}

fn text_of(line: &Line, at: usize) -> String {
    line.param(at).to_owned()
}

fn reference_has_member(reference: &ReferenceReplica, channel: &str, nick: &str) -> bool {
    let folded = channel.to_ascii_lowercase();
    let shards = u16::try_from(reference.channels.len()).expect("shards are numbered by u16");
    let user = reference.directory.user_by_nick(&nick.to_ascii_lowercase());
    let known = reference.shard(channel_shard(&folded, shards)).channel_by_name(&folded);
    known.zip(user).is_some_and(|(channel, user)| channel.member(user).is_some())
}
