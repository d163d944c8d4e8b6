//! The main loop of the push thread: reads new messages while this node is the leader, and queues their notifications.

use std::{
    collections::BTreeMap,
    fs,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use chat_log::clock::Clock;
use chat_session::{PushCandidate, PushMessage, Worker};
use chat_state::{
    channels::{ChannelShard, history::Query},
    command::{Message, PushCommand, VapidKey},
    ids::{PersonId, Position, ShardId},
};
use contract::push::Push;
use tokio::{sync::watch, task, time};

use super::{
    checkpoint::{CheckpointHold, Progress},
    client::{ClientSettings, PushClient},
    delivery::{MAX_AGE, PushService},
    payload,
    queue::{Notification, SubscriptionId},
    rule::RecentMessages,
    stats::PushResult,
    vapid,
};
use crate::admin::shared_state::SharedState;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which `push.caFile` is read again, so that a renewed certificate needs no restart.
const CA_RELOAD_INTERVAL: Duration = Duration::from_secs(5);
/// Delay of the pushes to an account that has a connected client. If the user is reading the conversation, the read
/// marker arrives within this time and cancels the push. The web client sends markers every 3 seconds.
const READ_MARKER_DELAY: Duration = Duration::from_secs(5);

/// The push configuration and state that each poll reads from a worker.
struct RoomView {
    config: Push,
    key: Option<Arc<VapidKey>>,
    checkpoint: Vec<Position>,
    /// The latest position of each channel shard.
    positions: Vec<Position>,
}

impl RoomView {
    /// Returns `None` while push notifications are off.
    fn capture(worker: &Worker) -> Option<Self> {
        Some(Self {
            config: worker.push_config()?.clone(),
            key: worker.directory().vapid_key().cloned(),
            checkpoint: worker.directory().push_checkpoint().to_vec(),
            positions: worker.channels().iter().map(ChannelShard::position).collect(),
        })
    }

    /// Returns where a new leader starts. After a restore, the checkpoint can be ahead of a shard.
    fn start_positions(&self) -> Vec<Position> {
        let checkpoint = |index| self.checkpoint.get(index).copied().unwrap_or_default();
        self.positions.iter().enumerate().map(|(index, latest)| (*latest).min(checkpoint(index))).collect()
    }
}

struct Dispatcher {
    shared_state: Arc<SharedState>,
    client: watch::Sender<Option<Arc<PushClient>>>,
    /// When the settings of `client` were last loaded.
    settings_loaded_at: Instant,
    services: BTreeMap<String, Arc<PushService>>,
    recent_messages: RecentMessages,
}

/// Runs the main loop. Returns `None` if a poll finds that the workers have stopped.
pub(super) async fn run(shared_state: Arc<SharedState>) -> Option<()> {
    let mut dispatcher = Dispatcher {
        shared_state: Arc::clone(&shared_state),
        client: watch::Sender::new(None),
        settings_loaded_at: Instant::now(),
        services: BTreeMap::new(),
        recent_messages: RecentMessages::default(),
    };
    let mut configs = shared_state.config.subscribe();
    let mut progress = None;
    loop {
        let view = shared_state.worker_pool.call(|worker, _| RoomView::capture(worker)).await?;
        dispatcher.update_client(view.as_ref());
        if view.is_none() {
            // Do not poll the worker while push notifications are not configured. If only the feature level is too
            // low, polling continues, because a new level is not a configuration change.
            configs.wait_for(|config| config.push.is_some()).await.ok()?;
        }
        match view.filter(|_| shared_state.log.leadership().is_leader) {
            None => progress = None,
            Some(RoomView { key: None, .. }) => {
                dispatcher.propose(PushCommand::SetKey(vapid::generate_key().into())).await?;
            }
            Some(view) => {
                let progress =
                    progress.get_or_insert_with(|| Progress::new(view.start_positions(), Instant::now()));
                dispatcher.catch_up(&view, progress).await?;
            }
        }
        time::sleep(POLL_INTERVAL).await;
    }
}

impl Dispatcher {
    /// Replaces the HTTP client if its settings have changed.
    fn update_client(&mut self, view: Option<&RoomView>) {
        let Some(RoomView { config, key: Some(key), .. }) = view else {
            self.client.send_if_modified(|client| client.take().is_some());
            return;
        };
        let client = self.client.borrow().clone();
        let current = client.as_ref().map(|client| &client.settings);
        let matches_room = current.is_some_and(|current| current.config == *config && current.key == *key);
        if matches_room && self.settings_loaded_at.elapsed() < CA_RELOAD_INTERVAL {
            return;
        }
        self.settings_loaded_at = Instant::now();
        let extra_cas =
            config.ca_file.as_ref().map_or(Ok(Vec::new()), fs::read).map_err(|error| error.to_string());
        let settings = ClientSettings { config: config.clone(), key: Arc::clone(key), extra_cas };
        if current != Some(&settings) {
            self.client.send_replace(Some(Arc::new(PushClient::new(settings))));
        }
    }

    async fn propose(&self, command: PushCommand) -> Option<()> {
        self.shared_state.worker_pool.call(|worker, _| worker.propose_push_command(command)).await
    }

    /// Queues the notifications for all messages up to the positions in `view`.
    async fn catch_up(&mut self, view: &RoomView, progress: &mut Progress) -> Option<()> {
        for (index, (shard, latest)) in (1..).map(ShardId).zip(&view.positions).enumerate() {
            while progress.position(index) < *latest {
                let position = progress.position(index);
                let batch = self
                    .shared_state
                    .worker_pool
                    .call(move |worker, _| worker.read_push_batch(shard, position))
                    .await?;
                self.shared_state
                    .push_stats
                    .skipped_events
                    .fetch_add(batch.skipped_events, Ordering::Relaxed);
                let hold = CheckpointHold::default();
                let mut has_notifications = false;
                for candidate in batch.candidates {
                    has_notifications |= self.dispatch(candidate, &view.config, &hold).await;
                    // Yield to the delivery tasks, which run on the same thread.
                    task::yield_now().await;
                }
                progress.advance(index, batch.position, has_notifications.then_some(&hold), Instant::now());
            }
        }
        match progress.next_checkpoint(&view.checkpoint, Instant::now()) {
            Some(positions) => self.propose(PushCommand::Checkpoint(positions)).await,
            None => Some(()),
        }
    }

    /// Queues the notifications for one message, and returns whether there are any.
    async fn dispatch(&mut self, candidate: PushCandidate, config: &Push, hold: &CheckpointHold) -> bool {
        let PushCandidate { message, parent_query, recipients } = candidate;
        if Duration::from_millis(self.shared_state.clock.now_ms().saturating_sub(message.time_ms)) > MAX_AGE {
            self.shared_state.push_stats.skipped_events.fetch_add(1, Ordering::Relaxed);
            return false;
        }
        let facts = self.recent_messages.analyze(&message, self.author_of(parent_query).await, &recipients);
        let notified: Vec<_> = recipients
            .iter()
            .filter_map(|recipient| Some((recipient, facts.notifies_at(recipient)?)))
            .collect();
        if notified.is_empty() {
            return false;
        }
        let payload = payload::encode(&message, facts.original);
        // Drop the text to save memory in the queues. The payload already contains a truncated copy.
        let content = Arc::new(Message { text: String::new(), ..Message::clone(&message.content) });
        let message = Arc::new(PushMessage { content, ..message });
        for (recipient, unread_at_ms) in notified {
            let notification = Notification {
                message: Arc::clone(&message),
                payload: Arc::clone(&payload),
                unread_at_ms,
                due_at: time::Instant::now()
                    + if recipient.is_connected { READ_MARKER_DELAY } else { Duration::ZERO },
                _hold: hold.clone(),
            };
            for target in &recipient.targets {
                let subscription =
                    SubscriptionId { account: recipient.account, endpoint: target.endpoint.clone() };
                match config.service_of(&target.endpoint) {
                    Ok(name) => self.service(name).enqueue(subscription, notification.clone()),
                    Err(_) => self.shared_state.push_stats.record(PushResult::Blocked),
                }
            }
        }
        true
    }

    /// Returns the author of the message that `query` selects, or `None` if that message cannot be read.
    async fn author_of(&self, query: Option<Query>) -> Option<PersonId> {
        let query = query?;
        let records = match query.execute_in_memory() {
            Some(records) => records,
            None => {
                let segments = Arc::clone(&self.shared_state.segments);
                task::spawn_blocking(move || segments.execute_query(&query)).await.ok()?.ok()?
            }
        };
        records.first()?.event.author()
    }

    fn service(&mut self, name: &str) -> &Arc<PushService> {
        let create = || PushService::new(name, Arc::clone(&self.shared_state), self.client.subscribe());
        self.services.entry(name.to_owned()).or_insert_with(create)
    }
}
