// Checks JSDoc types with the TypeScript API. `tsc` is unsuitable, because it also reports errors in imported
// files.

import path from 'node:path';
import { fileURLToPath } from 'node:url';

import ts from 'typescript';

/** @type {ts.CompilerOptions} */
const OPTIONS = {
  allowJs: true,
  checkJs: true,
  noEmit: true,
  // Makes a parameter without a JSDoc type an error.
  strict: true,
  target: ts.ScriptTarget.ES2022,
  module: ts.ModuleKind.ES2022,
  moduleResolution: ts.ModuleResolutionKind.Bundler,
  moduleDetection: ts.ModuleDetectionKind.Force,
  typeRoots: [fileURLToPath(new URL('node_modules/@types', import.meta.url))],
};

const RUNTIMES = {
  browser: { lib: ['lib.es2023.d.ts', 'lib.dom.d.ts', 'lib.dom.iterable.d.ts'], types: [] },
  worker: { lib: ['lib.es2023.d.ts', 'lib.webworker.d.ts', 'lib.webworker.iterable.d.ts'], types: [] },
  node: { lib: ['lib.es2023.d.ts'], types: ['node'] },
};

/** TypeScript's error "Cannot find module". */
const MODULE_NOT_FOUND = 2307;

/**
 * Type-checks the files and returns one line per problem. Imports from exempt files have the type `any`,
 * because the types that TypeScript would infer for them reject correct calls.
 * @param {string} root
 * @param {string[]} files Relative to the root.
 * @param {keyof typeof RUNTIMES} runtime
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
