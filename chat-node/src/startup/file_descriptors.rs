//! Raises the file descriptor limit to fit the configured number of connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::listeners::admission::{OPERATOR_SLOTS, resume_slots};

/// Number of file descriptors reserved for purposes other than accepted client connections: listeners, the
/// log, epoll, admin connections, and connections that are being rejected.
const RESERVED_DESCRIPTORS: u64 = 256;

/// Raises the process's file descriptor limit to fit `max_connections`. Logs a warning if the system does not
/// allow enough descriptors.
pub(crate) fn raise_limit(max_connections: u32) {
    let extra_slots = resume_slots(max_connections) + OPERATOR_SLOTS;
    let wanted = u64::from(max_connections) + u64::from(extra_slots) + RESERVED_DESCRIPTORS;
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
            "limits.maxConnections requires more file descriptors than this process may open: raise the limit \
             (ulimit -n, LimitNOFILE) or lower maxConnections"
        );
    }
}
