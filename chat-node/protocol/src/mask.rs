//! Masks in channel lists: `nick!user@host` with wildcards.

use std::{fmt, net::IpAddr};

use thiserror::Error;

use crate::{
    glob::{Token, next_token},
    wire_sizes,
};

pub use crate::glob::{Glob, glob, has_wildcard};

/// Prefix of a quiet ban, which lets matching users join a channel but not send messages.
pub const QUIET_PREFIX: &str = "~q:";

/// Prefix of a mask that matches users by account name, as in `~a:mallory`. The name may contain wildcards.
pub const ACCOUNT_PREFIX: &str = "~a:";

/// A mask in a ban, exception or invite list, normalized to the full form `nick!user@host`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mask(String);

/// An error from parsing a mask. It is sent as `ERR_INVALIDMODEPARAM` (696).
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum MaskError {
    #[error("a mask cannot be empty")]
    Empty,
    #[error("a mask has at most {} bytes", wire_sizes::MAX_MASK_BYTES)]
    TooLong,
    #[error("a mask cannot contain spaces or control characters, nor begin with a colon")]
    Forbidden,
}

impl Mask {
    /// Validates a mask from a client and expands it to the full form `nick!user@host`.
    ///
    /// - `nick` becomes `nick!*@*`, `user@host` becomes `*!user@host`, and `nick!user` becomes `nick!user@*`.
    /// - An IP address or network becomes `*!*@address`.
    /// - An empty part becomes `*`, and consecutive `*` are collapsed.
    /// - A mask after [`QUIET_PREFIX`] is expanded in the same way.
    ///
    /// Case is preserved, so compare masks with [`Mask::eq_ignore_case`]. Normalizing the result again does
    /// not change it.
    pub fn normalize(typed: &str) -> Result<Self, MaskError> {
        // `~q:` directly followed by `!` is not a quiet ban. Earlier versions stored such masks, and they
        // must not change.
        if let Some(quiet) = typed.strip_prefix(QUIET_PREFIX).filter(|quiet| !quiet.starts_with('!'))
            && let Ok(mask) = Self::normalize(quiet)
        {
            let full = format!("{QUIET_PREFIX}{mask}");
            return if full.len() > wire_sizes::MAX_MASK_BYTES {
                Err(MaskError::TooLong)
            } else {
                Ok(Self(full))
            };
        }
        if typed.is_empty() {
            return Err(MaskError::Empty);
        }
        if typed.len() > wire_sizes::MAX_MASK_BYTES {
            return Err(MaskError::TooLong);
        }
        if typed.starts_with(':') || typed.chars().any(|char| char.is_control() || char.is_whitespace()) {
            return Err(MaskError::Forbidden);
        }
        if account_pattern(typed).is_some() {
            return Ok(Self(typed.to_owned()));
        }
        let (nick, user, host) = match (typed.split_once('!'), typed.split_once('@')) {
            (Some((nick, rest)), _) => {
                let (user, host) = rest.split_once('@').unwrap_or((rest, ""));
                (nick, user, host)
            }
            (None, Some((user, host))) => ("", user, host),
            (None, None) if is_address(typed) => ("", "", typed),
            (None, None) => (typed, "", ""),
        };
        let part = |text: &str| if text.is_empty() { "*".to_owned() } else { collapse_stars(text) };
        let full = format!("{}!{}@{}", part(nick), part(user), part(host));
        if full.len() > wire_sizes::MAX_MASK_BYTES {
            return Err(MaskError::TooLong);
        }
        Ok(Self(full))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether the mask matches `prefix`, a user's `nick!user@host`.
    pub fn matches(&self, prefix: &str) -> bool {
        glob(&self.0, prefix)
    }

    /// Returns whether two masks are equal ignoring ASCII case, and thus denote the same list entry.
    pub fn eq_ignore_case(&self, other: &Self) -> bool {
        self.0.eq_ignore_ascii_case(&other.0)
    }
}

impl fmt::Display for Mask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Mask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

/// Returns the account name pattern that follows [`ACCOUNT_PREFIX`] in `mask`, or `None` if `mask` is not an
/// account mask.
///
/// A mask that contains `!` is never an account mask, because earlier versions stored ordinary
/// `nick!user@host` masks that start with this prefix.
pub fn account_pattern(mask: &str) -> Option<&str> {
    mask.strip_prefix(ACCOUNT_PREFIX).filter(|name| !name.is_empty() && !name.contains('!'))
}

/// Returns whether `text` is an IP address, or a CIDR network such as `192.0.2.0/24`.
pub fn is_address(text: &str) -> bool {
    let (address, length) = text.split_once('/').unwrap_or((text, "0"));
    address.parse::<IpAddr>().is_ok() && length.parse::<u8>().is_ok()
}

/// Returns whether `mask` matches a user.
///
/// An account mask is matched against `account`. Any other mask is matched against each `nick!user@host` in
/// `prefixes`.
pub fn matches_user<'a>(
    mask: &str,
    prefixes: impl IntoIterator<Item = &'a str>,
    account: Option<&str>,
) -> bool {
    match account_pattern(mask) {
        Some(named) => account.is_some_and(|account| glob(named, account)),
        None => prefixes.into_iter().any(|prefix| matches_with_cidr(mask, prefix)),
    }
}

/// Returns whether `mask` matches `prefix`, a user's `nick!user@host`. In addition to wildcards, the mask's
/// host may be a CIDR network, as in `*!*@192.0.2.0/24`.
pub fn matches_with_cidr(mask: &str, prefix: &str) -> bool {
    let in_network = || {
        let ((names, network), (who, host)) = (mask.rsplit_once('@')?, prefix.rsplit_once('@')?);
        Some(glob(names, who) && network_contains(network, host.parse().ok()?)?)
    };
    in_network().unwrap_or_else(|| glob(mask, prefix))
}

/// Returns whether the CIDR `network` contains `address`, or `None` if `network` is not a valid network.
fn network_contains(network: &str, address: IpAddr) -> Option<bool> {
    let (first, length) = network.split_once('/')?;
    let (first, length): (IpAddr, u32) = (first.parse().ok()?, length.parse().ok()?);
    let same = |one: u128, other: u128, bits: u32| {
        let rest = bits.checked_sub(length)?;
        Some(one.checked_shr(rest) == other.checked_shr(rest))
    };
    match (first, address.to_canonical()) {
        (IpAddr::V4(first), IpAddr::V4(address)) => {
            same(first.to_bits().into(), address.to_bits().into(), 32)
        }
        (IpAddr::V6(first), IpAddr::V6(address)) => same(first.to_bits(), address.to_bits(), 128),
        _ => Some(false),
    }
}

/// Collapses consecutive `*` wildcards into one. An escaped `\*` is a literal and is not collapsed.
fn collapse_stars(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    let mut after_any = false;
    while let (Some(token), after) = next_token(rest) {
        let any = matches!(token, Token::Any);
        if !(any && after_any) {
            out.push_str(&rest[..rest.len() - after.len()]);
        }
        after_any = any;
        rest = after;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_are_completed() {
        for (typed, full) in [
            ("Nick", "Nick!*@*"),
            ("user@host", "*!user@host"),
            ("nick!user", "nick!user@*"),
            ("nick!user@host", "nick!user@host"),
            ("nick!@", "nick!*@*"),
            ("!@host", "*!*@host"),
            ("@host", "*!*@host"),
            ("***!**@a**b", "*!*@a*b"),
            (r"a\**", r"a\**!*@*"),
            ("a!b@c@d!e", "a!b@c@d!e"),
        ] {
            assert_eq!(Mask::normalize(typed).expect(typed).as_str(), full);
            assert_eq!(Mask::normalize(full).expect(full).as_str(), full);
        }
    }

    #[test]
    fn invalid_masks_are_rejected() {
        assert_eq!(Mask::normalize(""), Err(MaskError::Empty));
        assert_eq!(Mask::normalize("a b"), Err(MaskError::Forbidden));
        assert_eq!(Mask::normalize(":a"), Err(MaskError::Forbidden));
        assert_eq!(Mask::normalize("a\u{1}"), Err(MaskError::Forbidden));
        assert_eq!(Mask::normalize(&"a".repeat(wire_sizes::MAX_MASK_BYTES)), Err(MaskError::TooLong));
        assert!(Mask::normalize(&"a".repeat(wire_sizes::MAX_MASK_BYTES - 4)).is_ok());
    }

    #[test]
    fn quiet_bans_and_addresses_are_completed() {
        for (typed, complete) in [
            ("~q:mallory", "~q:mallory!*@*"),
            ("~q:*@192.0.2.7", "~q:*!*@192.0.2.7"),
            ("~q:192.0.2.0/24", "~q:*!*@192.0.2.0/24"),
            ("~q:", "~q:!*@*"),
            ("~q:!*@*", "~q:!*@*"),
            ("~a:mallory", "~a:mallory"),
            ("~q:~a:mal*", "~q:~a:mal*"),
            ("~a:mallory!*@*", "~a:mallory!*@*"),
            ("~a:", "~a:!*@*"),
            ("192.0.2.7", "*!*@192.0.2.7"),
            ("2001:db8::/32", "*!*@2001:db8::/32"),
            ("192.0.2", "192.0.2!*@*"),
        ] {
            let mask = Mask::normalize(typed).expect(typed);
            assert_eq!(mask.as_str(), complete, "{typed}");
            assert_eq!(Mask::normalize(complete).as_ref(), Ok(&mask), "a complete mask does not change");
        }
    }

    #[test]
    fn a_host_may_be_a_network() {
        for (mask, prefix, matches) in [
            ("*!*@192.0.2.0/24", "ann!a@192.0.2.7", true),
            ("*!*@192.0.2.0/24", "ann!a@192.0.3.7", false),
            ("bob!*@192.0.2.0/24", "ann!a@192.0.2.7", false),
            ("*!*@0.0.0.0/0", "ann!a@192.0.2.7", true),
            ("*!*@0.0.0.0/0", "ann!a@2001:db8::1", false),
            ("*!*@2001:db8::/32", "ann!a@2001:db8:1::1", true),
            ("*!*@2001:db8::/32", "ann!a@2001:db9::1", false),
            ("*!*@192.0.2.0/33", "ann!a@192.0.2.0", false),
            ("*!*@192.0.2.*", "ann!a@192.0.2.7", true),
            ("*!*@*/staff", "ann!a@example/staff", true),
        ] {
            assert_eq!(matches_with_cidr(mask, prefix), matches, "{mask} {prefix}");
        }
    }

    #[test]
    fn masks_match_prefixes() {
        let mask = Mask::normalize("*!*@192.0.2.*").expect("mask");
        assert!(mask.matches("a!~b@192.0.2.7") && !mask.matches("a!~b@198.51.100.7"));
        assert!(
            Mask::normalize("TROLL")
                .expect("mask")
                .eq_ignore_case(&Mask::normalize("troll!*@*").expect("mask"))
        );
    }
}
