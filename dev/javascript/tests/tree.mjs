// Runs Node in a temporary tree of files.

import { spawnSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';

/**
 * @param {Record<string, string>} files Texts by path.
 * @param {string[]} args
 * @param {Record<string, string>} [env]
 * @returns {{ status: number | null, output: string }}
 */
export function nodeIn(files, args, env = {}) {
  const cwd = fs.mkdtempSync(path.join(os.tmpdir(), 'javascript-'));
  try {
    for (const [file, text] of Object.entries(files)) {
      fs.mkdirSync(path.dirname(path.join(cwd, file)), { recursive: true });
      fs.writeFileSync(path.join(cwd, file), text);
    }
    // A runner that inherits NODE_TEST_CONTEXT takes itself for a test file.
    const options = { cwd, env: { ...process.env, NODE_TEST_CONTEXT: undefined, ...env }, timeout: 100_000 };
    const { status, stdout, stderr } = spawnSync(process.execPath, args, options);
    return { status, output: `${stdout}${stderr}` };
  } finally {
    fs.rmSync(cwd, { recursive: true });
  }
}
