//! The MODE command: parses requested mode changes, and formats applied changes.
//!
//! The supported channel modes are `CHANMODES=beI,k,fl,CHMRimnstu` and `PREFIX=(qaohv)~&@%+`.

use std::borrow::Cow;

use crate::name;

/// Whether a mode is being added (`+`) or removed (`-`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Sign {
    Add,
    Remove,
}

impl Sign {
    pub const fn as_char(self) -> char {
        match self {
            Self::Add => '+',
            Self::Remove => '-',
        }
    }
}

/// Declares an enum of mode letters, with conversions to and from the letter.
macro_rules! letters {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $letter:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)*
        }

        impl $name {
            /// All variants, in the order of their letters in ISUPPORT.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            pub const fn letter(self) -> char {
                match self {
                    $(Self::$variant => $letter,)*
                }
            }

            pub const fn from_letter(letter: char) -> Option<Self> {
                match letter {
                    $($letter => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

letters! {
    /// The rank of a channel member. Variants are ordered from highest to lowest.
    Rank {
        Founder = 'q',
        Admin = 'a',
        Op = 'o',
        HalfOp = 'h',
        Voice = 'v',
    }
}

impl Rank {
    /// Returns the prefix that is shown before a member's nick, for example in NAMES.
    pub const fn prefix(self) -> char {
        match self {
            Self::Founder => '~',
            Self::Admin => '&',
            Self::Op => '@',
            Self::HalfOp => '%',
            Self::Voice => '+',
        }
    }
}

letters! {
    /// Channel modes that are lists of masks.
    ListMode {
        Ban = 'b',
        Except = 'e',
        InviteExcept = 'I',
    }
}

letters! {
    /// Channel modes that are on or off.
    Flag {
        NoCtcp = 'C',
        RestrictedBroadcasts = 'H',
        OnlyAccountsSpeak = 'M',
        AccountsOnly = 'R',
        InviteOnly = 'i',
        Moderated = 'm',
        NoExternal = 'n',
        Secret = 's',
        TopicLocked = 't',
        Auditorium = 'u',
    }
}

letters! {
    /// Modes that users set on themselves.
    UserMode {
        Invisible = 'i',
        Bot = 'B',
        /// Blocks direct messages from users who are not signed in to an account.
        AccountsOnly = 'R',
        /// Marks a server operator. Users can remove this mode with MODE, but cannot set it.
        Operator = 'o',
    }
}

/// Mode letter for the channel key.
pub const KEY_LETTER: char = 'k';

/// Mode letter for the channel's member limit.
pub const LIMIT_LETTER: char = 'l';

/// Mode letter for the channel's flood limit (message rate limit).
pub const FLOOD_LETTER: char = 'f';

/// Parses a flood limit such as `5:10` into `(messages, seconds)`. Returns `None` unless both numbers are
/// positive.
pub fn parse_flood_limit(text: &str) -> Option<(u16, u16)> {
    let (messages, seconds) = text.split_once(':')?;
    let (messages, seconds) = (messages.parse().ok()?, seconds.parse().ok()?);
    (messages > 0 && seconds > 0).then_some((messages, seconds))
}

/// A syntactically valid channel mode change that a client requested. Permissions are checked elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChannelModeChange<'a> {
    Rank {
        sign: Sign,
        rank: Rank,
        nick: &'a str,
    },
    /// Adds or removes a list entry. The mask is not normalized yet; see
    /// [`Mask::normalize`](crate::Mask::normalize).
    List {
        sign: Sign,
        list: ListMode,
        mask: &'a str,
    },
    Flag {
        sign: Sign,
        flag: Flag,
    },
    SetKey(&'a str),
    /// Removes the channel key. The client does not have to supply the correct key.
    RemoveKey,
    SetLimit(u32),
    RemoveLimit,
    /// Sets the flood limit, given as `(messages, seconds)`.
    SetFlood(u16, u16),
    RemoveFlood,
}

impl<'a> ChannelModeChange<'a> {
    pub const fn sign(&self) -> Sign {
        match self {
            Self::Rank { sign, .. } | Self::List { sign, .. } | Self::Flag { sign, .. } => *sign,
            Self::SetKey(_) | Self::SetLimit(_) | Self::SetFlood(..) => Sign::Add,
            Self::RemoveKey | Self::RemoveLimit | Self::RemoveFlood => Sign::Remove,
        }
    }

    pub const fn letter(&self) -> char {
        match self {
            Self::Rank { rank, .. } => rank.letter(),
            Self::List { list, .. } => list.letter(),
            Self::Flag { flag, .. } => flag.letter(),
            Self::SetKey(_) | Self::RemoveKey => KEY_LETTER,
            Self::SetLimit(_) | Self::RemoveLimit => LIMIT_LETTER,
            Self::SetFlood(..) | Self::RemoveFlood => FLOOD_LETTER,
        }
    }

    /// Returns the parameter to show with this change, if it has one.
    ///
    /// `-k` is shown with `*`, because type B modes in `CHANMODES` always have a parameter.
    pub fn param(&self) -> Option<Cow<'a, str>> {
        match self {
            Self::Rank { nick: param, .. } | Self::List { mask: param, .. } | Self::SetKey(param) => {
                Some(Cow::Borrowed(param))
            }
            Self::SetLimit(members) => Some(Cow::Owned(members.to_string())),
            Self::SetFlood(messages, seconds) => Some(Cow::Owned(format!("{messages}:{seconds}"))),
            Self::RemoveKey => Some(Cow::Borrowed("*")),
            Self::Flag { .. } | Self::RemoveLimit | Self::RemoveFlood => None,
        }
    }
}

/// The result of parsing one letter of a channel MODE command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChannelModeItem<'a> {
    Change(ChannelModeChange<'a>),
    /// A request to show a list, made by sending its letter without a mask. Returned at most once per list.
    Query(ListMode),
    /// An unknown mode letter, to be reported with `ERR_UNKNOWNMODE` (472). Returned at most once per letter.
    Unknown(char),
    /// A mode letter whose required parameter is missing. It is reported with `ERR_INVALIDMODEPARAM` (696),
    /// with `*` in place of the parameter.
    MissingParam(char),
    /// A member limit that is not a positive number, to be reported with `ERR_INVALIDMODEPARAM` (696).
    BadLimit(&'a str),
    /// A flood limit that is not of the form `5:10`, to be reported with `ERR_INVALIDMODEPARAM` (696).
    BadFlood(&'a str),
    /// An invalid channel key, to be reported with `ERR_INVALIDKEY` (525).
    BadKey(&'a str),
}

/// Parses the mode string and parameters of `MODE <channel> <modes> <params…>`.
///
/// At most `max_with_param` modes may have a parameter (`MODES` in ISUPPORT). Any further modes with a
/// parameter are ignored, as on other servers. `max_key_bytes` is the maximum key length (`KEYLEN`).
pub fn parse_channel_modes<'a>(
    modes: &str,
    params: &[&'a str],
    max_with_param: usize,
    max_key_bytes: usize,
) -> Vec<ChannelModeItem<'a>> {
    let mut items = Vec::new();
    let mut params = params.iter().copied();
    let mut taken = 0;
    let mut sign = Sign::Add;
    for letter in modes.chars() {
        match letter {
            '+' => sign = Sign::Add,
            '-' => sign = Sign::Remove,
            _ => {
                let requirement = param_requirement(letter, sign);
                let param = if requirement == ParamRequirement::None { None } else { params.next() };
                if param.is_some() || requirement == ParamRequirement::Required {
                    taken += 1;
                    if taken > max_with_param {
                        continue;
                    }
                }
                let item = channel_mode_item(letter, sign, param, max_key_bytes);
                // Only changes may be repeated. A repeated list query or error gets a single reply.
                let repeats = !matches!(item, ChannelModeItem::Change(_)) && items.contains(&item);
                if !repeats {
                    items.push(item);
                }
            }
        }
    }
    items
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ParamRequirement {
    None,
    Optional,
    Required,
}

fn param_requirement(letter: char, sign: Sign) -> ParamRequirement {
    if Rank::from_letter(letter).is_some() {
        return ParamRequirement::Required;
    }
    if ListMode::from_letter(letter).is_some() {
        return ParamRequirement::Optional;
    }
    match (letter, sign) {
        (KEY_LETTER | LIMIT_LETTER | FLOOD_LETTER, Sign::Add) => ParamRequirement::Required,
        (KEY_LETTER, Sign::Remove) => ParamRequirement::Optional,
        _ => ParamRequirement::None,
    }
}

fn channel_mode_item<'a>(
    letter: char,
    sign: Sign,
    param: Option<&'a str>,
    max_key_bytes: usize,
) -> ChannelModeItem<'a> {
    use ChannelModeChange as Change;
    use ChannelModeItem as Item;

    let param = param.filter(|param| !param.is_empty());
    if let Some(rank) = Rank::from_letter(letter) {
        return match param {
            Some(nick) => Item::Change(Change::Rank { sign, rank, nick }),
            None => Item::MissingParam(letter),
        };
    }
    if let Some(list) = ListMode::from_letter(letter) {
        return match param {
            Some(mask) => Item::Change(Change::List { sign, list, mask }),
            None => Item::Query(list),
        };
    }
    if let Some(flag) = Flag::from_letter(letter) {
        return Item::Change(Change::Flag { sign, flag });
    }
    match (letter, sign, param) {
        (KEY_LETTER, Sign::Remove, _) => Item::Change(Change::RemoveKey),
        (LIMIT_LETTER, Sign::Remove, _) => Item::Change(Change::RemoveLimit),
        (FLOOD_LETTER, Sign::Remove, _) => Item::Change(Change::RemoveFlood),
        (FLOOD_LETTER, Sign::Add, Some(given)) => match parse_flood_limit(given) {
            Some((messages, seconds)) => Item::Change(Change::SetFlood(messages, seconds)),
            None => Item::BadFlood(given),
        },
        (KEY_LETTER | LIMIT_LETTER | FLOOD_LETTER, Sign::Add, None) => Item::MissingParam(letter),
        (KEY_LETTER, Sign::Add, Some(key)) if name::is_valid_key(key, max_key_bytes) => {
            Item::Change(Change::SetKey(key))
        }
        (KEY_LETTER, Sign::Add, Some(key)) => Item::BadKey(key),
        (LIMIT_LETTER, Sign::Add, Some(limit)) => match limit.parse() {
            Ok(members) if members > 0 => Item::Change(Change::SetLimit(members)),
            _ => Item::BadLimit(limit),
        },
        _ => Item::Unknown(letter),
    }
}

/// The result of parsing one letter of `MODE <own nick> <modes>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserModeItem {
    Change(Sign, UserMode),
    /// An unknown mode letter, to be reported with `ERR_UMODEUNKNOWNFLAG` (501). Only the first unknown
    /// letter is returned.
    Unknown(char),
}

/// Parses a user mode string. If a mode occurs more than once, the last occurrence wins.
pub fn parse_user_modes(modes: &str) -> Vec<UserModeItem> {
    let mut items: Vec<UserModeItem> = Vec::new();
    let mut sign = Sign::Add;
    for letter in modes.chars() {
        match (letter, UserMode::from_letter(letter)) {
            ('+', _) => sign = Sign::Add,
            ('-', _) => sign = Sign::Remove,
            (_, Some(mode)) => {
                items.retain(|item| !matches!(item, UserModeItem::Change(_, earlier) if *earlier == mode));
                items.push(UserModeItem::Change(sign, mode));
            }
            (_, None) if items.iter().any(|item| matches!(item, UserModeItem::Unknown(_))) => {}
            (_, None) => items.push(UserModeItem::Unknown(letter)),
        }
    }
    items
}

/// An applied mode change, in the form in which it is shown to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedModeChange<'a> {
    pub sign: Sign,
    pub letter: char,
    pub param: Option<&'a str>,
}

/// A mode string and its parameters: `+o-v`, `["alice", "bob"]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModeString {
    pub modes: String,
    pub params: Vec<String>,
}

impl ModeString {
    /// Returns the length of the modes and parameters on the wire, as in `+o-v alice bob`.
    pub fn wire_bytes(&self) -> usize {
        self.modes.len() + self.params.iter().map(|param| 1 + param.len()).sum::<usize>()
    }
}

/// Packs mode changes into as many mode strings as needed.
///
/// Each string has at most `max_changes` letters and `max_bytes` bytes. `max_bytes` is the space left after
/// `:source MODE #channel `. Returns an empty vector if there are no changes.
pub fn format_modes<'a>(
    changes: impl IntoIterator<Item = AppliedModeChange<'a>>,
    max_changes: usize,
    max_bytes: usize,
) -> Vec<ModeString> {
    let mut strings: Vec<ModeString> = Vec::new();
    let mut count = 0;
    let mut last_sign = None;
    for change in changes {
        let param_bytes = change.param.map_or(0, |param| 1 + param.len());
        let starts_new = strings.last().is_none_or(|string| {
            let sign_bytes = usize::from(last_sign != Some(change.sign));
            count >= max_changes || string.wire_bytes() + sign_bytes + 1 + param_bytes > max_bytes
        });
        if starts_new {
            strings.push(ModeString::default());
            count = 0;
            last_sign = None;
        }
        if let Some(string) = strings.last_mut() {
            if last_sign != Some(change.sign) {
                string.modes.push(change.sign.as_char());
            }
            string.modes.push(change.letter);
            string.params.extend(change.param.map(str::to_owned));
        }
        count += 1;
        last_sign = Some(change.sign);
    }
    strings
}

#[cfg(test)]
mod tests {
    use super::ChannelModeChange as Change;
    use super::ChannelModeItem as Item;
    use super::*;

    fn parse<'a>(modes: &str, params: &[&'a str]) -> Vec<Item<'a>> {
        parse_channel_modes(modes, params, 4, 23)
    }

    #[test]
    fn a_mixed_change() {
        let (add, remove) = (Sign::Add, Sign::Remove);
        assert_eq!(
            parse("+o-v+bt-k", &["alice", "bob", "*!*@h", "whatever"]),
            [
                Item::Change(Change::Rank { sign: add, rank: Rank::Op, nick: "alice" }),
                Item::Change(Change::Rank { sign: remove, rank: Rank::Voice, nick: "bob" }),
                Item::Change(Change::List { sign: add, list: ListMode::Ban, mask: "*!*@h" }),
                Item::Change(Change::Flag { sign: add, flag: Flag::TopicLocked }),
                Item::Change(Change::RemoveKey),
            ]
        );
    }

    #[test]
    fn parameters_go_to_the_letters_that_take_one() {
        assert_eq!(
            parse("lk-l", &["30", "key", "left"]),
            [
                Item::Change(Change::SetLimit(30)),
                Item::Change(Change::SetKey("key")),
                Item::Change(Change::RemoveLimit)
            ]
        );
        assert_eq!(parse("-k", &[]), [Item::Change(Change::RemoveKey)]);
    }

    #[test]
    fn list_queries_and_errors_are_returned_once() {
        assert_eq!(
            parse("bb+b-eIzzä", &[]),
            [
                Item::Query(ListMode::Ban),
                Item::Query(ListMode::Except),
                Item::Query(ListMode::InviteExcept),
                Item::Unknown('z'),
                Item::Unknown('ä'),
            ]
        );
        assert_eq!(parse("ook", &[]), [Item::MissingParam('o'), Item::MissingParam('k')]);
        assert_eq!(parse("l", &[]), [Item::MissingParam('l')]);
        assert_eq!(
            parse("lllk", &["0", "-1", "x", "a b"]),
            [Item::BadLimit("0"), Item::BadLimit("-1"), Item::BadLimit("x"), Item::BadKey("a b")]
        );
        assert_eq!(parse("k", &[""]), [Item::MissingParam('k')]);
    }

    #[test]
    fn modes_with_a_parameter_are_limited() {
        let items = parse("+vvvvvvn", &["a", "b", "c", "d", "e", "f"]);
        assert_eq!(items.len(), 5);
        assert_eq!(items[4], Item::Change(Change::Flag { sign: Sign::Add, flag: Flag::NoExternal }));
    }

    #[test]
    fn user_modes() {
        assert_eq!(
            parse_user_modes("+iB-ixyB"),
            [
                UserModeItem::Change(Sign::Remove, UserMode::Invisible),
                UserModeItem::Unknown('x'),
                UserModeItem::Change(Sign::Remove, UserMode::Bot),
            ]
        );
    }

    #[test]
    fn changes_are_written_compactly_and_split() {
        let shown = |sign, letter, param| AppliedModeChange { sign, letter, param };
        let changes = [
            shown(Sign::Add, 'o', Some("alice")),
            shown(Sign::Add, 'n', None),
            shown(Sign::Remove, 'v', Some("bob")),
            shown(Sign::Remove, 't', None),
        ];
        let one = format_modes(changes, 4, 100);
        assert_eq!(one, [ModeString { modes: "+on-vt".into(), params: vec!["alice".into(), "bob".into()] }]);
        assert_eq!(one[0].wire_bytes(), "+on-vt alice bob".len());

        let modes =
            |strings: Vec<ModeString>| strings.into_iter().map(|string| string.modes).collect::<Vec<_>>();
        assert_eq!(modes(format_modes(changes, 2, 100)), ["+on", "-vt"]);
        assert_eq!(modes(format_modes(changes, 4, 15)), ["+on-v", "-t"]);
        assert!(format_modes([], 4, 100).is_empty());
    }
}
