// Temporary directories, which are removed when the test ends, in whatever way.

import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';

const kept = new Set();

/** Creates a new directory; `about` is part of its name. */
export function makeDirectory(about) {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), `page-test-${about}-`));
  kept.add(directory);
  return directory;
}

export function removeDirectory(directory) {
  fs.rmSync(directory, { recursive: true, force: true, maxRetries: 5, retryDelay: 100 });
  kept.delete(directory);
}

process.on('exit', () => kept.forEach(removeDirectory));
