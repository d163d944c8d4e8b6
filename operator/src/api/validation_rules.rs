//! CEL validation rules that apply to a whole resource. Rules for a single field or nested object are
//! attributes on the types in the other files of this directory.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::ValidationRule;

/// Object-level CEL rules of ChatRoom, as (field path of the error, rule, message). They check the room's
/// name, and compare the storage size with the existing volumes.
///
/// The API server evaluates every rule on every write, including writes to labels, `/scale` and the status. A
/// rule that compares with `oldSelf` or the status must therefore fail only when its own field changes,
/// because volumes can also be expanded manually or by an autoscaler.
const CHAT_ROOM_RULES: &[(Option<&str>, &str, &str)] = &[
    (
        None,
        "self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        "a room's name becomes part of the names of Services and pods: use at most 40 characters of a-z, 0-9 and \
         '-', beginning with a letter and not ending with '-'",
    ),
    (
        Some(".spec.mode.stateful.storage.size"),
        "!has(self.spec.mode.stateful) || !has(oldSelf.spec.mode.stateful) \
         || self.spec.mode.stateful.storage.size == oldSelf.spec.mode.stateful.storage.size \
         || !isQuantity(self.spec.mode.stateful.storage.size) \
         || quantity(self.spec.mode.stateful.storage.size).compareTo(\
            quantity(has(oldSelf.status) && has(oldSelf.status.volumeSize) \
              ? oldSelf.status.volumeSize : oldSelf.spec.mode.stateful.storage.size)) >= 0",
        "storage.size cannot be smaller than the existing volumes (status.volumeSize): write a larger size",
    ),
];

/// Object-level CEL rules of ChatExperiment, as (field path of the error, rule, message).
const EXPERIMENT_RULES: &[(Option<&str>, &str, &str)] = &[(
    None,
    "self.metadata.name.size() <= 32 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
    "an experiment's name becomes part of the names of its rooms: use at most 32 characters of a-z, 0-9 and '-', \
     beginning with a letter and not ending with '-'",
)];

/// Returns the object-level CEL validation rules of ChatRoom.
pub(super) fn validation_rules() -> Vec<ValidationRule> {
    to_validation_rules(CHAT_ROOM_RULES)
}

pub(super) fn experiment_rules() -> Vec<ValidationRule> {
    to_validation_rules(EXPERIMENT_RULES)
}

fn to_validation_rules(rules: &[(Option<&str>, &str, &str)]) -> Vec<ValidationRule> {
    let rule = |(field, rule, message): &(Option<&str>, &str, &str)| ValidationRule {
        field_path: field.map(Into::into),
        rule: (*rule).into(),
        message: Some((*message).into()),
        ..ValidationRule::default()
    };
    rules.iter().map(rule).collect()
}
