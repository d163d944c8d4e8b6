//! Reads the YAML of an experiment, and explains mistakes in the file's terms instead of the parser's.

use anyhow::{Result, anyhow, bail};
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_yaml::Error;

pub(super) fn parse(text: &str) -> Result<Value> {
    serde_yaml::from_str(text).map_err(|error| {
        let error = error.without_snippet();
        let line = error.location().and_then(|at| usize::try_from(at.line()).ok()).unwrap_or_default();
        let has_tab = |line: &str| line.trim_start_matches(' ').starts_with('\t');
        let problem = match error {
            _ if text.lines().nth(line.saturating_sub(1)).is_some_and(has_tab) => {
                "a tab indents it: write spaces".to_owned()
            }
            Error::DuplicateMappingKey { key: Some(key), .. } => {
                format!("{key} is set twice: keep one of them")
            }
            Error::MultipleDocuments { .. } => {
                "there are several documents, one after each `---`: keep the ChatExperiment".to_owned()
            }
            other => {
                let text = other.to_string();
                format!(
                    "this is not valid YAML: {}",
                    text.rsplit_once(" at line ").map_or(&*text, |(text, _)| text)
                )
            }
        };
        if line > 0 { anyhow!("line {line}: {problem}") } else { anyhow!(problem) }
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
        anyhow!("{place}: {}", explain(&error.to_string(), place))
    })?;
    match unknown {
        Some(unknown) => bail!("{}: there is no such field", path(&unknown)),
        None => Ok(parsed),
    }
}

/// Rewords what serde says of the value at `place`.
fn explain(error: &str, place: &str) -> String {
    if let Some(field) = error.strip_prefix("missing field ") {
        return format!("{} is missing", field.trim_matches('`'));
    }
    let wrong = error.strip_prefix("invalid type: ").or_else(|| error.strip_prefix("invalid value: "));
    let Some((found, expected)) = wrong.and_then(|wrong| wrong.rsplit_once(", expected ")) else {
        return error.to_owned();
    };
    let found = match found {
        "null" | "unit value" => "empty (`#` begins a comment, unless it is in quotes)",
        "sequence" => "a list",
        "map" => "keys with values",
        found => found.strip_prefix("string ").or_else(|| found.split('`').nth(1)).unwrap_or(found),
    };
    let is_duration = [".duration", ".at", "After", "Stabilization"].iter().any(|end| place.ends_with(end));
    let expected = match expected {
        "a string" if is_duration => "a duration with its unit, such as 90s",
        "a string" => "a text: write it in quotes",
        "u16" | "u32" | "u64" | "i32" | "usize" => "a whole number from 0 on, without quotes or separators",
        "a boolean" => "true or false",
        "a sequence" => "a list, with `- ` before each element",
        _ if expected.starts_with("struct ") || expected == "a map" => {
            "keys with values, such as `key: value`"
        }
        _ => expected,
    };
    format!("is {found}, and must be {expected}")
}
