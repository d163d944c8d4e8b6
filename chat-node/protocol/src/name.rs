//! Validation and formatting of nicks, channel names, usernames, hosts and channel keys.

use std::net::{IpAddr, Ipv6Addr};

/// Returns whether `nick` is a valid nick of at most `max_bytes` bytes (RFC 2812 section 2.3.1).
///
/// A nick consists of ASCII letters, digits, `-` and
/// ``[]\`_^{|}``, and does not start with a digit or `-`. An invalid nick is reported with `ERR_ERRONEUSNICKNAME`
/// (432).
pub fn is_valid_nick(nick: &str, max_bytes: usize) -> bool {
    let special = |byte: u8| b"[]\\`_^{|}".contains(&byte);
    let (Some(first), true) = (nick.bytes().next(), nick.len() <= max_bytes) else { return false };
    (first.is_ascii_alphabetic() || special(first))
        && nick.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || special(byte))
}

/// Returns the nick part of `nick!user@host`.
pub fn nick_of(prefix: &str) -> &str {
    prefix.split_once('!').map_or(prefix, |(nick, _)| nick)
}

/// Returns whether `name` is a valid channel name of at most `max_bytes` bytes.
///
/// The name must start with `#`. It must not contain commas, control characters (including BEL) or Unicode
/// whitespace. `*` and `?` are also forbidden, because LIST treats them as wildcards.
pub fn is_valid_channel(name: &str, max_bytes: usize) -> bool {
    let bad = |char: char| matches!(char, ',' | '*' | '?') || char.is_control() || char.is_whitespace();
    name.starts_with('#') && name.len() <= max_bytes && !name.chars().any(bad)
}

/// Returns whether `target` refers to a channel, that is, starts with `#`. The name is not validated.
pub fn is_channel_target(target: &str) -> bool {
    target.starts_with('#')
}

/// Splits a `STATUSMSG` target such as `@#chan` into its rank prefix and the channel name. Any other target
/// is returned unchanged, without a prefix.
pub fn split_status_target<'a>(target: &'a str, statuses: &str) -> (Option<char>, &'a str) {
    match target.chars().next() {
        Some(status) if statuses.contains(status) && is_channel_target(&target[status.len_utf8()..]) => {
            (Some(status), &target[status.len_utf8()..])
        }
        _ => (None, target),
    }
}

/// Converts the username from a USER command into the form that other users see.
///
/// The result starts with `~`, which marks it as unverified. It keeps only ASCII letters, digits and `-_.`,
/// and has at most `max_bytes` bytes. If no character is left, the result is `~user`.
pub fn sanitize_username(given: &str, max_bytes: usize) -> String {
    let capacity = max_bytes.saturating_sub(1);
    let kept: String = given
        .chars()
        .filter(|char| char.is_ascii_alphanumeric() || matches!(char, '-' | '_' | '.'))
        .take(capacity)
        .collect();
    if kept.is_empty() { "~user".chars().take(max_bytes).collect() } else { format!("~{kept}") }
}

/// Formats an IP address as an IRC host.
///
/// IPv4-mapped IPv6 addresses are written as IPv4. A leading colon would start a trailing parameter, so `::1`
/// is written as `0::1`.
pub fn format_host(address: IpAddr) -> String {
    let text = address.to_canonical().to_string();
    if text.starts_with(':') { format!("0{text}") } else { text }
}

/// Returns the key under which an address counts toward per-address limits: the IPv4 address, or the IPv6 /64
/// network.
///
/// IPv6 addresses are grouped because a host can choose any address in its /64.
pub fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) if !v6.is_loopback() => {
            IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() & (u128::MAX << 64)))
        }
        canonical => canonical,
    }
}

/// Returns whether `key` is a valid channel key of at most `max_bytes` bytes.
///
/// A key consists of printable ASCII without spaces or commas, and does not start with a colon. An invalid
/// key is reported with `ERR_INVALIDKEY` (525).
pub fn is_valid_key(key: &str, max_bytes: usize) -> bool {
    !key.is_empty()
        && key.len() <= max_bytes
        && !key.starts_with(':')
        && key.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',')
}

/// Truncates `text` to at most `max_bytes` bytes at a character boundary. Used for real names, topics, and
/// away and quit messages.
pub fn truncate(text: &str, max_bytes: usize) -> &str {
    &text[..text.floor_char_boundary(max_bytes)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nicks() {
        for good in ["a", "Alice", "[x]", "_^`{|}\\", "a-1", &"n".repeat(30)] {
            assert!(is_valid_nick(good, 30), "{good}");
        }
        for bad in [
            "", "1a", "-a", "a b", "a!b", "a@b", "a.b", "#a", "&a", ":a", "a,b", "a*", "a?", "@a", "+a",
            "~a", "é", "a\u{7}",
        ] {
            assert!(!is_valid_nick(bad, 30), "{bad}");
        }
        assert!(!is_valid_nick(&"n".repeat(31), 30));
    }

    #[test]
    fn channels() {
        for good in ["#", "##", "#rust", "#größe", "#a:b", "#🦀"] {
            assert!(is_valid_channel(good, 64), "{good}");
        }
        for bad in [
            "", "rust", "&a", "+a", "!a", "#a b", "#a,b", "#a\u{7}", "#a\u{7f}", "#a\u{85}", "#a\u{a0}",
            "#a*", "#?",
        ] {
            assert!(!is_valid_channel(bad, 64), "{bad:?}");
        }
        assert!(!is_valid_channel(&format!("#{}", "c".repeat(64)), 64));
    }

    #[test]
    fn status_targets() {
        assert_eq!(split_status_target("@#a", "@+"), (Some('@'), "#a"));
        assert_eq!(split_status_target("#a", "@+"), (None, "#a"));
        assert_eq!(split_status_target("@a", "@+"), (None, "@a"));
        assert_eq!(split_status_target("%#a", "@+"), (None, "%#a"));
        assert_eq!(split_status_target("", "@+"), (None, ""));
    }

    #[test]
    fn user_names_are_sanitised() {
        assert_eq!(sanitize_username("al ice@home!", 10), "~alicehome");
        assert_eq!(sanitize_username("abcdefghijkl", 10), "~abcdefghi");
        assert_eq!(sanitize_username("*@!", 10), "~user");
    }

    #[test]
    fn hosts_never_begin_with_a_colon() {
        let host = |text: &str| format_host(text.parse().expect(text));
        assert_eq!(host("::1"), "0::1");
        assert_eq!(host("::ffff:192.0.2.1"), "192.0.2.1");
        assert_eq!(host("2001:db8::1"), "2001:db8::1");
    }

    #[test]
    fn keys() {
        assert!(is_valid_key("s3cret:!", 23));
        for bad in ["", "a b", "a,b", ":a", "é", "a\u{1}", &"k".repeat(24)] {
            assert!(!is_valid_key(bad, 23), "{bad}");
        }
    }
}
