//! Explanation of a state: a reason for programs and a message for people.

/// Reason and message, as conditions and events have them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReasonAndMessage {
    /// One word in CamelCase.
    pub reason: String,
    /// Names the object, the cause, and the remedy if it is known.
    pub message: String,
}

impl ReasonAndMessage {
    pub fn new(reason: &str, message: impl Into<String>) -> Self {
        Self { reason: reason.into(), message: message.into() }
    }
}

/// A command about objects of a namespace, for a message. The reader's context may have another namespace.
pub fn kubectl(namespace: &str, arguments: &str) -> String {
    format!("`kubectl {arguments} --namespace {namespace}`")
}
