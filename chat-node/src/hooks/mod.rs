//! Incoming webhooks, which post messages in Slack's format to a channel.
//!
//! `route.rs` handles a request in these steps:
//!
//! 1. `tokens.rs` finds the hook that the token belongs to.
//! 2. `payload/` decodes the body.
//! 3. `message/mod.rs` converts the payload to text, with `blocks.rs` for Block Kit and `markup.rs` for inline
//!    formatting. `addressees.rs` collects whom the sender addressed.
//! 4. A worker appends the text to the log. The state machine enforces the rate limit and the idempotency
//!    keys, so both apply across nodes.
//!
//! `outcome.rs` defines the responses. The path of a request contains the token, so it must never be logged.

mod addressees;
mod blocks;
mod markup;
pub(crate) mod message;
mod outcome;
pub(crate) mod payload;
pub(crate) mod route;
mod tokens;

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use contract::hooks::{Hook, HookProblem};
use tokio::{sync::Semaphore, time};

use self::{outcome::Outcome, tokens::TokenTable};
use crate::admin::shared_state::SharedState;

/// Interval between reads of the token files.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum total size of the large request bodies that the node is receiving or converting.
const MAX_BUFFERED_BODY_BYTES: usize = 8 * payload::MAX_BODY_BYTES;
/// Maximum number of messages that wait for a worker or for their commit.
const MAX_PENDING_POSTS: usize = 512;
/// Value of the metric label `hook` for requests with an unknown token.
const UNKNOWN_HOOK: &str = "";

/// Numbers of requests, by hook name and then by result.
type RequestCounts = BTreeMap<String, BTreeMap<&'static str, u64>>;

/// The node's hooks, with their request counters and resource limits.
pub(crate) struct Hooks {
    /// Whether the node is about to exit, and rejects further posts.
    is_stopped: AtomicBool,
    state: Mutex<HooksState>,
    /// Has one permit for each byte of [`MAX_BUFFERED_BODY_BYTES`].
    body_bytes: Semaphore,
    /// Held while a large body is converted, which limits conversions to one core and one parsed payload.
    conversion_lock: Arc<tokio::sync::Mutex<()>>,
    /// Has [`MAX_PENDING_POSTS`] permits.
    post_slots: Arc<Semaphore>,
}

#[derive(Default)]
struct HooksState {
    tokens: TokenTable,
    request_counts: RequestCounts,
}

impl Hooks {
    pub(crate) fn stop_accepting_posts(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
    }

    pub(crate) fn load(declared: &[Hook]) -> Self {
        let hooks = Self {
            state: Mutex::default(),
            body_bytes: Semaphore::new(MAX_BUFFERED_BODY_BYTES),
            conversion_lock: Arc::default(),
            is_stopped: AtomicBool::new(false),
            post_slots: Arc::new(Semaphore::new(MAX_PENDING_POSTS)),
        };
        hooks.reload(declared);
        hooks
    }

    /// Replaces the hooks with `declared`, and reads their token files.
    pub(crate) fn reload(&self, declared: &[Hook]) {
        self.replace_tokens(declared, TokenTable::read(declared));
    }

    fn replace_tokens(&self, declared: &[Hook], tokens: TokenTable) {
        let mut state = self.lock();
        if state.tokens == tokens {
            return;
        }
        for HookProblem { hook, problem } in &tokens.problems {
            tracing::warn!(hook, problem, "a hook has no usable token");
        }
        tracing::info!(usable = declared.len() - tokens.problems.len(), "loaded the hooks");
        state.tokens = tokens;

        // Counters start at zero, because Prometheus does not count the first value of a series as an increase.
        let counts = &mut state.request_counts;
        counts.retain(|name, _| name == UNKNOWN_HOOK || declared.iter().any(|hook| hook.name == *name));
        counts.entry(UNKNOWN_HOOK.to_owned()).or_insert([(Outcome::InvalidToken.metric_label(), 0)].into());
        for hook in declared {
            counts
                .entry(hook.name.clone())
                .or_insert(Outcome::labels_of_known_hooks().map(|label| (label, 0)).into());
        }
    }

    pub(crate) fn problems(&self) -> Vec<HookProblem> {
        self.lock().tokens.problems.clone()
    }

    pub(crate) fn request_counts(&self) -> RequestCounts {
        self.lock().request_counts.clone()
    }

    fn find_by_token(&self, token: &str) -> Option<Hook> {
        self.lock().tokens.find(token).cloned()
    }

    fn count_request(&self, hook: Option<&Hook>, outcome: &Outcome) {
        let name = hook.map_or(UNKNOWN_HOOK, |hook| &hook.name);
        let mut state = self.lock();
        let counts = state.request_counts.entry(name.to_owned()).or_default();
        *counts.entry(outcome.metric_label()).or_default() += 1;
    }

    fn lock(&self) -> MutexGuard<'_, HooksState> {
        // The tokens are only replaced as a whole, so they are consistent even after a panic.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reloads the token files whenever they change. Never returns.
pub(crate) async fn watch_token_files(shared_state: Arc<SharedState>) {
    let mut previous = TokenTable::default();
    loop {
        time::sleep(POLL_INTERVAL).await;
        let config = Arc::clone(&shared_state.config.borrow());
        let tokens = TokenTable::read(&config.hooks);
        // Two consecutive polls must agree, so that a partially written file does not revoke a token.
        if tokens == previous {
            shared_state.hooks.replace_tokens(&config.hooks, tokens);
        } else {
            previous = tokens;
        }
    }
}
