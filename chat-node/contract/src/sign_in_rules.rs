//! Rules that match users by their identity provider's claims, to decide who may sign in and who is an
//! operator.
//!
//! A ChatRoom and a chat node's configuration file share the rules' format and validation.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    config::{IdentityProvider, NodeConfig},
    duration::Span,
    setting_ranges::RECHECK_AFTER,
};

/// A set of conditions on a user's claims from the identity provider. The rule matches if all of its
/// conditions hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
// The operator also rejects unknown keys here, because ignoring a condition would admit more users.
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(!deny_unknown_fields))]
pub struct SignInRule {
    /// Allowed domains of the `email` claim, such as example.org. Subdomains need their own entry, such as
    /// "*.example.org".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domains: Option<Vec<String>>,

    /// Allowed email addresses. The `email` claim must be one of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub emails: Option<Vec<String>>,

    /// Whether the provider must have verified the email address, according to the `email_verified` or
    /// `xms_edov` claim. Defaults to true if the rule has `domains` or `emails`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub require_verified_email: Option<bool>,

    /// Map from claim name to allowed values, such as `{groups: [staff, interns]}`. Each listed claim must
    /// have at least one of its allowed values. Use dots for nested claims, as in `realm_access.roles`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claims: Option<BTreeMap<String, Vec<String>>>,
}

/// Default of [`IdentityProvider::recheck_after`].
pub const DEFAULT_RECHECK_AFTER: Span = Span::from_secs(7 * 86_400);

/// Claims that state whether the email address is verified: the standard OIDC claim, and Microsoft Entra's
/// equivalent.
pub const EMAIL_VERIFIED_CLAIMS: [&str; 2] = ["email_verified", "xms_edov"];

impl SignInRule {
    pub fn requires_verified_email(&self) -> bool {
        self.require_verified_email.unwrap_or(self.domains.is_some() || self.emails.is_some())
    }

    /// Returns whether the rule matches only specific users, by domain, email address or claim.
    ///
    /// Requiring a verified email address does not count, because anyone can have one.
    pub fn is_restrictive(&self) -> bool {
        let mut claims = self.claims.iter().flat_map(BTreeMap::keys);
        self.domains.is_some()
            || self.emails.is_some()
            || claims.any(|name| !EMAIL_VERIFIED_CLAIMS.contains(&name.trim()))
    }

    /// Validates the rule and returns the first error as `(field, message)`.
    ///
    /// The field has a leading dot, such as `.domains`, or is empty if the error concerns the whole rule.
    fn first_error(&self) -> Option<(&'static str, String)> {
        let empty = || "is empty, so the rule would match no user: add an entry, or remove it".to_owned();
        if self.domains.as_ref().is_some_and(Vec::is_empty) {
            return Some((".domains", empty()));
        }
        if self.emails.as_ref().is_some_and(Vec::is_empty) {
            return Some((".emails", empty()));
        }
        let is_pattern = |text: &str| is_domain(text.strip_prefix("*.").unwrap_or(text));
        if let Some(text) = self.domains.iter().flatten().find(|text| !is_pattern(&normalize_domain(text))) {
            let remedy =
                "write example.org, or \"*.example.org\" for its subdomains; addresses belong in emails";
            return Some((".domains", format!("`{text}` is not a domain: {remedy}")));
        }
        let is_email = |text: &str| !text.contains('*') && email_domain(text.trim()).is_some();
        if let Some(text) = self.emails.iter().flatten().find(|text| !is_email(text)) {
            let remedy = "write ann@example.org; whole domains belong in domains";
            return Some((".emails", format!("`{text}` is not an email address: {remedy}")));
        }
        for (name, values) in self.claims.iter().flatten() {
            let problem = match name.trim() {
                "" => "has a claim without a name: write {groups: [staff]}".to_owned(),
                "email" => "`email` may be unverified: write the addresses in emails instead".to_owned(),
                _ if values.is_empty() || values.iter().any(|value| value.trim().is_empty()) => {
                    format!("`{name}` has a missing value: list the allowed values, such as [staff]")
                }
                _ => continue,
            };
            return Some((".claims", problem));
        }
        let has_claims = self.claims.as_ref().is_some_and(|claims| !claims.is_empty());
        let has_condition = has_claims || self.is_restrictive() || self.requires_verified_email();
        let remedy = "set domains, emails, claims or requireVerifiedEmail: true";
        (!has_condition).then(|| ("", format!("has no condition, so it would match every user: {remedy}")))
    }
}

/// Normalizes an entry of `domains`. For example, `@Example.org.` becomes `example.org`.
pub fn normalize_domain(text: &str) -> String {
    text.trim().trim_start_matches('@').trim_end_matches('.').to_ascii_lowercase()
}

/// Returns the domain of an email address, or `None` if the address is malformed.
///
/// An address with more than one `@` counts as malformed, because parsers disagree on its domain.
pub fn email_domain(email: &str) -> Option<&str> {
    let (local, domain) = email.split_once('@')?;
    (!local.is_empty() && is_domain(domain)).then_some(domain)
}

fn is_domain(text: &str) -> bool {
    let is_label =
        |label: &str| !label.is_empty() && label.chars().all(|char| char.is_alphanumeric() || char == '-');
    text.len() <= 253 && text.split('.').all(is_label)
}

impl IdentityProvider {
    /// Returns whether sign-in is limited to specific users.
    ///
    /// This is the case if `allow` is set and each of its rules requires a domain, an email address or a
    /// claim.
    pub fn restricts_sign_in(&self) -> bool {
        self.allow.as_ref().is_some_and(|rules| rules.iter().all(SignInRule::is_restrictive))
    }

    /// Describes how to fill `allow`, for a message about a provider without rules.
    pub fn missing_rule_remedy(&self) -> String {
        format!(
            "add a rule, such as [{{domains: [example.org]}}]. To admit everybody, use \
             [{{claims: {{iss: [\"{}\"]}}}}] if the provider has only your own users, and otherwise \
             [{{requireVerifiedEmail: true}}]",
            self.issuer
        )
    }

    fn validation_errors(&self) -> Vec<(&'static str, String)> {
        let mut problems = Vec::new();
        if self.allow.as_ref().is_some_and(Vec::is_empty) {
            problems.push(("allow", format!("is empty: {}", self.missing_rule_remedy())));
        }
        if self.recheck_after.is_some_and(|span| span < RECHECK_AFTER.min) {
            problems.push((
                "recheckAfter",
                "would expire every sign-in immediately: use a duration such as 12h".into(),
            ));
        }
        let is_scope =
            |text: &&String| text.trim().bytes().all(|byte| matches!(byte, b' ' | b'!' | b'#'..=b'~'));
        for scope in self.scopes.iter().filter(|scope| scope.trim().is_empty() || !is_scope(scope)) {
            problems.push(("scopes", format!("`{scope}` is not a scope: write a name such as groups")));
        }
        if self.id_claim.as_deref().is_some_and(|claim| claim.trim().is_empty() || may_contain_email(claim)) {
            let reason = "must name a claim that never changes and that users cannot choose, such as oid";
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
                    .push(("links", format!("{account} has no value: set it to the sub claim of its owner")));
            } else if !accounts.insert(account.to_ascii_lowercase()) || !subjects.insert(subject.trim()) {
                problems
                    .push(("links", format!("{account} or `{subject}` is listed twice: remove one entry")));
            }
        }
        problems
    }
}

/// Returns whether the claim named `claim` may contain an email address with common identity providers.
pub fn may_contain_email(claim: &str) -> bool {
    let claim = claim.trim().to_ascii_lowercase();
    claim.contains("mail") || ["preferred_username", "upn", "unique_name"].contains(&&*claim)
}

impl NodeConfig {
    /// Returns all sign-in and operator rules, each with its key path in the configuration file.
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

    /// Validates the rules and the related identity provider settings. Returns each error as
    /// `(key path, message)`.
    pub fn sign_in_errors(&self) -> Vec<(String, String)> {
        let of_provider = self.accounts.oidc.iter().flat_map(IdentityProvider::validation_errors);
        let of_rules = self.sign_in_rules().filter_map(|(key, rule)| {
            let (field, problem) = if self.accounts.oidc.is_none() {
                ("", "needs an identity provider: set accounts.oidc".to_owned())
            } else if !key.starts_with("accounts.oidc") && !rule.is_restrictive() {
                rule.first_error().unwrap_or_else(|| {
                    ("", "would let any user become an operator: add domains, emails or claims".to_owned())
                })
            } else {
                rule.first_error()?
            };
            Some((format!("{key}{field}"), problem))
        });
        of_provider.map(|(key, problem)| (format!("accounts.oidc.{key}"), problem)).chain(of_rules).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(oidc: &str, accounts: &str) -> String {
        let text =
            format!("accounts: {{oidc: {{issuer: 'https://a.example', clientId: c, {oidc}}}, {accounts}}}");
        match serde_yaml::from_str::<NodeConfig>(&text) {
            Ok(config) => config.sign_in_errors().iter().map(|(key, why)| [key, " ", why].concat()).collect(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn invalid_rules_are_reported() {
        for (oidc, expected) in [
            ("allow: []", "accounts.oidc.allow is empty"),
            ("allow: [{}]", "allow[0] has no condition"),
            ("allow: [{claims: {}, requireVerifiedEmail: false}]", "allow[0] has no condition"),
            ("allow: [{domain: [a.org]}]", "unknown field `domain`"),
            ("allow: [{domains: [], claims: {a: [b]}}]", "allow[0].domains is empty"),
            ("allow: [{domains: [a.org]}, {domains: ['*']}]", "allow[1].domains `*` is not a domain"),
            ("allow: [{domains: ['a.org, b.org']}]", "is not a domain"),
            ("allow: [{domains: [ann@a.org]}]", "addresses belong in emails"),
            ("allow: [{emails: ['*@a.org']}]", "whole domains belong in domains"),
            ("allow: [{claims: {groups: []}}]", "`groups` has a missing value"),
            ("allow: [{claims: {email: [ann@a.org]}}]", "may be unverified"),
            ("recheckAfter: 0s", "recheckAfter would expire"),
            ("scopes: ['']", "is not a scope"),
            ("idClaim: email", "idClaim must name a claim that never changes"),
            ("previousIssuers: [a.example]", "begins with https://"),
            ("links: {ann: '1', ben: '1'}", "listed twice"),
        ] {
            assert!(problems(oidc, "").contains(expected), "{oidc}: {}", problems(oidc, ""));
        }
        assert!(
            problems("", "operatorRules: [{requireVerifiedEmail: true}]")
                .contains("any user become an operator")
        );
    }

    #[test]
    fn other_spellings_are_valid() {
        let rule =
            "{domains: [' @Example.ORG.', '*.example.org'], emails: [' Ann@a.org'], claims: {acct: [0]}}";
        assert_eq!(problems(&format!("allow: [{rule}], scopes: ['groups roles']"), ""), "");
    }
}
