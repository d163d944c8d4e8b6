//! Prometheus metrics of the node, computed on request.

use std::{fmt, sync::Arc, sync::atomic::Ordering};

use contract::metrics::{
    ACKNOWLEDGE_SECONDS, BUILD, CERTIFICATE_NOT_AFTER_SECONDS, CONNECTIONS, CONNECTIONS_CLOSED, DELIVERIES,
    EVENTS_READ, FLUSH_SECONDS, HISTORY_BYTES, HISTORY_DAMAGED_CHUNKS, HISTORY_FULL_SHARDS,
    HISTORY_MAX_BYTES, HISTORY_STORED_BYTES, LATE_DELIVERIES, LEFT_EARLY, LOG_BYTES, MESSAGES, NEWCOMERS,
    READ_ONLY, RESUMES_AFTER_LOSS, SHARD_POSITION, TURN_SECONDS,
};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet, text},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge, info::Info},
    registry::Registry,
};

use crate::{
    admin::shared_state::SharedState,
    listeners::admission::Refusal,
    worker::stats::{BUCKETS, DurationHistogram},
};

pub(crate) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

pub(crate) fn registry(shared_state: Arc<SharedState>) -> Registry {
    let mut registry = Registry::default();
    let profile = if cfg!(debug_assertions) { "debug" } else { "release" };
    let build = Info::new(vec![("version", env!("CARGO_PKG_VERSION")), ("profile", profile)]);
    registry.register(BUILD, "Version of the binary", build);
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
        let shared_state = &self.0;
        let stats = || shared_state.worker_pool.workers().iter().map(|worker| &worker.stats);
        let tcp: u32 = stats().map(|worker| worker.tcp.load(Ordering::Relaxed)).sum();
        let websocket: u32 = stats().map(|worker| worker.websocket.load(Ordering::Relaxed)).sum();
        let totals = shared_state.totals();
        let counters = totals.counters;
        let log = shared_state.log.status();

        family(
            &mut encoder,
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
        .chain(Refusal::ALL.map(|refusal| {
            let later = if refusal == Refusal::NodeFull { counters.closed_full } else { 0 };
            (refusal.label(), shared_state.admission.refused(refusal) + later)
        }));
        family(
            &mut encoder,
            (CONNECTIONS_CLOSED, "Connections refused or closed by the server", MetricType::Counter),
            "reason",
            closed.map(|(reason, count)| (reason.to_owned(), ConstCounter::new(count))),
        )?;
        single(
            &mut encoder,
            (MESSAGES, "Messages acknowledged to their senders", MetricType::Counter),
            &ConstCounter::new(counters.acknowledged),
        )?;
        single(
            &mut encoder,
            (DELIVERIES, "Messages delivered to recipients' connections", MetricType::Counter),
            &ConstCounter::new(counters.deliveries),
        )?;
        let late: u64 = stats().map(|worker| worker.late_deliveries.load(Ordering::Relaxed)).sum();
        single(
            &mut encoder,
            (
                LATE_DELIVERIES,
                "Deliveries that waited for the timer because no hint came",
                MetricType::Counter,
            ),
            &ConstCounter::new(late),
        )?;
        single(
            &mut encoder,
            (
                RESUMES_AFTER_LOSS,
                "Clients that returned and had seen messages which the log has lost",
                MetricType::Counter,
            ),
            &ConstCounter::new(counters.resumed_after_loss),
        )?;
        let history = shared_state.state_summary().history;
        let segments = &shared_state.segments;
        let stored = segments.shards().map(|shard| segments.catalog(shard).bytes()).sum();
        let damaged = segments.shards().map(|shard| segments.damaged(shard).len() as u64).sum();
        for (name, help, value) in [
            (HISTORY_STORED_BYTES, "Size of its segments on the disk or in the store", stored),
            (HISTORY_DAMAGED_CHUNKS, "Chunks of history that this node cannot read", damaged),
            (HISTORY_BYTES, "Size of the room's history", history.bytes),
            (HISTORY_MAX_BYTES, "Limit on the size of the room's history", history.max_bytes),
            (HISTORY_FULL_SHARDS, "Shards in which that limit removes messages", history.full_shards.into()),
        ] {
            single(&mut encoder, (name, help, MetricType::Gauge), &ConstGauge::new(value.cast_signed()))?;
        }
        single(
            &mut encoder,
            (NEWCOMERS, "Connections that wait for their turn to log in", MetricType::Gauge),
            &ConstGauge::new(i64::from(shared_state.worker_pool.newcomers())),
        )?;
        single(
            &mut encoder,
            (LEFT_EARLY, "Clients that left before they got their session", MetricType::Counter),
            &ConstCounter::new(counters.left_early),
        )?;
        single(
            &mut encoder,
            (EVENTS_READ, "Events read for clients that resumed", MetricType::Counter),
            &ConstCounter::new(counters.events_read),
        )?;
        histogram(
            &mut encoder,
            TURN_SECONDS,
            "Turns of the workers, each of which serves all clients of a worker",
            &totals.turns,
        )?;
        histogram(
            &mut encoder,
            ACKNOWLEDGE_SECONDS,
            "Time from receiving a message to its commit in the log",
            &totals.acknowledge,
        )?;
        histogram(
            &mut encoder,
            FLUSH_SECONDS,
            "Flushes of the write-ahead log",
            &shared_state.flush_durations(),
        )?;
        family(
            &mut encoder,
            (SHARD_POSITION, "Last event of a shard", MetricType::Gauge),
            "shard",
            shared_state.state_summary().shards.into_iter().map(|(shard, _, position)| {
                (shard.to_string(), ConstGauge::new(i64::try_from(position.0).unwrap_or(i64::MAX)))
            }),
        )?;
        single(
            &mut encoder,
            (LOG_BYTES, "Size of the write-ahead log on disk", MetricType::Gauge),
            &ConstGauge::new(i64::try_from(log.bytes).unwrap_or(i64::MAX)),
        )?;
        single(
            &mut encoder,
            (READ_ONLY, "1 while the node refuses writes", MetricType::Gauge),
            &ConstGauge::new(i64::from(log.read_only.is_some() || shared_state.overload().is_some())),
        )?;
        family(
            &mut encoder,
            (
                CERTIFICATE_NOT_AFTER_SECONDS,
                "Expiry of the certificate in use, as Unix time",
                MetricType::Gauge,
            ),
            "listener",
            shared_state.certificates.iter().map(|certificate| {
                (certificate.listener().key().to_owned(), ConstGauge::new(certificate.not_after()))
            }),
        )
    }
}

type Description<'a> = (&'a str, &'a str, MetricType);

fn single(
    encoder: &mut DescriptorEncoder<'_>,
    of: Description<'_>,
    metric: &impl EncodeMetric,
) -> fmt::Result {
    let (name, help, kind) = of;
    metric.encode(encoder.encode_descriptor(name, help, None, kind)?)
}

/// Encodes the same metric for each value of a label.
fn family<M: EncodeMetric>(
    encoder: &mut DescriptorEncoder<'_>,
    of: Description<'_>,
    label: &'static str,
    metrics: impl IntoIterator<Item = (String, M)>,
) -> fmt::Result {
    let (name, help, kind) = of;
    let mut encoder = encoder.encode_descriptor(name, help, None, kind)?;
    for (value, metric) in metrics {
        metric.encode(encoder.encode_family(&[(label, value)])?)?;
    }
    Ok(())
}

fn histogram(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    durations: &DurationHistogram,
) -> fmt::Result {
    let bounds = BUCKETS.iter().copied().chain([f64::INFINITY]);
    let buckets: Vec<_> = bounds.zip(durations.counts).collect();
    let count = durations.counts.iter().sum();
    let mut encoder = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
    encoder.encode_histogram::<NoLabelSet>(durations.sum_seconds, count, &buckets, None)
}
