//! The node's Prometheus metrics, computed at scrape time.

use std::{fmt, sync::Arc, sync::atomic::Ordering};

use chat_log::log::LogStatus;
use contract::metrics::{
    ACKNOWLEDGE_SECONDS, ARCHIVE_LAG_SECONDS, BUILD_INFO, CERTIFICATE_NOT_AFTER_SECONDS, CONNECTIONS,
    CONNECTIONS_CLOSED, DELIVERIES, EARLY_DISCONNECTS, FILE_BYTES, FILE_REQUESTS, FILE_STORAGE_UP, FILES,
    FLUSH_SECONDS, HISTORY_BYTES, HISTORY_DAMAGED_CHUNKS, HISTORY_FULL_SHARDS, HISTORY_MAX_BYTES,
    HISTORY_SLOWED_MESSAGES, HISTORY_STORED_BYTES, HISTORY_TRIMMED_MESSAGES, HOOK_REQUESTS, LATE_DELIVERIES,
    LOG_BYTES, LOOP_ITERATION_SECONDS, MESSAGES, PUSH_NOTIFICATIONS, PUSH_RETRIES, PUSH_SKIPPED_EVENTS,
    QUEUED_REGISTRATIONS, READ_ONLY, RESUME_EVENTS_READ, RESUMES_AFTER_LOSS, SHARD_POSITION,
    STORAGE_CAPACITY_BYTES, STORAGE_USED_BYTES,
};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet, text},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge, info::Info},
    registry::Registry,
};

use crate::{
    admin::shared_state::SharedState,
    listeners::admission::RejectReason,
    push::stats::PushResult,
    worker::stats::{BUCKET_BOUNDS_SECONDS, DurationHistogram, Totals},
};

pub(crate) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

pub(crate) fn registry(shared_state: Arc<SharedState>) -> Registry {
    let mut registry = Registry::default();
    let profile = if cfg!(debug_assertions) { "debug" } else { "release" };
    let build = Info::new(vec![("version", env!("CARGO_PKG_VERSION")), ("profile", profile)]);
    registry.register(BUILD_INFO, "Version of the binary", build);
    registry.register_collector(Box::new(NodeCollector(shared_state)));
    registry
}

pub(crate) fn render(registry: &Registry) -> Result<String, fmt::Error> {
    let mut out = String::new();
    text::encode(&mut out, registry)?;
    Ok(out)
}

struct NodeCollector(Arc<SharedState>);

impl fmt::Debug for NodeCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeCollector")
    }
}

impl Collector for NodeCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let totals = self.0.total_worker_stats();
        let log = self.0.log.status();

        self.encode_connections(&mut encoder, &totals)?;
        self.encode_messages(&mut encoder, &totals)?;
        self.encode_hooks(&mut encoder)?;
        self.encode_files(&mut encoder)?;
        self.encode_push(&mut encoder)?;
        self.encode_history(&mut encoder)?;
        self.encode_sessions(&mut encoder, &totals)?;
        self.encode_latencies(&mut encoder, &totals)?;
        self.encode_log(&mut encoder, &log)?;
        self.encode_certificates(&mut encoder)
    }
}

impl NodeCollector {
    /// Encodes the numbers of open and closed client connections.
    fn encode_connections(&self, encoder: &mut DescriptorEncoder<'_>, totals: &Totals) -> fmt::Result {
        let shared_state = &self.0;
        let counters = &totals.counters;
        let stats = || shared_state.worker_pool.workers().iter().map(|worker| &worker.stats);
        let tcp: u32 = stats().map(|worker| worker.tcp_connections.load(Ordering::Relaxed)).sum();
        let websocket: u32 = stats().map(|worker| worker.websocket_connections.load(Ordering::Relaxed)).sum();

        encode_family(
            encoder,
            (CONNECTIONS, "Open client connections", MetricType::Gauge),
            "kind",
            [
                ("tcp".to_owned(), ConstGauge::new(i64::from(tcp))),
                ("websocket".to_owned(), ConstGauge::new(i64::from(websocket))),
            ],
        )?;
        let closed = [
            ("excess_flood", counters.closed_flood),
            ("sendq_exceeded", counters.closed_send_queue),
            ("timeout", counters.closed_timeout),
        ]
        .into_iter()
        .chain(RejectReason::ALL.map(|refusal| {
            let closed_by_workers = match refusal {
                RejectReason::NodeFull => counters.rejected_node_full,
                RejectReason::LowMemory => counters.rejected_low_memory,
                _ => 0,
            };
            (refusal.metric_label(), shared_state.admission.rejected_count(refusal) + closed_by_workers)
        }));
        encode_family(
            encoder,
            (CONNECTIONS_CLOSED, "Connections rejected or closed by the server", MetricType::Counter),
            "reason",
            closed.map(|(reason, count)| (reason.to_owned(), ConstCounter::new(count))),
        )
    }

    /// Encodes the counters for acknowledged and delivered messages, and for resuming clients that had
    /// received messages which the log later lost.
    fn encode_messages(&self, encoder: &mut DescriptorEncoder<'_>, totals: &Totals) -> fmt::Result {
        let shared_state = &self.0;
        let counters = &totals.counters;
        let stats = || shared_state.worker_pool.workers().iter().map(|worker| &worker.stats);
        encode_single(
            encoder,
            (MESSAGES, "Messages acknowledged to their senders", MetricType::Counter),
            &ConstCounter::new(counters.committed_messages),
        )?;
        encode_single(
            encoder,
            (
                HISTORY_SLOWED_MESSAGES,
                "Messages of accounts and hooks that were slowed down",
                MetricType::Counter,
            ),
            &ConstCounter::new(counters.slowed_messages),
        )?;
        encode_single(
            encoder,
            (DELIVERIES, "Messages delivered to recipients' connections", MetricType::Counter),
            &ConstCounter::new(counters.deliveries),
        )?;
        let late: u64 = stats().map(|worker| worker.late_deliveries.load(Ordering::Relaxed)).sum();
        encode_single(
            encoder,
            (
                LATE_DELIVERIES,
                "Deliveries delayed until the fallback timer because no wake-up hint arrived",
                MetricType::Counter,
            ),
            &ConstCounter::new(late),
        )?;
        encode_single(
            encoder,
            (
                RESUMES_AFTER_LOSS,
                "Resuming clients that had seen messages which the log has since lost",
                MetricType::Counter,
            ),
            &ConstCounter::new(counters.resumed_after_loss),
        )
    }

    /// Encodes the counters of requests to incoming webhooks.
    fn encode_hooks(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut family = encoder.encode_descriptor(
            HOOK_REQUESTS,
            "Requests to incoming webhooks",
            None,
            MetricType::Counter,
        )?;
        for (hook, counts) in self.0.hooks.request_counts() {
            for (result, count) in counts {
                let labels = [("hook", hook.as_str()), ("result", result)];
                ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }

    /// Encodes the metrics of uploaded files, if uploads are on and the storage has been checked.
    fn encode_files(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let Some(status) = self.0.files_status().filter(|status| status.is_checked) else { return Ok(()) };
        for (name, help, value) in [
            (FILES, "Uploaded files in the room", status.count),
            (FILE_BYTES, "Size of the room's files, as counted against its limit", status.bytes),
            (
                FILE_STORAGE_UP,
                "1 while the node can use the file storage",
                status.storage_problem.is_none().into(),
            ),
        ] {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            encode_single(encoder, (name, help, MetricType::Gauge), &gauge)?;
        }
        let mut family = encoder.encode_descriptor(
            FILE_REQUESTS,
            "Uploads and downloads of files",
            None,
            MetricType::Counter,
        )?;
        for ((operation, result), count) in self.0.files.request_counts() {
            let labels = [("operation", operation), ("result", result)];
            ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }

    /// Encodes the counters of push notifications.
    fn encode_push(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let stats = &self.0.push_stats;
        for (name, help, counter) in [
            (PUSH_RETRIES, "Requests to push services that failed temporarily", &stats.retries),
            (
                PUSH_SKIPPED_EVENTS,
                "Events that expired before they were checked for notifications",
                &stats.skipped_events,
            ),
        ] {
            encode_single(
                encoder,
                (name, help, MetricType::Counter),
                &ConstCounter::new(counter.load(Ordering::Relaxed)),
            )?;
        }
        encode_family(
            encoder,
            (PUSH_NOTIFICATIONS, "Push notifications that were sent or dropped", MetricType::Counter),
            "result",
            PushResult::ALL
                .map(|result| (result.metric_label().to_owned(), ConstCounter::new(stats.count(result)))),
        )
    }

    /// Encodes the size and health of the message history.
    fn encode_history(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let shared_state = &self.0;
        let history = shared_state.state_summary().history;
        let segments = &shared_state.segments;
        let stored = segments.shards().map(|shard| segments.catalog(shard).total_bytes()).sum();
        let damaged = segments.shards().map(|shard| segments.damaged_chunks(shard).len() as u64).sum();
        for (name, help, value) in [
            (HISTORY_STORED_BYTES, "Size of this node's history segments on disk or in the store", stored),
            (HISTORY_DAMAGED_CHUNKS, "Chunks of history that this node cannot read", damaged),
            (HISTORY_BYTES, "Size of the room's history", history.bytes),
            (HISTORY_MAX_BYTES, "Limit on the size of the room's history", history.max_bytes),
            (
                HISTORY_FULL_SHARDS,
                "Shards that remove messages because of the history size limit",
                history.full_shards.into(),
            ),
        ] {
            encode_single(encoder, (name, help, MetricType::Gauge), &ConstGauge::new(value.cast_signed()))?;
        }
        let trimmed = shared_state.state_summary().trimmed_messages;
        let by_limit = [
            ("maxMessages", trimmed.by_max_messages),
            ("maxBytes", trimmed.by_max_bytes),
            ("maxSharePercent", trimmed.from_bursts),
        ];
        encode_family(
            encoder,
            (HISTORY_TRIMMED_MESSAGES, "Messages that a limit removed from the history", MetricType::Counter),
            "limit",
            by_limit.map(|(limit, count)| (limit.to_owned(), ConstCounter::new(count))),
        )
    }

    /// Encodes the metrics for clients that log in or resume a session.
    fn encode_sessions(&self, encoder: &mut DescriptorEncoder<'_>, totals: &Totals) -> fmt::Result {
        let shared_state = &self.0;
        let counters = &totals.counters;
        encode_single(
            encoder,
            (QUEUED_REGISTRATIONS, "Connections queued for login", MetricType::Gauge),
            &ConstGauge::new(i64::from(shared_state.worker_pool.queued_connection_count())),
        )?;
        encode_single(
            encoder,
            (
                EARLY_DISCONNECTS,
                "Clients that disconnected before their session was opened",
                MetricType::Counter,
            ),
            &ConstCounter::new(counters.left_before_session),
        )?;
        encode_single(
            encoder,
            (RESUME_EVENTS_READ, "Events read for clients that resumed", MetricType::Counter),
            &ConstCounter::new(counters.resume_events_read),
        )
    }

    /// Encodes the latency histograms for worker event loops, message commits and fsyncs.
    fn encode_latencies(&self, encoder: &mut DescriptorEncoder<'_>, totals: &Totals) -> fmt::Result {
        let shared_state = &self.0;
        encode_histogram(
            encoder,
            LOOP_ITERATION_SECONDS,
            "Duration of one iteration of a worker's event loop, which serves all of its clients",
            &totals.iteration_durations,
        )?;
        encode_histogram(
            encoder,
            ACKNOWLEDGE_SECONDS,
            "Time from receiving a message to its commit in the log",
            &totals.commit_latency,
        )?;
        encode_histogram(
            encoder,
            FLUSH_SECONDS,
            "Duration of fsyncs of the write-ahead log",
            &shared_state.flush_durations(),
        )
    }

    /// Encodes each shard's latest event position, the sizes of the log and its storage, and the read-only flag.
    fn encode_log(&self, encoder: &mut DescriptorEncoder<'_>, log: &LogStatus) -> fmt::Result {
        let shared_state = &self.0;
        if let Some(archiver) = shared_state.archive_feed.archiver_status() {
            encode_single(
                encoder,
                (ARCHIVE_LAG_SECONDS, "Time since the log archive was last complete", MetricType::Gauge),
                &ConstGauge::new(i64::try_from(archiver.lag_seconds).unwrap_or(i64::MAX)),
            )?;
        }
        encode_family(
            encoder,
            (SHARD_POSITION, "Position of the latest event of a shard", MetricType::Gauge),
            "shard",
            shared_state.state_summary().shards.into_iter().map(|(shard, _, position)| {
                (shard.to_string(), ConstGauge::new(i64::try_from(position.0).unwrap_or(i64::MAX)))
            }),
        )?;
        encode_single(
            encoder,
            (LOG_BYTES, "Size of the write-ahead log on disk", MetricType::Gauge),
            &ConstGauge::new(i64::try_from(log.bytes).unwrap_or(i64::MAX)),
        )?;
        let storage = shared_state.storage_status();
        for (name, help, bytes) in [
            (
                STORAGE_USED_BYTES,
                "Used space on the disk or in the store",
                storage.map(|storage| storage.used_bytes),
            ),
            (
                STORAGE_CAPACITY_BYTES,
                "Capacity of the disk or store",
                storage.and_then(|storage| storage.capacity_bytes),
            ),
        ] {
            let Some(bytes) = bytes else { continue };
            let gauge = ConstGauge::new(i64::try_from(bytes).unwrap_or(i64::MAX));
            encode_single(encoder, (name, help, MetricType::Gauge), &gauge)?;
        }
        encode_single(
            encoder,
            (READ_ONLY, "1 while the node rejects writes", MetricType::Gauge),
            &ConstGauge::new(i64::from(
                shared_state.read_only_reason().is_some() || shared_state.overload_reason().is_some(),
            )),
        )
    }

    /// Encodes the expiry time of each TLS certificate.
    fn encode_certificates(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let shared_state = &self.0;
        encode_family(
            encoder,
            (
                CERTIFICATE_NOT_AFTER_SECONDS,
                "Expiry of the certificate in use, as Unix time",
                MetricType::Gauge,
            ),
            "listener",
            shared_state.certificates.iter().map(|certificate| {
                (certificate.listener().config_key().to_owned(), ConstGauge::new(certificate.not_after()))
            }),
        )
    }
}

/// The name, help text and type of a metric.
type MetricDescription<'a> = (&'a str, &'a str, MetricType);

fn encode_single(
    encoder: &mut DescriptorEncoder<'_>,
    description: MetricDescription<'_>,
    metric: &impl EncodeMetric,
) -> fmt::Result {
    let (name, help, kind) = description;
    metric.encode(encoder.encode_descriptor(name, help, None, kind)?)
}

/// Encodes a metric family with one series for each value of `label`.
fn encode_family<M: EncodeMetric>(
    encoder: &mut DescriptorEncoder<'_>,
    description: MetricDescription<'_>,
    label: &'static str,
    metrics: impl IntoIterator<Item = (String, M)>,
) -> fmt::Result {
    let (name, help, kind) = description;
    let mut encoder = encoder.encode_descriptor(name, help, None, kind)?;
    for (value, metric) in metrics {
        metric.encode(encoder.encode_family(&[(label, value)])?)?;
    }
    Ok(())
}

fn encode_histogram(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    durations: &DurationHistogram,
) -> fmt::Result {
    let bounds = BUCKET_BOUNDS_SECONDS.iter().copied().chain([f64::INFINITY]);
    let buckets: Vec<_> = bounds.zip(durations.counts).collect();
    let count = durations.counts.iter().sum();
    let mut encoder = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
    encoder.encode_histogram::<NoLabelSet>(durations.sum_seconds, count, &buckets, None)
}
