//! Tests of restores from backup directories that span days. They use the real state machine and real files, but a
//! simulated clock, on which times are given in minutes after midnight.

mod clocks;
mod histories;
mod lives;
mod rollbacks;
mod room;
mod timelines;
mod unused_rooms;

use contract::log_archive::RestoreTime;

use super::Request;

/// Returns the requests that a message suggests, in order.
fn remedies(message: &str) -> Vec<Request> {
    let parse = |fields: &str| {
        let (fields, discard) = fields.split_once("discard: [").unwrap_or((fields, ""));
        let field = |key: &str| Some(fields.split_once(key)?.1.split(',').next()?.trim_matches('"'));
        Request {
            backup: field("backup: ").map(str::to_owned),
            time: field("time: ").map(|time| time.parse::<RestoreTime>().unwrap()),
            discard: discard
                .split([',', ' ', ']'])
                .filter(|name| !name.is_empty())
                .map(str::to_owned)
                .collect(),
        }
    };
    message.split('{').skip(1).map(|rest| parse(rest.split_once('}').unwrap().0)).collect()
}

#[track_caller]
fn assert_fails_with<T>(result: Result<T, String>, parts: &[&str]) -> String {
    let Err(error) = result else { panic!("the restore succeeded, but should fail with {parts:?}") };
    assert!(parts.iter().all(|part| error.contains(part)), "{parts:?} are not all in: {error}");
    error
}
