//! Parameters of a run that the seed decides before it begins: the shape of the room, its clients,
//! and the rates of the faults.

use contract::{config::ConnectionLimits, duration::Span};

use crate::{incidents::Incident, rng::Rng};

/// Kind of room that a run simulates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoomKind {
    /// One node with its log on its own disk.
    SingleNode,
    /// Several nodes that replicate the log with Raft.
    Replicated,
    /// The same with more nodes than voters, and split history.
    Split,
    /// Several nodes over a store that keeps everything it has acknowledged.
    Shared,
    /// Several nodes over a store that may lose its last commands when it restarts.
    Lossy,
}

impl RoomKind {
    pub fn of(seed: u64) -> Self {
        match seed % 8 {
            0 | 4 => Self::SingleNode,
            6 if seed % 16 == 14 => Self::Split,
            2 | 6 => Self::Replicated,
            7 => Self::Lossy,
            _ => Self::Shared,
        }
    }

    /// The kind of room for a value of `--only`.
    pub fn named(word: &str) -> Option<Self> {
        match word {
            "alone" => Some(Self::SingleNode),
            "replicated" => Some(Self::Replicated),
            "split" => Some(Self::Split),
            "shared" => Some(Self::Shared),
            "lossy" => Some(Self::Lossy),
            _ => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::SingleNode => "one node",
            Self::Replicated => "several nodes that replicate the log",
            Self::Split => "several nodes that split their history",
            Self::Shared => "several nodes over a store",
            Self::Lossy => "several nodes over a lossy store",
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// Slots for nodes.
    pub(crate) nodes: usize,
    /// Channel shards.
    pub(crate) shards: u16,
    pub(crate) workers: u16,
    pub(crate) clients: usize,
    /// Nodes wait for hints once the feature level allows it.
    pub(crate) has_hints: bool,
    /// All nodes are up before anything else happens.
    pub(crate) starts_healthy: bool,
    /// Some nodes begin with an earlier version of the program.
    pub(crate) mixes_versions: bool,
    /// Some nodes start with history limits that are far too low. No message may go within the grace period.
    pub(crate) has_bad_merges: bool,
    /// Messages are erased, and the limits on history change without a grace period.
    pub(crate) has_short_history: bool,
    pub(crate) splits_history: bool,
    /// Strikes before the random faults begin.
    pub(crate) incident: Option<Incident>,
    /// Step before which a quiet period begins.
    pub(crate) quiet_at: Option<u64>,
    /// Steps before the faults stop.
    pub(crate) steps: u64,
    /// Longest time that passes with a step.
    pub(crate) step_ms: u64,
    pub(crate) segment_bytes: u64,
    pub(crate) resume_window_ms: u64,
    /// Most requests in a commit.
    pub(crate) batch: u64,
    /// Options of a shared log: this and the next two.
    pub(crate) append_bytes: usize,
    pub(crate) subscriber_buffer_bytes: usize,
    pub(crate) snapshot_bytes: u64,
    /// Number of nodes that may fail at a time in a replicated room, until a fault changes it.
    pub(crate) tolerate: u16,
    /// Longest time that a disk write takes.
    pub(crate) sync_ms: u64,
    /// Longest time between two steps of background work on a disk; `None` if such work is done at once.
    pub(crate) background_step_ms: Option<u64>,
    /// Longest time that a packet between nodes is in transit.
    pub(crate) latency_ms: u64,
    /// How long a process runs before it receives anything from the others.
    pub(crate) turn_ms: u64,
    pub(crate) limits: ConnectionLimits,
    pub(crate) faults: Faults,
}

/// Rates of the faults, in thousandths of the steps.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Faults {
    pub(crate) crash: u64,
    /// The power fails at one of the next disk operations.
    pub(crate) power: u64,
    pub(crate) sync_error: u64,
    pub(crate) full_disk: u64,
    pub(crate) corrupt_disk: u64,
    /// The disk of a single node is backed up, or restored.
    pub(crate) backup: u64,
    pub(crate) cut: u64,
    pub(crate) clock: u64,
    pub(crate) stall: u64,
    /// The log accepts no requests from a worker for one shard.
    pub(crate) block: u64,
    /// A process is paused for a while.
    pub(crate) pause: u64,
    pub(crate) drain: u64,
    /// A node cannot reach the store for a while.
    pub(crate) partition_from_store: u64,
    /// A connection to the store, or between nodes, breaks.
    pub(crate) reset_connection: u64,
    pub(crate) restart: u64,
    pub(crate) full_store: u64,
    pub(crate) slow_store: u64,
    /// A node reads nothing new for a while, as from a replica that lags, but its writes succeed.
    pub(crate) stuck_reader: u64,
    /// The network between the nodes is partitioned.
    pub(crate) partition: u64,
    /// One node cannot send to another.
    pub(crate) one_way_partition: u64,
    /// A member is removed from the room. Its node comes back as another member.
    pub(crate) remove_member: u64,
    /// A disk is lost for good.
    pub(crate) lose_disk: u64,
    /// A node transfers its leaderships to others.
    pub(crate) transfer_leadership: u64,
    /// The number of node failures to tolerate changes.
    pub(crate) change_tolerance: u64,
    /// The messages of somebody who has left are erased.
    pub(crate) erase: u64,
    /// The option to split history changes on one node, or on all.
    pub(crate) toggle_split: u64,
}

impl Faults {
    fn single_node(mut rate: impl FnMut(u64) -> u64) -> Self {
        Self {
            crash: rate(3),
            power: rate(3),
            sync_error: rate(1),
            full_disk: rate(2),
            corrupt_disk: rate(3),
            // In few rooms, since less can be checked after a loss.
            backup: 4 * (rate(3) / 3),
            cut: 1 + rate(8),
            clock: rate(2),
            stall: rate(4),
            block: rate(6),
            ..Self::default()
        }
    }

    fn replicated(mut rate: impl FnMut(u64) -> u64) -> Self {
        Self {
            crash: rate(3),
            power: rate(3),
            sync_error: rate(1),
            full_disk: rate(1),
            corrupt_disk: rate(4),
            cut: 1 + rate(4),
            clock: rate(2),
            stall: rate(3),
            block: rate(3),
            pause: rate(3),
            drain: rate(2),
            reset_connection: rate(6),
            partition: rate(3),
            one_way_partition: rate(3),
            transfer_leadership: rate(3),
            change_tolerance: rate(4),
            remove_member: rate(4),
            lose_disk: rate(4),
            ..Self::default()
        }
    }

    fn shared(mut rate: impl FnMut(u64) -> u64) -> Self {
        Self {
            crash: rate(3),
            cut: 1 + rate(6),
            clock: rate(2),
            stall: rate(4),
            block: rate(4),
            pause: rate(2),
            drain: rate(2),
            partition_from_store: rate(3),
            reset_connection: rate(6),
            restart: rate(3),
            full_store: rate(2),
            slow_store: rate(3),
            stuck_reader: rate(2),
            ..Self::default()
        }
    }
}

impl Plan {
    pub(crate) fn of(room: RoomKind, rng: &mut Rng) -> Self {
        if room == RoomKind::Split {
            return Self::of(RoomKind::Replicated, rng).with_split_history(rng);
        }
        let calm = rng.one_in(8);
        let rate = |most: u64| if calm { 0 } else { rng.below(most + 1) };
        let faults = match room {
            RoomKind::SingleNode => Faults::single_node(rate),
            RoomKind::Replicated | RoomKind::Split => Faults::replicated(rate),
            RoomKind::Shared => Faults::shared(rate),
            RoomKind::Lossy => {
                let faults = Faults::shared(rate);
                Faults { restart: faults.restart + 1, ..faults }
            }
        };
        let defaults = ConnectionLimits::default();
        let limits = ConnectionLimits {
            command_burst: if rng.one_in(6) { 20 } else { 1_000_000 },
            max_waiting_output: if rng.one_in(5) { 4 * 1024 } else { defaults.max_waiting_output },
            max_waiting_input: if rng.one_in(5) { 1024 } else { defaults.max_waiting_input },
            ping_after: Span::from_secs(*rng.pick(&[5, 60])),
            pong_within: Span::from_secs(5),
            ..defaults
        };
        let tolerate = if room == RoomKind::Replicated { *rng.pick(&[1, 1, 1, 2, 2, 3]) } else { 0 };
        let nodes = match room {
            RoomKind::SingleNode => 1,
            RoomKind::Replicated | RoomKind::Split => 2 * usize::from(tolerate) + 1 + rng.index(2),
            RoomKind::Shared | RoomKind::Lossy => 1 + rng.index(4),
        };
        let starts_healthy = room == RoomKind::Replicated && !rng.one_in(4);
        let incidents = [
            Incident::Outage,
            Incident::Bridge,
            Incident::LostDisks,
            Incident::OldDisk,
            Incident::Lag,
            Incident::DamagedChunk,
        ];
        let incident = (starts_healthy && !rng.one_in(3)).then(|| *rng.pick(&incidents));
        let mut plan = Self {
            nodes,
            has_hints: false,
            shards: *rng.pick(&[1, 4]),
            workers: *rng.pick(&[1, 2]),
            clients: 2 + rng.index(5),
            starts_healthy,
            mixes_versions: !rng.one_in(3),
            // A log that is full sheds history, and one that goes back may forget that it has grace periods.
            has_bad_merges: room != RoomKind::Lossy
                && faults.full_disk + faults.full_store + faults.backup == 0,
            has_short_history: false,
            splits_history: false,
            incident,
            quiet_at: None,
            steps: match room {
                RoomKind::SingleNode => 600 + rng.below(2_400),
                RoomKind::Replicated | RoomKind::Split => 1_000 + rng.below(3_000),
                RoomKind::Shared | RoomKind::Lossy => 1_500 + rng.below(4_000),
            },
            step_ms: *rng.pick(match room {
                RoomKind::SingleNode => &[2, 10, 40],
                // Nodes that replicate the log are never idle, so the cost of a run is its
                // simulated time.
                RoomKind::Replicated | RoomKind::Split => &[3, 6, 12],
                RoomKind::Shared | RoomKind::Lossy => &[3, 10, 40],
            }),
            segment_bytes: *rng.pick(&[12 << 10, 32 << 10, 1 << 20]),
            resume_window_ms: *rng.pick(&[2_000, 20_000, 300_000]),
            batch: *rng.pick(&[1, 4, 64]),
            append_bytes: *rng.pick(&[300, 2 << 10, 1 << 20]),
            subscriber_buffer_bytes: *rng.pick(&[300, 4 << 10, 8 << 20]),
            snapshot_bytes: *rng.pick(&[1 << 10, 8 << 10, 64 << 10]),
            tolerate,
            sync_ms: *rng.pick(&[0, 2, 20, 150]),
            background_step_ms: *rng.pick(&[None, None, Some(10), Some(100)]),
            latency_ms: *rng.pick(&[0, 3, 30, 60]),
            turn_ms: *rng.pick(&[2, 5, 10]),
            limits,
            faults,
        };
        if incident.is_some() {
            plan.steps /= 2;
        } else if rng.one_in(if room == RoomKind::Replicated { 2 } else { 8 }) {
            // At first the room is still healthy.
            plan.quiet_at = Some(if starts_healthy { 0 } else { rng.below(plan.steps) });
        }
        if incident == Some(Incident::Lag) {
            // The log must be compacted within seconds.
            (plan.shards, plan.snapshot_bytes, plan.background_step_ms) = (1, 1 << 10, Some(10));
            (plan.clients, plan.sync_ms, plan.latency_ms) = (6, 2, 3);
        }
        if incident == Some(Incident::DamagedChunk) {
            (plan.shards, plan.snapshot_bytes, plan.mixes_versions) = (1, 1 << 10, false);
        }
        // A log that goes back may lose its feature level.
        if room != RoomKind::Lossy && plan.faults.backup == 0 && rng.one_in(4) {
            (plan.has_short_history, plan.has_bad_merges, plan.mixes_versions) = (true, false, false);
            plan.faults.erase = 8;
        }
        plan
    }

    fn with_split_history(self, rng: &mut Rng) -> Self {
        let tolerate = *rng.pick(&[1, 1, 1, 2]);
        Self {
            splits_history: true,
            tolerate,
            nodes: (2 * usize::from(tolerate) + 2).max(*rng.pick(&[4, 4, 5, 7])),
            shards: *rng.pick(&[1, 2, 3]),
            workers: 1,
            snapshot_bytes: 1 << 10,
            mixes_versions: false,
            starts_healthy: true,
            incident: self.incident.filter(|_| rng.one_in(2)).or(Some(Incident::Resize)),
            quiet_at: None,
            faults: Faults { toggle_split: rng.below(3), ..self.faults },
            ..self
        }
    }
}
