//! Parses experiment YAML, with error messages that point to the offending field.

use anyhow::{Result, anyhow, bail};
use contract::yaml::{self, Mistake};
use operator::api::{custom_resource_definition, experiment_definition};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(super) fn parse(text: &str) -> Result<Value> {
    serde_yaml::from_str(text).map_err(|error| {
        let Mistake { key, reason, line } = yaml::explain(text, "", &error);
        anyhow!("{}{key} {reason}", line.map(|line| format!("line {line}: ")).unwrap_or_default())
    })
}

/// Deserializes `value`, rejecting unknown fields. `place` is the field path that prefixes error messages.
pub(super) fn deserialize_strict<T: DeserializeOwned>(value: Value, place: &str) -> Result<T> {
    let (mut track, mut unknown) = (serde_path_to_error::Track::new(), None);
    let path = |path: &str| format!("{place}{}", path.replace(".?", ""));
    let parsed =
        serde_ignored::deserialize(serde_path_to_error::Deserializer::new(value, &mut track), |ignored| {
            unknown.get_or_insert_with(|| ignored.to_string());
        });
    let parsed = parsed.map_err(|error| {
        let place = path(&track.path().to_string());
        let place = place.trim_end_matches('.');
        let problem = yaml::explain_value(&error.to_string(), expected_string_at(place));
        let problem = problem.replace("must be f64", "must be a number, without quotes or a unit");
        anyhow!("{place}: {problem}{}", example_at(place))
    })?;
    match unknown {
        Some(unknown) => bail!("{}", unknown_field_message(&path(&unknown))),
        None => Ok(parsed),
    }
}

/// Returns the OpenAPI schema of the ChatExperiment spec, with the ChatRoom schema filled in for each arm's
/// `room`.
pub(super) fn schema() -> Value {
    let spec =
        |crd| json!(crd)["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"].take();
    let mut schema = spec(experiment_definition());
    schema["properties"]["arms"]["items"]["properties"]["room"] = spec(custom_resource_definition());
    schema
}

/// Builds the error message for an unknown field, listing the valid fields. `path` starts with `spec` or
/// `room` and separates list indices with dots, as in `spec.arms.0.name`.
fn unknown_field_message(path: &str) -> String {
    let (all, mut place) = (schema(), String::new());
    let (mut schema, mut parent) = (&all["properties"]["arms"]["items"], &Value::Null);
    for key in path.split('.') {
        let is_item = schema["type"] == "array";
        parent = schema;
        schema = match key {
            "spec" if place.is_empty() => &all,
            _ if is_item => &schema["items"],
            _ => &schema["properties"][key],
        };
        place += &if is_item { format!("[{key}]") } else { format!(".{key}") };
    }
    let known = parent["properties"].as_object().map(|fields| {
        format!("; there are {}", fields.keys().map(String::as_str).collect::<Vec<_>>().join(", "))
    });
    format!("{}: there is no such field{}", &place[1..], known.unwrap_or_default())
}

fn example_at(place: &str) -> &'static str {
    match place.rsplit('.').next() {
        Some("connectionsPerNode") => {
            ": the connections themselves, such as 800 for 80% of maxConnections: 1000"
        }
        Some("nodeStart") => ": {median: 90s}",
        Some("visits") => ": {stay: 20m}",
        Some("objective") => ": {waitingPercent: 0.1}",
        _ => "",
    }
}

/// Describes the kind of string that the field at path `place` expects, for use in error messages.
fn expected_string_at(place: &str) -> &'static str {
    let ends = [".duration", ".at", ".stay", ".median", ".p95", ".lead", "After", "Ahead", "Stabilization"];
    let is_duration = ends.iter().any(|end| place.ends_with(end));
    if is_duration { "a duration with its unit, such as 90s" } else { "a text: write it in quotes" }
}
