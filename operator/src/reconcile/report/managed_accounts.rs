//! Reports invalid entries in the accounts Secret. The information comes from the nodes, because the operator
//! does not read the Secret. Performs no I/O.

use api::{
    Accounts,
    condition_types::{self, ConditionStatus, RoomCondition},
    reason::ReasonAndMessage,
};
use contract::status::{EntryProblem, ManagedAccountsStatus};

use super::nodes;
use crate::reconcile::observe::Observed;

/// Maximum number of invalid Secret entries listed in a status message.
const MAX_LISTED_ENTRIES: usize = 5;

/// Explanation of the accounts Secret's format, appended to messages.
const SECRET_FORMAT_HINT: &str =
    "Each key must be an account name, such as ann, and its value the account's password";

pub(super) struct AccountProblems<'a> {
    spec: &'a Accounts,
    secret: &'a str,
    found: &'a ManagedAccountsStatus,
}

impl<'a> AccountProblems<'a> {
    /// Returns the problems that the chat nodes have found in the accounts Secret, if any.
    ///
    /// An updated Secret reaches the nodes at different times, so a problem is reported as long as any node
    /// still sees it.
    pub(super) fn detect(spec: &'a Accounts, observed: &'a Observed) -> Option<Self> {
        let mut readings =
            nodes::up_to_date_statuses(observed).filter_map(|node| node.managed_accounts.as_deref());
        let found = readings.find(|found| found.unusable > 0 || found.usable == 0)?;
        Some(Self { spec, secret: spec.secret_name.as_deref()?, found })
    }

    /// Returns a `NobodyCanConnect` reason if sign-in is required, but there is neither a usable account nor
    /// an OIDC provider.
    pub(super) fn lockout_reason(&self) -> Option<ReasonAndMessage> {
        (self.spec.is_required() && self.spec.oidc.is_none() && self.found.is_locked_out).then(|| {
            let message = format!("nobody can connect: the room requires accounts, but {}", self.message());
            ReasonAndMessage::new(condition_types::NOBODY_CAN_CONNECT, message)
        })
    }

    pub(super) fn condition(&self) -> RoomCondition {
        let reason = match self.found.usable {
            0 => condition_types::NO_USABLE_ACCOUNT,
            _ => condition_types::INVALID_ENTRIES,
        };
        RoomCondition {
            type_: condition_types::ACCOUNTS_INVALID,
            status: ConditionStatus::True,
            detail: ReasonAndMessage::new(reason, self.message()),
        }
    }

    fn message(&self) -> String {
        let Self { secret, found, .. } = self;
        let named = found.problems.iter().take(MAX_LISTED_ENTRIES);
        let mut keys: Vec<String> =
            named.map(|EntryProblem { entry, problem }| format!("key {entry}: {problem}")).collect();
        if let others @ 1.. = (found.unusable as usize).saturating_sub(keys.len()) {
            keys.push(format!("and {others} more"));
        }
        let keys = keys.join("; ");
        match found.usable {
            0 if keys.is_empty() => format!("Secret {secret} has no keys. {SECRET_FORMAT_HINT}"),
            0 => format!("Secret {secret} has no usable account ({keys}). {SECRET_FORMAT_HINT}"),
            _ => format!("Secret {secret} has invalid entries: {keys}"),
        }
    }
}
