//! Compiles the configured rules for users of the identity provider into the facts (hashed claims) that each
//! rule requires.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use chat_protocol::Folded;
use chat_state::{
    access::{ClaimRule, SignInRules},
    command::Fact,
};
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
    /// The user's `sub` or ID claim, to which an account can be linked.
    Id(&'a str),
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
            Self::Id(id) => format!("id {id}"),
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

pub fn compile_sign_in_rules(config: &NodeConfig) -> Arc<SignInRules> {
    let Some(provider) = &config.accounts.oidc else { return Arc::default() };
    let compile_all = |rules: &[SignInRule]| -> Vec<ClaimRule> { rules.iter().map(compile_rule).collect() };
    let claim_names = config.sign_in_rules().flat_map(|(_, rule)| &rule.claims).flat_map(BTreeMap::keys);
    Arc::new(SignInRules {
        issuer: provider.issuer.clone(),
        client_id: provider.client_id.clone(),
        previous_issuers: provider.previous_issuers.clone(),
        username_claim: provider.username_claim.clone(),
        id_claim: provider.id_claim.clone(),
        links: (provider.links.iter().flatten())
            .map(|(account, id)| (account.clone(), UserAttribute::Id(id.trim()).to_fact()))
            .collect(),
        claim_names: claim_names.map(|name| name.trim().to_owned()).collect(),
        allow: compile_all(provider.allow.as_deref().unwrap_or_default()),
        server_operators: compile_all(&config.accounts.operator_rules),
        channel_operators: (config.chat.channels.iter())
            .map(|channel| {
                (Folded::new(&channel.name).as_str().to_owned(), compile_all(&channel.operator_rules))
            })
            .collect(),
        recheck_after_ms: provider.recheck_after.unwrap_or(DEFAULT_RECHECK_AFTER).as_millis(),
    })
}

fn compile_rule(rule: &SignInRule) -> ClaimRule {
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
        conditions.push(emails.iter().map(|email| UserAttribute::Email(email.trim()).to_fact()).collect());
    }
    for (name, values) in rule.claims.iter().flatten() {
        let fact = |value: &String| UserAttribute::Claim { name: name.trim(), value: value.trim() }.to_fact();
        conditions.push(values.iter().map(fact).collect());
    }
    ClaimRule { conditions, excludes_strangers: rule.is_restrictive() }
}
