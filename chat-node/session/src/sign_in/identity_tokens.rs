//! SASL OAUTHBEARER (RFC 7628): people whom an identity provider knows sign in with its tokens.

use chat_protocol::casemap;
use chat_state::command::{Proof, SignedIn};

use crate::{
    connection::{
        credential_check::{Purpose, Step, Via},
        pending::Asker,
    },
    request::Request,
    service::Service,
    types::Now,
    worker::{
        Worker,
        token_job::{Person, TokenJob, VerifiedToken},
    },
};

/// The token in a client's message: `n,,` and pairs of names and values, each after a byte 1. Who it is
/// for is in the token itself.
fn token_in(message: &str) -> Option<&str> {
    let (_, pairs) = message.split_once('\x01')?;
    let value = pairs.split('\x01').find_map(|pair| pair.strip_prefix("auth="))?;
    let (scheme, token) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim()).filter(|token| !token.is_empty())
}

impl<Who> Request<'_, Who> {
    /// Has the token in a client's message verified. Without one, the client learns where to get it.
    pub(crate) fn verify_token(&mut self, message: &str) {
        let Some(token) = token_in(message).map(str::to_owned) else {
            return self.reject_token("A token of the identity provider is needed");
        };
        let number = self.begin_check("", Purpose::SignIn(Via::Sasl));
        self.worker.outbox.token_jobs.push(TokenJob { connection: self.id, number, token });
    }

    fn account_of_person(&self, person: Person) -> Result<SignedIn, String> {
        let Person { identity, account: name } = person;
        let directory = self.worker.replicas.directory();
        let known = directory.account_of_identity(&identity).map(|account| account.name.to_string());
        let account = known.as_ref().unwrap_or(&name);
        if Service::named(account).is_some() {
            return Err(format!("{account} cannot be the name of an account"));
        }
        if known.is_none()
            && let Some(present) = directory.account(account)
        {
            if present.can_have_rights() {
                return Err(format!("The account {account} belongs to somebody else: ask an administrator"));
            }
            let user = self.connection().identity().map(|identity| identity.user);
            let own = user.and_then(|user| directory.account_of(user));
            if !own.is_some_and(|own| casemap::same(&own.name, account)) {
                return Err(format!(
                    "The account {account} exists already. If it is yours, sign in with its password, and then with the identity provider"
                ));
            }
        }
        Ok(SignedIn { account: account.clone(), proof: Proof::Identity(identity) })
    }

    /// Tells the client why, in the form that programs understand. It has to answer before it learns
    /// that it is not signed in.
    fn reject_token(&mut self, text: &str) {
        let configuration = self.worker.config.identity_provider.clone().unwrap_or_default();
        let error = format!(
            r#"{{"status":"invalid_token","scope":"openid profile","openid-configuration":"{configuration}"}}"#
        );
        self.challenge(Step::TokenRejected(text.to_owned()), &error);
    }
}

impl Worker {
    /// A token was verified.
    pub fn token_verified(&mut self, verified: VerifiedToken, now: Now) {
        self.now = now;
        let VerifiedToken { connection: id, number, result } = verified;
        let Some(check) = self.take_check(id, number) else { return };
        let mut request = self.answer(Asker { id, label: check.label });
        match result.and_then(|person| request.account_of_person(person)) {
            Ok(signed_in) => request.signed_in(signed_in, Via::Sasl),
            Err(text) => request.reject_token(&text),
        }
        self.finish_check(id, &check);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_found_in_messages() {
        for message in [
            "n,a=ann@example.org,\x01host=chat.example.org\x01port=6697\x01auth=Bearer abc\x01\x01",
            "n,,\x01auth=bearer abc\x01\x01",
            "y,,\x01auth=Bearer  abc\x01\x01",
        ] {
            assert_eq!(token_in(message), Some("abc"), "{message:?}");
        }
        for message in ["n,,\x01\x01", "n,,\x01auth=\x01\x01", "n,,\x01auth=Basic abc\x01\x01", "", "abc"] {
            assert_eq!(token_in(message), None, "{message:?}");
        }
    }
}
