//! Types that describe why an object of a room could not be written, and which functionality that affects.

use std::fmt;

use crate::validate::UserError;

/// An object that could not be written, with the cause and the affected functionality.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// Kind and name of the object, such as `Service lounge`.
    pub object: String,
    pub part: Purpose,
    pub cause: Cause,
}

/// The functionality of a room that depends on an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The object is required to serve clients as specified.
    Chat,
    Backup,
    /// The object supports operations only, such as a PodDisruptionBudget or a pod annotation. Clients do not
    /// notice if it is missing.
    Maintenance,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The name is taken by an object that does not belong to the room.
    NameTaken,
    /// The API server rejected the object with this message, and a retry would be rejected too.
    Rejected(String),
    /// The write failed with this error, which may be transient.
    Failed(String),
    /// The write was skipped because it is unsafe without the named dependency, which could not be written.
    BlockedBy(String),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let object = &self.object;
        match &self.cause {
            Cause::NameTaken => UserError::NameTaken { object: object.clone() }.fmt(f),
            Cause::Rejected(message) => write!(f, "the API server rejected {object}: {message}"),
            Cause::Failed(message) => write!(f, "{object} cannot be written at the moment: {message}"),
            Cause::BlockedBy(other) => write!(f, "{object} waits for {other}"),
        }
    }
}

/// The state of an object after an attempt to write it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WriteResult {
    /// The object is already up to date, or is not needed.
    Unchanged,
    Changed,
    /// The named object was not written, and its previous version still exists.
    Outdated(String),
    Missing(String),
}

impl WriteResult {
    /// Returns the object's kind and name if it was not written and does not exist.
    pub(super) fn missing(&self) -> Option<&str> {
        match self {
            Self::Missing(object) => Some(object),
            Self::Unchanged | Self::Changed | Self::Outdated(_) => None,
        }
    }

    /// Returns the object's kind and name if it was not written, and is therefore missing or outdated.
    pub(super) fn missing_or_outdated(&self) -> Option<&str> {
        match self {
            Self::Missing(object) | Self::Outdated(object) => Some(object),
            Self::Unchanged | Self::Changed => None,
        }
    }
}
