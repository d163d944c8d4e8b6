//! The identity provider (OpenID Connect) with whose tokens people sign in. Requests to it block, so a thread
//! of its own verifies the tokens.
//!
//! - `provider.rs`: its keys and addresses. `client.rs`: HTTP requests to it.
//! - `token.rs` and `signatures.rs` verify tokens; `sign_in.rs` gets one for the web client.

use std::{
    io,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

use chat_protocol::name;
use chat_session::{Person, TokenJob};
use contract::config;

use self::provider::Provider;
use crate::worker::{password_hasher::ReplyTo, pool::WorkerCommand};

mod client;
#[cfg(debug_assertions)]
pub(crate) mod fuzz_target;
mod provider;
pub(crate) mod sign_in;
mod signatures;
mod token;

/// The provider's keys are fetched again after this time, since it may have revoked some.
const MAX_AGE: Duration = Duration::from_secs(3600);
/// Minimum time between requests for keys: anybody can send a token with an unknown one.
const MIN_INTERVAL: Duration = Duration::from_secs(10);

const NO_ANSWER: &str = "The identity provider does not answer at the moment, please try again in a minute";

/// Clones are handles to the same thread, which ends with the last of them.
#[derive(Clone)]
pub(crate) struct TokenVerifier(Option<mpsc::Sender<(TokenJob, ReplyTo)>>);

impl TokenVerifier {
    /// Starts the thread, if people sign in with tokens.
    pub(crate) fn start(provider: Option<Arc<IdentityProvider>>) -> io::Result<Self> {
        let Some(provider) = provider else { return Ok(Self(None)) };
        let (sender, jobs) = mpsc::channel::<(TokenJob, ReplyTo)>();
        thread::Builder::new().name("identity-provider".into()).spawn(move || {
            // Reports a mistake in the configuration before anybody signs in.
            let _ = provider.known(None);
            for (job, reply_to) in jobs {
                let person = provider.person(job.token());
                // A worker that has ended needs no result.
                let _ = reply_to.commands.send(WorkerCommand::TokenVerified(job.finish(person)));
                reply_to.worker_waker.notify();
            }
        })?;
        Ok(Self(Some(sender)))
    }

    pub(crate) fn verify(&self, job: TokenJob, reply_to: &ReplyTo) {
        if let Some(sender) = &self.0 {
            // The thread only ends after the last handle.
            let _ = sender.send((job, reply_to.clone()));
        }
    }
}

pub(crate) struct IdentityProvider {
    config: config::IdentityProvider,
    nick_length: AtomicUsize,
    fetched: Mutex<Fetched>,
}

/// The provider as it was last fetched.
#[derive(Default)]
struct Fetched {
    provider: Option<Arc<Provider>>,
    /// When the provider was last asked.
    tried_at: Option<Instant>,
}

impl IdentityProvider {
    pub(crate) fn new(config: &config::NodeConfig) -> Option<Arc<Self>> {
        signatures::install();
        let provider = config.accounts.oidc.clone()?;
        let nick_length = usize::from(config.chat.limits.nick_length).into();
        Some(Arc::new(Self { config: provider, nick_length, fetched: Mutex::default() }))
    }

    pub(crate) fn set_nick_length(&self, nick_length: usize) {
        self.nick_length.store(nick_length, Ordering::Relaxed);
    }

    /// The person for whom the provider has issued the token. An error is for the person who sent it.
    fn person(&self, token: &str) -> Result<Person, String> {
        let key_id = token::key_id(token)?;
        let provider = self.known(key_id.as_deref()).ok_or(NO_ANSWER)?;
        let claims = token::verify(token, &provider.keys, &self.config)?;
        let claim = &self.config.username_claim;
        let username =
            claims.text(claim).ok_or_else(|| format!("The token does not have the claim {claim}"))?;
        let account = account_name(username, self.nick_length.load(Ordering::Relaxed))
            .ok_or_else(|| format!("{username} cannot be the name of an account"))?;
        Ok(Person { identity: claims.identity(&self.config.issuer), account })
    }

    /// The provider with the key of this id, if it has that. Asks it again if the key is unknown, or
    /// what is known is old.
    fn known(&self, key_id: Option<&str>) -> Option<Arc<Provider>> {
        let mut fetched = self.fetched.lock().unwrap_or_else(PoisonError::into_inner);
        let age = fetched.tried_at.map(|at| at.elapsed());
        let is_current = fetched.provider.as_ref().is_some_and(|provider| {
            age.is_some_and(|age| age < MAX_AGE) && key_id.is_none_or(|id| provider.keys.find(id).is_some())
        });
        if !is_current && age.is_none_or(|age| age >= MIN_INTERVAL) {
            fetched.tried_at = Some(Instant::now());
            match Provider::fetch(&self.config) {
                Ok(provider) => {
                    tracing::info!(
                        issuer = self.config.issuer,
                        keys = provider.keys.keys.len(),
                        "read the keys of the identity provider"
                    );
                    fetched.provider = Some(Arc::new(provider));
                }
                Err(error) => {
                    tracing::warn!(
                        issuer = self.config.issuer,
                        error,
                        "cannot read the keys of the identity provider"
                    );
                }
            }
        }
        fetched.provider.clone()
    }
}

/// The nick for somebody whom the provider calls `username`: `ann-smith` for `ann.smith@example.org`.
fn account_name(username: &str, nick_length: usize) -> Option<String> {
    let local = username.split('@').next().unwrap_or_default();
    let mut nick: String =
        local.chars().map(|char| if name::is_nick(&format!("a{char}"), 2) { char } else { '-' }).collect();
    if nick.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
        nick.insert(0, '_');
    }
    nick.truncate(nick_length);
    local.contains(|char: char| char.is_ascii_alphanumeric()).then_some(nick)
}

#[cfg(test)]
mod tests {
    use super::account_name;

    #[test]
    fn everybody_gets_a_valid_nick() {
        for (username, nick) in [
            ("ann", "ann"),
            ("Ann.Smith@example.org", "Ann-Smith"),
            ("ann smith", "ann-smith"),
            ("4711", "_4711"),
            ("jürgen", "j-rgen"),
            ("a-very-long-name-that-goes-on", "a-very-long-name-tha"),
        ] {
            assert_eq!(account_name(username, 20).as_deref(), Some(nick), "{username}");
        }
        for username in ["", "@example.org", "…"] {
            assert_eq!(account_name(username, 20), None, "{username}");
        }
    }
}
