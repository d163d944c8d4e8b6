//! The cases that the runs must include. Without them, a generator that produces only ineffective steps would pass.

use std::{collections::BTreeSet, fmt::Debug};

use super::{
    model::{Expected, HeldRight, Right},
    steps::{Action, Change, SHARED, SignIn, Step},
};

/// For each kind of step, the kinds of [`HeldRight`] that it must have granted at least once.
const GRANTS: &[(&str, &str)] = &[
    ("Oper", "ServerOperator"),
    ("OperWithPassword", "ServerOperator"),
    ("Op", "Rank"),
    ("Access", "Rank"),
    ("TransferChannel", "Rank"),
    ("Set ChannelOperator", "Rank"),
    ("Set ChannelOperatorRule", "Rank"),
    ("Resume", "Connection"),
    ("SharedPassword", "Connection"),
    ("UnbanAccount", "Push"),
];

/// For each kind of step, the kinds of [`HeldRight`] that it must have ended at least once.
const REVOCATIONS: &[(&str, &str)] = &[
    ("Suspend", "Connection DetachedSession AlwaysOn ServerOperator DeviceToken Push"),
    ("BanAccount", "Connection DetachedSession AlwaysOn ServerOperator Push"),
    ("Lock", "Connection DetachedSession ServerOperator Push"),
    ("DropAccount", "Connection DetachedSession AlwaysOn ServerOperator DeviceToken Push"),
    ("Drop", "Connection Membership DeviceToken Push"),
    ("TakeOver", "Connection DeviceToken Push"),
    ("AdministerAndRestart", "ServerOperator Membership"),
    ("AdministerDuringJoin", "ServerOperator Connection"),
    ("Kill", "Connection DetachedSession AlwaysOn"),
    ("BanAddress", "Connection"),
    ("ResetPassword", "Connection DetachedSession ServerOperator DeviceToken Push"),
    ("ChangePassword", "Connection DeviceToken Push"),
    ("RemoveCertificate", "Connection DeviceToken Push"),
    ("SignOut", "DeviceToken Push"),
    ("SignOutEverywhere", "Connection DetachedSession DeviceToken Push"),
    ("SignOutAllUsers", "Connection DetachedSession DeviceToken Push"),
    ("ReplaceSharedPassword", "Connection"),
    ("Unset SharedPassword", "Connection"),
    ("Set Required", "Connection"),
    ("Set Allow", "Connection Push"),
    ("Unset ServerOperator", "ServerOperator Membership Rank"),
    ("Unset ServerOperatorRule", "ServerOperator Membership"),
    ("Unset ChannelOperator", "Rank Membership"),
    ("Unset ChannelOperatorRule", "Rank Membership"),
    ("Connect NewToken", "Connection ServerOperator Rank Push"),
    ("ResumeWindowPasses", "Connection DetachedSession ServerOperator Rank DeviceToken Push"),
    ("Deoper", "ServerOperator Membership"),
    ("Kick", "Membership Rank"),
    ("Access", "Membership Rank"),
    ("Op", "Rank"),
    ("Archive", "Membership"),
    ("Restart", "Connection"),
    ("FailOver", "Connection"),
];

/// Returns the permissions and restrictions that must have decided a `JOIN`, and the replies that must have occurred.
pub(crate) fn joins_and_reads() -> Vec<String> {
    let restrictions = ["Ban", "InviteOnly", "AccountsOnly", "Key", "Limit"];
    let replies =
        ["477", "486", "531", "REDACT", "REDACT_FORBIDDEN", "UNKNOWN_MSGID", "INVALID_TARGET", "ABSENT"];
    let others =
        ["no-broadcast", "a kept channel without a founder", "a hidden archive", "a readable archive"];
    let cases = restrictions.into_iter().chain(replies).chain(others).map(str::to_owned);
    cases.chain(Right::ALL.map(variant)).collect()
}

/// Returns the required results of [`describe_effects`]. Every way of signing in must both succeed and fail.
pub(crate) fn revocations() -> Vec<String> {
    let mut cases = [
        "a push",
        "a hidden archive",
        "Ban",
        "Resume: Rejected",
        "Connect: Rejected",
        "SharedPassword: Rejected",
        "Connect PreviousPassword: Rejected",
    ]
    .map(str::to_owned)
    .to_vec();
    let mechanisms = ["Plain", "Scram", "Certificate", "DeviceToken", "NewToken", "OldToken"];
    for (kind, command, failure) in [("Connect", "Pass", "Rejected"), ("SignIn", "NickServ", "NotSignedIn")] {
        for proof in mechanisms.into_iter().chain([command]) {
            cases.extend(["SignedIn", failure].map(|outcome| format!("{kind} {proof}: {outcome}")));
        }
    }
    for (verb, table) in [("grants", GRANTS), ("ends", REVOCATIONS)] {
        for (kind, rights) in table {
            cases.extend(rights.split(' ').map(|right| format!("{kind} {verb} {right}")));
        }
    }
    cases
}

/// Describes the outcome of a step, and the kinds of right that it has granted and ended.
pub(crate) fn describe_effects(
    step: Step,
    expected: &Expected,
    before: &BTreeSet<HeldRight>,
    after: &BTreeSet<HeldRight>,
) -> Vec<String> {
    let kind = match step {
        Step::Connect { sign_in: Some(SignIn(SHARED, _)), .. } => "SharedPassword".to_owned(),
        Step::Connect { sign_in: Some(SignIn(_, proof)), .. } => format!("Connect {}", variant(proof)),
        Step::By(_, Action::SignIn(SignIn(_, proof))) => format!("SignIn {}", variant(proof)),
        Step::By(_, Action::Moderate(_, moderation)) => variant(moderation),
        Step::By(_, action) => variant(action),
        Step::Administer(change @ (Change::Set(setting) | Change::Unset(setting))) => {
            format!("{} {}", variant(change), variant(setting))
        }
        Step::Administer(change) => variant(change),
        _ => variant(step),
    };
    let granted = after.difference(before).map(|right| format!("{kind} grants {}", variant(right)));
    let ended = before.difference(after).map(|right| format!("{kind} ends {}", variant(right)));
    granted.chain(ended).chain([format!("{kind}: {}", variant(expected))]).collect()
}

/// Returns the name of an enum's variant.
fn variant(value: impl Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}
