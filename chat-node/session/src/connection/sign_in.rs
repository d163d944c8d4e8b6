//! The state of a sign-in in progress: what is being verified, and how to reply.

use chat_state::command::{PasswordKeys, SignedIn};

use crate::audit::names::SignInMethod;

/// The sign-in state of a connection. The parts are boxed to save memory, because few connections have one.
#[derive(Default)]
pub(crate) struct SignInProgress {
    /// The first nick that was denied during registration because it belongs to an account.
    pub(crate) rejected_nick: Option<Box<str>>,
    /// The method of the latest attempt.
    pub(crate) method: SignInMethod,
    /// Whether a trusted gateway has reported with WEBIRC that the client reached it over TLS.
    pub(crate) has_tls_to_gateway: bool,
    pub(crate) sasl: Option<Box<SaslExchange>>,
    pub(crate) credential_check: Option<Box<CredentialCheck>>,
}

/// The command that a client used to sign in or register. It determines the format of the reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AuthMethod {
    /// SASL authentication with the AUTHENTICATE command.
    Sasl,
    /// The PASS command.
    Pass,
    /// The REGISTER command.
    RegisterCommand,
    /// A message to `NickServ`. `then_nick` is the nick to switch to after signing in.
    NickServ { then_nick: Option<String> },
}

/// The operation for which a password or token is being checked or hashed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CheckPurpose {
    SignIn(AuthMethod),
    /// Connecting as a guest by sending the shared server password with PASS.
    ServerPassword,
    Register(AuthMethod),
    SetPassword,
    /// A server operator is setting a new password for the named account.
    ResetPassword(String),
    /// Becoming a server operator with the OPER command.
    ServerOperator,
}

/// A password or token verification in progress. The connection's later lines wait until it finishes.
#[derive(Debug)]
pub(crate) struct CredentialCheck {
    pub(crate) number: u64,
    pub(crate) purpose: CheckPurpose,
    /// The account name as sent by the client.
    pub(crate) account: String,
    pub(crate) label: Option<u32>,
    /// Number of pending log proposals on the connection when the check finished. It is compared afterwards
    /// to detect whether handling the result made new proposals.
    pub(crate) pending_count: usize,
}

/// A SASL exchange in progress, including the partially received next message from the client.
#[derive(Debug)]
pub(crate) struct SaslExchange {
    pub(crate) next: SaslStep,
    pub(crate) received: String,
}

/// The SASL message that the server expects next from the client.
#[derive(Debug)]
pub(crate) enum SaslStep {
    External,
    Device,
    Bearer,
    /// The client's acknowledgement of an error challenge, after its token was rejected. Contains the error
    /// message.
    TokenRejected(String),
    Plain,
    ScramFirst,
    ScramFinal(Box<Scram>),
    /// The client's acknowledgement of the server's SCRAM signature.
    ScramEnd(SignedIn),
}

#[derive(Debug)]
pub(crate) struct Scram {
    pub(crate) account: String,
    /// The Base64-encoded GS2 header of the client's first message. The client must repeat it in its final
    /// message.
    pub(crate) gs2_header_base64: String,
    /// The start of the SCRAM `AuthMessage`: `client-first-message-bare` followed by `server-first-message`.
    pub(crate) auth_message_prefix: String,
    pub(crate) nonce: String,
    /// The account's password keys and sign-in data, or `None` if the account does not exist. The server does
    /// not reveal whether the account exists before the client has sent its proof.
    pub(crate) credentials: Option<(PasswordKeys, SignedIn)>,
}
