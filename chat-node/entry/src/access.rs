//! The settings that decide who has access to the room, and the order of the files that they come from.
//!
//! Nodes read their files at different times. The directory shard therefore stores what the newest file says, and a node
//! with an older file follows the directory shard.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use crate::command::{Fact, FloodLimit};

/// Maximum time by which a [`FileTime`] may be ahead of the current time. Synchronised clocks differ by far less.
const MAX_CLOCK_SKEW_MS: u64 = 60_000;

/// The time at which a file last changed on a node, in Unix milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileTime(pub u64);

impl FileTime {
    /// Returns the time to store, so that a node whose clock is ahead does not block later changes.
    pub fn clamped(self, now_ms: u64) -> Self {
        if self.is_in_future(now_ms) { Self(now_ms) } else { self }
    }

    /// Returns the time with which a file is compared. A time in the future comes from a wrong clock, and counts as the
    /// earliest time. Otherwise, it would win every comparison.
    pub fn unless_in_future(self, now_ms: u64) -> Self {
        if self.is_in_future(now_ms) { Self::default() } else { self }
    }

    fn is_in_future(self, now_ms: u64) -> bool {
        self.0 > now_ms.saturating_add(MAX_CLOCK_SKEW_MS)
    }
}

/// The version of the configuration file that an [`AccessPolicy`] comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyVersion {
    pub revision: u64,
    pub changed_at: FileTime,
}

impl PolicyVersion {
    /// Returns whether this version is newer than `stored`. The time decides only between equal revisions.
    pub fn supersedes(self, stored: Self, now_ms: u64) -> bool {
        let sort_key = |version: Self| (version.revision, version.changed_at.unless_in_future(now_ms));
        sort_key(self) > sort_key(stored)
    }
}

/// The settings that grant access or rights.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AccessPolicy {
    /// Whether users may register accounts.
    pub account_registration: bool,
    /// Whether clients must sign in to an account to connect.
    pub account_required: bool,
    /// Whether a directory of managed accounts is configured. Without one, all managed accounts are locked.
    pub has_account_files: bool,
    /// The account whose password serves as the shared server password for guests.
    pub guest_account: Option<String>,
    /// How long a device stays signed in, in milliseconds. 0 disables the feature.
    pub stay_signed_in_ms: u64,
    pub sign_in_rules: Arc<SignInRules>,
    /// Accounts whose owners may become server operators.
    pub server_operators: Vec<String>,
    /// The accounts that get operator status in each configured channel, keyed by case-folded channel name.
    pub channel_operators: BTreeMap<String, Vec<String>>,
    /// The modes enforced on each configured channel, keyed by case-folded channel name.
    pub channel_modes: BTreeMap<String, DeclaredModes>,
    /// The case-folded name of the channel to which each webhook may post, keyed by the webhook's name.
    pub hook_channels: BTreeMap<String, String>,
    /// Whether anyone who has the URL of an uploaded file may read the file.
    pub has_public_file_links: bool,
}

/// The modes that the configuration enforces on a channel.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DeclaredModes {
    pub letters: String,
    pub key: Option<String>,
    pub flood: Option<FloodLimit>,
}

/// The rules that decide which users of the identity provider may sign in, to which accounts, and which are operators.
///
/// The default value stands for a room without a provider. It has no rules, and grants no operator rights.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SignInRules {
    pub issuer: String,
    pub client_id: String,
    pub previous_issuers: Vec<String>,
    /// The claim that provides the name of a new account.
    pub username_claim: String,
    /// The claim that identifies a user in addition to `sub`, if one is configured.
    pub id_claim: Option<String>,
    /// The hashed `sub` or ID claim of the user to whom each account name is assigned.
    pub links: BTreeMap<String, Fact>,
    /// The names of the claims that the rules refer to.
    pub claim_names: BTreeSet<String>,
    pub allow: Vec<ClaimRule>,
    pub server_operators: Vec<ClaimRule>,
    /// Rules that grant channel operator status, keyed by case-folded channel name.
    pub channel_operators: BTreeMap<String, Vec<ClaimRule>>,
    /// How long the claims from a sign-in stay valid before the user must present a new token, in
    /// milliseconds.
    pub recheck_after_ms: u64,
}

impl SignInRules {
    /// Returns whether a user whose token has the given hashed claims may sign in.
    pub fn admits(&self, facts: &BTreeSet<Fact>) -> bool {
        self.allow.is_empty() || self.allow.iter().any(|rule| rule.is_met_by(facts))
    }

    /// Returns whether the hashed claims in `facts` match an allow rule for specific domains, email addresses
    /// or claims.
    ///
    /// Rules that admit anyone with a verified email address are ignored.
    pub fn matches_restrictive_rule(&self, facts: &BTreeSet<Fact>) -> bool {
        self.allow.iter().any(|rule| rule.excludes_strangers && rule.is_met_by(facts))
    }

    /// Returns whether any rule refers to the hashed claim `fact`.
    pub fn refers_to(&self, fact: &Fact) -> bool {
        let rules =
            self.allow.iter().chain(&self.server_operators).chain(self.channel_operators.values().flatten());
        rules.flat_map(|rule| &rule.conditions).any(|condition| condition.contains(fact))
    }
}

/// A configured rule, compiled into the hashed claims that it requires.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClaimRule {
    /// The conditions of the rule, all of which must hold. A condition holds if the user has at least one of
    /// the hashed claims in its set.
    pub conditions: Vec<BTreeSet<Fact>>,
    pub excludes_strangers: bool,
}

impl ClaimRule {
    pub fn is_met_by(&self, facts: &BTreeSet<Fact>) -> bool {
        self.conditions.iter().all(|any| facts.iter().any(|fact| any.contains(fact)))
    }
}
