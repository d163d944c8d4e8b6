//! SASL OAUTHBEARER (RFC 7628): people whom an identity provider knows sign in with its tokens.

use chat_protocol::casemap;
use chat_state::command::{Proof, SignedIn};

use crate::{
    connection::credential_check::{Purpose, Step, Via},
    service::Service,
    types::{ConnectionId, Now},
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

impl Worker {
    /// Has the token in a client's message verified. Without one, the client learns where to get it.
    pub(crate) fn verify_token(&mut self, id: ConnectionId, message: &str) {
        let Some(token) = token_in(message).map(str::to_owned) else {
            return self.reject_token(id, "A token of the identity provider is needed");
        };
        let number = self.begin_check(id, "", Purpose::SignIn(Via::Sasl));
        self.outbox.token_jobs.push(TokenJob { connection: id, number, token });
    }

    /// A token was verified.
    pub fn token_verified(&mut self, verified: VerifiedToken, now: Now) {
        self.now = now;
        let VerifiedToken { connection: id, number, result } = verified;
        let Some(check) = self.take_check(id, number) else { return };
        match result.and_then(|person| self.account_of_person(id, person)) {
            Ok(signed_in) => self.signed_in(id, signed_in, Via::Sasl),
            Err(text) => self.reject_token(id, &text),
        }
        self.finish_check(id, &check);
    }

    fn account_of_person(&self, id: ConnectionId, person: Person) -> Result<SignedIn, String> {
        let Person { identity, account: name } = person;
        let directory = &self.replicas.directory;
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
            let user = self.connections.get(id).identity().map(|identity| identity.user);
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
    fn reject_token(&mut self, id: ConnectionId, text: &str) {
        let configuration = self.config.identity_provider.clone().unwrap_or_default();
        let error = format!(
            r#"{{"status":"invalid_token","scope":"openid profile","openid-configuration":"{configuration}"}}"#
        );
        self.challenge(id, Step::TokenRejected(text.to_owned()), &error);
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
