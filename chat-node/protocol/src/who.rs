//! The parameters of WHO, including the fields of WHOX (IRCv3 WHOX).

/// A parsed `WHO <mask> [o][%<fields>[,<token>]]` command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WhoRequest<'a> {
    /// The channel, nick or mask to look up. It is `*` (all users) if the client sent `0` or no mask.
    pub mask: &'a str,
    /// Whether to list all matching users, or only server operators (flag `o`).
    pub filter: WhoFilter,
    /// The WHOX options, if the client sent any. They select `RPL_WHOSPCRPL` (354) instead of `RPL_WHOREPLY`
    /// (352).
    pub whox: Option<Whox<'a>>,
}

/// Which of the matching users a WHO command lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhoFilter {
    Everyone,
    Operators,
}

/// The WHOX options of a WHO command: the requested fields, and a token to echo in the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Whox<'a> {
    fields: u16,
    /// The token to echo in the reply: one to three digits. It is `0` if the client sent no valid token.
    pub token: &'a str,
}

/// A field of a WHOX reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum WhoField {
    Token,
    Channel,
    User,
    /// The user's IP address, or `255.255.255.255` if it is not disclosed.
    Ip,
    Host,
    Server,
    Nick,
    Flags,
    /// The hop count to the user's server, which is always `0`. It is not in the specification, but some
    /// clients request it.
    Distance,
    IdleSeconds,
    /// The user's account name, or `0` if the user is not signed in.
    Account,
    /// The channel operator level, which is always `n/a`. It is supported because some clients request it.
    OpLevel,
    RealName,
}

impl WhoField {
    /// All fields, in the order of the reply.
    pub const ALL: [Self; 13] = [
        Self::Token,
        Self::Channel,
        Self::User,
        Self::Ip,
        Self::Host,
        Self::Server,
        Self::Nick,
        Self::Flags,
        Self::Distance,
        Self::IdleSeconds,
        Self::Account,
        Self::OpLevel,
        Self::RealName,
    ];

    pub const fn letter(self) -> char {
        match self {
            Self::Token => 't',
            Self::Channel => 'c',
            Self::User => 'u',
            Self::Ip => 'i',
            Self::Host => 'h',
            Self::Server => 's',
            Self::Nick => 'n',
            Self::Flags => 'f',
            Self::Distance => 'd',
            Self::IdleSeconds => 'l',
            Self::Account => 'a',
            Self::OpLevel => 'o',
            Self::RealName => 'r',
        }
    }
}

impl Whox<'_> {
    /// Iterates over the requested fields in reply order, regardless of their order in the request.
    pub fn fields(&self) -> impl Iterator<Item = WhoField> + use<> {
        let fields = self.fields;
        WhoField::ALL.into_iter().filter(move |field| fields & (1 << *field as u8) != 0)
    }
}

impl<'a> WhoRequest<'a> {
    /// Parses the parameters of a WHO command. Parsing never fails: unknown options are ignored.
    pub fn parse(params: &[&'a str]) -> Self {
        let mask = match params.first() {
            None | Some(&("" | "0")) => "*",
            Some(mask) => mask,
        };
        let options = params.get(1).copied().unwrap_or("");
        let (flags, extended) = match options.split_once('%') {
            Some((flags, extended)) => (flags, Some(extended)),
            None => (options, None),
        };
        let filter = if flags.contains(['o', 'O']) { WhoFilter::Operators } else { WhoFilter::Everyone };
        Self { mask, filter, whox: extended.map(Whox::parse) }
    }
}

impl<'a> Whox<'a> {
    fn parse(extended: &'a str) -> Self {
        let (letters, token) = extended.split_once(',').unwrap_or((extended, ""));
        let fields = WhoField::ALL
            .into_iter()
            .filter(|field| letters.contains(field.letter()))
            .fold(0, |fields, field| fields | 1 << field as u8);
        let is_valid = matches!(token.len(), 1..=3) && token.bytes().all(|byte| byte.is_ascii_digit());
        Self { fields, token: if is_valid { token } else { "0" } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letters(whox: Whox<'_>) -> String {
        whox.fields().map(WhoField::letter).collect()
    }

    #[test]
    fn plain_who() {
        let plain = |mask, filter| WhoRequest { mask, filter, whox: None };
        assert_eq!(WhoRequest::parse(&["#a"]), plain("#a", WhoFilter::Everyone));
        assert_eq!(WhoRequest::parse(&["*", "o"]), plain("*", WhoFilter::Operators));
        assert_eq!(WhoRequest::parse(&["0"]), plain("*", WhoFilter::Everyone));
        assert_eq!(WhoRequest::parse(&[]), plain("*", WhoFilter::Everyone));
    }

    #[test]
    fn fields_come_in_the_order_of_the_reply() {
        let request = WhoRequest::parse(&["#a", "%afnt,42"]);
        let whox = request.whox.expect("extended");
        assert_eq!((letters(whox).as_str(), whox.token), ("tnfa", "42"));
        // The request that WeeChat sends.
        let request = WhoRequest::parse(&["#a", "o%cuhsnfdarzz"]);
        assert_eq!(request.filter, WhoFilter::Operators);
        assert_eq!(letters(request.whox.expect("extended")), "cuhsnfdar");
    }

    #[test]
    fn a_bad_token_is_zero() {
        for options in ["%t", "%t,", "%t,1234", "%t,1a", "%t,-1"] {
            assert_eq!(WhoRequest::parse(&["#a", options]).whox.expect("extended").token, "0", "{options}");
        }
    }
}
