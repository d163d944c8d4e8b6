// Makes the copy of an image that is uploaded instead of the original. The copy has no location, and is scaled down if
// the image is a large photo.
//
// The content security policy allows no `blob:` URLs, so images are decoded with `createImageBitmap`.

import { NO_EXIF } from './exif.js';
import { SIGNATURE_BYTES, detectFormat, stripMetadata } from './image-metadata.js';
import { isScreenshot } from './screenshots.js';

/** @import { Format, StrippedImage } from './image-metadata.js' */

/** Maximum size of an image that is read into memory. It fits a 200-megapixel JPEG and a phone's raw photo. */
export const MAX_IMAGE_BYTES = 100 * 1024 ** 2;
/** The shorter side of a scaled photo. Limiting the longer side instead would ruin panoramas. */
const MAX_SHORT_SIDE_PX = 1_200;
const JPEG_QUALITY = 0.8;
/** Size above which a photo is compressed again, even if it needs no scaling. It takes 2.5 s at 1.6 Mbit/s. */
const MAX_UNCHANGED_BYTES = 500_000;
const SAMPLE_SIDE_PX = 128;

/** Images are processed one at a time, because a decoded photo can take 200 MB. */
let queue = Promise.resolve(/** @type {File | null} */ (null));

/**
 * Returns the file to upload. This is `file` itself if it is not an image or needs no change, and null if it is an
 * image whose location cannot be removed.
 * @param {File} file
 * @returns {Promise<File | null>}
 */
export function copyForSharing(file) {
  queue = queue.then(() => makeCopy(file)).catch(() => null);
  return queue;
}

/** @param {File} file */
async function makeCopy(file) {
  // A file that cannot be read cannot be uploaded either, and the upload reports that.
  const format = await readBytes(file.slice(0, SIGNATURE_BYTES)).then(detectFormat, () => undefined);
  if (!format) return file;
  if (format === 'sequence' || file.size > MAX_IMAGE_BYTES) return null;
  const stripped = format === 'other' ? null : stripMetadata(await readBytes(file), format);
  const parts = /** @type {BlobPart[]} */ (stripped?.parts);
  const lossless = stripped && (stripped.hadMetadata ? new File(parts, file.name, { type: file.type }) : file);
  if (format === 'gif' || stripped?.isAnimated) return lossless;
  const encoded = await encodeAgain(file, format, stripped).catch(() => null);
  return encoded && encoded.size < (lossless?.size ?? Infinity) ? encoded : lossless;
}

/**
 * Decodes an image and encodes its pixels, upright and without metadata. Returns null if `stripped` is preferable, and
 * rejects if the browser cannot process the image.
 * @param {File} file
 * @param {Format} format
 * @param {StrippedImage | null} stripped
 */
async function encodeAgain(file, format, stripped) {
  if (!isCanvasReadable()) return null;
  const bitmap = await createImageBitmap(file);
  try {
    const { width, height } = bitmap;
    const sample = pixelsOf(draw(bitmap, SAMPLE_SIDE_PX, SAMPLE_SIDE_PX, { imageSmoothingEnabled: false }));
    const isPhoto = !isScreenshot({ name: file.name, format, width, height, exif: stripped?.exif ?? NO_EXIF, sample });
    const scale = isPhoto ? Math.min(1, MAX_SHORT_SIDE_PX / Math.min(width, height)) : 1;
    const isLargePhoto = isPhoto && (scale < 1 || file.size > MAX_UNCHANGED_BYTES);
    if (stripped && !isLargePhoto) return null;
    const context = draw(bitmap, Math.round(width * scale), Math.round(height * scale), { imageSmoothingQuality: 'high' });
    const isOpaque = format === 'jpeg' || !hasTransparency(pixelsOf(context));
    const [type, extension] = isPhoto && isOpaque ? ['image/jpeg', '.jpg'] : ['image/png', '.png'];
    /** @type {Blob | null} */
    const blob = await new Promise((resolve) => context.canvas.toBlob(resolve, type, JPEG_QUALITY));
    const name = type === file.type ? file.name : file.name.replace(/\.\w+$/, '') + extension;
    return blob && new File([blob], name, { type });
  } finally {
    bitmap.close();
  }
}

/**
 * @param {ImageBitmap} bitmap
 * @param {number} width
 * @param {number} height
 * @param {Partial<CanvasImageSmoothing>} smoothing
 */
function draw(bitmap, width, height, smoothing) {
  const context = Object.assign(createContext(width, height), smoothing);
  context.drawImage(bitmap, 0, 0, width, height);
  return context;
}

/** Returns false if the browser replaces the content of a canvas to prevent fingerprinting. */
function isCanvasReadable() {
  const context = createContext(2, 2);
  context.fillRect(0, 0, 2, 2);
  // Some browsers only add imperceptible noise to the black pixels.
  return pixelsOf(context).every((value, at) => (at % 4 === 3 ? value > 250 : value < 5));
}

/**
 * @param {number} width
 * @param {number} height
 */
function createContext(width, height) {
  const canvas = Object.assign(document.createElement('canvas'), { width, height });
  return /** @type {CanvasRenderingContext2D} */ (canvas.getContext('2d'));
}

/** @param {CanvasRenderingContext2D} context */
function pixelsOf(context) {
  return context.getImageData(0, 0, context.canvas.width, context.canvas.height).data;
}

/**
 * Returns whether any pixel is visibly transparent. Scaling can make opaque pixels at the edges slightly transparent.
 * @param {Uint8ClampedArray} pixels
 */
function hasTransparency(pixels) {
  for (let alpha = 3; alpha < pixels.length; alpha += 4) if (pixels[alpha] < 250) return true;
  return false;
}

/** @param {Blob} blob */
async function readBytes(blob) {
  return new Uint8Array(await blob.arrayBuffer());
}
