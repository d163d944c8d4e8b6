//! Formats a multiline message as a batch, or as separate lines for clients without `draft/multiline`.

use chat_protocol::{
    Capability, LineWriter,
    multiline::{CONCAT_TAG, Piece, split_pieces},
    wire_sizes::MAX_BODY_TEXT_BYTES,
};

use super::TagContext;

pub(super) fn write(
    context: TagContext<'_>,
    (prefix, verb, target): (&str, &str, &str),
    text: &str,
    tags: &str,
    out: &mut Vec<u8>,
) {
    // ":" prefix " " verb " " target " :"
    let pieces =
        split_pieces(text, MAX_BODY_TEXT_BYTES.saturating_sub(prefix.len() + verb.len() + target.len() + 5));
    // A `label` tag goes on the first line only, so only a `batch` tag is carried over.
    let (source, outer) = (prefix, context.recipient.tag.filter(|tag| tag.key == "batch"));
    if !context.variant.has_multiline() {
        for (nth, piece) in pieces.filter(|piece| !piece.text.is_empty()).enumerate() {
            let line = if nth == 0 {
                context.begin_first_line(tags, out)
            } else {
                context.begin_with_common_tags(outer, out)
            };
            let line = if nth > 0 && context.meta.is_bot && context.variant.has_message_tags() {
                line.tag("bot", "")
            } else {
                line
            };
            line.command(source, verb).param(target).trailing(piece.text);
        }
        return;
    }
    let batch = format!("m{}-{}", context.meta.msgid.stream.shard, context.meta.msgid.position);
    let opening = [&*format!("+{batch}"), Capability::Multiline.name(), target];
    context.begin_first_line(tags, out).command(source, "BATCH").params(opening).finish();
    for Piece { text, continues_line } in pieces {
        let line =
            LineWriter::begin(out).tag("batch", &batch).tag_if_some(CONCAT_TAG, continues_line.then_some(""));
        line.command(source, verb).param(target).trailing(text);
    }
    let line = LineWriter::begin(out).tag_if_some("batch", outer.map(|tag| &*tag.value));
    line.command(source, "BATCH").param(&format!("-{batch}")).finish();
}
