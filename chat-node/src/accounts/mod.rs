//! Where accounts come from besides registration: files of the administrators, and an identity provider.

pub(crate) mod identity_provider;
pub(crate) mod managed_accounts;
pub(crate) mod password_text;
