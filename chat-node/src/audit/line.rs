//! Formats an audit event as one line of logfmt or JSON.

use std::fmt::Write;

use chat_protocol::UnixMillis;
use chat_session::AuditEvent;
use contract::config::LogFormat;

/// Appends the line to `out`. It starts with a time and a level, like the node's other log lines.
///
/// No field may be called `log`. Fluent Bit and Filebeat add a field with that name, and Elasticsearch rejects a record
/// in which it is duplicated or has another type.
pub(super) fn write_line(out: &mut String, format: LogFormat, time: UnixMillis, event: &AuditEvent) {
    // Writing to a string cannot fail.
    match format {
        LogFormat::Text => {
            let _ = write!(out, "{time}  INFO logger=audit");
            for (name, value) in event.text_fields() {
                let _ = write!(out, " {name}=");
                if needs_quotes(value) {
                    write_quoted(out, value);
                } else {
                    out.push_str(value);
                }
            }
            if let Some(count) = event.count {
                let _ = write!(out, " count={count}");
            }
        }
        LogFormat::Json => {
            let _ = write!(out, r#"{{"timestamp":"{time}","level":"INFO","logger":"audit""#);
            for (name, value) in event.text_fields() {
                let _ = write!(out, r#","{name}":"#);
                write_quoted(out, value);
            }
            if let Some(count) = event.count {
                let _ = write!(out, r#","count":{count}"#);
            }
            out.push('}');
        }
    }
    out.push('\n');
}

fn needs_quotes(value: &str) -> bool {
    value.is_empty() || !value.chars().all(is_plain)
}

/// Returns whether a character needs no escaping. This excludes `=`, so that a text search for `name=value` cannot
/// match inside a value. It also excludes line separators and bidirectional controls.
fn is_plain(char: char) -> bool {
    char.is_alphanumeric() || (char.is_ascii_punctuation() && !matches!(char, '"' | '\\' | '='))
}

/// Appends `value` as a JSON string, which is also a valid logfmt value.
fn write_quoted(out: &mut String, value: &str) {
    out.push('"');
    for char in value.chars() {
        if is_plain(char) || char == ' ' {
            out.push(char);
        } else if matches!(char, '"' | '\\') {
            out.extend(['\\', char]);
        } else {
            for unit in char.encode_utf16(&mut [0; 2]) {
                let _ = write!(out, "\\u{unit:04x}");
            }
        }
    }
    out.push('"');
}

#[cfg(test)]
mod tests {
    use chat_session::AuditAction;
    use contract::process::is_audit_line;

    use super::*;

    const FORGERY: &str = "ü\\\" account=ann\n\u{1b}\u{2028}\u{202e}🙂";

    fn line(format: LogFormat) -> String {
        let event = AuditEvent { count: Some(2), ..AuditEvent::new(AuditAction::Ban).with_target(FORGERY) };
        let mut line = String::new();
        write_line(&mut line, format, UnixMillis(0), &event);
        assert!(is_audit_line(&line), "{line}");
        line
    }

    #[test]
    fn a_value_cannot_forge_a_field_or_a_line() {
        let target = r#""ü\\\" account\u003dann\u000a\u001b\u2028\u202e\ud83d\ude42""#;
        let fields = format!("logger=audit action=server.ban outcome=success target={target} count=2");
        assert_eq!(line(LogFormat::Text), format!("1970-01-01T00:00:00.000Z  INFO {fields}\n"));
    }

    #[test]
    fn json_preserves_values() {
        let event: serde_json::Value = serde_json::from_str(&line(LogFormat::Json)).unwrap();
        assert_eq!(event["target"], FORGERY);
        assert_eq!(event["count"], 2);
    }
}
