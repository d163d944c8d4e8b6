//! Quiet periods, in which no client sends commands. The nodes must then detect faults without the help of a
//! failing write.

use crate::{
    node::LogBackend,
    violation::Violation,
    world::{Activity, World},
};

impl World {
    /// Stops new client commands and fault injection, then runs the simulation for 5 to 7 seconds.
    pub(crate) fn start_quiet_period(&mut self) -> Result<(), Violation> {
        self.env.trace_event(format_args!("the clients are quiet"));
        self.counts.quiet_periods += 1;
        self.activity = Activity::RetriesOnly;
        self.run_for_random_duration(5_000, 7_000)
    }

    /// Runs the room for 5 to 20 seconds without client commands, and injects up to three faults during that
    /// time.
    pub(crate) fn run_quiet_period(&mut self) -> Result<(), Violation> {
        self.start_quiet_period()?;
        for _ in 0..self.env.rng.between(1, 3) {
            if let Some(fault) = self.env.rng.pick_weighted(&self.fault_rates()) {
                self.inject_fault(fault)?;
                self.poll_workers();
            }
            self.run_for_random_duration(0, 4_300)?;
        }
        match self.backend {
            LogBackend::Raft(_) => self.run_minority_outage(),
            LogBackend::Disk(_) | LogBackend::Store(_) => Ok(()),
        }
    }
}
