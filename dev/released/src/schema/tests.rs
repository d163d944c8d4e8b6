use serde_json::{Value, json};

use super::breaking_changes;

/// Returns the breaking changes reported when the schema of the field `spec.a` changes from `released` to
/// `current`.
fn field_changes(released: Value, current: Value) -> Vec<String> {
    let whole = |part| json!({"type": "object", "properties": {"spec": {"type": "object", "properties": {"a": part}}}});
    breaking_changes(&whole(released), &whole(current))
}

#[test]
fn schemas_that_accept_as_much_are_compatible() {
    for (released, current) in [
        (json!({"type": "integer"}), json!({"type": "number", "description": "another text"})),
        (json!({"type": "string"}), json!({"x-kubernetes-int-or-string": true})),
        (json!({"type": "string"}), json!({"type": ["string", "null"]})),
        (json!({"type": "string"}), json!({"type": "string", "nullable": true})),
        (json!({"enum": ["a"]}), json!({"type": "string", "enum": ["b", "a"]})),
        (json!({"enum": ["a"]}), json!({"type": "string"})),
        (json!({"maximum": 3, "minimum": 1}), json!({"maximum": 5, "minimum": 0})),
        (json!({"maxLength": 3, "pattern": "^a$"}), json!({"minLength": 0})),
        (
            json!({"x-kubernetes-validations": [{"rule": "self  > 1"}, {"rule": "self > 2"}]}),
            json!({"x-kubernetes-validations": [{"rule": "self > 1", "message": "another"}]}),
        ),
        (
            json!({"type": "object", "default": {"b": 1}, "properties": {"b": {"type": "integer", "default": 1}}}),
            json!({
                "type": "object",
                "default": {"b": 1, "c": 2},
                "required": ["c"],
                "properties": {"b": {"type": "integer", "default": 1}, "c": {"type": "integer", "default": 2}},
            }),
        ),
        (json!({"type": "object"}), json!({"type": "object", "properties": {"new": {"type": "string"}}})),
    ] {
        assert_eq!(field_changes(released.clone(), current.clone()), [""; 0], "{released} {current}");
    }
}

#[test]
fn narrower_schemas_are_reported_with_their_path() {
    for (released, current, finding) in [
        (
            json!({"type": "string"}),
            json!({"type": "integer"}),
            ": type string is no longer accepted, now integer",
        ),
        (json!({}), json!({"type": "string"}), ": any type was accepted, now only string"),
        (
            json!({"type": "string", "nullable": true}),
            json!({"type": "string"}),
            ": type null is no longer accepted, now string",
        ),
        (json!({"enum": ["a", "b"]}), json!({"enum": ["b"]}), ": value \"a\" was removed"),
        (json!({"type": "string"}), json!({"enum": ["b"]}), ": any value was accepted, now only [\"b\"]"),
        (json!({"maximum": 5}), json!({"maximum": 3}), ": maximum 5 changed to 3"),
        (json!({}), json!({"maxItems": 3}), ": maxItems 3 was added"),
        (json!({"minimum": 0}), json!({"minimum": 1}), ": minimum 0 changed to 1"),
        (json!({"maxLength": 9}), json!({"maxLength": 8}), ": maxLength 9 changed to 8"),
        (json!({"pattern": "^a$"}), json!({"pattern": "^b$"}), ": pattern \"^a$\" changed to \"^b$\""),
        (json!({}), json!({"pattern": "^b$"}), ": pattern \"^b$\" was added"),
        (json!({"default": 1}), json!({"default": 2}), ": default 1 changed to 2"),
        (json!({"default": {"b": 1}}), json!({"default": {"c": 1}}), ".b: default 1 was removed"),
        (json!({"default": 1}), json!({}), ": default 1 was removed"),
        (
            json!({"x-kubernetes-validations": [{"rule": "self > 1"}]}),
            json!({"x-kubernetes-validations": [{"rule": "self > 2", "message": "more"}]}),
            ": new validation rule: self > 2 (more)",
        ),
        (
            json!({"x-kubernetes-list-type": "map"}),
            json!({"x-kubernetes-list-type": "atomic"}),
            ": x-kubernetes-list-type \"map\" changed to \"atomic\"",
        ),
        (json!({"properties": {"b": {}}}), json!({"properties": {}}), ".b: the field was removed"),
        (
            json!({"properties": {"b": {}}}),
            json!({"required": ["b"], "properties": {"b": {}}}),
            ".b: required now, without a default",
        ),
        (json!({"items": {"maximum": 5}}), json!({"items": {"maximum": 3}}), "[]: maximum 5 changed to 3"),
        (
            json!({"additionalProperties": {"type": "string"}}),
            json!({"additionalProperties": {"type": "string", "maxLength": 1}}),
            "{}: maxLength 1 was added",
        ),
        (
            json!({"type": "object"}),
            json!({"type": "object", "additionalProperties": false}),
            ": any key was accepted, now only the listed ones",
        ),
    ] {
        assert_eq!(
            field_changes(released.clone(), current.clone()),
            [format!("spec.a{finding}")],
            "{released} {current}"
        );
    }
}
