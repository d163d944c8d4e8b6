//! Reads a user's OIDC claims, accepting the different formats that providers use.

use std::collections::BTreeSet;

use chat_session::UserAttribute;
use chat_state::{access::SignInRules, command::Fact};
use contract::sign_in_rules::{EMAIL_VERIFIED_CLAIMS, email_domain};
use serde_json::{Map, Value};

/// The two spellings of the `iss` claim in Google's tokens.
const GOOGLE_ISSUERS: [&str; 2] = ["https://accounts.google.com", "accounts.google.com"];

/// The claims of a verified ID token, merged with any claims from the UserInfo endpoint.
pub(super) struct Claims {
    pub(super) subject: String,
    pub(super) all: Map<String, Value>,
}

impl Claims {
    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        find_claim(&self.all, name)
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str().filter(|text| !text.is_empty())
    }

    /// Returns the values of a claim as strings: one for a scalar, or one per element for an array.
    fn values(&self, name: &str) -> impl Iterator<Item = String> {
        let values = match self.get(name) {
            Some(Value::Array(values)) => &values[..],
            other => other.map(std::slice::from_ref).unwrap_or_default(),
        };
        values.iter().filter_map(|value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
            _ => None,
        })
    }

    /// Returns whether the provider has verified the user's email address, or `None` if no claim says so
    /// either way.
    pub(super) fn is_email_verified(&self) -> Option<bool> {
        let value = EMAIL_VERIFIED_CLAIMS.iter().find_map(|name| self.values(name).next())?;
        Some(value.eq_ignore_ascii_case("true") || value == "1")
    }

    /// Merges in the claims of a UserInfo response (OpenID Connect Core 1.0, section 5.3.2). The ID token's
    /// claims take precedence.
    pub(super) fn add_user_info(&mut self, mut user_info: Map<String, Value>) -> Result<(), String> {
        if user_info.get("sub").and_then(Value::as_str) != Some(&self.subject) {
            return Err("The access token is for somebody else than the ID token".to_owned());
        }
        // A verification claim applies only to the email address from the same source.
        let token_email = self.text("email").map(str::to_owned);
        if token_email.as_deref() != user_info.get("email").and_then(Value::as_str) {
            let without_address = if token_email.is_some() { &mut user_info } else { &mut self.all };
            without_address.retain(|name, _| !EMAIL_VERIFIED_CLAIMS.contains(&name.as_str()));
        }
        user_info.extend(std::mem::take(&mut self.all).into_iter().filter(|(_, value)| !value.is_null()));
        self.all = user_info;
        Ok(())
    }

    /// Returns whether the user has a Google account that belongs to no organisation.
    ///
    /// Such an account can have a verified address in any domain, and keeps it after its owner has lost that mailbox.
    fn is_private_google_account(&self) -> bool {
        self.text("iss").is_some_and(|issuer| GOOGLE_ISSUERS.contains(&issuer)) && self.text("hd").is_none()
    }

    /// Hashes the user's claims into [`Fact`]s, which the sign-in rules are matched against.
    ///
    /// Facts that no rule refers to are omitted. The exception is the email address, which is always included so that a
    /// new email rule does not force users to sign in again.
    pub(super) fn facts(&self, rules: &SignInRules) -> BTreeSet<Fact> {
        let (mut facts, mut others) = (BTreeSet::new(), Vec::new());
        if let Some((email, domain)) =
            self.text("email").and_then(|email| Some((email, email_domain(email)?)))
        {
            facts.insert(UserAttribute::Email(email).to_fact());
            facts.extend(
                (self.is_email_verified() == Some(true)).then(|| UserAttribute::VerifiedEmail.to_fact()),
            );
            if !self.is_private_google_account() {
                facts.insert(UserAttribute::Domain(domain).to_fact());
                let wildcard_domains = domain.match_indices('.').map(|(at, _)| format!("*{}", &domain[at..]));
                others.extend(wildcard_domains.map(|pattern| UserAttribute::Domain(&pattern).to_fact()));
            }
        }
        for name in &rules.claim_names {
            others.extend(
                self.values(name).map(|value| UserAttribute::Claim { name, value: &value }.to_fact()),
            );
        }
        facts.extend(others.into_iter().filter(|fact| rules.refers_to(fact)));
        facts
    }
}

/// Looks up a claim by its exact name, and otherwise as a dot-separated path into nested objects.
///
/// A path segment may itself contain dots, as in `https://example.org/roles` and
/// `resource_access.chat.example.org.roles`.
fn find_claim<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    let nested = |(at, _): (usize, &str)| find_claim(claims.get(&name[..at])?.as_object()?, &name[at + 1..]);
    claims.get(name).filter(|value| !value.is_null()).or_else(|| name.match_indices('.').find_map(nested))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn claims(all: &Value) -> Claims {
        Claims { subject: "1".into(), all: all.as_object().unwrap().clone() }
    }

    fn matches_rule(rule: &str, claims: &Claims) -> bool {
        let text =
            format!("accounts: {{oidc: {{issuer: 'https://a.example', clientId: c, allow: [{rule}]}}}}");
        let rules = chat_session::compile_sign_in_rules(&serde_yaml::from_str(&text).unwrap());
        rules.admits(&claims.facts(&rules))
    }

    #[test]
    fn a_domain_rule_does_not_match_a_private_google_account() {
        let mut token =
            json!({"iss": "https://accounts.google.com", "email": "ann@kiosk.org", "email_verified": true});
        assert!(!matches_rule("{domains: [kiosk.org]}", &claims(&token)));
        assert!(matches_rule("{emails: [ann@kiosk.org]}", &claims(&token)));
        token["hd"] = "kiosk.org".into();
        assert!(matches_rule("{domains: [kiosk.org]}", &claims(&token)));
    }

    #[test]
    fn a_domain_rule_matches_only_verified_addresses_in_that_domain() {
        let (exact, below) = ("{domains: ['@Kiosk.org ']}", "{domains: ['*.kiosk.org']}");
        for (rule, email, expected) in [
            (exact, "ann@kiosk.org", true),
            (exact, "Ann@KIOSK.org", true),
            (exact, "ann@mail.kiosk.org", false),
            (exact, "ann@evilkiosk.org", false),
            (exact, "ann@kiosk.org.evil.example", false),
            (exact, "ann@kiosk.org@evil.example", false),
            (exact, "ann@evil.example@kiosk.org", false),
            (exact, "ann@\u{212a}iosk.org", false),
            (exact, "kiosk.org", false),
            (below, "ann@a.b.kiosk.org", true),
            (below, "ann@kiosk.org", false),
            (below, "ann@*.kiosk.org", false),
            (below, "ann@a.evilkiosk.org", false),
            ("{emails: [Ann@kiosk.org]}", "ann@Kiosk.org", true),
            ("{emails: [ann@kiosk.org]}", "ann+x@kiosk.org", false),
        ] {
            let person = claims(&json!({"email": email, "email_verified": true}));
            assert_eq!(matches_rule(rule, &person), expected, "{rule} {email}");
        }
        for (mut said, expected) in [
            (json!({"email_verified": "true"}), true),
            (json!({"xms_edov": true}), true),
            (json!({"email_verified": false, "xms_edov": true}), false),
            (json!({"email_verified": "false"}), false),
            (json!({}), false),
        ] {
            said["email"] = json!("ann@kiosk.org");
            assert_eq!(matches_rule(exact, &claims(&said)), expected, "{said}");
            assert!(matches_rule("{domains: [kiosk.org], requireVerifiedEmail: false}", &claims(&said)));
        }
    }

    #[test]
    fn claim_rules_match_provider_specific_formats() {
        let person = claims(&json!({
            "hd": "example.org",
            "tid": "9188040d-6c67-4c5b-b112-36a304b66dad",
            "acct": 0,
            "staff": true,
            "role": "chat admin",
            "groups": ["Staff", "/it/ops"],
            "realm_access": {"roles": ["admin"]},
            "resource_access": {"chat.example.org": {"roles": ["mod"]}},
            "https://example.org/roles": ["editor"],
        }));
        for (conditions, expected) in [
            ("hd: [Example.org]", true),
            ("tid: [9188040D-6C67-4C5B-B112-36A304B66DAD], acct: ['0']", true),
            ("hd: [example.org], acct: ['1']", false),
            ("staff: ['True']", true),
            ("role: [chat admin]", true),
            ("role: [admin]", false),
            ("groups: [guests, /it/ops]", true),
            ("groups: [staff]", false),
            ("realm_access.roles: [admin]", true),
            ("roles: [admin]", false),
            ("realm_access: [roles]", false),
            ("resource_access.chat.example.org.roles: [mod]", true),
            ("'https://example.org/roles': [editor]", true),
        ] {
            assert_eq!(
                matches_rule(&format!("{{claims: {{{conditions}}}}}"), &person),
                expected,
                "{conditions}"
            );
        }
    }

    #[test]
    fn verification_applies_only_to_the_address_from_the_same_source() {
        let (ours, theirs) = ("ann@example.org", "ann@other.example");
        for (token, user_info, expected) in [
            (json!({}), json!({"sub": "1", "email": ours, "email_verified": true}), true),
            (json!({"email": ours}), json!({"sub": "1", "email": ours, "email_verified": true}), true),
            (json!({"email": ours}), json!({"sub": "1", "email": theirs, "email_verified": true}), false),
            (json!({"email_verified": true}), json!({"sub": "1", "email": ours}), false),
        ] {
            let mut person = claims(&token);
            person.add_user_info(claims(&user_info).all).unwrap();
            assert_eq!(matches_rule("{domains: [example.org]}", &person), expected, "{token} {user_info}");
        }
    }
}
