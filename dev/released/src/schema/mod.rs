//! Compares the JSON schemas of CustomResourceDefinitions and Helm charts (`values.schema.json`) with those
//! of the previous release.
//!
//! Reports everything that the released schema accepted and the current schema rejects.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::json_values;

/// JSON Schema keywords that set a lower bound. Raising such a bound is a breaking change.
///
/// If a bound on a length or count is absent, it defaults to 0.
const LOWER_BOUND_KEYWORDS: [&str; 5] =
    ["minimum", "exclusiveMinimum", "minLength", "minItems", "minProperties"];
/// JSON Schema keywords that set an upper bound, so lowering them is a breaking change.
const UPPER_BOUND_KEYWORDS: [&str; 5] =
    ["maximum", "exclusiveMaximum", "maxLength", "maxItems", "maxProperties"];
/// JSON Schema keywords for which any new or changed value may reject previously valid input.
const CONSTRAINT_KEYWORDS: [&str; 8] =
    ["pattern", "format", "multipleOf", "uniqueItems", "not", "allOf", "anyOf", "oneOf"];
/// Schema keywords that control how server-side apply merges lists and maps.
const MERGE_STRATEGY_KEYWORDS: [&str; 3] =
    ["x-kubernetes-list-type", "x-kubernetes-list-map-keys", "x-kubernetes-map-type"];

/// Asserts that the JSON schema `current` is backward compatible with the schema that the previous release
/// recorded in the file `sample`.
pub fn check(sample: &str, current: &Value) {
    check_with(sample, current, breaking_changes);
}

/// Like [`check`], but with a custom function for finding breaking changes.
///
/// `description` fields are stripped before the schema is recorded. They make up most of its size and do not
/// affect compatibility.
pub(crate) fn check_with(
    sample: &str,
    current: &Value,
    find_changes: impl Fn(&Value, &Value) -> Vec<String>,
) {
    let text = serde_yaml::to_string(&without_descriptions(current)).expect("plain data");
    crate::check(sample, &text, |released, _| {
        find_changes(&serde_yaml::from_str(released).expect("a sample of a schema"), current)
    });
}

fn without_descriptions(value: &Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .iter()
            // Keep properties that are named `description`. Their value is a schema rather than a string.
            .filter(|(name, value)| *name != "description" || !value.is_string())
            .map(|(name, value)| (name.clone(), without_descriptions(value)))
            .collect(),
        Value::Array(elements) => elements.iter().map(without_descriptions).collect(),
        _ => value.clone(),
    }
}

/// Returns the breaking changes between two JSON schemas, each prefixed with its path.
///
/// A change is breaking if `current` rejects a value that `released` accepted, drops a field, or changes a
/// default.
pub(crate) fn breaking_changes(released: &Value, current: &Value) -> Vec<String> {
    let mut findings = Findings::default();
    compare(&FieldPath::default(), released, current, &mut findings);
    findings.0
}

#[derive(Default)]
struct Findings(Vec<String>);

/// The path of a field in a schema, such as `spec.chat.channels[].name`.
#[derive(Clone, Default)]
struct FieldPath(String);

impl FieldPath {
    fn field(&self, name: &str) -> Self {
        if self.0.is_empty() { Self(name.to_owned()) } else { Self(format!("{}.{name}", self.0)) }
    }

    fn with_suffix(&self, suffix: &str) -> Self {
        Self(format!("{}{suffix}", self.0))
    }
}

impl Findings {
    fn add(&mut self, at: &FieldPath, what: impl Into<String>) {
        let path = if at.0.is_empty() { "the document" } else { &at.0 };
        self.0.push(format!("{path}: {}", what.into()));
    }
}

fn compare(at: &FieldPath, released: &Value, current: &Value, findings: &mut Findings) {
    compare_types(at, released, current, findings);
    compare_enum_values(at, released, current, findings);
    compare_bounds(at, released, current, findings);
    compare_constraints(at, released, current, findings);
    compare_defaults(at, released, current, findings);
    compare_properties(at, released, current, findings);
    compare_additional_properties(at, released, current, findings);
    if let Some(items) = current.get("items") {
        compare(&at.with_suffix("[]"), released.get("items").unwrap_or(&Value::Null), items, findings);
    }
}

fn compare_types(at: &FieldPath, released: &Value, current: &Value, findings: &mut Findings) {
    let Some(allowed) = allowed_types(current) else { return };
    let Some(before) = allowed_types(released) else {
        findings.add(at, format!("any type was accepted, now only {}", join_with_or(&allowed)));
        return;
    };
    let is_accepted =
        |name: &&str| allowed.contains(name) || (*name == "integer" && allowed.contains("number"));
    let removed: BTreeSet<_> = before.iter().copied().filter(|name| !is_accepted(name)).collect();
    if !removed.is_empty() {
        findings.add(
            at,
            format!("type {} is no longer accepted, now {}", join_with_or(&removed), join_with_or(&allowed)),
        );
    }
}

/// Returns the JSON types that `schema` allows, or `None` if it allows any type.
fn allowed_types(schema: &Value) -> Option<BTreeSet<&str>> {
    let mut types: BTreeSet<&str> = if schema["x-kubernetes-int-or-string"] == true {
        ["integer", "string"].into()
    } else {
        match (&schema["type"], &schema["enum"]) {
            (Value::String(name), _) => [name.as_str()].into(),
            (Value::Array(names), _) => names.iter().filter_map(Value::as_str).collect(),
            (_, Value::Array(values)) => values.iter().map(json_values::type_name).collect(),
            _ => return None,
        }
    };
    if schema["nullable"] == true {
        types.insert("null");
    }
    Some(types)
}

fn compare_enum_values(at: &FieldPath, released: &Value, current: &Value, findings: &mut Findings) {
    let Some(allowed) = current["enum"].as_array() else { return };
    match released["enum"].as_array() {
        Some(before) => {
            for removed in before.iter().filter(|value| !allowed.contains(value)) {
                findings.add(at, format!("value {removed} was removed"));
            }
        }
        None => findings.add(at, format!("any value was accepted, now only {}", current["enum"])),
    }
}

fn compare_bounds(at: &FieldPath, released: &Value, current: &Value, findings: &mut Findings) {
    for (names, is_upper) in [(LOWER_BOUND_KEYWORDS, false), (UPPER_BOUND_KEYWORDS, true)] {
        for name in names {
            let (before, now) = (&released[name], &current[name]);
            let Some(bound) = now.as_f64() else { continue };
            let is_narrower = match before.as_f64() {
                Some(before) if is_upper => bound < before,
                Some(before) => bound > before,
                // A new bound is breaking, except for a minimum length or count of 0.
                None => is_upper || bound > 0.0 || name.ends_with("imum"),
            };
            if is_narrower {
                findings.add(at, describe_change(name, before, now));
            }
        }
    }
}

fn compare_constraints(at: &FieldPath, released: &Value, current: &Value, findings: &mut Findings) {
    for name in CONSTRAINT_KEYWORDS {
        let (before, now) = (&released[name], &current[name]);
        if !matches!(now, Value::Null | Value::Bool(false)) && before != now {
            findings.add(at, describe_change(name, before, now));
        }
    }
    for name in MERGE_STRATEGY_KEYWORDS {
        if released[name] != current[name] {
            findings.add(at, describe_change(name, &released[name], &current[name]));
        }
    }
    let known: BTreeSet<_> = validation_rules(released).map(|(rule, _)| rule).collect();
    for (rule, message) in validation_rules(current).filter(|(rule, _)| !known.contains(rule)) {
        findings.add(at, format!("new validation rule: {rule} ({message})"));
    }
}

/// Returns the CEL validation rules of `schema` as (rule, message) pairs, with each rule's whitespace
/// normalized.
fn validation_rules(schema: &Value) -> impl Iterator<Item = (String, &str)> {
    schema["x-kubernetes-validations"].as_array().into_iter().flatten().map(|rule| {
        let text = rule["rule"].as_str().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
        (text, rule["message"].as_str().unwrap_or("without a message"))
    })
}

fn compare_defaults(at: &FieldPath, released: &Value, current: &Value, findings: &mut Findings) {
    match (released.get("default"), current.get("default")) {
        (Some(before), Some(now)) => {
            findings.0.extend(json_values::changed_values(before, now).into_iter().map(|(path, what)| {
                format!("{}: default {what}", if path.is_empty() { at.clone() } else { at.field(&path) }.0)
            }));
        }
        (Some(before), None) => findings.add(at, format!("default {before} was removed")),
        _ => {}
    }
}

fn compare_properties(at: &FieldPath, released: &Value, current: &Value, findings: &mut Findings) {
    let none = Map::new();
    let fields = |schema: &'_ Value| schema["properties"].as_object().cloned().unwrap_or_default();
    let (before, now) = (fields(released), fields(current));
    let before = if before.is_empty() { &none } else { &before };
    for (name, schema) in before {
        match now.get(name) {
            Some(current) => compare(&at.field(name), schema, current, findings),
            None => findings.add(&at.field(name), "the field was removed"),
        }
    }
    let required = |schema: &Value| -> BTreeSet<String> {
        let names = schema["required"].as_array().into_iter().flatten();
        names.filter_map(|name| name.as_str().map(str::to_owned)).collect()
    };
    for name in required(current).difference(&required(released)) {
        if now.get(name).and_then(|field| field.get("default")).is_none() {
            findings.add(&at.field(name), "required now, without a default");
        }
    }
}

/// Compares how two schemas treat keys that are not listed in `properties`.
fn compare_additional_properties(at: &FieldPath, released: &Value, current: &Value, findings: &mut Findings) {
    const PRESERVES_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";
    let (before, now) = (&released["additionalProperties"], &current["additionalProperties"]);
    match (before, now) {
        (Value::Object(_), Value::Object(_)) => compare(&at.with_suffix("{}"), before, now, findings),
        (Value::Object(_) | Value::Bool(true), Value::Null | Value::Bool(false))
        | (Value::Null, Value::Bool(false)) => {
            findings.add(at, "any key was accepted, now only the listed ones");
        }
        _ => {}
    }
    if released[PRESERVES_UNKNOWN] == true && current[PRESERVES_UNKNOWN] != true {
        findings.add(at, "unknown fields were preserved, now they are dropped");
    }
}

fn describe_change(name: &str, before: &Value, now: &Value) -> String {
    match (before, now) {
        (Value::Null, _) => format!("{name} {now} was added"),
        (_, Value::Null) => format!("{name} {before} was removed"),
        _ => format!("{name} {before} changed to {now}"),
    }
}

fn join_with_or(names: &BTreeSet<&str>) -> String {
    names.iter().copied().collect::<Vec<_>>().join(" or ")
}

#[cfg(test)]
mod tests;
