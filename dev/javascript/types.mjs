// Checks JSDoc types with TypeScript. The program `tsc` cannot: it also reports the problems of every imported file.

import path from 'node:path';
import { fileURLToPath } from 'node:url';

import ts from 'typescript';

/** @type {ts.CompilerOptions} */
const OPTIONS = {
  allowJs: true,
  checkJs: true,
  noEmit: true,
  // With this, a parameter without a JSDoc type is an error.
  strict: true,
  target: ts.ScriptTarget.ES2022,
  module: ts.ModuleKind.ES2022,
  moduleResolution: ts.ModuleResolutionKind.Bundler,
  moduleDetection: ts.ModuleDetectionKind.Force,
  typeRoots: [fileURLToPath(new URL('node_modules/@types', import.meta.url))],
};

const RUNTIMES = {
  browser: { lib: ['lib.es2023.d.ts', 'lib.dom.d.ts', 'lib.dom.iterable.d.ts'], types: [] },
  node: { lib: ['lib.es2023.d.ts'], types: ['node'] },
};

/** TypeScript's error "Cannot find module". */
const MODULE_NOT_FOUND = 2307;

/**
 * Returns one line for each problem. Everything that is imported from an exempt file has the type `any`: the types
 * that TypeScript would infer there reject correct calls.
 * @param {string} root
 * @param {string[]} files Relative to the root.
 * @param {'browser' | 'node'} runtime
 * @param {string[]} exempt Relative to the root.
 * @returns {string[]}
 */
export function checkTypes(root, files, runtime, exempt) {
  /** @param {string} file */
  const isExempt = (file) => exempt.includes(path.relative(root, file));
  /** @param {ts.Diagnostic} problem */
  const importsExempt = ({ code, file, start = 0, length = 0 }) =>
    code === MODULE_NOT_FOUND &&
    file !== undefined &&
    isExempt(path.resolve(path.dirname(file.fileName), file.text.slice(start + 1, start + length - 1)));

  const options = { ...OPTIONS, ...RUNTIMES[runtime] };
  const host = ts.createCompilerHost(options);
  host.getCurrentDirectory = () => root;
  host.fileExists = (file) => !isExempt(file) && ts.sys.fileExists(file);
  const paths = files.map((file) => path.join(root, file));
  const program = ts.createProgram(paths, options, host);
  return paths
    .flatMap((file) => ts.getPreEmitDiagnostics(program, program.getSourceFile(file)))
    .filter((problem) => !importsExempt(problem))
    .map((problem) => ts.formatDiagnostic(problem, host).trimEnd());
}
