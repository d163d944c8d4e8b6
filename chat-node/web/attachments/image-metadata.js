// Detects the format of an image, and removes its metadata without changing a pixel. Pure functions.
//
// A location can be in EXIF, XMP, IPTC, a comment, or an image or video that a camera appends. Only the parts that
// are needed to display the image are therefore copied. The orientation is written anew.

import { NO_EXIF, readExif, writeOrientation } from './exif.js';

/**
 * @typedef {'jpeg' | 'png' | 'webp' | 'gif' | 'sequence' | 'other'} Format `sequence` is an animated AVIF or HEIF
 *   image. `other` is any other format of photos, such as HEIC, AVIF, TIFF, JPEG XL or a camera's raw format.
 *
 * @typedef {object} StrippedImage
 * @property {Uint8Array[]} parts The image without metadata.
 * @property {boolean} hadMetadata
 * @property {boolean} isAnimated
 * @property {import('./exif.js').Exif} exif
 */

/** Number of bytes that `detectFormat` needs. */
export const SIGNATURE_BYTES = 16;
/** @type {[Format, RegExp][]} The start of each format, in Latin-1. */
const SIGNATURES = [
  ['jpeg', /^\xff\xd8\xff/],
  ['png', /^\x89PNG\r\n/],
  ['webp', /^RIFF.{4}WEBP/s],
  ['gif', /^GIF8[79]a/],
  ['sequence', /^.{4}ftyp(avis|msf1|hev[cxms])/s],
  ['other', /^(.{4}(ftyp(hei[cxms]|mif[12]|avif|crx )|JXL )|II[*+U]\0|MM\0[*+]|IIR[OS]|FUJIFILM|8BPS|\xff\n)/s],
];
const EXIF_PREFIX = 'Exif\0\0';

/** JPEG markers (ITU-T T.81, table B.1). */
const [RST0, SOI, EOI, SOS, APP0, APP1, APP15, COM] = [0xd0, 0xd8, 0xd9, 0xda, 0xe0, 0xe1, 0xef, 0xfe];
/** The application segments that determine a JPEG's colours. `Adobe_Photoshop` is IPTC data instead. */
const JPEG_DISPLAY_SEGMENTS = /^(JFIF\0|ICC_PROFILE\0|Adobe(?!_))/;
const PNG_DISPLAY_CHUNKS = /IHDR|PLTE|IDAT|IEND|tRNS|gAMA|cHRM|sRGB|iCCP|sBIT|cICP|mDCV|cLLI|bKGD|pHYs|acTL|fcTL|fdAT/;
const WEBP_DISPLAY_CHUNKS = /VP8[ LX]|ALPH|ICCP|ANIM|ANMF/;
/** The flags in the first byte of a WebP's VP8X chunk (RFC 9649, section 2.7). */
const WEBP_FLAGS = { animation: 0x02, xmp: 0x04, exif: 0x08 };

/**
 * @param {Uint8Array} start The first `SIGNATURE_BYTES` of a file.
 * @returns {Format | undefined}
 */
export function detectFormat(start) {
  const text = textAt(start, 0, SIGNATURE_BYTES);
  return SIGNATURES.find(([, signature]) => signature.test(text))?.[0];
}

/**
 * Returns null if the format is not supported, or the file is malformed.
 * @param {Uint8Array} bytes
 * @param {Format} format
 * @returns {StrippedImage | null}
 */
export function stripMetadata(bytes, format) {
  if (format === 'jpeg') return stripJpeg(bytes);
  if (format === 'png') return stripPng(bytes);
  if (format === 'webp') return stripWebp(bytes);
  // A GIF has no EXIF data, and can have a location only in XMP.
  if (format !== 'gif' || /GPSL(at|ong)itude/.test(new TextDecoder('latin1').decode(bytes))) return null;
  return { ...startCopy(bytes, bytes.length), isAnimated: true };
}

/** @param {Uint8Array} bytes */
function stripJpeg(bytes) {
  const image = startCopy(bytes, 2);
  let at = 2;
  let hasScan = false;
  // Browsers also display a file that lacks its end marker.
  while (at < bytes.length) {
    if (bytes[at] !== 0xff) return null;
    while (bytes[at + 1] === 0xff) at += 1;
    const marker = bytes[at + 1];
    if (marker === EOI) {
      image.parts.push(bytes.subarray(at, at + 2));
      image.hadMetadata ||= at + 2 < bytes.length;
      break;
    }
    if (at + 4 > bytes.length) return null;
    let end = at + 2 + viewOf(bytes).getUint16(at + 2);
    if (end > bytes.length) return null;
    if (marker === SOS) end = findEndOfScan(bytes, end);
    hasScan ||= marker === SOS;
    const identifier = textAt(bytes, at + 4, 12);
    const isOptional = marker === COM || (marker >= APP0 && marker <= APP15);
    if (!isOptional || (marker !== COM && JPEG_DISPLAY_SEGMENTS.test(identifier))) {
      image.parts.push(bytes.subarray(at, end));
    } else {
      image.hadMetadata = true;
      const isExif = marker === APP1 && identifier.startsWith(EXIF_PREFIX);
      if (isExif) replaceExif(image, bytes.subarray(at + 4, end), jpegExifSegment);
    }
    at = end;
  }
  return hasScan ? image : null;
}

/**
 * Returns the index of the marker that follows entropy-coded data, in which 0xff is otherwise followed by a zero or a
 * restart marker.
 * @param {Uint8Array} bytes
 * @param {number} start
 */
function findEndOfScan(bytes, start) {
  for (let at = bytes.indexOf(0xff, start); at >= 0 && at + 1 < bytes.length; at = bytes.indexOf(0xff, at + 1)) {
    const isRestart = bytes[at + 1] >= RST0 && bytes[at + 1] < SOI;
    if (bytes[at + 1] !== 0 && !isRestart) return at;
  }
  return bytes.length;
}

/** @param {Uint8Array} tiff */
function jpegExifSegment(tiff) {
  return Uint8Array.of(0xff, APP1, 0, 2 + EXIF_PREFIX.length + tiff.length, ...bytesOf(EXIF_PREFIX), ...tiff);
}

/** @param {Uint8Array} bytes */
function stripPng(bytes) {
  const image = startCopy(bytes, 8);
  // A chunk consists of its length, its type, its data and a checksum.
  for (let at = 8, end; at + 12 <= bytes.length; at = end) {
    const type = textAt(bytes, at + 4, 4);
    end = at + 12 + viewOf(bytes).getUint32(at);
    if (end > bytes.length) return null;
    if (PNG_DISPLAY_CHUNKS.test(type)) image.parts.push(bytes.subarray(at, end));
    else image.hadMetadata = true;
    if (type === 'eXIf') replaceExif(image, bytes.subarray(at + 8, end - 4), pngExifChunk);
    image.isAnimated ||= type === 'acTL';
    if (type === 'IEND') return { ...image, hadMetadata: image.hadMetadata || end < bytes.length };
  }
  return null;
}

/** @param {Uint8Array} tiff */
function pngExifChunk(tiff) {
  const chunk = Uint8Array.of(0, 0, 0, tiff.length, ...bytesOf('eXIf'), ...tiff, 0, 0, 0, 0);
  viewOf(chunk).setUint32(chunk.length - 4, crc32(chunk.subarray(4, -4)));
  return chunk;
}

/**
 * Computes the CRC-32 of ISO 3309, one bit at a time.
 * @param {Uint8Array} bytes
 */
function crc32(bytes) {
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit += 1) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  }
  return ~crc >>> 0;
}

/** @param {Uint8Array} bytes */
function stripWebp(bytes) {
  const image = startCopy(bytes, 12);
  const length = 8 + viewOf(bytes).getUint32(4, true);
  if (length > bytes.length) return null;
  image.hadMetadata = length < bytes.length;
  /** @type {Uint8Array | undefined} */
  let extendedHeader;
  // A chunk consists of its type, its length and its data, which is padded to an even length.
  for (let at = 12, end; at + 8 <= length; at = end) {
    const type = textAt(bytes, at, 4);
    const dataBytes = viewOf(bytes).getUint32(at + 4, true);
    if (at + 8 + dataBytes > length) return null;
    end = at + 8 + dataBytes + (dataBytes % 2);
    if (type === 'VP8X') image.parts.push((extendedHeader = Uint8Array.from(bytes.subarray(at, end))));
    else if (WEBP_DISPLAY_CHUNKS.test(type)) image.parts.push(bytes.subarray(at, end));
    else image.hadMetadata = true;
    if (type === 'EXIF') replaceExif(image, bytes.subarray(at + 8, end), webpExifChunk);
  }
  if (extendedHeader) {
    image.isAnimated = (extendedHeader[8] & WEBP_FLAGS.animation) !== 0;
    extendedHeader[8] &= ~(WEBP_FLAGS.xmp | (image.exif.orientation === 1 ? WEBP_FLAGS.exif : 0));
  }
  image.parts[0] = Uint8Array.from(image.parts[0]);
  viewOf(image.parts[0]).setUint32(4, image.parts.reduce((sum, part) => sum + part.length, 0) - 8, true);
  return image;
}

/** @param {Uint8Array} tiff Has an even length. */
function webpExifChunk(tiff) {
  return Uint8Array.of(...bytesOf('EXIF'), tiff.length, 0, 0, 0, ...tiff);
}

/**
 * @param {Uint8Array} bytes
 * @param {number} headerBytes
 * @returns {StrippedImage}
 */
function startCopy(bytes, headerBytes) {
  return { parts: [bytes.subarray(0, headerBytes)], hadMetadata: false, isAnimated: false, exif: NO_EXIF };
}

/**
 * Reads an image's first EXIF data, and adds a part with only its orientation, unless the image is upright.
 * @param {StrippedImage} image
 * @param {Uint8Array} data
 * @param {(tiff: Uint8Array) => Uint8Array} wrap Returns the segment or chunk for EXIF data.
 */
function replaceExif(image, data, wrap) {
  if (image.exif !== NO_EXIF) return;
  const hasPrefix = textAt(data, 0, EXIF_PREFIX.length) === EXIF_PREFIX;
  image.exif = readExif(hasPrefix ? data.subarray(EXIF_PREFIX.length) : data);
  if (image.exif.orientation !== 1) image.parts.push(wrap(writeOrientation(image.exif.orientation)));
}

/** @param {Uint8Array} bytes */
function viewOf(bytes) {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/**
 * @param {Uint8Array} bytes
 * @param {number} start
 * @param {number} length
 */
function textAt(bytes, start, length) {
  return String.fromCharCode(...bytes.subarray(start, start + length));
}

/** @param {string} text */
function bytesOf(text) {
  return new TextEncoder().encode(text);
}
