// Configures and runs ESLint.

import path from 'node:path';

import js from '@eslint/js';
import { ESLint } from 'eslint';
import globals from 'globals';

/** @type {import('eslint').Linter.RulesRecord} */
const RULES = {
  ...js.configs.recommended.rules,
  eqeqeq: ['error', 'smart'],
  'no-eval': 'error',
  'no-implied-eval': 'error',
  'no-throw-literal': 'error',
  'no-var': 'error',
  'prefer-const': 'error',
};

/**
 * Returns one line for each problem. Warnings count as problems.
 * @param {string} root
 * @param {string[]} files Relative to the root.
 * @param {'browser' | 'node'} runtime
 * @returns {Promise<string[]>}
 */
export async function lint(root, files, runtime) {
  const eslint = new ESLint({
    cwd: root,
    // The configuration is inline, because a configuration file would have to be in the repository root.
    overrideConfigFile: true,
    overrideConfig: [
      { rules: RULES, languageOptions: { globals: runtime === 'node' ? globals.nodeBuiltin : globals.browser } },
      // End-to-end scenarios contain functions that are evaluated in the browser.
      { files: ['dev/e2e/**/*.{js,mjs}'], languageOptions: { globals: globals.browser } },
    ],
    globInputPaths: false,
    passOnNoPatterns: true,
  });
  const results = await eslint.lintFiles(files);
  return results.flatMap(({ filePath, messages }) =>
    messages.map(
      ({ line, message, ruleId }) => `${path.relative(root, filePath)}:${line}: ${message} (${ruleId ?? 'ESLint'})`,
    ),
  );
}
