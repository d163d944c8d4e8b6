//! Checks the consistency invariants C1 to C5, which must hold after any fault.
//!
//! The checks compare the clients' records with the channel history that a new client reads afterwards.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::{
    record::{ClientRecord, SeenMessage},
    sequence::SequenceTracker,
};

/// Checks the clients' `records` against the final channel `history` for all consistency invariants. Returns
/// a description of each violation.
pub fn check(records: &[ClientRecord], history: &[SeenMessage]) -> Vec<String> {
    let mut violations = Vec::new();
    check_positions(history, &mut violations);
    let numbered = (0..).zip(history).map(|(number, seen)| (seen, number)).collect();
    for record in records {
        check_acknowledged(record, history, &mut violations);
        violations.extend(check_contiguous(record, &numbered).err());
        check_sessions(record, &mut violations);
    }
    check_real_time_order(records, &mut violations);
    violations
}

/// Returns `records` without the messages that the server evicted from a full channel history.
///
/// The history is full if it holds at least `capacity` messages. Otherwise the records are returned
/// unchanged.
pub fn without_evicted_messages(
    mut records: Vec<ClientRecord>,
    history: &[SeenMessage],
    capacity: usize,
) -> Vec<ClientRecord> {
    let position = |msgid: &str| MsgidPosition::parse(msgid).map(|msgid| msgid.position);
    let Some(oldest) = history.first().filter(|_| history.len() >= capacity) else { return records };
    let is_dropped = |msgid: &str| position(msgid).is_some_and(|at| Some(at) < position(&oldest.msgid));
    for record in &mut records {
        record.acknowledged.retain(|_, msgid| !is_dropped(msgid));
        record.sessions.iter_mut().for_each(|session| session.retain(|seen| !is_dropped(&seen.msgid)));
    }
    records
}

/// Checks that all messages in the history come from one shard and have strictly increasing log positions
/// (invariant C2).
///
/// Also checks that the log generation (lineage) in the msgids never decreases. A store starts a higher
/// generation after it has lost data.
fn check_positions(history: &[SeenMessage], violations: &mut Vec<String>) {
    let mut last: Option<MsgidPosition<'_>> = None;
    for seen in history {
        let Some(msgid_position) = MsgidPosition::parse(&seen.msgid) else {
            violations.push(format!("C2: {:?} is not a valid msgid", seen.msgid));
            continue;
        };
        if let Some(last) = last
            && (msgid_position.shard != last.shard
                || msgid_position.lineage < last.lineage
                || msgid_position.position <= last.position)
        {
            violations.push(format!("C2: {} follows {last:?} in history", seen.msgid));
        }
        last = Some(msgid_position);
    }
}

/// Checks real-time order (invariant C4): if message A was acknowledged before message B was sent, A must
/// precede B in the history.
fn check_real_time_order(records: &[ClientRecord], violations: &mut Vec<String>) {
    let mut sent = Vec::new();
    let mut acknowledged = Vec::new();
    for record in records {
        for (id, msgid) in &record.acknowledged {
            let (Some(times), Some(msgid_position)) = (record.times.get(id), MsgidPosition::parse(msgid))
            else {
                continue;
            };
            sent.push((times.sent, msgid_position.position, msgid));
            acknowledged.extend(times.acknowledged.map(|at| (at, msgid_position.position, msgid)));
        }
    }
    sent.sort_unstable();
    acknowledged.sort_unstable();
    let mut before = acknowledged.into_iter().peekable();
    let mut last: Option<(u64, &String)> = None;
    for (at, position, msgid) in sent {
        while let Some((_, position, msgid)) = before.next_if(|(acknowledged, ..)| *acknowledged < at) {
            last = last.max(Some((position, msgid)));
        }
        if let Some((last, earlier)) = last
            && last >= position
        {
            violations.push(format!(
                "C4: {earlier} was acknowledged before {msgid} was sent, but follows it in history"
            ));
        }
    }
}

/// Checks that each acknowledged message is in the history under the acknowledged msgid (invariant C1), and
/// that no message is stored twice (invariant C5).
fn check_acknowledged(record: &ClientRecord, history: &[SeenMessage], violations: &mut Vec<String>) {
    let mut stored: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for seen in history.iter().filter(|seen| seen.sender == record.name) {
        stored.entry(&seen.text).or_default().push(&seen.msgid);
    }
    for (id, text) in &record.sent {
        let stored_msgids = stored.get(text.as_str()).map_or(&[][..], Vec::as_slice);
        match (record.acknowledged.get(id), stored_msgids) {
            (Some(msgid), [stored_msgid]) if msgid == stored_msgid => {}
            (Some(msgid), []) => {
                violations.push(format!(
                    "C1: {text:?} of {} was acknowledged as {msgid} but is not in history",
                    record.name
                ));
            }
            (Some(msgid), [stored_msgid]) => {
                violations.push(format!(
                    "C1: {text:?} was acknowledged as {msgid} but is stored as {stored_msgid}"
                ));
            }
            (_, [_, _, ..]) => {
                violations
                    .push(format!("C5: {text:?} is stored {} times: {stored_msgids:?}", stored_msgids.len()));
            }
            (None, _) => {}
        }
    }
}

/// Checks that each session of a client received a contiguous range of the history, in order (invariant C3).
///
/// Each session must start after the previous session's last message. The last session, unless it is empty,
/// must reach the end of the history. `history` maps each message to its index.
fn check_contiguous(record: &ClientRecord, history: &HashMap<&SeenMessage, u64>) -> Result<(), String> {
    let name = &record.name;
    let mut sequence = SequenceTracker::default();
    let mut first_wrong = None;
    for (at, seen) in record.sessions.iter().flat_map(|session| session.iter().enumerate()) {
        let number = history
            .get(seen)
            .ok_or_else(|| format!("C3: {name} saw {seen:?}, which is missing from the history"))?;
        if at == 0 {
            sequence.skip_to(*number);
        }
        if *number != sequence.next_expected() {
            first_wrong.get_or_insert(seen);
        }
        sequence.receive(*number);
    }
    if sequence.next_expected() == 0 && !history.is_empty() {
        return Err(format!("C3: {name} saw no message at all"));
    }
    // If the last session is empty, the client may have reconnected after the last message was sent.
    let reaches_end = record.sessions.last().is_some_and(|session| !session.is_empty());
    sequence.faults(if reaches_end { history.len() as u64 } else { 0 }).check().map_err(|faults| {
        let location = first_wrong.map_or("at the end".to_owned(), |seen| format!("first at {seen:?}"));
        format!("C3: {name}, after {} reconnects, has wrong {faults}, {location}", record.reconnect_count())
    })
}

/// Checks that a page of history that was read earlier still appears unchanged in the final `history`
/// (invariant C4).
pub fn check_page_unchanged(page: &[SeenMessage], history: &[SeenMessage]) -> Result<(), String> {
    let Some(first) = page.first() else { return Ok(()) };
    let start = history.iter().position(|seen| seen.msgid == first.msgid);
    let stored = start.map_or(&[][..], |start| &history[start..]);
    match page.iter().enumerate().find(|(at, seen)| stored.get(*at) != Some(seen)) {
        None => Ok(()),
        Some((at, seen)) => {
            Err(format!("C4: history had {seen:?} before and has {:?} there now", stored.get(at)))
        }
    }
}

/// Checks that the client resumed every session without a gap and received no unexpected error.
fn check_sessions(record: &ClientRecord, violations: &mut Vec<String>) {
    let name = &record.name;
    violations.extend(record.sessions_lost.iter().map(|lost| format!("{name} could not resume: {lost}")));
    violations.extend(record.gaps.iter().map(|gap| format!("{name} resumed with a gap: {gap}")));
    violations.extend(
        record.unexpected_errors.iter().map(|error| format!("{name} got an unexpected error: {error}")),
    );
}

/// A parsed IRCv3 `msgid` of the form `<shard>.<lineage>-<position>`. The lineage is the generation number of
/// the shard's log.
#[derive(Clone, Copy, Debug)]
struct MsgidPosition<'a> {
    shard: &'a str,
    lineage: u64,
    position: u64,
}

impl<'a> MsgidPosition<'a> {
    fn parse(msgid: &'a str) -> Option<Self> {
        let (stream, position) = msgid.rsplit_once('-')?;
        let (shard, lineage) = stream.split_once('.')?;
        Some(Self { shard, lineage: lineage.parse().ok()?, position: position.parse().ok()? })
    }
}

/// Returns a one-line summary of the records: the numbers of clients, messages and reconnects, and the
/// highest latency.
pub fn summary(records: &[ClientRecord]) -> String {
    let acknowledged: usize = records.iter().map(|record| record.acknowledged.len()).sum();
    let seen: usize = records.iter().flat_map(|record| &record.sessions).map(Vec::len).sum();
    let reconnects: usize = records.iter().map(ClientRecord::reconnect_count).sum();
    let slowest = records.iter().map(|record| record.max_latency).max().unwrap_or_default();
    let names: BTreeSet<&str> = records.iter().map(|record| record.name.as_str()).collect();
    format!(
        "{} clients, {acknowledged} messages acknowledged, {seen} received, {reconnects} reconnects, \
         longest wait for an acknowledgement {:.1} s",
        names.len(),
        slowest.as_secs_f64()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(position: u64, text: &str) -> SeenMessage {
        SeenMessage { msgid: format!("2.0-{position}"), sender: "ann".into(), text: text.into() }
    }

    fn record(sent: &[(u64, &str, u64)], seen_by: &[SeenMessage]) -> ClientRecord {
        let mut record =
            ClientRecord { name: "ann".into(), sessions: vec![seen_by.to_vec()], ..ClientRecord::default() };
        for (id, text, position) in sent {
            record.sent.insert(*id, (*text).to_owned());
            record.acknowledged.insert(*id, format!("2.0-{position}"));
        }
        record
    }

    #[test]
    fn a_correct_record_passes() {
        let history = [seen(3, "a"), seen(5, "b")];
        assert_eq!(check(&[record(&[(1, "a", 3), (2, "b", 5)], &history)], &history), Vec::<String>::new());
    }

    #[test]
    fn a_lost_message_is_found() {
        let history = [seen(3, "a")];
        let violations = check(&[record(&[(1, "a", 3), (2, "b", 5)], &history)], &history);
        assert!(violations.iter().any(|line| line.starts_with("C1")), "{violations:?}");
    }

    #[test]
    fn only_a_full_history_may_lack_messages_and_only_the_oldest() {
        let said = [seen(3, "a"), seen(5, "b"), seen(6, "c")];
        let record = record(&[(1, "a", 3), (2, "b", 5), (3, "c", 6)], &said);
        let violations = |history: &[SeenMessage], full_at| {
            check(&without_evicted_messages(vec![record.clone()], history, full_at), history).len()
        };
        assert_eq!(violations(&said[1..], 2), 0);
        assert_eq!(violations(&said[1..], 3), 2);
        assert_eq!(violations(&[seen(3, "a"), seen(6, "c")], 2), 2);
    }

    #[test]
    fn a_duplicated_message_is_found() {
        let history = [seen(3, "a"), seen(5, "a")];
        let violations = check(&[record(&[(1, "a", 3)], &history)], &history);
        assert!(violations.iter().any(|line| line.starts_with("C5")), "{violations:?}");
    }

    #[test]
    fn a_gap_in_received_messages_is_found() {
        let history = [seen(3, "a"), seen(5, "b"), seen(6, "c")];
        let violations = check(&[record(&[], &[seen(3, "a"), seen(6, "c")])], &history);
        assert!(violations.iter().any(|line| line.starts_with("C3")), "{violations:?}");
    }

    #[test]
    fn a_session_that_goes_back_is_found() {
        let history = [seen(3, "a"), seen(5, "b"), seen(6, "c")];
        let mut record = record(&[], &history[..2]);
        record.sessions.push(history[2..].to_vec());
        assert_eq!(check(&[record.clone()], &history), Vec::<String>::new());
        record.sessions[1] = history[1..].to_vec();
        let violations = check(&[record], &history);
        assert!(violations.iter().any(|line| line.starts_with("C3")), "{violations:?}");
    }

    #[test]
    fn a_real_time_order_violation_is_found() {
        let history = [seen(3, "a"), seen(5, "b")];
        let mut record =
            ClientRecord { name: "ann".into(), sessions: vec![history.to_vec()], ..ClientRecord::default() };
        for (id, text, position) in [(1, "b", 5), (2, "a", 3)] {
            record.send(id, text.into());
            record.acknowledge(id, &format!("2.0-{position}"));
        }
        let violations = check(&[record], &history);
        assert!(violations.iter().any(|line| line.starts_with("C4")), "{violations:?}");
    }

    #[test]
    fn lineage_may_increase_but_not_decrease() {
        let other =
            |position, text: &str| SeenMessage { msgid: format!("2.7-{position}"), ..seen(position, text) };
        let history = [seen(3, "a"), other(5, "b")];
        assert_eq!(check(&[record(&[], &history)], &history), Vec::<String>::new());
        let history = [other(3, "a"), seen(5, "b")];
        let violations = check(&[record(&[], &history)], &history);
        assert!(violations.iter().any(|line| line.starts_with("C2")), "{violations:?}");
    }

    #[test]
    fn history_that_changes_is_found() {
        let history = [seen(3, "a"), seen(5, "b"), seen(6, "c")];
        assert_eq!(check_page_unchanged(&history[1..], &history), Ok(()));
        assert_eq!(check_page_unchanged(&[], &history), Ok(()));
        check_page_unchanged(&[seen(3, "a"), seen(6, "c")], &history).unwrap_err();
        check_page_unchanged(&[seen(4, "d")], &history).unwrap_err();
        check_page_unchanged(&history, &history[..2]).unwrap_err();
    }

    #[test]
    fn missing_final_messages_are_found() {
        let history = [seen(3, "a"), seen(5, "b")];
        let violations = check(&[record(&[], &[seen(3, "a")])], &history);
        assert!(violations.iter().any(|line| line.starts_with("C3")), "{violations:?}");
    }
}
