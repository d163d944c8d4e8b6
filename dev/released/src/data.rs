//! Compares plain data, such as JSON responses and configuration files.

use std::collections::BTreeSet;

use serde_json::Value;

/// Compares the defaults in a YAML file with those of each release. Keys and values must be the
/// same.
pub fn check_defaults(sample: &str, today: &str) {
    crate::check(sample, today, |released, today| {
        let changes = changed(&yaml(released), &yaml(today));
        changes.into_iter().map(|(path, what)| format!("{path}: {what}")).collect()
    });
}

/// Parses YAML.
///
/// # Panics
///
/// If the text is not valid.
pub fn yaml(text: &str) -> Value {
    serde_yaml::from_str(text).unwrap_or_else(|error| panic!("{error}:\n{text}"))
}

/// Returns all values that have no keys or elements, with their paths.
pub fn leaves(value: &Value) -> Vec<(String, &Value)> {
    let mut leaves = Vec::new();
    visit("", value, None, &mut |path, value, _| leaves.push((path.to_owned(), value)));
    leaves
}

/// Removes the indexes of list elements from a path: `ports[].name`.
pub fn without_indexes(path: &str) -> String {
    path.split('[').enumerate().fold(String::new(), |path, (at, part)| {
        if at == 0 {
            part.to_owned()
        } else {
            path + "[]" + part.split_once(']').map_or(part, |(_, rest)| rest)
        }
    })
}

/// Returns every value of `released` that is missing or different in `today`, with its path and a
/// description of the change. Additional keys are not a change.
pub fn changed(released: &Value, today: &Value) -> Vec<(String, String)> {
    let mut changes = Vec::new();
    visit("", released, Some(today), &mut |path, before, now| match now {
        Some(now) if before == now => {}
        Some(now) => changes.push((path.to_owned(), format!("{before} changed to {now}"))),
        None => changes.push((path.to_owned(), format!("{before} was removed"))),
    });
    changes
}

/// Returns the keys of a response that are missing today or have another type. Only the first
/// element of each list is compared.
pub fn missing_keys(released: &Value, today: &Value) -> Vec<String> {
    let mut missing = Vec::new();
    let mut compare = |path: &str, before: &Value, now: Option<&Value>| match now {
        None => missing.push(format!("{path}: the key was removed")),
        Some(now) if type_name(before) != type_name(now) => {
            missing.push(format!("{path}: {} changed to {}", type_name(before), type_name(now)));
        }
        Some(_) => {}
    };
    visit("", &first_elements(released), Some(&first_elements(today)), &mut compare);
    missing
}

/// Returns the values of a configuration file that its reader ignores or changes. `read` is the
/// parsed configuration, serialized again. A value may appear there under another key, if the
/// reader accepts the old key as an alias.
pub fn unread(file: &Value, read: &Value) -> Vec<String> {
    let known: BTreeSet<_> = leaves(file).into_iter().map(|(path, _)| path).collect();
    let mut renamed: Vec<_> =
        leaves(read).into_iter().filter(|(path, _)| !known.contains(path)).map(|(_, value)| value).collect();
    let mut unread = Vec::new();
    visit("", file, Some(read), &mut |path, value, now| {
        if now.unwrap_or(&Value::Null) == value {
            return;
        }
        match renamed.iter().position(|&renamed| renamed == value) {
            Some(at) if now.is_none() => drop(renamed.swap_remove(at)),
            _ => unread.push(format!("{path}: {value} is read as {}", now.unwrap_or(&Value::Null))),
        }
    });
    unread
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

/// Calls `each` for every value that has no keys or elements, with its path and the value that
/// `other` has there.
fn visit<'a>(
    path: &str,
    value: &'a Value,
    other: Option<&'a Value>,
    each: &mut impl FnMut(&str, &'a Value, Option<&'a Value>),
) {
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (name, field) in fields {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                visit(&path, field, other.and_then(|other| other.get(name)), each);
            }
        }
        Value::Array(elements) if !elements.is_empty() => {
            for (at, element) in elements.iter().enumerate() {
                visit(&format!("{path}[{at}]"), element, other.and_then(|other| other.get(at)), each);
            }
        }
        // Empty objects and lists have nothing that could be missing.
        Value::Object(_) if other.is_some_and(Value::is_object) => {}
        Value::Array(_) if other.is_some_and(Value::is_array) => {}
        _ => each(path, value, other),
    }
}

/// Returns the value with at most one element in each list.
fn first_elements(value: &Value) -> Value {
    match value {
        Value::Array(elements) => elements.iter().take(1).map(first_elements).collect(),
        Value::Object(fields) => {
            fields.iter().map(|(name, field)| (name.clone(), first_elements(field))).collect()
        }
        _ => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn further_keys_are_no_change() {
        let released = json!({"a": {"b": 1, "list": ["x"]}, "empty": {}});
        assert!(
            changed(&released, &json!({"a": {"b": 1, "c": 2, "list": ["x", "y"]}, "empty": {"d": 1}}))
                .is_empty()
        );
        let changes = changed(&released, &json!({"a": {"b": 2, "list": []}, "empty": {}}));
        assert_eq!(
            changes,
            [("a.b".into(), "1 changed to 2".into()), ("a.list[0]".into(), "\"x\" was removed".into())]
        );
    }

    #[test]
    fn missing_keys_and_changed_types_are_found() {
        let released = json!({"shards": [{"shard": 0}, {"shard": 1}], "state": "Serving", "users": 3});
        let today = json!({"state": "ReadOnly", "users": 0, "new": true, "shards": [{"shard": 7, "lag": 0}]});
        assert!(missing_keys(&released, &today).is_empty());
        let today = json!({"state": "Serving", "users": "3", "shards": [{"number": 0}]});
        assert_eq!(
            missing_keys(&released, &today),
            ["shards[0].shard: the key was removed", "users: integer changed to string"]
        );
    }

    #[test]
    fn a_key_may_be_read_under_a_better_name() {
        let file = json!({"limits": {"maxConnections": 5000}, "workers": 2});
        let read = json!({"limits": {"connections": 5000}, "workers": 2, "new": null});
        assert!(unread(&file, &read).is_empty());
        let read = json!({"limits": {"connections": 10_000}, "workers": 1});
        assert_eq!(
            unread(&file, &read),
            ["limits.maxConnections: 5000 is read as null", "workers: 2 is read as 1"]
        );
    }
}
