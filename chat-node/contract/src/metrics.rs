//! Names of the node's Prometheus metrics. No label ever contains a user's name.

/// Info metric with the labels `version` and `profile` (`release` or `debug`).
pub const BUILD_INFO: &str = "chat_build";
/// Gauge of open client connections, labeled by `kind` (`tcp` or `websocket`).
pub const CONNECTIONS: &str = "chat_connections";
/// Counter of connections that the server rejected or closed, labeled by `reason`.
pub const CONNECTIONS_CLOSED: &str = "chat_connections_closed";
/// Counter of messages that were acknowledged to their senders.
pub const MESSAGES: &str = "chat_messages";
/// Counter of messages sent to recipients, counted once per receiving connection.
pub const DELIVERIES: &str = "chat_deliveries";
/// Counter of message deliveries that were delayed until the node's next poll, because the node was not
/// notified of the message.
pub const LATE_DELIVERIES: &str = "chat_late_deliveries";
/// Counter of session resumptions in which the client had received events that are no longer in the log, for
/// example after a store failover with data loss.
pub const RESUMES_AFTER_LOSS: &str = "chat_resumes_after_loss";
/// Gauge of new connections that are queued for registration.
pub const QUEUED_REGISTRATIONS: &str = "chat_newcomers";
/// Counter of clients that disconnected before their session was opened.
pub const EARLY_DISCONNECTS: &str = "chat_left_early";
/// Counter of events that were read to catch up clients that resumed a session.
pub const RESUME_EVENTS_READ: &str = "chat_resume_events_read";
/// Histogram of the duration of one iteration of a worker's event loop, in seconds.
pub const LOOP_ITERATION_SECONDS: &str = "chat_turn_seconds";
/// Histogram of the time from reading a client's line to receiving its committed log entry, in seconds.
pub const ACKNOWLEDGE_SECONDS: &str = "chat_acknowledge_seconds";
/// Histogram of the fsync latency of the write-ahead log, in seconds.
pub const FLUSH_SECONDS: &str = "chat_log_flush_seconds";
/// Gauge of the position (sequence number) of each shard's latest event, labeled by `shard`.
pub const SHARD_POSITION: &str = "chat_shard_position";
/// Gauge of the write-ahead log's size on disk, in bytes.
pub const LOG_BYTES: &str = "chat_log_bytes";
/// Gauge of the size of the room's message history in bytes, as counted against the size limit.
pub const HISTORY_BYTES: &str = "chat_history_bytes";
/// Gauge of the size limit of the room's message history, in bytes.
pub const HISTORY_MAX_BYTES: &str = "chat_history_max_bytes";
/// Gauge of the number of shards that have reached their share of the history size limit.
pub const HISTORY_FULL_SHARDS: &str = "chat_history_full_shards";
/// Counter of the messages that a limit removed from the history, labeled by `limit` (`maxMessages`, `maxBytes`
/// or `maxSharePercent`).
pub const HISTORY_TRIMMED_MESSAGES: &str = "chat_history_trimmed_messages";
/// Counter of the messages whose account or hook was slowed down, because it had written its share of the storage's capacity.
pub const HISTORY_SLOWED_MESSAGES: &str = "chat_history_slowed_messages";
/// Gauge of the size of the compressed history segments on disk or in the store, in bytes.
pub const HISTORY_STORED_BYTES: &str = "chat_history_stored_bytes";
/// Gauge of the number of history chunks that the node cannot read.
pub const HISTORY_DAMAGED_CHUNKS: &str = "chat_history_damaged_chunks";
/// Gauge of the used space on the disk or in the store that holds the log, in bytes.
pub const STORAGE_USED_BYTES: &str = "chat_storage_used_bytes";
/// Gauge of the capacity of that disk or store, in bytes. Absent if the capacity is unknown.
pub const STORAGE_CAPACITY_BYTES: &str = "chat_storage_capacity_bytes";
/// Gauge that is 1 while the node rejects writes, and 0 otherwise.
pub const READ_ONLY: &str = "chat_read_only";
/// Gauge of the expiry time of the certificate in use, in Unix seconds. Labeled by `listener` (`ircs`, `webs`
/// or `control`).
pub const CERTIFICATE_NOT_AFTER_SECONDS: &str = "chat_certificate_not_after_seconds";
/// Counter of requests to incoming webhooks, labeled by `hook` (its name, or empty if the token is unknown) and
/// `result`.
pub const HOOK_REQUESTS: &str = "chat_hook_requests";
/// Counter of file uploads and downloads, with the labels `operation` and `result`.
pub const FILE_REQUESTS: &str = "chat_file_requests";
pub const FILES: &str = "chat_files";
pub const FILE_BYTES: &str = "chat_file_bytes";
pub const FILE_STORAGE_UP: &str = "chat_file_storage_up";
/// Gauge of the log archive's lag in seconds. It is absent unless an archiver has reported to the node recently.
pub const ARCHIVE_LAG_SECONDS: &str = "chat_archive_lag_seconds";
/// Counter of finished push notifications, with the label `result`.
pub const PUSH_NOTIFICATIONS: &str = "chat_push_notifications";
pub const PUSH_RETRIES: &str = "chat_push_retries";
pub const PUSH_SKIPPED_EVENTS: &str = "chat_push_skipped_events";
