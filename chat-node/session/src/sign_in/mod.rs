//! Signing in and out, with passwords, certificates and tokens.

pub(crate) mod accounts;
pub(crate) mod devices;
pub(crate) mod identity_tokens;
pub(crate) mod sasl;
