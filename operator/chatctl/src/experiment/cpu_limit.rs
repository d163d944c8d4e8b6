//! Limits the CPU of nodes on this host as Kubernetes does for pods: within each tenth of a second a process
//! gets its share, and stands still once that is used. This needs no rights and no cgroups.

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
/// Shortest time between two looks at a process that is about to use up its share.
const LEAST_PAUSE: Duration = Duration::from_millis(1);

/// Lets the process use so many thousandths of a core, until it ends.
pub(crate) fn limit(process: &Process, millicores: u32) -> Result<()> {
    let pid = Pid::from_raw(process.id().cast_signed()).context("0 is no process")?;
    let clock = ClockId::pid_cpu_clock_id(NixPid::from_raw(pid.as_raw_nonzero().get()))?;
    // Unlike a number, it never means another process.
    let handle = pidfd_open(pid, PidfdFlags::empty())?;
    thread::Builder::new()
        .name("cpu limit".to_owned())
        .spawn(move || while hold_back(&handle, clock, PERIOD * millicores / 1_000).is_some() {})
        .context("cannot start a thread")?;
    Ok(())
}

/// Follows the process for one period. Returns `None` once it has ended.
fn hold_back(process: &OwnedFd, clock: ClockId, share: Duration) -> Option<()> {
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
            // What it used beyond its share comes off the next period.
            let excess = used()?.saturating_sub(before).saturating_sub(share);
            thread::sleep(rest + excess.mul_f64(PERIOD.as_secs_f64() / share.as_secs_f64()));
            return pidfd_send_signal(process, Signal::CONT).ok();
        }
        // With several threads it may use its share sooner.
        thread::sleep((left / 2).max(LEAST_PAUSE).min(rest));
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
