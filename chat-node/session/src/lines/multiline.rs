//! A message of several lines: a batch, or single lines for a client without `draft/multiline`.

use chat_protocol::{
    Capability, LineWriter, Source,
    multiline::{CONCAT_TAG, Piece, pieces},
    wire_sizes::BODY_TEXT_BYTES,
};

use super::Head;

pub(super) fn write(
    head: Head<'_>,
    (prefix, verb, target): (&str, &str, &str),
    text: &str,
    tags: &str,
    out: &mut Vec<u8>,
) {
    // ":" prefix " " verb " " target " :"
    let pieces = pieces(text, BODY_TEXT_BYTES.saturating_sub(prefix.len() + verb.len() + target.len() + 5));
    // A label is only for the first line.
    let (source, outer) = (Source::User(prefix), head.recipient.tag.filter(|tag| tag.key == "batch"));
    if !head.variant.multiline() {
        for (nth, piece) in pieces.filter(|piece| !piece.text.is_empty()).enumerate() {
            let line = if nth == 0 { head.begin(tags, out) } else { head.begin_further(outer, out) };
            let line =
                if nth > 0 && head.meta.is_bot && head.variant.tags() { line.tag("bot", "") } else { line };
            line.command(source, verb).param(target).trailing(piece.text);
        }
        return;
    }
    let batch = format!("m{}-{}", head.meta.msgid.stream.shard, head.meta.msgid.position);
    let opening = [&*format!("+{batch}"), Capability::Multiline.name(), target];
    head.begin(tags, out).command(source, "BATCH").params(opening).finish();
    for Piece { text, continues_line } in pieces {
        let line =
            LineWriter::begin(out).tag("batch", &batch).tag_if_some(CONCAT_TAG, continues_line.then_some(""));
        line.command(source, verb).param(target).trailing(text);
    }
    let line = LineWriter::begin(out).tag_if_some("batch", outer.map(|tag| &*tag.value));
    line.command(source, "BATCH").param(&format!("-{batch}")).finish();
}
