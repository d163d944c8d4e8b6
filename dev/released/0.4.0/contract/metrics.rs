//! Names of the node's Prometheus metrics. No label ever contains a user's name.

/// Info; labels `version`, and `profile`: `release` or `debug`.
pub const BUILD: &str = "chat_build";
/// Gauge; label `kind`: `tcp` or `websocket`.
pub const CONNECTIONS: &str = "chat_connections";
/// Counter; connections refused or closed by the server; label `reason`.
pub const CONNECTIONS_CLOSED: &str = "chat_connections_closed";
/// Counter; messages acknowledged to their senders.
pub const MESSAGES: &str = "chat_messages";
/// Counter; messages sent to recipients' connections.
pub const DELIVERIES: &str = "chat_deliveries";
/// Counter; those of them that no hint announced to the node, so that its timer found them.
pub const LATE_DELIVERIES: &str = "chat_late_deliveries";
/// Counter; clients that resumed and had seen events which the log has lost.
pub const RESUMES_AFTER_LOSS: &str = "chat_resumes_after_loss";
/// Gauge; connections whose clients wait for their turn to log in.
pub const NEWCOMERS: &str = "chat_newcomers";
/// Counter; clients that left before they got their session.
pub const LEFT_EARLY: &str = "chat_left_early";
/// Counter; events read for clients that resumed.
pub const EVENTS_READ: &str = "chat_resume_events_read";
/// Histogram, seconds; turns of the workers' loops.
pub const TURN_SECONDS: &str = "chat_turn_seconds";
/// Histogram, seconds; from reading a client's line to receiving its entry from the log.
pub const ACKNOWLEDGE_SECONDS: &str = "chat_acknowledge_seconds";
/// Histogram, seconds; one sync of the write-ahead log.
pub const FLUSH_SECONDS: &str = "chat_log_flush_seconds";
/// Gauge; position of a shard's last event; label `shard`.
pub const SHARD_POSITION: &str = "chat_shard_position";
/// Gauge, bytes; size of the write-ahead log on disk.
pub const LOG_BYTES: &str = "chat_log_bytes";
/// Gauge, bytes; size of the room's history, as its limit counts it.
pub const HISTORY_BYTES: &str = "chat_history_bytes";
/// Gauge, bytes; that limit.
pub const HISTORY_MAX_BYTES: &str = "chat_history_max_bytes";
/// Gauge; shards whose share of that limit is used.
pub const HISTORY_FULL_SHARDS: &str = "chat_history_full_shards";
/// Gauge, bytes; size of the segments on the disk or in the store.
pub const HISTORY_STORED_BYTES: &str = "chat_history_stored_bytes";
/// Gauge; chunks of history that the node cannot read.
pub const HISTORY_DAMAGED_CHUNKS: &str = "chat_history_damaged_chunks";
/// Gauge; 1 while the node refuses writes.
pub const READ_ONLY: &str = "chat_read_only";
/// Gauge, seconds since 1970; expiry of the certificate in use; label `listener`: `ircs`, `webs` or
/// `control`.
pub const CERTIFICATE_NOT_AFTER_SECONDS: &str = "chat_certificate_not_after_seconds";
