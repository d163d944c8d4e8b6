//! Redacts potentially private values in Kubernetes objects. Performs no I/O.
//!
//! Free-form parts (`podTemplate`, sidecars, volumes, annotations) are filtered with an allowlist of harmless
//! fields. Everywhere else, a denylist of private fields applies.

use std::sync::LazyLock;

use clap::CommandFactory;
use contract::{backup, process};
use operator::{cli::Cli, names};
use serde_json::Value;

use super::{
    REDACTED,
    text::{self, Redactor},
};
use crate::plugin::installation;

/// Names of the containers that the operator or its chart defines, as opposed to user-supplied sidecars.
pub(super) const OWN_CONTAINERS: [&str; 3] =
    [names::NODE_CONTAINER, names::STORE_CONTAINER, installation::CONTAINER];

/// Key prefixes of machine-written annotations, which are not redacted.
const SAFE_ANNOTATION_PREFIXES: [&str; 9] = [
    "chatroom.dev/",
    "controller.kubernetes.io/",
    "cronjob.kubernetes.io/",
    "batch.kubernetes.io/",
    "deployment.kubernetes.io/",
    "endpoints.kubernetes.io/",
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "meta.helm.sh/",
];

/// Pod fields that are not redacted, including everything nested in them. They only name or select things.
const SAFE_FIELDS: [&str; 27] = [
    "affinity",
    "claimName",
    "configMap",
    "configMapRef",
    "dnsPolicy",
    "emptyDir",
    "image",
    "imagePullPolicy",
    "labels",
    "mountPath",
    "name",
    "nodeSelector",
    "ports",
    "priorityClassName",
    "resources",
    "restartPolicy",
    "runtimeClassName",
    "schedulerName",
    "secretName",
    "secretRef",
    "securityContext",
    "serviceAccountName",
    "terminationMessagePath",
    "terminationMessagePolicy",
    "tolerations",
    "topologySpreadConstraints",
    "valueFrom",
];

/// Names of the environment variables that the operator and the charts set. Their values are not redacted.
static OWN_VARIABLES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let of_nodes = [
        process::ADVERTISE_VARIABLE,
        process::ANY_ADDRESS_VARIABLE,
        backup::ENDPOINT_VARIABLE,
        backup::REGION_VARIABLE,
        backup::CA_VARIABLE,
        backup::STS_VARIABLE,
    ];
    let operator = Cli::command();
    let of_operator = operator.get_arguments().filter_map(|argument| argument.get_env()?.to_str());
    of_operator.chain(of_nodes).map(str::to_owned).collect()
});

/// Redacts the private values of an object, and records them in `hidden` so that they can also be removed
/// from logs.
pub(super) fn redact(value: &mut Value, hidden: &mut Redactor) {
    let fields = match value {
        Value::Object(fields) => fields,
        Value::Array(values) => return values.iter_mut().for_each(|value| redact(value, hidden)),
        _ => return,
    };
    fields.remove("managedFields");
    for (field, value) in fields {
        match field.as_str() {
            "labels" | "matchLabels" => {}
            "annotations" => redact_annotations(value, hidden),
            "podTemplate" | "volumes" | "initContainers" | "ephemeralContainers" => {
                redact_all_but_safe_fields(value, hidden);
            }
            "containers" => elements(value).for_each(|container| self::redact_container(container, hidden)),
            "containerStatuses" | "initContainerStatuses" | "ephemeralContainerStatuses" => {
                elements(value).for_each(|status| redact_container_status(status, hidden));
            }
            "channels" => {
                for (field, value) in elements(value).flat_map(entries) {
                    if field == "key" || field == "topic" {
                        hide(value, hidden);
                    }
                }
            }
            "motd" | "contact" | "binaryData" | "emails" => hide(value, hidden),
            // The keys of `links` are private too, so replace the whole map.
            "links" => {
                hide(value, hidden);
                *value = REDACTED.into();
            }
            "data" => entries(value).for_each(|(name, file)| redact_config_file(name, file, hidden)),
            _ => redact(value, hidden),
        }
    }
}

/// Redacts the strings in an object. Status messages may quote private values or logs, and any URL may
/// contain a password.
pub(super) fn redact_strings(value: &mut Value, hidden: &Redactor) {
    match value {
        Value::Array(values) => values.iter_mut().for_each(|value| redact_strings(value, hidden)),
        Value::String(text) => *text = text::without_credentials(text),
        Value::Object(fields) => {
            for (field, value) in fields {
                match value {
                    Value::String(text) if ["message", "reason", "notDeleted"].contains(&field.as_str()) => {
                        *text = hidden.redact_log(text).trim_end().to_owned();
                    }
                    value => redact_strings(value, hidden),
                }
            }
        }
        _ => {}
    }
}

fn redact_annotations(annotations: &mut Value, hidden: &mut Redactor) {
    for (key, value) in entries(annotations) {
        if !SAFE_ANNOTATION_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            hide(value, hidden);
        }
    }
}

fn redact_container(container: &mut Value, hidden: &mut Redactor) {
    if !is_own(container) {
        return redact_all_but_safe_fields(container, hidden);
    }
    // Users can add variables and hooks to these containers, but no arguments, except for the operator's own
    // flags.
    for (field, value) in entries(container) {
        match field.as_str() {
            "env" => {
                let is_foreign =
                    |variable: &&mut Value| OWN_VARIABLES.iter().all(|own| variable["name"] != *own);
                for variable in elements(value).filter(is_foreign) {
                    redact_all_but_safe_fields(variable, hidden);
                }
            }
            "lifecycle" => redact_all_but_safe_fields(value, hidden),
            _ => {}
        }
    }
}

/// Redacts the termination messages of a sidecar container, because they contain the end of its log.
fn redact_container_status(status: &mut Value, hidden: &mut Redactor) {
    if is_own(status) {
        return;
    }
    for pointer in ["/state/terminated/message", "/lastState/terminated/message"] {
        if let Some(message) = status.pointer_mut(pointer) {
            hide(message, hidden);
        }
    }
}

fn is_own(container: &Value) -> bool {
    OWN_CONTAINERS.iter().any(|name| container["name"] == *name)
}

/// Replaces a file in a ConfigMap with its redacted content. Any file other than the chat node's
/// configuration is redacted entirely.
fn redact_config_file(name: &str, file: &mut Value, hidden: &mut Redactor) {
    let parsed = file.as_str().and_then(|text| serde_yaml::from_str::<Value>(text).ok());
    match parsed.filter(|parsed| name == names::CONFIG_FILE && parsed.is_object()) {
        Some(parsed) => {
            *file = parsed;
            redact(file, hidden);
        }
        None => hide(file, hidden),
    }
}

fn redact_all_but_safe_fields(value: &mut Value, hidden: &mut Redactor) {
    match value {
        Value::String(_) => hide(value, hidden),
        Value::Array(values) => values.iter_mut().for_each(|value| redact_all_but_safe_fields(value, hidden)),
        Value::Object(fields) => {
            for (field, value) in fields {
                match field.as_str() {
                    // Redact numbers here too, since a PIN may be written as a number.
                    "value" | "args" | "command" | "volumeAttributes" | "options" => hide(value, hidden),
                    "annotations" => redact_annotations(value, hidden),
                    // As an object, this is a volume source that only selects keys. A user-defined
                    // `secret: text` is still redacted.
                    "secret" | "projected" if value.is_object() => {}
                    field if SAFE_FIELDS.contains(&field) => {}
                    _ => redact_all_but_safe_fields(value, hidden),
                }
            }
        }
        _ => {}
    }
}

fn hide(value: &mut Value, hidden: &mut Redactor) {
    match value {
        Value::Array(values) => return values.iter_mut().for_each(|value| hide(value, hidden)),
        Value::Object(fields) => return fields.values_mut().for_each(|value| hide(value, hidden)),
        Value::String(text) if !text.is_empty() => hidden.add(text),
        Value::Number(number) => hidden.add(&number.to_string()),
        _ => return,
    }
    *value = REDACTED.into();
}

fn elements(list: &mut Value) -> impl Iterator<Item = &mut Value> {
    list.as_array_mut().into_iter().flatten()
}

fn entries(object: &mut Value) -> impl Iterator<Item = (&String, &mut Value)> {
    object.as_object_mut().into_iter().flatten()
}
