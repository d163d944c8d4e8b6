// HTTP requests for files. All of them go to the page's own origin, which may differ from the room's public URL.

import { decodeFileName, encodeFileName } from './file-labels.js';
import { formatFileLink, parseFileLink } from './file-links.js';
import { whenAuthorized } from './file-session.js';

/**
 * @typedef {{ token: string, signal: AbortSignal, onProgress: (fraction: number) => void }} UploadOptions
 * @typedef {{ status: 'stored', name: string, bytes: number | null } | { status: 'deleted' | 'unavailable' }} FileInfo
 */

const INLINE_IMAGE_TYPE = /^image\/(png|jpeg|gif|webp|avif)$/;
const MAX_ERROR_CHARACTERS = 400;
const INFO_TIMEOUT_MS = 30_000;

/**
 * Uploads a file, and resolves to the link that shares it. Rejects with an error whose message is for the user.
 * @param {File} file
 * @param {UploadOptions} options
 */
export async function uploadFile(file, options) {
  const [location, dimensions] = await Promise.all([postFile(file, options), measureImage(file)]);
  return formatFileLink(location, dimensions);
}

/**
 * Requests the real name and the size of a file. A file that the user may not read counts as deleted.
 * @param {{ path: string, name: string }} link
 * @returns {Promise<FileInfo>}
 */
export async function fetchFileInfo({ path, name }) {
  const headers = { Authorization: `Chatroom-Session ${await whenAuthorized()}` };
  const signal = AbortSignal.timeout(INFO_TIMEOUT_MS);
  const response = await fetch(path, { method: 'HEAD', cache: 'no-store', headers, signal }).catch(() => null);
  if (!response?.ok) return { status: response?.status === 404 ? 'deleted' : 'unavailable' };
  const [, encodedName] = /filename\*=UTF-8''([^;\s]+)/i.exec(response.headers.get('Content-Disposition') ?? '') ?? [];
  // A proxy that compresses responses omits the length.
  const bytes = Number(response.headers.get('Content-Length')) || null;
  return { status: 'stored', name: encodedName ? decodeFileName(encodedName) : name, bytes };
}

/**
 * Explains a rejected upload. The chat node responds with plain text, whereas a proxy usually responds with HTML.
 * @param {number} status
 * @param {string} contentType
 * @param {string} body
 */
export function explainUploadError(status, contentType, body) {
  const hasExplanation = status >= 400 && contentType.startsWith('text/plain') && body.trim() !== '';
  if (hasExplanation) return body.trim().slice(0, MAX_ERROR_CHARACTERS);
  if (status === 413) return 'The file is too large for the server’s proxy. Ask an administrator to raise its limit.';
  return `The upload failed with HTTP status ${status}. Try again later.`;
}

/**
 * Sends a file and resolves to its URL. Uses XMLHttpRequest, because `fetch` does not report upload progress.
 * @param {File} file
 * @param {UploadOptions} options
 * @returns {Promise<string>}
 */
function postFile(file, { token, signal, onProgress }) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open('POST', 'files');
    request.setRequestHeader('Authorization', `Chatroom-Session ${token}`);
    request.setRequestHeader('Content-Type', file.type || 'application/octet-stream');
    request.setRequestHeader('Content-Disposition', `attachment; filename*=UTF-8''${encodeFileName(file.name)}`);
    request.upload.addEventListener('progress', ({ loaded }) => onProgress(loaded / file.size));
    request.addEventListener('loadend', () => {
      const { status, responseText } = request;
      const location = request.getResponseHeader('Location') ?? '';
      if (status === 201 && parseFileLink(location)) resolve(location);
      else if (status === 0) reject(new Error('The upload was interrupted. Check your connection, and try again.'));
      else reject(new Error(explainUploadError(status, request.getResponseHeader('Content-Type') ?? '', responseText)));
    });
    signal.addEventListener('abort', () => request.abort());
    request.send(file);
  });
}

/**
 * Returns the dimensions of an image, or null if the file cannot be shown inline.
 * @param {File} file
 */
async function measureImage(file) {
  const bitmap = INLINE_IMAGE_TYPE.test(file.type) ? await createImageBitmap(file).catch(() => null) : null;
  if (!bitmap) return null;
  const { width, height } = bitmap;
  bitmap.close();
  return { width, height };
}
