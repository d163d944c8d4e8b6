//! A sign-in that is under way: what is being verified, and how to answer.

use chat_state::command::{PasswordKeys, SignedIn};

/// How a client asked, which decides the form of the reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Via {
    /// AUTHENTICATE
    Sasl,
    /// PASS
    Pass,
    /// REGISTER
    Command,
    /// A message to `NickServ`. The user then gets this nick.
    NickServ { then_nick: Option<String> },
}

/// The use of a hashed password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    SignIn(Via),
    /// PASS with the password for everybody
    Enter,
    Register(Via),
    SetPassword,
    /// A server operator gives this account a new one.
    ResetPassword(String),
    /// OPER
    ServerOperator,
}

/// A password or token of this connection that is being verified. Its next lines wait.
#[derive(Debug)]
pub(crate) struct CredentialCheck {
    pub(crate) number: u64,
    pub(crate) purpose: Purpose,
    /// The account as the client named it.
    pub(crate) account: String,
    pub(crate) label: Option<u32>,
    /// Number of pending requests before the result.
    pub(crate) pending: usize,
}

/// An exchange that has begun, and the part of the client's next message that has arrived.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) next: Step,
    pub(crate) received: String,
}

/// The message that the client has to send next.
#[derive(Debug)]
pub(crate) enum Step {
    External,
    Device,
    Bearer,
    /// The client acknowledges this error.
    TokenRejected(String),
    Plain,
    ScramFirst,
    ScramFinal(Box<Scram>),
    /// The client acknowledges the server's proof.
    ScramEnd(SignedIn),
}

#[derive(Debug)]
pub(crate) struct Scram {
    pub(crate) account: String,
    /// The header of the client's first message in Base64, which its last one has to repeat.
    pub(crate) binding: String,
    /// `client-first-message-bare`, then `server-first-message`.
    pub(crate) messages: String,
    pub(crate) nonce: String,
    /// None if there is no such account. The client is not told before it has sent its proof.
    pub(crate) known: Option<(PasswordKeys, SignedIn)>,
}
