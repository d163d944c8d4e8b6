//! Drives the phases of one run, and measures each phase.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use clients::sequence::DeliveryFaults;

use super::{
    Shared, Variant,
    bystander::Bystander,
    members::{Members, Order, Progress, Setup, Totals},
    meter::Meter,
    options::{ClientKind, Phase, value_name},
    plan::{Plan, Role},
    report::{CPU_PER_DELIVERY, Metric, Results},
    servers::{ChatRoom, SHARDS, ServerKind, Servers},
};
use crate::{load::channel_in_each_shard, process::cpu_time, table::median};

const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Interval between checks that all processes are running, and between requests for a node's status.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(200);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum interval between broadcasts, which keeps a writer below the default limit of five commands per second.
const MIN_BROADCAST_INTERVAL: Duration = Duration::from_millis(250);
/// The servers count as quiet once they use less than a third of a core for this long.
const QUIET_PERIOD: Duration = Duration::from_millis(200);
/// Maximum time that a phase waits for the servers to become quiet.
const QUIET_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of the phase that is being measured.
struct Measurement {
    started_at: Instant,
    servers: Meter,
    empty_node: Option<Meter>,
    store: Meter,
    clients: Meter,
    initial_totals: Totals,
    initial_bystander_reconnects: usize,
    /// The metrics that are specific to the phase.
    values: Vec<(Metric, f64)>,
}

/// One run: a variant's servers and clients, from the join storm to the last phase.
pub(super) struct Run<'a> {
    shared: &'a Shared,
    variant: Variant,
    plan: Plan,
    servers: &'a mut Servers,
    members: Members,
    bystander: Option<Bystander>,
    results: &'a mut Results,
    /// Number of broadcasts so far.
    broadcasts: u64,
    next_broadcast_at: Instant,
}

impl<'a> Run<'a> {
    pub(super) fn start(
        shared: &'a Shared,
        variant: Variant,
        servers: &'a mut Servers,
        results: &'a mut Results,
    ) -> Result<Self> {
        let plan = shared.settings.plan(variant.layout);
        let accounts = shared.accounts.as_ref().filter(|_| variant.clients == ClientKind::Web);
        let members = Members::start(&Setup {
            plan,
            kind: variant.clients,
            nodes: servers.client_addresses(),
            certificates: shared.certificates.as_ref().map(|directory| directory.path().to_owned()),
            credentials: accounts.map(super::Accounts::credentials),
            max_in_flight: servers.max_in_flight().min(shared.settings.options.in_flight as usize),
            clients: 0..plan.clients,
        })?;
        let start_bystander = |room: &mut ChatRoom| {
            let survivors = (0..plan.nodes).filter(|node| Some(*node) != plan.killed_node());
            let addresses = survivors.map(|node| room.nodes.irc_address(node)).collect();
            Bystander::start(addresses, channel_in_each_shard("#aside", SHARDS))
        };
        let bystander = servers.room().map(start_bystander).transpose()?;
        let next_broadcast_at = Instant::now();
        Ok(Self {
            shared,
            variant,
            plan,
            servers,
            members,
            bystander,
            results,
            broadcasts: 0,
            next_broadcast_at,
        })
    }

    pub(super) fn measure_phases(mut self) -> Result<()> {
        self.wait_for_clients("the client processes have started", |_| true)?;
        self.wait_until_quiet()?;
        match self.variant.server {
            ServerKind::Peer(_) => self.measure(Phase::Join, |run, _| run.connect_all()),
            ServerKind::BareLoop => {
                self.connect_all()?;
                if let Servers::BareLoops(loops) = self.servers {
                    loops.connect_publishers()?;
                }
                self.measure(Phase::Broadcast, Self::send_broadcasts)
            }
            ServerKind::ChatNode { .. } => self.measure_room(),
        }
    }

    fn room(&mut self) -> Result<&mut ChatRoom> {
        self.servers.room().context("only a chat room supports this step")
    }

    fn empty_node_process_id(&mut self) -> Option<u32> {
        let settings = &self.shared.settings;
        let room = self.servers.room().filter(|_| settings.options.empty_node)?;
        Some(room.nodes.process(settings.nodes).ok()?.id())
    }

    fn measure_room(&mut self) -> Result<()> {
        let settings = &self.shared.settings;
        self.measure(Phase::Join, |run, _| run.connect_all())?;
        if let Some(seconds) = settings.options.hold {
            self.hold(Duration::from_secs(seconds))?;
        }
        if settings.runs(Phase::Idle) {
            self.measure(Phase::Idle, Self::stay_idle)?;
        }
        if settings.runs(Phase::Broadcast) {
            self.measure(Phase::Broadcast, Self::send_broadcasts)?;
        }
        if settings.runs(Phase::Churn) {
            self.measure(Phase::Churn, |run, _| run.churn())?;
        }
        // The kill precedes the mass departure, so that the remaining nodes must hold all clients.
        if settings.runs(Phase::Kill) {
            self.measure(Phase::Kill, Self::kill_node)?;
        }
        if settings.runs(Phase::Leave) {
            self.measure(Phase::Leave, |run, _| run.quit(Role::Leaver))?;
        }
        // A last message shows that every remaining client is still a member.
        self.broadcast()?;
        self.check_deliveries()?;
        self.room()?.nodes.check_no_panic()
    }

    /// Runs a phase and records its metrics, even if the phase fails.
    ///
    /// The wall time ends with `steps`. The other metrics include the work that follows, such as read markers.
    fn measure(&mut self, phase: Phase, steps: fn(&mut Self, &mut Measurement) -> Result<()>) -> Result<()> {
        self.shared.log(&format!("{}: {}", self.results.title, value_name(&phase)));
        let empty_node = self.empty_node_process_id();
        let mut measurement = Measurement {
            started_at: Instant::now(),
            servers: Meter::start(&self.servers.process_ids()),
            empty_node: empty_node.map(|pid| Meter::start(&[pid])),
            store: Meter::start(
                &self.servers.room().map_or(Ok(Vec::new()), |room| room.store_process_ids())?,
            ),
            clients: Meter::start(&self.members.process_ids()),
            initial_totals: self.members.totals(),
            initial_bystander_reconnects: self.bystander_reconnects(),
            values: Vec::new(),
        };
        let outcome = steps(self, &mut measurement);
        let wall_time = measurement.started_at.elapsed();
        let outcome = outcome.and_then(|()| self.settle()).and_then(|()| self.check_deliveries());
        let recorded = self.record(phase, wall_time, measurement);
        outcome.and(recorded).with_context(|| format!("in the phase `{}`", value_name(&phase)))
    }

    fn record(&mut self, phase: Phase, wall_time: Duration, mut measurement: Measurement) -> Result<()> {
        let (before, after) = (&measurement.initial_totals, self.members.totals());
        let increase = |count: fn(&Totals) -> u64| (count(&after) - count(before)) as f64;
        let cpu = measurement.servers.sample().as_secs_f64();
        let mut values = vec![
            (Metric::cost("wall time, s", 2), wall_time.as_secs_f64()),
            (Metric::cost("nodes' CPU, s", 2), cpu),
        ];
        let present = self.members.progress().present;
        let empty_node_cpu = measurement.empty_node.as_mut().map(|meter| meter.sample().as_secs_f64());
        values.extend(empty_node_cpu.map(|cpu| (Metric::cost("empty node's CPU, s", 2), cpu)));
        match phase {
            Phase::Join => {
                values.push((Metric::count("clients that joined"), present as f64));
                let metric = Metric::cost("empty node's CPU per sign-in, µs", 0);
                values.extend(empty_node_cpu.map(|cpu| (metric, cpu * 1e6 / present.max(1) as f64)));
            }
            Phase::Broadcast => {
                values.push((
                    CPU_PER_DELIVERY,
                    cpu * 1e6 / (self.plan.clients as u64 * self.broadcasts) as f64,
                ));
            }
            Phase::Kill if self.variant.clients == ClientKind::Web => values.extend([
                (Metric::count("`RESUME GAP` lines"), increase(|totals| totals.gaps)),
                (Metric::count("messages read from history"), increase(|totals| totals.recovered)),
            ]),
            Phase::Idle | Phase::Kill | Phase::Churn | Phase::Leave => {}
        }
        values.append(&mut measurement.values);
        values.push((Metric::cost("received, MB", 1), increase(|totals| totals.received_bytes) / 1e6));
        values.push((
            Metric::cost("a node's peak RSS, MiB", 0),
            (measurement.servers.peak_bytes() >> 20) as f64,
        ));
        if let Some(bytes) = self.servers.room().and_then(|room| room.highest_cgroup_usage()) {
            values.push((Metric::cost("a node's cgroup at the end, MiB", 0), (bytes >> 20) as f64));
        }
        let store_cpu = Some(measurement.store.sample()).filter(|cpu| !cpu.is_zero());
        values.extend(store_cpu.map(|cpu| (Metric::cost("store's CPU, s", 2), cpu.as_secs_f64())));
        values.push((Metric::cost("clients' CPU, s", 2), measurement.clients.sample().as_secs_f64()));
        let p99 = self.bystander.as_mut().map_or(Ok(None), |it| it.p99_since(measurement.started_at));
        if let Ok(Some(p99)) = p99 {
            values.push((Metric::cost("bystander's p99, ms", 0), p99.as_secs_f64() * 1e3));
        }
        let reconnects = self.bystander_reconnects() - measurement.initial_bystander_reconnects;
        if reconnects > 0 {
            values.push((Metric::count("bystander's reconnects"), reconnects as f64));
        }
        let problems = [
            (Metric::count("broken connections"), increase(|totals| totals.broken_connections)),
            (Metric::count("rejected commands"), increase(|totals| totals.rejected_commands)),
        ];
        let has_problems = problems.iter().any(|(_, count)| *count > 0.0);
        values.extend(problems.into_iter().filter(|_| has_problems));
        self.results.add_phase(phase, &values);
        if let Some(problem) = after.last_problem.filter(|_| has_problems) {
            println!("  - One of the broken connections or rejected commands: `{problem}`");
        }
        p99.map(drop)
    }

    /// Connects every client that is away, and waits until all clients are present and up to date.
    fn connect_all(&mut self) -> Result<()> {
        self.members.order(Order::Connect)?;
        let all = self.plan.clients;
        self.wait_for_clients("all clients are present", |now| now.present == all && now.behind == 0)
    }

    fn hold(&mut self, duration: Duration) -> Result<()> {
        let address = self.room()?.web_address;
        let channel = &self.plan.channels(0)[0];
        println!("- The room stays up for {duration:?}. Join {channel} as a guest at http://{address}/");
        self.supervise_for(duration)
    }

    /// Waits for `duration`. Fails if a process exits meanwhile.
    fn supervise_for(&mut self, duration: Duration) -> Result<()> {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            self.check_processes()?;
            sleep(SUPERVISION_INTERVAL);
        }
        Ok(())
    }

    fn stay_idle(&mut self, measurement: &mut Measurement) -> Result<()> {
        self.set_bystander_paused(true);
        self.supervise_for(Duration::from_secs(self.shared.settings.options.idle_seconds))?;
        let seconds = measurement.started_at.elapsed().as_secs_f64();
        let percent_of_core = |meter: &mut Meter| {
            meter.sample();
            100.0 * meter.highest_cpu().as_secs_f64() / seconds
        };
        let busiest = percent_of_core(&mut measurement.servers);
        measurement.values.push((Metric::cost("busiest node, % of a core", 2), busiest));
        let empty = measurement.empty_node.as_mut().map(percent_of_core);
        measurement.values.extend(empty.map(|percent| (Metric::cost("empty node, % of a core", 2), percent)));
        self.set_bystander_paused(false);
        Ok(())
    }

    fn bystander_reconnects(&self) -> usize {
        self.bystander.as_ref().map_or(0, Bystander::reconnect_count)
    }

    fn set_bystander_paused(&self, is_paused: bool) {
        if let Some(bystander) = &self.bystander {
            bystander.set_paused(is_paused);
        }
    }

    fn send_broadcasts(&mut self, measurement: &mut Measurement) -> Result<()> {
        let times =
            (0..self.shared.settings.broadcasts).map(|_| self.broadcast()).collect::<Result<Vec<_>>>()?;
        let milliseconds = median(times.iter().map(|time| time.as_secs_f64() * 1e3));
        measurement
            .values
            .push((Metric::cost("until the last client has a message (median), ms", 0), milliseconds));
        Ok(())
    }

    /// Sends one message to every channel, and returns the time until the last client has it.
    fn broadcast(&mut self) -> Result<Duration> {
        self.wait_for_clients("no client is joining", |now| now.changing == 0)?;
        sleep(self.next_broadcast_at.saturating_duration_since(Instant::now()));
        let started_at = Instant::now();
        self.next_broadcast_at = started_at + MIN_BROADCAST_INTERVAL;
        if let Servers::BareLoops(loops) = self.servers {
            self.members.order(Order::ExpectBroadcast)?;
            loops.publish(self.broadcasts)?;
        } else {
            self.members.order(Order::Broadcast)?;
        }
        self.broadcasts += 1;
        self.wait_for_clients("all clients have the message", |now| now.changing == 0 && now.behind == 0)?;
        Ok(started_at.elapsed())
    }

    fn churn(&mut self) -> Result<()> {
        let options = &self.shared.settings.options;
        let wanted = options.churn_rate as usize * options.churn_seconds as usize;
        let count = wanted.min(self.plan.clients_with(Role::Visitor).count());
        self.members
            .order(Order::Churn { count, duration: Duration::from_secs(options.churn_seconds.into()) })?;
        self.wait_for_clients("all visitors have returned", |now| now.changing == 0)
    }

    fn quit(&mut self, role: Role) -> Result<()> {
        self.wait_for_clients("no client is joining", |now| now.changing == 0)?;
        self.members.order(Order::Quit(role))?;
        self.wait_for_clients("the clients have quit", |now| now.changing == 0)
    }

    /// Kills a node, and keeps its clients away until they have missed messages and departures.
    ///
    /// The time until they are back starts when they may reconnect, so it excludes the detection of the failure.
    fn kill_node(&mut self, measurement: &mut Measurement) -> Result<()> {
        let plan = self.plan;
        let node = plan.killed_node().context("the room has only one node")?;
        let displaced = (0..plan.clients).filter(|client| plan.loses_node(*client)).count();
        let visitors = plan.clients_with(Role::Visitor).count();
        let status = self.room()?.nodes.status(0).context("the first node does not report its status")?;
        // The status may be a second old, so it may not include the last clients that joined.
        let initial_users = (status.users as usize).max(plan.clients + usize::from(SHARDS));

        self.members.order(Order::ExpectKill)?;
        self.wait_for_clients("the clients expect the kill", |_| true)?;
        measurement.servers.sample();
        self.room()?.nodes.kill(node);
        self.wait_for_clients("the node's clients are disconnected", |now| {
            now.present <= plan.clients - displaced
        })?;
        self.broadcast()?;
        self.quit(Role::Visitor)?;
        // A guest can register again only after the room has declared the node dead, which detaches its sessions.
        self.wait_until("the room has noticed the kill and the departures", SUPERVISION_INTERVAL, |run| {
            let status = run.servers.room().and_then(|room| room.nodes.status(0));
            status.is_some_and(|it| {
                it.detached as usize >= displaced && it.users as usize + visitors <= initial_users
            })
        })?;
        self.broadcast()?;
        self.settle()?;

        let (released_at, cpu_before) = (Instant::now(), measurement.servers.sample());
        self.members.order(Order::Reconnect)?;
        self.wait_for_clients("the node's clients are back", |now| now.changing == 0 && now.behind == 0)?;
        let cpu = measurement.servers.sample() - cpu_before;
        measurement.values.extend([
            (Metric::cost("until its clients are back, s", 2), released_at.elapsed().as_secs_f64()),
            (Metric::cost("nodes' CPU until then, s", 2), cpu.as_secs_f64()),
        ]);
        self.connect_all()
    }

    /// Waits for the work that follows the clients' actions.
    fn settle(&mut self) -> Result<()> {
        self.wait_for_clients("the read markers are stored", |now| now.marking == 0)?;
        self.wait_until_quiet()
    }

    fn wait_until_quiet(&mut self) -> Result<()> {
        let (pids, deadline) = (self.servers.process_ids(), Instant::now() + QUIET_TIMEOUT);
        let cpu = || pids.iter().filter_map(|pid| cpu_time(*pid).ok()).sum::<Duration>();
        while Instant::now() < deadline {
            let before = cpu();
            sleep(QUIET_PERIOD);
            self.check_processes()?;
            if cpu().saturating_sub(before) < QUIET_PERIOD / 3 {
                return Ok(());
            }
        }
        println!("  - The servers were still busy after {QUIET_TIMEOUT:?} without load.");
        Ok(())
    }

    fn check_deliveries(&mut self) -> Result<()> {
        self.members.order(Order::Audit)?;
        self.wait_for_clients("the clients have counted their messages", |_| true)?;
        let Totals { lost, duplicated, reordered, lost_sessions, .. } = self.members.totals();
        ensure!(lost_sessions == 0, "{lost_sessions} clients could not resume their sessions");
        Ok(DeliveryFaults { lost, duplicated, reordered }.check()?)
    }

    fn wait_for_clients(&mut self, what: &str, is_reached: impl Fn(Progress) -> bool) -> Result<()> {
        self.wait_until(what, POLL_INTERVAL, |run| {
            run.members.has_processed_orders() && is_reached(run.members.progress())
        })
    }

    /// Polls `is_reached` at the given interval. Fails after the time limit, or if a process has exited.
    fn wait_until(
        &mut self,
        what: &str,
        interval: Duration,
        is_reached: impl Fn(&mut Self) -> bool,
    ) -> Result<()> {
        let started_at = Instant::now();
        let (mut next_check, mut next_log) = (SUPERVISION_INTERVAL, PROGRESS_INTERVAL);
        while !is_reached(self) {
            let elapsed = started_at.elapsed();
            if elapsed > self.shared.settings.time_limit {
                bail!("timed out after {elapsed:.0?} waiting until {what}: {}", self.members.progress());
            }
            if elapsed > next_check {
                next_check = elapsed + SUPERVISION_INTERVAL;
                self.check_processes()?;
            }
            if elapsed > next_log {
                next_log = elapsed + PROGRESS_INTERVAL;
                let problem = self.members.totals().last_problem.map(|it| format!("; last problem: {it}"));
                let progress = self.members.progress();
                self.shared.log(&format!("waiting until {what}: {progress}{}", problem.unwrap_or_default()));
            }
            sleep(interval);
        }
        Ok(())
    }

    fn check_processes(&mut self) -> Result<()> {
        self.servers.check_running()?;
        self.members.check_running()
    }
}
