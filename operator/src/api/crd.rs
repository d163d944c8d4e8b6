//! Builds the CustomResourceDefinitions from the API types.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceColumnDefinition, CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray,
    ValidationRule,
};

use super::{
    CRD_REVISIONS, ChatExperiment, ChatRoom, HasCrdRevision, crd_revision,
    validation_rules::{experiment_rules, validation_rules},
};

/// A printer column for `kubectl get`, as (name, type, JSON path, description).
type Column = (&'static str, &'static str, &'static str, &'static str);

/// Printer columns of ChatRoom. Columns after the sixth appear only with `-o wide`.
const COLUMNS: [Column; 8] = [
    ("Mode", "string", ".status.mode", "Where the log is stored"),
    ("Ready", "integer", ".status.readyReplicas", "Nodes that serve clients"),
    ("Desired", "integer", ".spec.replicas", "Desired number of nodes"),
    ("Conns", "integer", ".status.connections", "Open client connections"),
    ("Status", "string", ".status.summary", "State of the room in one word"),
    ("Age", "date", ".metadata.creationTimestamp", "When the room was created"),
    ("Version", "string", ".status.version", "Version of the nodes"),
    ("Message", "string", ".status.message", "What the room is waiting for, or where clients can connect"),
];
const DEFAULT_COLUMN_COUNT: usize = 6;

const EXPERIMENT_COLUMNS: [Column; 4] = [
    ("Runs", "string", ".status.progress", "Complete runs, and all"),
    ("Status", "string", ".status.summary", "State of the experiment in one word"),
    ("Age", "date", ".metadata.creationTimestamp", "When the experiment was created"),
    ("Message", "string", ".status.message", "What happens right now, or where the results are"),
];

/// Returns the ChatRoom CRD, including printer columns and object-level validation rules.
pub fn custom_resource_definition() -> CustomResourceDefinition {
    build_crd::<ChatRoom>(&COLUMNS, &validation_rules())
}

/// Returns the ChatExperiment CRD.
pub fn experiment_definition() -> CustomResourceDefinition {
    build_crd::<ChatExperiment>(&EXPERIMENT_COLUMNS, &experiment_rules())
}

/// Returns the derived CRD of `K`, extended with printer columns, object-level validation rules and status
/// defaults.
fn build_crd<K: HasCrdRevision>(columns: &[Column], rules: &[ValidationRule]) -> CustomResourceDefinition {
    let mut crd = K::crd();
    for version in &mut crd.spec.versions {
        version.additional_printer_columns = Some(printer_columns(columns));
        let root = version
            .schema
            .as_mut()
            .and_then(|schema| schema.open_api_v3_schema.as_mut())
            .expect("a derived resource has a schema");
        root.x_kubernetes_validations = Some(rules.to_vec());
        // Until the operator has processed a new object, tools that wait for it (kstatus: Helm, Flux) must
        // see an outdated generation, so that they do not consider it ready.
        if let Some(status) = root.properties.as_mut().and_then(|properties| properties.get_mut("status")) {
            status.default = Some(JSON(serde_json::json!({"observedGeneration": -1})));
            status
                .properties
                .get_or_insert_default()
                .insert(CRD_REVISIONS.into(), crd_revision::schema::<K>());
        }
        normalize_schema(root);
    }
    crd
}

/// Removes the parts of a schemars schema that Kubernetes does not need, recursively: unsigned integer
/// formats (the bounds remain), `null` for optional fields (the API server prunes nulls), and defaults inside
/// lists. Also replaces `oneOf` with a CEL rule.
fn normalize_schema(schema: &mut JSONSchemaProps) {
    if schema.format.as_deref().is_some_and(|format| format.starts_with("uint")) {
        schema.format = None;
    }
    schema.nullable = None;
    if let Some(values) = &mut schema.enum_ {
        values.retain(|value| !value.0.is_null());
    }
    if let Some(rule) = exactly_one_key_rule(schema) {
        schema.one_of = None;
        schema.x_kubernetes_validations.get_or_insert_default().insert(0, rule);
    }
    schema.properties.iter_mut().flat_map(|properties| properties.values_mut()).for_each(normalize_schema);
    if let Some(JSONSchemaPropsOrArray::Schema(items)) = &mut schema.items {
        normalize_schema(items);
        // A list-map key that is not required must have a default, so keep it. It never applies to a valid
        // item.
        let keys = schema.x_kubernetes_list_map_keys.clone().unwrap_or_default();
        let fields = items.properties.iter_mut().flatten();
        for (_, field) in fields.filter(|(name, _)| !keys.contains(name)) {
            remove_defaults(field);
        }
    }
}

/// Removes all defaults from a field of a list item, recursively. Tools such as Argo CD compare lists as a
/// whole, and would report defaulted fields as drift from the manifest.
fn remove_defaults(schema: &mut JSONSchemaProps) {
    schema.default = None;
    schema.properties.iter_mut().flat_map(|properties| properties.values_mut()).for_each(remove_defaults);
}

/// Converts a `oneOf` whose alternatives each require one key into a CEL rule that exactly one of the keys is
/// set. Returns `None` for any other schema.
///
/// The rule replaces `oneOf` because the API server's error for `oneOf` mentions neither the keys nor a fix.
fn exactly_one_key_rule(schema: &JSONSchemaProps) -> Option<ValidationRule> {
    let required = |alternative: &JSONSchemaProps| match alternative.required.as_deref() {
        Some([key]) => Some(key.clone()),
        _ => None,
    };
    let keys: Vec<_> = schema.one_of.as_ref()?.iter().map(required).collect::<Option<_>>()?;
    let has: Vec<_> = keys.iter().map(|key| format!("has(self.{key})")).collect();
    let may_be_empty = |key: &&String| {
        schema.properties.iter().flatten().any(|(name, of)| name == *key && of.required.is_none())
    };
    let example = keys.iter().find(may_be_empty).map(|key| format!(", for example `{key}: {{}}`"));
    Some(ValidationRule {
        rule: format!("[{}].exists_one(present, present)", has.join(", ")),
        message: Some(format!("set exactly one of {}{}", join_with_and(&keys), example.unwrap_or_default())),
        ..ValidationRule::default()
    })
}

/// Joins words into an English list, such as "a, b and c".
fn join_with_and(words: &[String]) -> String {
    match words {
        [most @ .., last] if !most.is_empty() => format!("{} and {last}", most.join(", ")),
        _ => words.concat(),
    }
}

fn printer_columns(columns: &[Column]) -> Vec<CustomResourceColumnDefinition> {
    let column = |(at, (name, type_, path, description)): (usize, &Column)| CustomResourceColumnDefinition {
        name: (*name).into(),
        type_: (*type_).into(),
        json_path: (*path).into(),
        description: Some((*description).into()),
        priority: (at >= DEFAULT_COLUMN_COUNT).then_some(1),
        format: None,
    };
    columns.iter().enumerate().map(column).collect()
}
