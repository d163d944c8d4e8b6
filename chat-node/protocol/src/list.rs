//! The filters of the LIST command, as advertised by `ELIST=CMNTU`.

use crate::casemap;
use crate::mask;

/// A parsed `LIST` command, whose parameter is a comma-separated list of channels and conditions.
///
/// A channel is listed if it meets every condition and, if names or masks are given, matches one of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListRequest<'a> {
    /// Channel names (`#rust`) and masks (`*rust*`).
    pub names: Vec<&'a str>,
    pub conditions: Vec<ListCondition<'a>>,
}

/// A condition that a channel must meet to be listed. Ages are in minutes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListCondition<'a> {
    /// `>n`: the channel has more than `n` members.
    MoreMembers(u32),
    /// `<n`: the channel has fewer than `n` members.
    FewerMembers(u32),
    /// `!mask`: the channel's name does not match the mask.
    NotNamed(&'a str),
    /// `C>n`: the channel was created more than `n` minutes ago.
    CreatedBefore(u32),
    /// `C<n`: the channel was created less than `n` minutes ago.
    CreatedWithin(u32),
    /// `T>n`: the topic was set more than `n` minutes ago.
    TopicBefore(u32),
    /// `T<n`: the topic was set less than `n` minutes ago.
    TopicWithin(u32),
}

/// The channel properties that LIST conditions are evaluated against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChannelSummary<'a> {
    pub name: &'a str,
    pub members: u32,
    pub created_minutes_ago: u64,
    /// Minutes since the topic was set, or `None` if the channel has no topic.
    pub topic_minutes_ago: Option<u64>,
}

impl<'a> ListRequest<'a> {
    /// Parses the first parameter of `LIST`. Malformed conditions are ignored, as on other servers.
    pub fn parse(param: Option<&'a str>) -> Self {
        use ListCondition as Condition;

        let mut request = Self::default();
        for word in param.unwrap_or("").split(',').filter(|word| !word.is_empty()) {
            match word.as_bytes() {
                [b'<' | b'>', ..] => {
                    request.conditions.extend(parse_comparison(
                        word,
                        Condition::MoreMembers,
                        Condition::FewerMembers,
                    ));
                }
                [b'C' | b'c', b'<' | b'>', ..] => {
                    let age = &word[1..];
                    request.conditions.extend(parse_comparison(
                        age,
                        Condition::CreatedBefore,
                        Condition::CreatedWithin,
                    ));
                }
                [b'T' | b't', b'<' | b'>', ..] => {
                    let age = &word[1..];
                    request.conditions.extend(parse_comparison(
                        age,
                        Condition::TopicBefore,
                        Condition::TopicWithin,
                    ));
                }
                [b'!', _, ..] => request.conditions.push(Condition::NotNamed(&word[1..])),
                [b'!'] => {}
                _ => request.names.push(word),
            }
        }
        request
    }

    /// Estimates how many characters must be compared to filter one channel whose name is `name_bytes` long.
    pub fn matching_cost(&self, name_bytes: usize) -> usize {
        let unwanted = self.conditions.iter().filter_map(|condition| match condition {
            ListCondition::NotNamed(pattern) => Some(*pattern),
            _ => None,
        });
        let patterns = self.names.iter().copied().chain(unwanted);
        self.conditions.len() + patterns.map(|pattern| pattern.len() + name_bytes).sum::<usize>()
    }

    /// Returns whether `channel` matches the request and should be listed.
    pub fn accepts(&self, channel: &ChannelSummary<'_>) -> bool {
        let named = self.names.is_empty() || self.names.iter().any(|name| matches_name(name, channel.name));
        named && self.conditions.iter().all(|condition| condition.accepts(channel))
    }
}

impl ListCondition<'_> {
    fn accepts(&self, channel: &ChannelSummary<'_>) -> bool {
        match *self {
            Self::MoreMembers(members) => channel.members > members,
            Self::FewerMembers(members) => channel.members < members,
            Self::NotNamed(pattern) => !matches_name(pattern, channel.name),
            Self::CreatedBefore(minutes) => channel.created_minutes_ago > u64::from(minutes),
            Self::CreatedWithin(minutes) => channel.created_minutes_ago < u64::from(minutes),
            Self::TopicBefore(minutes) => {
                channel.topic_minutes_ago.is_some_and(|ago| ago > u64::from(minutes))
            }
            Self::TopicWithin(minutes) => {
                channel.topic_minutes_ago.is_some_and(|ago| ago < u64::from(minutes))
            }
        }
    }
}

fn matches_name(pattern: &str, channel: &str) -> bool {
    if mask::has_wildcard(pattern) {
        mask::glob(pattern, channel)
    } else {
        casemap::eq_ignore_case(pattern, channel)
    }
}

/// Parses `>n` into `more(n)` and `<n` into `fewer(n)`. Returns `None` if `n` is not a number.
fn parse_comparison<'a>(
    word: &str,
    more: fn(u32) -> ListCondition<'a>,
    fewer: fn(u32) -> ListCondition<'a>,
) -> Option<ListCondition<'a>> {
    let condition = if word.starts_with('>') { more } else { fewer };
    word[1..].parse().ok().map(condition)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUST: ChannelSummary<'_> =
        ChannelSummary { name: "#Rust", members: 5, created_minutes_ago: 60, topic_minutes_ago: None };
    const TALK: ChannelSummary<'_> =
        ChannelSummary { name: "#talk", members: 50, created_minutes_ago: 6000, topic_minutes_ago: Some(10) };

    fn accepted(param: &str) -> Vec<&'static str> {
        let request = ListRequest::parse(Some(param));
        [RUST, TALK]
            .into_iter()
            .filter(|channel| request.accepts(channel))
            .map(|channel| channel.name)
            .collect()
    }

    #[test]
    fn conditions() {
        for (param, names) in [
            ("", &["#Rust", "#talk"][..]),
            (">5", &["#talk"]),
            (">4,<50", &["#Rust"]),
            ("#rust", &["#Rust"]),
            ("#rust,#TALK", &["#Rust", "#talk"]),
            ("*a*", &["#talk"]),
            ("!*a*", &["#Rust"]),
            ("!#talk", &["#Rust"]),
            ("C>60", &["#talk"]),
            ("C<61", &["#Rust"]),
            ("T<11", &["#talk"]),
            ("T>10", &[]),
            ("*t*,>5", &["#talk"]),
            (">x,!,<", &["#Rust", "#talk"]),
        ] {
            assert_eq!(accepted(param), names, "{param}");
        }
    }
}
