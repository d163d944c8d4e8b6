//! The defaults for whether a room requires accounts, and whether users may register them. A ChatRoom and a chat
//! node's configuration file share these defaults.

/// The account settings from which the defaults follow. `None` stands for an omitted setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountAccess {
    pub required: Option<bool>,
    pub registration: Option<bool>,
    /// Whether the room has managed accounts or an identity provider.
    pub has_account_source: bool,
}

impl AccountAccess {
    /// Returns whether users need an account to connect.
    pub fn is_required(self) -> bool {
        self.required.unwrap_or(self.has_account_source)
    }

    /// Returns whether users may register accounts.
    ///
    /// If accounts are required, the default is `false`, because a guest could otherwise turn the shared password into
    /// an account that outlives it.
    pub fn allows_registration(self) -> bool {
        self.registration.unwrap_or(!self.is_required())
    }

    /// Returns whether the settings are silent on who may connect. They leave a new room open, but do not open a room
    /// that has required accounts.
    pub fn is_unspecified(self) -> bool {
        self.required.is_none() && !self.has_account_source
    }
}
