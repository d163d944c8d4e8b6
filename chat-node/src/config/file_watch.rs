//! Notices changes of the configuration file while the node runs.

use std::{path::PathBuf, time::Duration};

use contract::config::NodeConfig;
use serde_json::Value;
use tokio::time::{self, MissedTickBehavior};

use super::{Overrides, from_text, read};

/// Polling also works where Kubernetes replaces a link to the file's folder.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct FileWatch {
    path: Option<PathBuf>,
    overrides: Overrides,
    /// The text at the last look.
    seen: Option<Result<String, String>>,
    /// Whether that text was accepted or refused already.
    is_handled: bool,
}

impl FileWatch {
    pub(crate) fn new(path: Option<PathBuf>, overrides: Overrides) -> Self {
        // A pipe can be read only once.
        Self { path: path.filter(|path| path.is_file()), overrides, seen: None, is_handled: false }
    }

    /// Waits for a configuration that a node which runs with `current` can take over. Logs once why it cannot take
    /// another: a file is taken whole or not at all. Cancelling this loses no change.
    pub(crate) async fn changed(&mut self, current: &NodeConfig) -> NodeConfig {
        let Some(path) = &self.path else { return std::future::pending().await };
        let file = path.display().to_string();
        let mut ticks = time::interval_at(time::Instant::now() + POLL_INTERVAL, POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let text = read(path);
            // A file that is being written can be valid, and lack most of its keys. So it must be seen twice.
            if self.seen.as_ref() != Some(&text) {
                (self.seen, self.is_handled) = (Some(text), false);
                continue;
            }
            if std::mem::replace(&mut self.is_handled, true) {
                continue;
            }
            let parse = |text: String| from_text(Some(&file), &text, self.overrides.clone());
            let new = match text.and_then(|text| parse(text).map_err(|error| error.to_string())) {
                Ok(new) if new == *current => continue,
                Ok(new) => new,
                Err(error) => {
                    tracing::warn!(
                        file,
                        error,
                        "the changed configuration file is invalid: the previous settings stay"
                    );
                    continue;
                }
            };
            if current.fixed_part() == new.fixed_part() {
                return new;
            }
            let keys = differences(&current.fixed_part(), &new.fixed_part()).join(", ");
            tracing::warn!(
                file,
                keys,
                "these keys need a restart: until then, no change of the file takes effect"
            );
        }
    }
}

/// The top-level keys whose values differ.
fn differences(old: &NodeConfig, new: &NodeConfig) -> Vec<String> {
    let [old, new] = [old, new].map(|config| serde_json::to_value(config).unwrap_or_default());
    let keys = [&old, &new].into_iter().filter_map(Value::as_object).flat_map(serde_json::Map::keys);
    let changed: std::collections::BTreeSet<_> = keys.filter(|key| old[key] != new[key]).cloned().collect();
    changed.into_iter().collect()
}
