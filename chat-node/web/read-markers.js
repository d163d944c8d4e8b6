// How far the user has read each conversation, on all of their devices. Pure functions.

/** The time in a MARKREAD line, or null if there is none yet. */
export function readMarkerTime(parameter = '') {
  const time = Date.parse(parameter.replace(/^timestamp=/, ''));
  return Number.isNaN(time) ? null : time;
}

/** The time of the last line that somebody has sent to a conversation, or 0 if it has none. */
export function lastMessageTime(buffer) {
  return buffer.items.findLast((item) => item.source)?.time ?? 0;
}
