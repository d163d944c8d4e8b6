//! Reads the YAML of an experiment.

use anyhow::{Result, anyhow, bail};
use contract::yaml::{self, Mistake};
use serde::de::DeserializeOwned;
use serde_json::Value;

pub(super) fn parse(text: &str) -> Result<Value> {
    serde_yaml::from_str(text).map_err(|error| {
        let Mistake { key, reason, line } = yaml::explain(text, "", &error);
        anyhow!("{}{key} {reason}", line.map(|line| format!("line {line}: ")).unwrap_or_default())
    })
}

/// Deserializes a value of which every field must be known. `place` is the path to it.
pub(super) fn strict<T: DeserializeOwned>(value: Value, place: &str) -> Result<T> {
    let (mut track, mut unknown) = (serde_path_to_error::Track::new(), None);
    let path = |path: &str| format!("{place}{}", path.replace(".?", ""));
    let parsed =
        serde_ignored::deserialize(serde_path_to_error::Deserializer::new(value, &mut track), |ignored| {
            unknown.get_or_insert_with(|| ignored.to_string());
        });
    let parsed = parsed.map_err(|error| {
        let place = path(&track.path().to_string());
        let place = place.trim_end_matches('.');
        anyhow!("{place}: {}", yaml::explain_value(&error.to_string(), text_at(place)))
    })?;
    match unknown {
        Some(unknown) => bail!("{}: there is no such field", path(&unknown)),
        None => Ok(parsed),
    }
}

/// Describes the string that the field at `place` takes.
fn text_at(place: &str) -> &'static str {
    let is_duration = [".duration", ".at", "After", "Stabilization"].iter().any(|end| place.ends_with(end));
    if is_duration { "a duration with its unit, such as 90s" } else { "a text: write it in quotes" }
}
