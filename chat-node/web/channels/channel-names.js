// Converts what a user types in a form into channel names. Pure functions.

/**
 * Returns the channels in a text such as `Team planning, #ops #dev`. Commas separate names, as do spaces between
 * words that all start with `#`. Other spaces become hyphens, because a channel name cannot contain them.
 * @param {string} text
 */
export function readChannelNames(text) {
  return text
    .split(',')
    .flatMap((part) => (/(^|\s)[^#\s]/.test(part) ? part : part.split(/\s+/)))
    .map((part) => part.trim().replace(/^#\s*/, '').replace(/\s+/g, '-'))
    .filter((name) => name !== '')
    .map((name) => `#${name}`);
}
