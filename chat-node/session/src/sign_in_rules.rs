//! The configured rules for users of the identity provider, compiled into the facts (hashed claims) that each
//! rule requires.

use std::collections::{BTreeMap, BTreeSet};

use chat_protocol::Folded;
use chat_state::command::Fact;
use contract::{
    config::NodeConfig,
    sign_in_rules::{DEFAULT_RECHECK_AFTER, SignInRule, normalize_domain},
};
use sha2::{Digest, Sha256};

/// An attribute of a user that an identity token asserts, or that a sign-in rule requires.
#[derive(Clone, Copy, Debug)]
pub enum UserAttribute<'a> {
    VerifiedEmail,
    Email(&'a str),
    /// The domain of the user's email address. May also be a wildcard that matches the domain, such as
    /// `*.example.org`.
    Domain(&'a str),
    Claim {
        name: &'a str,
        value: &'a str,
    },
}

impl UserAttribute<'_> {
    /// Returns the SHA-256 hash of this attribute, which is the form ([`Fact`]) in which the log stores it.
    ///
    /// The input to the hash must never change, because the hashes are persisted. Only ASCII letters are
    /// lowercased, because Unicode case folding would make look-alike names equal.
    pub fn to_fact(self) -> Fact {
        let text = match self {
            Self::VerifiedEmail => "verified".to_owned(),
            Self::Email(email) => format!("email {}", email.to_ascii_lowercase()),
            Self::Domain(domain) => format!("domain {}", domain.to_ascii_lowercase()),
            Self::Claim { name, value } => {
                let value =
                    if is_case_insensitive(name, value) { &value.to_ascii_lowercase() } else { value };
                format!("claim {} {name} {value}", name.len())
            }
        };
        Fact(Sha256::digest(text).into())
    }
}

/// Returns whether a claim's value is compared case-insensitively.
///
/// This holds for Google's hosted domain (`hd`), booleans and UUIDs. Other values are case-sensitive, because
/// two group names may differ only in case.
fn is_case_insensitive(claim: &str, value: &str) -> bool {
    let is_uuid = value.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && value.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit());
    claim == "hd" || is_uuid || ["true", "false"].iter().any(|word| value.eq_ignore_ascii_case(word))
}

#[derive(Clone, Debug)]
pub(crate) struct Rule {
    /// The conditions of the rule, all of which must hold. A condition holds if the user has at least one of
    /// the hashed claims in its set.
    conditions: Vec<BTreeSet<Fact>>,
    pub(crate) excludes_strangers: bool,
}

impl Rule {
    fn compile_all(rules: &[SignInRule]) -> Vec<Self> {
        rules.iter().map(Self::compile).collect()
    }

    fn compile(rule: &SignInRule) -> Self {
        let mut conditions: Vec<BTreeSet<Fact>> = Vec::new();
        if rule.requires_verified_email() {
            conditions.push([UserAttribute::VerifiedEmail.to_fact()].into());
        }
        if let Some(domains) = &rule.domains {
            conditions.push(
                domains.iter().map(|text| UserAttribute::Domain(&normalize_domain(text)).to_fact()).collect(),
            );
        }
        if let Some(emails) = &rule.emails {
            conditions
                .push(emails.iter().map(|email| UserAttribute::Email(email.trim()).to_fact()).collect());
        }
        for (name, values) in rule.claims.iter().flatten() {
            let fact =
                |value: &String| UserAttribute::Claim { name: name.trim(), value: value.trim() }.to_fact();
            conditions.push(values.iter().map(fact).collect());
        }
        Self { conditions, excludes_strangers: rule.is_restrictive() }
    }

    pub(crate) fn is_met_by(&self, facts: &BTreeSet<Fact>) -> bool {
        self.conditions.iter().all(|any| facts.iter().any(|fact| any.contains(fact)))
    }
}

/// The rules that decide which users of the identity provider may sign in, and which are operators.
///
/// The default value has no rules: it admits every user and grants no operator rights.
#[derive(Clone, Debug, Default)]
pub struct SignInRules {
    pub(crate) allow: Vec<Rule>,
    pub(crate) server_operators: Vec<Rule>,
    /// Rules that grant channel operator status, keyed by case-folded channel name.
    pub(crate) channel_operators: BTreeMap<String, Vec<Rule>>,
    /// The case-folded account names that `accounts.oidc.links` assigns to users of the identity provider.
    pub(crate) linked_accounts: BTreeSet<Folded>,
    /// How long the claims from a sign-in stay valid before the user must present a new token, in
    /// milliseconds.
    pub(crate) recheck_after_ms: u64,
}

impl SignInRules {
    pub fn from_config(config: &NodeConfig) -> Self {
        let Some(provider) = &config.accounts.oidc else { return Self::default() };
        Self {
            allow: Rule::compile_all(provider.allow.as_deref().unwrap_or_default()),
            server_operators: Rule::compile_all(&config.accounts.operator_rules),
            channel_operators: (config.chat.channels.iter())
                .map(|channel| {
                    (
                        Folded::new(&channel.name).as_str().to_owned(),
                        Rule::compile_all(&channel.operator_rules),
                    )
                })
                .collect(),
            linked_accounts: provider.links.iter().flatten().map(|(name, _)| Folded::new(name)).collect(),
            recheck_after_ms: provider.recheck_after.unwrap_or(DEFAULT_RECHECK_AFTER).as_millis(),
        }
    }

    /// Returns whether a user whose token has the given hashed claims may sign in.
    pub fn admits(&self, facts: &BTreeSet<Fact>) -> bool {
        self.allow.is_empty() || self.allow.iter().any(|rule| rule.is_met_by(facts))
    }

    /// Returns whether the hashed claims in `facts` match an allow rule for specific domains, email addresses
    /// or claims.
    ///
    /// Rules that admit anyone with a verified email address are ignored.
    pub(crate) fn matches_restrictive_rule(&self, facts: &BTreeSet<Fact>) -> bool {
        self.allow.iter().any(|rule| rule.excludes_strangers && rule.is_met_by(facts))
    }

    /// Returns all hashed claims that any rule refers to.
    pub fn referenced_facts(&self) -> BTreeSet<Fact> {
        let rules =
            self.allow.iter().chain(&self.server_operators).chain(self.channel_operators.values().flatten());
        rules.flat_map(|rule| &rule.conditions).flatten().copied().collect()
    }
}
