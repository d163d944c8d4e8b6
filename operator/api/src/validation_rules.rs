//! CEL validation rules that apply to a whole resource. Rules for a single field or nested object are
//! attributes on the types in the other files of this directory.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::ValidationRule;

/// A CEL validation rule for a whole resource.
struct ObjectRule {
    /// Path of the field for which a violation is reported, or `None` for the resource itself.
    field_path: Option<&'static str>,
    expression: &'static str,
    message: &'static str,
}

/// Object-level CEL validation rules of ChatRoom. They check the room's name and prevent volumes from
/// shrinking.
///
/// The API server evaluates every rule on every write, even to labels, `/scale` or the status. Volumes can
/// also be expanded manually or by an autoscaler. A rule that reads `oldSelf` or the status must therefore
/// pass when its own field is unchanged, or it would block unrelated writes.
const CHAT_ROOM_RULES: &[ObjectRule] = &[
    ObjectRule {
        field_path: None,
        expression: "self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        message: "the room's name is used in the names of Services and pods, so it must have at most 40 \
                  characters (a-z, 0-9 and '-'), start with a letter, and not end with '-'",
    },
    ObjectRule {
        field_path: Some(".spec.mode.stateful.storage.size"),
        expression: "!has(self.spec.mode.stateful) || !has(oldSelf.spec.mode.stateful) \
            || self.spec.mode.stateful.storage.size == oldSelf.spec.mode.stateful.storage.size \
            || !isQuantity(self.spec.mode.stateful.storage.size) \
            || quantity(self.spec.mode.stateful.storage.size).compareTo(\
               quantity(has(oldSelf.status) && has(oldSelf.status.volumeSize) \
                 ? oldSelf.status.volumeSize : oldSelf.spec.mode.stateful.storage.size)) >= 0",
        message: "storage.size cannot be smaller than the existing volumes (status.volumeSize): set a larger size, \
                  or follow docs/data/change-mode.md",
    },
    ObjectRule {
        field_path: Some(".spec.mode.stateless.store.managed.size"),
        expression: "!has(self.spec.mode.stateless) || !has(oldSelf.spec.mode.stateless) \
            || !has(self.spec.mode.stateless.store.managed) || !has(oldSelf.spec.mode.stateless.store.managed) \
            || self.spec.mode.stateless.store.managed.size == oldSelf.spec.mode.stateless.store.managed.size \
            || !isQuantity(self.spec.mode.stateless.store.managed.size) \
            || quantity(self.spec.mode.stateless.store.managed.size).compareTo(\
               quantity(has(oldSelf.status) && has(oldSelf.status.volumeSize) \
                 ? oldSelf.status.volumeSize : oldSelf.spec.mode.stateless.store.managed.size)) >= 0",
        message: "managed.size cannot be smaller than the existing volume (status.volumeSize): set a larger size, \
                  or follow docs/data/change-mode.md",
    },
];

/// Object-level CEL rules of ChatExperiment.
const EXPERIMENT_RULES: &[ObjectRule] = &[ObjectRule {
    field_path: None,
    expression: "self.metadata.name.size() <= 32 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
    message: "the experiment's name is used in the names of its rooms, so it must have at most 32 \
              characters (a-z, 0-9 and '-'), start with a letter, and not end with '-'",
}];

/// Returns the object-level CEL validation rules of ChatRoom.
pub(super) fn room_rules() -> Vec<ValidationRule> {
    to_validation_rules(CHAT_ROOM_RULES)
}

/// Returns the object-level CEL validation rules of ChatExperiment.
pub(super) fn experiment_rules() -> Vec<ValidationRule> {
    to_validation_rules(EXPERIMENT_RULES)
}

fn to_validation_rules(rules: &[ObjectRule]) -> Vec<ValidationRule> {
    let convert = |rule: &ObjectRule| ValidationRule {
        field_path: rule.field_path.map(Into::into),
        rule: rule.expression.into(),
        message: Some(rule.message.into()),
        ..ValidationRule::default()
    };
    rules.iter().map(convert).collect()
}
