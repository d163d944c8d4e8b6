//! Emulates Kubernetes CPU limits for local chat nodes, without privileges or cgroups. A process gets a CPU
//! quota for each 100 ms period, and is suspended with SIGSTOP once it has used the quota.

use std::{
    os::fd::OwnedFd,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use harness::process::Process;
use nix::{time::ClockId, unistd::Pid as NixPid};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

const PERIOD: Duration = Duration::from_millis(100);
/// Minimum interval between CPU usage checks of a process that is close to its quota.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Spawns a thread that limits the process to `millicores` of CPU until the process exits.
pub(crate) fn limit(process: &Process, millicores: u32) -> Result<()> {
    let pid = Pid::from_raw(process.id().cast_signed()).context("0 is no process")?;
    let clock = ClockId::pid_cpu_clock_id(NixPid::from_raw(pid.as_raw_nonzero().get()))?;
    // Unlike a PID, a pidfd cannot be reused for another process.
    let handle = pidfd_open(pid, PidfdFlags::empty())?;
    thread::Builder::new()
        .name("cpu limit".to_owned())
        .spawn(move || while throttle_one_period(&handle, clock, PERIOD * millicores / 1_000).is_some() {})
        .context("cannot start a thread")?;
    Ok(())
}

/// Enforces the CPU quota `share` on the process for one period. Returns `None` once the process has exited.
fn throttle_one_period(process: &OwnedFd, clock: ClockId, share: Duration) -> Option<()> {
    let used = || Some(Duration::from(clock.now().ok()?));
    let (start, before) = (Instant::now(), used()?);
    loop {
        let left = share.saturating_sub(used()?.saturating_sub(before));
        let rest = PERIOD.saturating_sub(start.elapsed());
        if rest.is_zero() {
            return Some(());
        }
        if left.is_zero() {
            pidfd_send_signal(process, Signal::STOP).ok()?;
            // Extend the pause to compensate for CPU time used beyond the quota.
            let excess = used()?.saturating_sub(before).saturating_sub(share);
            thread::sleep(rest + excess.mul_f64(PERIOD.as_secs_f64() / share.as_secs_f64()));
            return pidfd_send_signal(process, Signal::CONT).ok();
        }
        // Sleep for only half of the remaining quota, since a multi-threaded process can use it up sooner.
        thread::sleep((left / 2).max(MIN_POLL_INTERVAL).min(rest));
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_busy_process_gets_its_share() {
        let busy = Process::start(Command::new("sh").args(["-c", "while :; do :; done"])).unwrap();
        let clock = ClockId::pid_cpu_clock_id(NixPid::from_raw(busy.id().cast_signed())).unwrap();
        limit(&busy, 200).unwrap();
        thread::sleep(Duration::from_secs(2));
        let used = Duration::from(clock.now().unwrap()).as_millis();
        assert!((100..=480).contains(&used), "{used} ms within 2 s");
    }
}
