//! Compares plain data, such as JSON responses and configuration files.

use std::collections::BTreeSet;

use serde_json::Value;

/// Asserts that no default value has changed since the previous release. New keys are allowed.
///
/// `current` is a YAML document with the current defaults. `sample` is the name of the file that contains
/// that release's defaults.
pub fn check_defaults(sample: &str, current: &str) {
    crate::check(sample, current, |released, current| {
        let changes = changed_values(&parse_yaml(released), &parse_yaml(current));
        changes.into_iter().map(|(path, what)| format!("{path}: {what}")).collect()
    });
}

/// Parses a YAML document into a JSON value.
///
/// # Panics
///
/// Panics if `text` is not valid YAML.
pub fn parse_yaml(text: &str) -> Value {
    serde_yaml::from_str(text).unwrap_or_else(|error| panic!("{error}:\n{text}"))
}

/// Returns the leaves of a JSON value (scalars, empty objects and empty arrays) with their paths.
pub fn leaves(value: &Value) -> Vec<(String, &Value)> {
    let mut leaves = Vec::new();
    visit_leaves("", value, None, &mut |path, value, _| leaves.push((path.to_owned(), value)));
    leaves
}

/// Removes the array indexes from a path. For example, `ports[0].name` becomes `ports[].name`.
pub fn strip_array_indexes(path: &str) -> String {
    path.split('[').enumerate().fold(String::new(), |path, (at, part)| {
        if at == 0 {
            part.to_owned()
        } else {
            path + "[]" + part.split_once(']').map_or(part, |(_, rest)| rest)
        }
    })
}

/// Returns the path and a description of each value in `released` that is missing or different in `current`.
///
/// Keys that exist only in `current` are ignored.
pub fn changed_values(released: &Value, current: &Value) -> Vec<(String, String)> {
    let mut changes = Vec::new();
    visit_leaves("", released, Some(current), &mut |path, before, now| match now {
        Some(now) if before == now => {}
        Some(now) => changes.push((path.to_owned(), format!("{before} changed to {now}"))),
        None => changes.push((path.to_owned(), format!("{before} was removed"))),
    });
    changes
}

/// Returns a message for each key in `released` that is missing or has a different type in `current`.
///
/// Only the first element of each array is compared.
pub fn incompatible_keys(released: &Value, current: &Value) -> Vec<String> {
    let mut missing = Vec::new();
    let mut compare = |path: &str, before: &Value, now: Option<&Value>| match now {
        None => missing.push(format!("{path}: the key was removed")),
        Some(now) if type_name(before) != type_name(now) => {
            missing.push(format!("{path}: {} changed to {}", type_name(before), type_name(now)));
        }
        Some(_) => {}
    };
    visit_leaves("", &truncate_arrays(released), Some(&truncate_arrays(current)), &mut compare);
    missing
}

/// Checks that parsing a configuration file preserves its values. Returns a message for each value that was
/// dropped or changed.
///
/// `parsed` is the result of parsing `file` and serializing it again. A value that only moved to a new key is
/// not reported, because the old key may be an alias.
pub fn lost_config_values(file: &Value, parsed: &Value) -> Vec<String> {
    let known: BTreeSet<_> = leaves(file).into_iter().map(|(path, _)| path).collect();
    let mut renamed: Vec<_> = leaves(parsed)
        .into_iter()
        .filter(|(path, _)| !known.contains(path))
        .map(|(_, value)| value)
        .collect();
    let mut lost = Vec::new();
    visit_leaves("", file, Some(parsed), &mut |path, value, now| {
        if now.unwrap_or(&Value::Null) == value {
            return;
        }
        match renamed.iter().position(|&renamed| renamed == value) {
            Some(at) if now.is_none() => drop(renamed.swap_remove(at)),
            _ => lost.push(format!("{path}: {value} is read as {}", now.unwrap_or(&Value::Null))),
        }
    });
    lost
}

pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// Calls `callback` for each leaf of `value`, with the leaf's path and the value at the same path in `other`.
fn visit_leaves<'a>(
    path: &str,
    value: &'a Value,
    other: Option<&'a Value>,
    callback: &mut impl FnMut(&str, &'a Value, Option<&'a Value>),
) {
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (name, field) in fields {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                visit_leaves(&path, field, other.and_then(|other| other.get(name)), callback);
            }
        }
        Value::Array(elements) if !elements.is_empty() => {
            for (at, element) in elements.iter().enumerate() {
                visit_leaves(
                    &format!("{path}[{at}]"),
                    element,
                    other.and_then(|other| other.get(at)),
                    callback,
                );
            }
        }
        // An empty object or array matches any value of the same type, since it has no contents to lose.
        Value::Object(_) if other.is_some_and(Value::is_object) => {}
        Value::Array(_) if other.is_some_and(Value::is_array) => {}
        _ => callback(path, value, other),
    }
}

/// Returns a copy of `value` in which every array is truncated to its first element.
fn truncate_arrays(value: &Value) -> Value {
    match value {
        Value::Array(elements) => elements.iter().take(1).map(truncate_arrays).collect(),
        Value::Object(fields) => {
            fields.iter().map(|(name, field)| (name.clone(), truncate_arrays(field))).collect()
        }
        _ => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn additional_keys_are_not_a_change() {
        let released = json!({"a": {"b": 1, "list": ["x"]}, "empty": {}});
        assert!(
            changed_values(&released, &json!({"a": {"b": 1, "c": 2, "list": ["x", "y"]}, "empty": {"d": 1}}))
                .is_empty()
        );
        let changes = changed_values(&released, &json!({"a": {"b": 2, "list": []}, "empty": {}}));
        assert_eq!(
            changes,
            [("a.b".into(), "1 changed to 2".into()), ("a.list[0]".into(), "\"x\" was removed".into())]
        );
    }

    #[test]
    fn missing_keys_and_changed_types_are_found() {
        let released = json!({"shards": [{"shard": 0}, {"shard": 1}], "state": "Serving", "users": 3});
        let current =
            json!({"state": "ReadOnly", "users": 0, "new": true, "shards": [{"shard": 7, "lag": 0}]});
        assert!(incompatible_keys(&released, &current).is_empty());
        let current = json!({"state": "Serving", "users": "3", "shards": [{"number": 0}]});
        assert_eq!(
            incompatible_keys(&released, &current),
            ["shards[0].shard: the key was removed", "users: integer changed to string"]
        );
    }

    #[test]
    fn a_renamed_key_keeps_its_value() {
        let file = json!({"limits": {"maxConnections": 5000}, "workers": 2});
        let read = json!({"limits": {"connections": 5000}, "workers": 2, "new": null});
        assert!(lost_config_values(&file, &read).is_empty());
        let read = json!({"limits": {"connections": 10_000}, "workers": 1});
        assert_eq!(
            lost_config_values(&file, &read),
            ["limits.maxConnections: 5000 is read as null", "workers: 2 is read as 1"]
        );
    }
}
