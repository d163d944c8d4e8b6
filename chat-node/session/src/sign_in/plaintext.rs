//! Decides whether a connection may carry passwords and tokens.

use std::net::IpAddr;

use contract::config::is_localhost;

use crate::{clients::context::CommandContext, close::CloseReason};

/// Code of the `FAIL` reply to a command that the client must send over TLS.
pub(crate) const TLS_REQUIRED: &str = "TLS_REQUIRED";

impl<Who> CommandContext<'_, Who> {
    /// Returns the reason to reject this client's credentials if they cross a network in plaintext, although the node
    /// offers TLS.
    pub(crate) fn plaintext_rejection(&self) -> Option<CloseReason> {
        let text = self.room.config.plaintext_rejection.as_ref()?;
        let connection = self.connection();
        let address = connection.client_info.host.parse::<IpAddr>();
        let is_protected = connection.client_info.secure
            || connection.sign_in.has_tls_to_gateway
            || address.is_ok_and(is_localhost);
        (!is_protected).then(|| CloseReason::TlsRequired(text.clone()))
    }
}
