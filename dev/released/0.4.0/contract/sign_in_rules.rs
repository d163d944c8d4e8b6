//! Rules about the people of an identity provider: who may sign in, and who is an operator. A ChatRoom and a node's
//! file have them in the same form, and the same checks.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    config::{IdentityProvider, NodeConfig},
    duration::Span,
};

/// Conditions on a person's claims. A person meets the rule by meeting all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
// The operator refuses unknown keys here, too: a condition that it ignored would admit more people.
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(!deny_unknown_fields))]
pub struct SignInRule {
    /// Domains, one of which the claim `email` must have, such as example.org. Subdomains need an entry of their
    /// own, such as "*.example.org".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domains: Option<Vec<String>>,

    /// Email addresses, one of which the claim `email` must be.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub emails: Option<Vec<String>>,

    /// Whether the provider must have verified the email address (claim `email_verified` or `xms_edov`). If
    /// omitted, true in a rule with `domains` or `emails`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub require_verified_email: Option<bool>,

    /// Claims by name, each with the values of which it must have one, such as `{groups: [staff, interns]}`.
    /// Dots lead into nested claims: `realm_access.roles`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claims: Option<BTreeMap<String, Vec<String>>>,
}

/// Default of [`IdentityProvider::recheck_after`].
pub const DEFAULT_RECHECK_AFTER: Span = Span::from_secs(7 * 86_400);

/// Claims that say whether the claim `email` is verified: that of the standard, then that of Microsoft Entra.
pub const VERIFICATION_CLAIMS: [&str; 2] = ["email_verified", "xms_edov"];

impl SignInRule {
    pub fn requires_verified_email(&self) -> bool {
        self.require_verified_email.unwrap_or(self.domains.is_some() || self.emails.is_some())
    }

    /// Whether the rule keeps strangers out. Anybody can have a verified address.
    pub fn excludes_strangers(&self) -> bool {
        let mut claims = self.claims.iter().flat_map(BTreeMap::keys);
        self.domains.is_some()
            || self.emails.is_some()
            || claims.any(|name| !VERIFICATION_CLAIMS.contains(&name.trim()))
    }

    /// The first problem: its key in the rule, beginning with a dot, and the reason.
    fn problem(&self) -> Option<(&'static str, String)> {
        let empty = || "is empty, so nobody would meet the rule: add an entry, or remove it".to_owned();
        if self.domains.as_ref().is_some_and(Vec::is_empty) {
            return Some((".domains", empty()));
        }
        if self.emails.as_ref().is_some_and(Vec::is_empty) {
            return Some((".emails", empty()));
        }
        let is_pattern = |text: &str| is_domain(text.strip_prefix("*.").unwrap_or(text));
        if let Some(text) = self.domains.iter().flatten().find(|text| !is_pattern(&plain_domain(text))) {
            let remedy =
                "write example.org, or \"*.example.org\" for its subdomains; addresses belong in emails";
            return Some((".domains", format!("`{text}` is not a domain: {remedy}")));
        }
        let is_email = |text: &str| !text.contains('*') && domain_of(text.trim()).is_some();
        if let Some(text) = self.emails.iter().flatten().find(|text| !is_email(text)) {
            let remedy = "write ann@example.org; whole domains belong in domains";
            return Some((".emails", format!("`{text}` is not an email address: {remedy}")));
        }
        for (name, values) in self.claims.iter().flatten() {
            let problem = match name.trim() {
                "" => "has a claim without a name: write {groups: [staff]}".to_owned(),
                "email" => "`email` may be unverified: write the addresses in emails instead".to_owned(),
                _ if values.is_empty() || values.iter().any(|value| value.trim().is_empty()) => {
                    format!("`{name}` lacks a value: write those that it may have, such as [staff]")
                }
                _ => continue,
            };
            return Some((".claims", problem));
        }
        let has_claims = self.claims.as_ref().is_some_and(|claims| !claims.is_empty());
        let has_condition = has_claims || self.excludes_strangers() || self.requires_verified_email();
        let remedy = "set domains, emails, claims or requireVerifiedEmail: true";
        (!has_condition).then(|| ("", format!("has no condition, so everybody would meet it: {remedy}")))
    }
}

/// An entry of `domains` without what people write around it: `@Example.org.` is `example.org`.
pub fn plain_domain(text: &str) -> String {
    text.trim().trim_start_matches('@').trim_end_matches('.').to_ascii_lowercase()
}

/// The domain of an email address. None if it has several `@`, which programs read in different ways.
pub fn domain_of(email: &str) -> Option<&str> {
    let (local, domain) = email.split_once('@')?;
    (!local.is_empty() && is_domain(domain)).then_some(domain)
}

fn is_domain(text: &str) -> bool {
    let is_label =
        |label: &str| !label.is_empty() && label.chars().all(|char| char.is_alphanumeric() || char == '-');
    text.len() <= 253 && text.split('.').all(is_label)
}

impl IdentityProvider {
    /// Whether only people who meet a rule that keeps strangers out can sign in.
    pub fn excludes_strangers(&self) -> bool {
        self.allow.as_ref().is_some_and(|rules| rules.iter().all(SignInRule::excludes_strangers))
    }

    fn problems(&self) -> Vec<(&'static str, String)> {
        let mut problems = Vec::new();
        if self.allow.as_ref().is_some_and(Vec::is_empty) {
            problems.push(("allow", "is empty: add a rule, or remove it to admit everybody".to_owned()));
        }
        if self.recheck_after.is_some_and(|span| span.as_secs() == 0) {
            problems
                .push(("recheckAfter", "would end every sign-in at once: write a time such as 12h".into()));
        }
        let is_scope =
            |text: &&String| text.trim().bytes().all(|byte| matches!(byte, b' ' | b'!' | b'#'..=b'~'));
        for scope in self.scopes.iter().filter(|scope| scope.trim().is_empty() || !is_scope(scope)) {
            problems.push(("scopes", format!("`{scope}` is not a scope: write a name such as groups")));
        }
        if self.id_claim.as_deref().is_some_and(|claim| claim.trim().is_empty() || may_be_address(claim)) {
            let reason = "must name a claim that never changes and that people cannot choose, such as oid";
            problems.push(("idClaim", reason.to_owned()));
        }
        for issuer in &self.previous_issuers {
            if let Err(problem) = Self::check_issuer(issuer.trim()) {
                problems.push(("previousIssuers", format!("`{issuer}` {problem}")));
            }
        }
        let (mut accounts, mut subjects) = (BTreeSet::new(), BTreeSet::new());
        for (account, subject) in self.links.iter().flatten() {
            if subject.trim().is_empty() {
                problems
                    .push(("links", format!("{account} lacks a value: write the claim sub of its owner")));
            } else if !accounts.insert(account.to_ascii_lowercase()) || !subjects.insert(subject.trim()) {
                problems
                    .push(("links", format!("{account} or `{subject}` is listed twice: remove one entry")));
            }
        }
        problems
    }
}

/// Whether providers are known to put email addresses into this claim.
pub fn may_be_address(claim: &str) -> bool {
    let claim = claim.trim().to_ascii_lowercase();
    claim.contains("mail") || ["preferred_username", "upn", "unique_name"].contains(&&*claim)
}

impl NodeConfig {
    /// Every rule, with its key in the file.
    pub fn sign_in_rules(&self) -> impl Iterator<Item = (String, &SignInRule)> {
        let allow = self.accounts.oidc.as_ref().and_then(|oidc| oidc.allow.as_deref()).unwrap_or_default();
        let channels = self.chat.channels.iter().enumerate();
        [
            ("accounts.oidc.allow".to_owned(), allow),
            ("accounts.operatorRules".to_owned(), &self.accounts.operator_rules[..]),
        ]
        .into_iter()
        .chain(
            channels.map(|(n, channel)| {
                (format!("chat.channels[{n}].operatorRules"), &channel.operator_rules[..])
            }),
        )
        .flat_map(|(key, rules)| rules.iter().enumerate().map(move |(n, rule)| (format!("{key}[{n}]"), rule)))
    }

    /// The problems of the rules and of the settings that go with them: each with its key in the file.
    pub fn sign_in_problems(&self) -> Vec<(String, String)> {
        let of_provider = self.accounts.oidc.iter().flat_map(IdentityProvider::problems);
        let of_rules = self.sign_in_rules().filter_map(|(key, rule)| {
            let (field, problem) = if self.accounts.oidc.is_none() {
                ("", "needs an identity provider: set accounts.oidc".to_owned())
            } else if !key.starts_with("accounts.oidc") && !rule.excludes_strangers() {
                rule.problem().unwrap_or_else(|| {
                    ("", "would make strangers operators: add domains, emails or claims".to_owned())
                })
            } else {
                rule.problem()?
            };
            Some((format!("{key}{field}"), problem))
        });
        of_provider.map(|(key, problem)| (format!("accounts.oidc.{key}"), problem)).chain(of_rules).collect()
    }
}
