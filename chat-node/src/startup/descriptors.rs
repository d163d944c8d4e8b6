//! Raises the limit of file descriptors to what the configured connections need.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::listeners::admission::places_for_returning;

/// File descriptors for everything except client sockets: listeners, log, epoll, admin connections,
/// refusals in progress.
const RESERVED: u64 = 256;

/// Raises the limit of this process as far as the system allows, and logs a warning if that is not
/// sufficient.
pub(crate) fn raise_limit(max_connections: u32) {
    let wanted = u64::from(max_connections) + u64::from(places_for_returning(max_connections)) + RESERVED;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // `None` means that there is no limit.
    let Some(soft) = current.filter(|soft| *soft < wanted) else { return };
    let reachable = maximum.map_or(wanted, |hard| hard.min(wanted));
    let raised = setrlimit(Resource::Nofile, Rlimit { current: Some(reachable), maximum });
    let limit = if raised.is_ok() { reachable } else { soft };
    if limit < wanted {
        tracing::warn!(
            limit,
            wanted,
            "limits.maxConnections asks for more file descriptors than this process may have: raise the limit \
             (ulimit -n, LimitNOFILE) or lower maxConnections"
        );
    }
}
