//! Fixed size limits of the IRC wire format. Configurable limits, such as the nick length, are defined
//! elsewhere.

/// Maximum length of a message without its tags, including CR LF (RFC 2812 section 2.3).
pub const MAX_BODY_BYTES: usize = 512;

/// Maximum length of a message without its tags and without the final CR LF.
pub const MAX_BODY_TEXT_BYTES: usize = MAX_BODY_BYTES - 2;

/// Maximum length of the tag section in a line from the server: `@`, the server's data, `;`, the
/// client's data and a space (IRCv3 message-tags, "Size limit").
pub const MAX_TAGS_BYTES: usize = 8191;

/// Maximum length of the tag data that a client may send: the bytes between `@` and the space.
pub const MAX_CLIENT_TAG_DATA_BYTES: usize = 4094;

/// Maximum length of the tag data that the server adds.
pub const MAX_SERVER_TAG_DATA_BYTES: usize = 4094;

/// Maximum length of a line from a client, without its line ending: `@`, tag data, space and body.
pub const MAX_CLIENT_LINE_BYTES: usize = 1 + MAX_CLIENT_TAG_DATA_BYTES + 1 + MAX_BODY_TEXT_BYTES;

/// Maximum number of parameters in a message. The last one takes the rest of the line.
pub const MAX_PARAMS: usize = 15;

/// Maximum length of the value of a `label` tag (IRCv3 labeled-response). A longer label is
/// ignored.
pub const MAX_LABEL_BYTES: usize = 64;

/// Maximum length of a mask (`nick!user@host` with wildcards) in a ban, exception or invite list.
pub const MAX_MASK_BYTES: usize = 192;

/// Maximum number of tokens in one `RPL_ISUPPORT` line. Together with the client's nick and the trailing
/// text, this gives [`MAX_PARAMS`] parameters.
pub const MAX_ISUPPORT_TOKENS_PER_LINE: usize = 13;
