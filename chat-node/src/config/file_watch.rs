//! Watches the configuration file for changes while the node runs.

use std::{path::PathBuf, time::Duration};

use chat_state::access::FileTime;
use contract::config::NodeConfig;
use serde_json::Value;
use tokio::{
    sync::watch,
    time::{self, MissedTickBehavior},
};

use super::{Overrides, from_text, read_file};
use crate::{accounts::account_watcher::DirectoryRole, file_times};

/// Interval between reads of the configuration file.
///
/// Polling also detects updates in Kubernetes, which replaces a symlink to the file's directory.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct FileWatch {
    path: Option<PathBuf>,
    /// When the file last changed before the node started.
    initial_time: FileTime,
    overrides: Overrides,
    /// The file's contents, or the read error, at the latest poll.
    last_read: Option<Result<String, String>>,
    /// Whether the contents in `last_read` have already been accepted or rejected.
    is_handled: bool,
    accounts_directory_role: watch::Sender<DirectoryRole>,
}

impl FileWatch {
    pub(crate) fn new(path: Option<PathBuf>, overrides: Overrides) -> Self {
        // Only regular files are watched, because a pipe can be read only once.
        let path = path.filter(|path| path.is_file());
        let initial_time = path.as_deref().map_or_else(file_times::now, file_times::changed_at);
        let accounts_directory_role = watch::Sender::new(DirectoryRole::default());
        Self { path, initial_time, overrides, last_read: None, is_handled: false, accounts_directory_role }
    }

    /// Returns a receiver for what the file says about the accounts directory with which the node started.
    pub(crate) fn accounts_directory_role(&self) -> watch::Receiver<DirectoryRole> {
        self.accounts_directory_role.subscribe()
    }

    /// Returns the time of the configuration with which the node starts.
    pub(crate) fn initial_time(&self, config: &NodeConfig) -> FileTime {
        self.initial_time.unless_in_future(file_times::now().0).max(file_times::minimum_at_start(config))
    }

    /// Waits until the file contains a new configuration that can replace `current` without a restart.
    ///
    /// A change is applied completely or not at all. If it is invalid or requires a restart, the reason is
    /// logged once. This method is cancel safe.
    pub(crate) async fn changed(&mut self, current: &NodeConfig) -> NodeConfig {
        let Some(path) = &self.path else { return std::future::pending().await };
        let file = path.display().to_string();
        let mut ticks = time::interval_at(time::Instant::now() + POLL_INTERVAL, POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let text = read_file(path);
            // A partially written file can be valid although most keys are missing, so two consecutive polls
            // must read the same contents.
            if self.last_read.as_ref() != Some(&text) {
                self.last_read = Some(text);
                self.is_handled = false;
                continue;
            }
            if std::mem::replace(&mut self.is_handled, true) {
                continue;
            }
            let parse = |text: String| from_text(Some(&file), &text, self.overrides.clone());
            let new = match text.and_then(|text| parse(text).map_err(|error| error.to_string())) {
                Ok(new) => new,
                Err(error) => {
                    tracing::warn!(
                        file,
                        error,
                        "the changed configuration file is invalid: keeping the previous settings"
                    );
                    continue;
                }
            };
            self.accounts_directory_role.send_modify(|role| *role = role.after_change(current, &new));
            if new == *current {
                continue;
            }
            if current.without_reloadable_keys() == new.without_reloadable_keys() {
                return new;
            }
            let keys =
                changed_keys(&current.without_reloadable_keys(), &new.without_reloadable_keys()).join(", ");
            tracing::warn!(
                file,
                keys,
                "changing these keys requires a restart: until then, all changes to the file are ignored"
            );
        }
    }
}

/// Returns the top-level configuration keys whose values differ between `old` and `new`.
fn changed_keys(old: &NodeConfig, new: &NodeConfig) -> Vec<String> {
    let [old, new] = [old, new].map(|config| serde_json::to_value(config).unwrap_or_default());
    let keys = [&old, &new].into_iter().filter_map(Value::as_object).flat_map(serde_json::Map::keys);
    let changed: std::collections::BTreeSet<_> = keys.filter(|key| old[key] != new[key]).cloned().collect();
    changed.into_iter().collect()
}
