// Test fixture: adds the metadata of a camera to images. Every place that can hold a location gets `LOCATION`.

export const LOCATION = '48,8.2N-11,34.5E';
const XMP = `<x:xmpmeta><rdf:Description exif:GPSLatitude="${LOCATION}"/></x:xmpmeta>`;

/** Concatenates buffers, arrays of bytes and Latin-1 strings. */
export function join(...parts) {
  return Buffer.concat(parts.map((part) => Buffer.from(part, 'latin1')));
}

function uint32(value) {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** Returns little-endian EXIF data with an orientation and a GPS directory, whose only field is GPSAreaInformation. */
export function exif(orientation) {
  const entry = (tag, type, count, value) =>
    join([tag & 0xff, tag >> 8, type, 0], uint32(count).reverse(), uint32(value).reverse());
  const main = join([2, 0], entry(0x0112, 3, 1, orientation), entry(0x8825, 4, 1, 38), uint32(0));
  return join('II*\0\x08\0\0\0', main, [1, 0], entry(0x001c, 7, LOCATION.length, 56), uint32(0), LOCATION);
}

export function jpegSegment(marker, ...parts) {
  const data = join(...parts);
  return join([0xff, marker], uint32(data.length + 2).subarray(2), data);
}

/** The checksum is zero, so decoders ignore the chunk. */
export function pngChunk(type, data) {
  return join(uint32(data.length), type, data, uint32(0));
}

export function webpFile(...chunks) {
  const encode = ([type, data]) => join(type, uint32(data.length).reverse(), data, data.length % 2 ? [0] : []);
  const body = join('WEBP', ...chunks.map(encode));
  return join('RIFF', uint32(body.length).reverse(), body);
}

export function withJpegMetadata(jpeg, orientation = 1) {
  const segments = [
    jpegSegment(0xe1, 'Exif\0\0', exif(orientation)),
    jpegSegment(0xe1, 'http://ns.adobe.com/xap/1.0/\0', XMP),
    jpegSegment(0xed, 'Photoshop 3.0\0', LOCATION),
    jpegSegment(0xfe, LOCATION),
  ];
  const motionPhotoVideo = `\0\0\0\x18ftypmp42${LOCATION}`;
  return join(jpeg.subarray(0, 2), ...segments, jpeg.subarray(2), motionPhotoVideo);
}

export function withPngMetadata(png, orientation = 1) {
  const headerBytes = 33;
  const chunks = [pngChunk('eXIf', exif(orientation)), pngChunk('iTXt', `XML:com.adobe.xmp\0\0\0\0\0${XMP}`)];
  return join(png.subarray(0, headerBytes), ...chunks, png.subarray(headerBytes));
}
