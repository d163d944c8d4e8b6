// Copies the text of a message as it was written. A browser would drop the hidden backticks, and add line breaks
// around blocks of code.

/** @param {HTMLElement} rows */
export function copyAsWritten(rows) {
  document.addEventListener('copy', (event) => {
    const selection = getSelection();
    if (!selection || selection.isCollapsed || !event.clipboardData) return;
    const range = selection.getRangeAt(0);
    if (!rows.contains(range.commonAncestorContainer)) return;
    const touched = [...rows.querySelectorAll('.message .body')].filter((body) => range.intersectsNode(body));
    const parts = touched.map((body) => selectedIn(body, range)).filter((text) => text !== '');
    // With several messages, the reader needs the nicks between them.
    if (parts.length !== 1) return;
    event.clipboardData.setData('text/plain', parts[0]);
    event.preventDefault();
  });
}

/**
 * For browsers that have no `navigator.clipboard` on an address without TLS, this uses the older command.
 * @param {string} text
 */
export async function copyText(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text).catch(() => copyByCommand(text));
  copyByCommand(text);
}

/** @param {string} text */
function copyByCommand(text) {
  /** @param {ClipboardEvent} event */
  const fill = (event) => {
    event.clipboardData?.setData('text/plain', text);
    event.preventDefault();
  };
  document.addEventListener('copy', fill);
  document.execCommand('copy');
  document.removeEventListener('copy', fill);
}

/**
 * @param {Element} body
 * @param {Range} selected
 */
function selectedIn(body, selected) {
  const range = document.createRange();
  range.selectNodeContents(body);
  const everything = visibleText(range);
  if (body.contains(selected.startContainer)) range.setStart(selected.startContainer, selected.startOffset);
  if (body.contains(selected.endContainer)) range.setEnd(selected.endContainer, selected.endOffset);
  const isWithinCode = [...body.querySelectorAll('code')].some((code) => code.contains(range.commonAncestorContainer));
  // Hidden backticks at either end cannot be selected.
  return !isWithinCode && visibleText(range) === everything ? (body.textContent ?? '') : range.toString();
}

/** @param {Range} range */
function visibleText(range) {
  const copy = range.cloneContents();
  for (const marks of copy.querySelectorAll('.backticks')) marks.remove();
  return copy.textContent;
}
