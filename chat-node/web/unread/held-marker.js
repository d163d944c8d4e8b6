// Holds back a conversation's read marker until its unread mentions are known. The open conversation is read as soon as
// its latest messages are shown, but the server finds only the mentions after the marker. Pure functions.

/** @import { Buffer } from '../types.js' */

/**
 * Records that a conversation may have mentions after its current read marker that the page does not know.
 * @param {Buffer} buffer
 * @returns {Buffer}
 */
export function holdMarker(buffer) {
  return buffer.heldMarker ? buffer : { ...buffer, heldMarker: { readUpTo: buffer.readUpTo } };
}

/**
 * @param {Buffer} buffer
 * @returns {Buffer}
 */
export function releaseMarker(buffer) {
  return buffer.heldMarker ? { ...buffer, heldMarker: null } : buffer;
}

/**
 * Returns a conversation with the read marker that may be sent to the server and stored.
 * @param {Buffer} buffer
 * @returns {Buffer}
 */
export function atHeldMarker(buffer) {
  const { heldMarker, toldUpTo } = buffer;
  if (!heldMarker) return buffer;
  return { ...buffer, readUpTo: toldUpTo > (heldMarker.readUpTo ?? 0) ? toldUpTo : heldMarker.readUpTo };
}
