// Reads and writes the few EXIF fields that the web client needs. EXIF data has the structure of a TIFF file
// (TIFF 6.0, section 2). Pure functions.

/**
 * @typedef {object} Exif
 * @property {number} orientation From 1 (upright) to 8.
 * @property {boolean} isFromCamera Whether the data identifies a camera, or has a position.
 */

/** @type {Exif} */
export const NO_EXIF = { orientation: 1, isFromCamera: false };
const ORIENTATION_TAG = 0x0112;
/** The tags Make, Model and GPSInfo. */
const CAMERA_TAGS = [0x010f, 0x0110, 0x8825];
const ENTRY_BYTES = 12;
const SHORT_TYPE = 3;

/**
 * Reads the first directory of EXIF data. Malformed data counts as missing.
 * @param {Uint8Array} tiff
 * @returns {Exif}
 */
export function readExif(tiff) {
  const view = new DataView(tiff.buffer, tiff.byteOffset, tiff.byteLength);
  const isLittleEndian = tiff[0] === 0x49;
  const exif = { ...NO_EXIF };
  try {
    const directory = view.getUint32(4, isLittleEndian);
    for (let index = 0; index < view.getUint16(directory, isLittleEndian); index += 1) {
      const entry = directory + 2 + index * ENTRY_BYTES;
      const tag = view.getUint16(entry, isLittleEndian);
      const value = view.getUint16(entry + 8, isLittleEndian);
      if (tag === ORIENTATION_TAG && value >= 1 && value <= 8) exif.orientation = value;
      if (CAMERA_TAGS.includes(tag)) exif.isFromCamera = true;
    }
  } catch {
    return NO_EXIF;
  }
  return exif;
}

/**
 * Returns big-endian EXIF data whose only field is the orientation.
 * @param {number} orientation
 */
export function writeOrientation(orientation) {
  const header = [0x4d, 0x4d, 0, 42, 0, 0, 0, 8];
  const entry = [ORIENTATION_TAG >> 8, ORIENTATION_TAG & 0xff, 0, SHORT_TYPE, 0, 0, 0, 1, 0, orientation, 0, 0];
  return Uint8Array.of(...header, 0, 1, ...entry, 0, 0, 0, 0);
}
