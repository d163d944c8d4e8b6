//! Decides which files browsers may display inline. All other files are served as attachments.

/// The `Content-Type` of files that are served as attachments. It replaces the type that the uploader declared, so
/// that browsers cannot load the file as a script or a style sheet.
pub(crate) const DOWNLOAD: &str = "application/octet-stream";
const TEXT: &str = "text/plain";
/// Maximum length of a charset's name (RFC 2978).
const MAX_CHARSET_BYTES: usize = 40;

/// The media types that are displayed inline, with their file name extensions. None of them can contain scripts.
const INLINE_TYPES: [(&str, &[&str]); 10] = [
    ("image/png", &["png"]),
    ("image/jpeg", &["jpg", "jpeg"]),
    ("image/gif", &["gif"]),
    ("image/webp", &["webp"]),
    ("image/avif", &["avif"]),
    ("video/mp4", &["mp4"]),
    ("video/webm", &["webm"]),
    ("audio/mpeg", &["mp3"]),
    ("audio/ogg", &["ogg", "opus"]),
    (TEXT, &["txt", "log"]),
];

/// Declared media types that are ignored in favor of the file name's extension. The list contains the defaults that
/// clients send for an unknown type, and common unregistered types.
const UNSPECIFIC_TYPES: [&str; 5] =
    ["", DOWNLOAD, "application/x-www-form-urlencoded", "image/jpg", "text/x-log"];

/// Returns the `Content-Type` under which a file is served. `declared` is the upload's header in lowercase.
pub(crate) fn choose(declared: &str, name: &str) -> String {
    let mut parts = declared.split(';').map(str::trim);
    let declared_type = parts.next().unwrap_or_default();
    let extension =
        name.rsplit_once('.').map(|(_, extension)| extension.to_ascii_lowercase()).unwrap_or_default();
    let inline_type = if UNSPECIFIC_TYPES.contains(&declared_type) {
        INLINE_TYPES.iter().find(|(_, extensions)| extensions.contains(&extension.as_str()))
    } else {
        INLINE_TYPES.iter().find(|(media_type, _)| *media_type == declared_type)
    };
    match inline_type {
        Some((TEXT, _)) => format!("{TEXT}; charset={}", parts.find_map(parse_charset).unwrap_or("utf-8")),
        Some((media_type, _)) => (*media_type).to_owned(),
        None => DOWNLOAD.to_owned(),
    }
}

fn parse_charset(parameter: &str) -> Option<&str> {
    let charset = parameter.strip_prefix("charset=")?.trim_matches('"');
    let is_token = charset.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    (is_token && (1..=MAX_CHARSET_BYTES).contains(&charset.len())).then_some(charset)
}

/// Adds an extension to the name of an image, video or audio file if the name has none. Clients detect media files by
/// the extension in the URL.
pub(super) fn with_extension(name: String, content_type: &str) -> String {
    match INLINE_TYPES.iter().find(|(media_type, _)| *media_type == content_type) {
        Some((_, extensions)) if !name.contains('.') => format!("{name}.{}", extensions[0]),
        _ => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_types_without_scripts_are_inline() {
        for (declared, name, expected) in [
            ("image/png", "a", "image/png"),
            ("", "Photo.JPEG", "image/jpeg"),
            ("application/x-www-form-urlencoded", "pod.log", "text/plain; charset=utf-8"),
            ("text/plain;charset=\"shift_jis\"", "a", "text/plain; charset=shift_jis"),
            ("text/plain; charset=a,text/html", "a", "text/plain; charset=utf-8"),
            ("image/png,text/html", "a.png", DOWNLOAD),
            ("image/svg+xml", "a.png", DOWNLOAD),
            ("text/javascript", "a.js", DOWNLOAD),
            ("", "a.html", DOWNLOAD),
        ] {
            assert_eq!(choose(declared, name), expected, "{declared} {name}");
        }
    }
}
