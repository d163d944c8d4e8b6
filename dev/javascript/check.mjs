// Checks every JavaScript file that is not listed in exempt.txt. All files are linted with ESLint. Files other than
// tests are also type-checked, as with `tsc --checkJs --noEmit --strict`.
//
//     npm ci --prefix dev/javascript
//     node dev/javascript/check.mjs [ROOT]

import fs from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { lint } from './lint.mjs';
import { checkTypes } from './types.mjs';

const EXEMPT = 'dev/javascript/exempt.txt';

/**
 * Lists the JavaScript files in a directory tree, skipping installed packages and build output.
 * @param {string} root
 * @param {string} directory Relative to the root, as are the returned paths.
 * @returns {string[]}
 */
function listScripts(root, directory) {
  if (fs.existsSync(path.join(root, directory, 'CACHEDIR.TAG'))) return [];
  return fs.readdirSync(path.join(root, directory), { withFileTypes: true }).flatMap((entry) => {
    const file = path.join(directory, entry.name);
    if (file === 'target' || ['.git', 'node_modules'].includes(entry.name)) return [];
    if (entry.isDirectory()) return listScripts(root, file);
    return /\.[cm]?js$/.test(file) ? [file] : [];
  });
}

/** @param {string} file */
function isTest(file) {
  return /^dev\/e2e\/|(^|\/)tests\/|\.test\.[cm]?js$/.test(file);
}

/**
 * Returns whether a file runs in a browser. All shipped scripts do; only development tools and tests run in
 * Node.
 * @param {string} file
 */
function isForBrowser(file) {
  return !file.startsWith('dev/') && !isTest(file);
}

const root = path.resolve(process.argv[2] ?? fileURLToPath(new URL('../..', import.meta.url)));
const lines = fs.readFileSync(path.join(root, EXEMPT), 'utf8').split('\n');
const exempt = lines.filter((line) => line !== '' && !line.startsWith('#'));
const all = listScripts(root, '');
const files = all.filter((file) => !exempt.includes(file));
const forBrowser = files.filter(isForBrowser);
const workers = forBrowser.filter((file) => path.basename(file) === 'service-worker.js');
const forPage = forBrowser.filter((file) => !workers.includes(file));
const forNode = files.filter((file) => !isForBrowser(file));
const toolsForNode = forNode.filter((file) => !isTest(file));

const problems = [
  ...exempt.filter((file) => !all.includes(file)).map((file) => `${EXEMPT}: ${file} does not exist. Remove its line.`),
  ...(await lint(root, forBrowser, 'browser')),
  ...(await lint(root, forNode, 'node')),
  ...checkTypes(root, forPage, 'browser', exempt),
  ...checkTypes(root, workers, 'worker', exempt),
  ...checkTypes(root, toolsForNode, 'node', exempt),
];
for (const problem of problems) console.error(problem);
console.log(`${files.length} files checked, ${exempt.length} exempt, ${problems.length} problems`);
process.exitCode = problems.length === 0 ? 0 : 1;
