//! Passes the messages of incoming webhooks to the session layer, and returns the results to the HTTP handlers.

use std::{collections::HashMap, sync::Arc};

use chat_session::{HookAddressees, HookPost, HookRate, HookResult, Now, Worker};
use contract::hooks::Hook;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// A hook's message that a worker should post.
#[derive(Debug)]
pub(crate) struct HookRequest {
    pub(crate) hook: Hook,
    /// Shared with the HTTP handler, which may have to retry.
    pub(crate) text: Arc<String>,
    pub(crate) addressees: Option<Arc<HookAddressees>>,
    pub(crate) idempotency_key: Option<String>,
    pub(crate) reply: oneshot::Sender<HookResult>,
    /// Bounds the number of requests that are queued for the worker or waiting for their result.
    pub(crate) slot: OwnedSemaphorePermit,
}

impl HookRequest {
    pub(super) fn reject(self, reason: &str) {
        // The sender may have disconnected.
        let _ = self.reply.send(HookResult::Unavailable(reason.to_owned()));
    }
}

struct PendingPost {
    reply: oneshot::Sender<HookResult>,
    _slot: OwnedSemaphorePermit,
}

/// The messages of hooks that are waiting for their result, by request number.
#[derive(Default)]
pub(super) struct HookPosts {
    pending: HashMap<u64, PendingPost>,
    next_request: u64,
}

impl HookPosts {
    pub(super) fn post(&mut self, core: &mut Worker, request: HookRequest, now: Now) {
        let HookRequest { hook, text, addressees, idempotency_key, reply, slot } = request;
        let request = self.next_request;
        self.next_request += 1;
        self.pending.insert(request, PendingPost { reply, _slot: slot });
        let rate = HookRate { per_minute: hook.messages_per_minute, burst: hook.burst };
        let post = HookPost {
            request,
            hook: hook.name.into(),
            channel: hook.channel,
            text,
            addressees,
            idempotency_key,
            rate,
        };
        core.post_hook_message(now, post);
    }

    pub(super) fn send_results(&mut self, core: &mut Worker) {
        for (request, result) in core.take_hook_results() {
            if let Some(pending) = self.pending.remove(&request) {
                // The request may have timed out.
                let _ = pending.reply.send(result);
            }
        }
    }

    /// Frees the slots of requests that have timed out, or whose sender has disconnected.
    pub(super) fn remove_abandoned(&mut self) {
        self.pending.retain(|_, pending| !pending.reply.is_closed());
    }
}
