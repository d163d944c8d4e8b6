// Distinguishes screenshots and drawings, which must stay sharp, from photos. Pure functions.
//
// The format does not tell: some phones save screenshots as JPEG, and the clipboard converts photos to PNG.

/**
 * @typedef {object} ImageFacts
 * @property {string} name
 * @property {import('./image-metadata.js').Format} format
 * @property {number} width
 * @property {number} height
 * @property {import('./exif.js').Exif} exif
 * @property {Uint8ClampedArray} sample RGBA pixels from a regular grid, without interpolation.
 */

const SCREENSHOT_NAME = /screen[ _-]?(shot|cap)|bildschirmfoto|captur[ae] d|截[屏图]|スクリーンショット|снимок экрана/i;
/** The height of a 5K display. */
const MAX_SCREEN_SHORT_SIDE_PX = 2_880;
/** Phones have screens of about 20:9, whereas photos are at most 16:9 unless a camera's metadata says otherwise. */
const MIN_PHONE_ASPECT_RATIO = 2;
/** In a screenshot, a few background colours fill much of the area. Shading and noise prevent that in a photo. */
const BACKGROUND_COLOURS = 3;
const MIN_BACKGROUND_SHARE = 0.25;

/** @param {ImageFacts} image */
export function isScreenshot({ name, format, width, height, exif, sample }) {
  if (SCREENSHOT_NAME.test(name)) return true;
  const hasSignsOfCamera = exif.isFromCamera || Math.min(width, height) > MAX_SCREEN_SHORT_SIDE_PX;
  const isCameraFormat = format === 'jpeg' || format === 'other';
  if (isCameraFormat && hasSignsOfCamera) return false;
  return height >= MIN_PHONE_ASPECT_RATIO * width || backgroundShare(sample) >= MIN_BACKGROUND_SHARE;
}

/**
 * Returns the share of the pixels that have one of the most frequent colours.
 * @param {Uint8ClampedArray} pixels
 */
function backgroundShare(pixels) {
  /** @type {Map<number, number>} */
  const counts = new Map();
  for (let at = 0; at < pixels.length; at += 4) {
    // The two lowest bits of each channel are ignored, because lossy compression changes them.
    const colour = ((pixels[at] << 16) | (pixels[at + 1] << 8) | pixels[at + 2]) & 0xfcfcfc;
    counts.set(colour, (counts.get(colour) ?? 0) + 1);
  }
  const largest = [...counts.values()].sort((a, b) => b - a).slice(0, BACKGROUND_COLOURS);
  return largest.reduce((sum, count) => sum + count, 0) / (pixels.length / 4);
}
