//! Handles `POST /hooks/TOKEN` on the web ports.

use std::{
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use chat_session::HookResult;
use contract::hooks::{Hook, PATH_PREFIX};
use http_body_util::BodyExt;
use hyper::{
    HeaderMap, Method, Request, Response,
    body::{Body as HttpBody, Bytes, Incoming},
    header::CONTENT_TYPE,
};
use tokio::{
    sync::{Semaphore, SemaphorePermit, oneshot},
    task,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::{
    Hooks,
    message::{self, RenderedMessage},
    outcome::Outcome,
    payload::{self, MAX_BODY_BYTES, charset},
};
use crate::{
    admin::shared_state::SharedState,
    audit,
    listeners::http::{self, Body},
    worker::hook_posts::HookRequest,
};

/// Timeout for receiving a request's body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for committing a message. It leaves Alertmanager, which may give up after ten seconds, time to retry.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before retrying a message that was rejected because the log is unreachable.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum time for which the body of a rejected request is read and discarded.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_IDEMPOTENCY_KEY_BYTES: usize = 255;
/// Maximum size of a body that is exempt from the node's limits on buffering and conversion, so that a sender of
/// large bodies cannot hold up ordinary alerts. Each HTTP connection may buffer this much anyway.
const MAX_SMALL_BODY_BYTES: usize = 16 * 1024;

pub(crate) async fn handle_request(
    request: Request<Incoming>,
    client: IpAddr,
    shared_state: &SharedState,
) -> Response<Body> {
    if request.method() != Method::POST {
        return http::method_not_allowed("POST");
    }
    let (head, mut body) = request.into_parts();
    let hooks = &shared_state.hooks;
    let hook = head.uri.path().strip_prefix(PATH_PREFIX).and_then(|token| hooks.find_by_token(token));
    let (Ok(outcome) | Err(outcome)) = match &hook {
        Some(hook) => post(hook, &head.headers, &mut body, shared_state).await,
        None => {
            audit::record_failed_sign_in(client, "webhook", "invalid-token");
            Err(Outcome::InvalidToken)
        }
    };
    hooks.count_request(hook.as_ref(), &outcome);
    http::discard_body(body, DISCARD_TIMEOUT);
    outcome.response()
}

/// Posts the request's message, and waits until it is committed.
async fn post(
    hook: &Hook,
    headers: &HeaderMap,
    body: &mut Incoming,
    shared_state: &SharedState,
) -> Result<Outcome, Outcome> {
    let hooks = &shared_state.hooks;
    let idempotency_key = parse_idempotency_key(headers)?;
    let message = read_message(body, declared_charset(headers), hooks).await?;
    let text = Arc::new(message.text);
    let addressees = message.addressees.map(Arc::new);
    if hooks.is_stopped.load(Ordering::SeqCst) {
        return Err(Outcome::Unavailable("this node is shutting down".to_owned()));
    }
    let deadline = Instant::now() + COMMIT_TIMEOUT;
    let result = loop {
        let slot = Arc::clone(&hooks.post_slots).try_acquire_owned().map_err(|_| too_many_requests())?;
        let (reply, result) = oneshot::channel();
        shared_state.worker_pool.post_hook_message(HookRequest {
            hook: hook.clone(),
            text: Arc::clone(&text),
            addressees: addressees.clone(),
            idempotency_key: idempotency_key.clone(),
            reply,
            slot,
        });
        let was_unreachable = shared_state.is_log_unreachable();
        let Ok(Ok(result)) = timeout_at(deadline, result).await else {
            return Err(Outcome::Unavailable(
                "the message was not committed in time, but may still appear".to_owned(),
            ));
        };
        // Many senders never retry, so wait for an election or for the failover of the store.
        let may_succeed_soon = matches!(result, HookResult::Unavailable(_))
            && (was_unreachable || shared_state.is_log_unreachable());
        if !may_succeed_soon || Instant::now() + 2 * RETRY_DELAY > deadline {
            break result;
        }
        let _slot = hooks.post_slots.try_acquire().map_err(|_| too_many_requests())?;
        sleep(RETRY_DELAY).await;
    };
    match result {
        HookResult::Posted => Ok(Outcome::Posted),
        HookResult::Duplicate => Ok(Outcome::Duplicate),
        HookResult::KeyReused => Err(Outcome::KeyReused),
        HookResult::RateLimited { retry_after_ms } => Err(Outcome::RateLimited { retry_after_ms }),
        // The node's configuration declares the channel, so it exists once the room applies these settings.
        HookResult::ChannelNotFound => Err(Outcome::Unavailable(format!(
            "the room has not yet applied the settings that declare {}",
            hook.channel
        ))),
        HookResult::Unavailable(reason) => Err(Outcome::Unavailable(reason)),
    }
}

fn too_many_requests() -> Outcome {
    Outcome::Unavailable("this node is handling too many requests to hooks".to_owned())
}

fn parse_idempotency_key(headers: &HeaderMap) -> Result<Option<String>, Outcome> {
    let Some(value) = headers.get("idempotency-key") else { return Ok(None) };
    // The IETF draft puts the key in quotes, but most senders do not.
    match str::from_utf8(value.as_bytes()).map(|key| key.trim_matches('"')) {
        Ok(key) if (1..=MAX_IDEMPOTENCY_KEY_BYTES).contains(&key.len()) => Ok(Some(key.to_owned())),
        _ => Err(Outcome::InvalidPayload(format!(
            "the header Idempotency-Key must be 1 to {MAX_IDEMPOTENCY_KEY_BYTES} bytes of UTF-8"
        ))),
    }
}

fn declared_charset(headers: &HeaderMap) -> Option<String> {
    charset::declared_by(&headers.get(CONTENT_TYPE)?.to_str().ok()?.parse().ok()?)
}

/// Reads the body and converts it to a message.
async fn read_message(
    body: &mut Incoming,
    charset: Option<String>,
    hooks: &Hooks,
) -> Result<RenderedMessage, Outcome> {
    let (bytes, _reserved) =
        timeout(BODY_TIMEOUT, read_body(body, &hooks.body_bytes)).await.map_err(|_| {
            Outcome::Unavailable(format!(
                "the request's body did not arrive within {} s",
                BODY_TIMEOUT.as_secs()
            ))
        })??;
    if bytes.len() <= MAX_SMALL_BODY_BYTES {
        return convert_body(&bytes, charset.as_deref());
    }
    // Converting a large body here would block the thread that accepts all of the node's connections.
    let guard = Arc::clone(&hooks.conversion_lock).lock_owned().await;
    let conversion = task::spawn_blocking(move || {
        // The conversion continues if the sender disconnects, so the task must hold the lock.
        let _guard = guard;
        convert_body(&bytes, charset.as_deref())
    });
    conversion.await.map_err(|_| Outcome::Unavailable("the message could not be converted".to_owned()))?
}

/// Reads the body. Unless the body is small, acquires a permit of `budget` for each byte.
async fn read_body(
    mut body: impl HttpBody<Data = Bytes> + Unpin,
    budget: &Semaphore,
) -> Result<(Vec<u8>, SemaphorePermit<'_>), Outcome> {
    let too_large = || Outcome::TooLarge(format!("the body must be at most {MAX_BODY_BYTES} bytes"));
    if body.size_hint().lower() > MAX_BODY_BYTES as u64 {
        return Err(too_large());
    }
    let reserve = |bytes: usize| budget.try_acquire_many(bytes as u32).map_err(|_| too_many_requests());
    let mut reserved = reserve(0)?;
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| Outcome::InvalidPayload("the body is incomplete".to_owned()))?;
        let Some(data) = frame.data_ref() else { continue };
        let size = bytes.len() + data.len();
        if size > MAX_BODY_BYTES {
            return Err(too_large());
        }
        if size > MAX_SMALL_BODY_BYTES {
            reserved.merge(reserve(size - reserved.num_permits())?);
        }
        bytes.extend_from_slice(data);
    }
    Ok((bytes, reserved))
}

fn convert_body(body: &[u8], charset: Option<&str>) -> Result<RenderedMessage, Outcome> {
    message::render(&payload::parse(body, charset)?).ok_or_else(|| {
        Outcome::InvalidPayload(
            r#"the message has no text; send "text", "attachments" or "blocks" in Slack's format"#.to_owned(),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_small_bodies_are_accepted_while_the_buffer_is_full() {
        let budget = Semaphore::new(MAX_BODY_BYTES);
        let read = |size| read_body(http::full_body(vec![b' '; size]), &budget);
        let largest = read(MAX_BODY_BYTES).await.expect("accepted");
        assert!(read(MAX_SMALL_BODY_BYTES).await.is_ok());
        assert!(matches!(read(MAX_SMALL_BODY_BYTES + 1).await, Err(Outcome::Unavailable(_))));
        drop(largest);
        assert!(read(MAX_BODY_BYTES).await.is_ok());
    }
}
