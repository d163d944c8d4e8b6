//! Validates `spec.backup` and `spec.restore`.

use contract::duration::Span;

use super::{Defaults, Errors};
use crate::{
    api::{self, BackupPlace, ChatRoom},
    names,
};

const MAX_TIMEOUT: Span = Span::from_secs(86_400);

/// `spec.backup` with its durations.
#[derive(Clone, Debug, PartialEq)]
pub struct Backup {
    pub spec: api::Backup,
    pub keep_for: Option<Span>,
    pub timeout: Span,
}

pub(super) fn backup(chat_room: &ChatRoom, defaults: &Defaults, errors: &mut Errors) -> Option<Backup> {
    let spec = chat_room.spec.backup.as_ref()?;
    check_place("spec.backup.to", &spec.to, chat_room, defaults, errors);
    Some(Backup {
        keep_for: spec.keep_for.as_ref().map(|text| errors.span("spec.backup.keepFor", text)),
        timeout: errors.span_up_to("spec.backup.timeout", &spec.timeout, MAX_TIMEOUT),
        spec: spec.clone(),
    })
}

pub(super) fn check_restore(chat_room: &ChatRoom, defaults: &Defaults, errors: &mut Errors) {
    if let Some(restore) = &chat_room.spec.restore {
        check_place("spec.restore.from", &restore.from, chat_room, defaults, errors);
    }
}

fn check_place(
    field: &'static str,
    place: &BackupPlace,
    chat_room: &ChatRoom,
    defaults: &Defaults,
    errors: &mut Errors,
) {
    match place {
        BackupPlace::Volume(volume) => {
            let room = chat_room.metadata.name.as_deref().unwrap_or_default();
            let pod = volume.claim_name.strip_prefix(&names::claim(""));
            if pod.and_then(|pod| names::ordinal(room, pod)).is_some() {
                let problem = "is the volume of a node: create another PersistentVolumeClaim for backups";
                errors.spec(field, format!("{} {problem}", volume.claim_name));
            }
        }
        BackupPlace::S3(s3) => {
            let is_of_operator = s3.service_account_name.as_ref() == Some(&defaults.installation)
                || s3.secret_name == Some(names::master_key_secret(&defaults.installation));
            if is_of_operator && defaults.operator_namespace == chat_room.metadata.namespace {
                let problem = "the operator's own ServiceAccount and master key cannot be used: name others";
                errors.spec(field, problem.to_owned());
            }
        }
    }
}
