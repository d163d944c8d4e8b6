//! Bundles a JavaScript module with the modules that it imports.
//!
//! Each module becomes a block, so no name has to be changed. The blocks are in the order in which a browser
//! evaluates the modules. A block starts by copying its imports into constants, and ends by storing its exports in
//! an object. This is equivalent to the separate modules because of three rules, which the bundler checks:
//!
//! - Imports form no cycle, so a module has been evaluated before its exports are copied.
//! - Exported names are never assigned, so a copy behaves like a live binding.
//! - Only the entry point has a top-level `await`, so no module is evaluated while another one waits.
//!
//! `lexer.rs` splits a module into tokens, and `module.rs` finds its imports and exports.

mod lexer;
mod module;

use std::collections::BTreeMap;

use self::module::{Binding, Import, Module};
use crate::{Error, Sources};

/// Prefix of the variables that hold the exports of each module.
const EXPORTS_PREFIX: &str = "$$";

/// Returns the code of the module `entry_point` and of all modules that it imports.
pub(crate) fn bundle(sources: &Sources, entry_point: &str) -> Result<String, Error> {
    let mut bundler =
        Bundler { sources, code: String::new(), bundled: BTreeMap::new(), importers: Vec::new() };
    bundler.add(entry_point)?;
    Ok(bundler.code)
}

struct Bundler<'a> {
    sources: &'a Sources,
    code: String,
    /// The exports of the modules that are already in `code`, by path.
    bundled: BTreeMap<String, Exports<'a>>,
    /// The chain of imports from the entry point to the current module.
    importers: Vec<String>,
}

struct Exports<'a> {
    variable: String,
    names: Vec<&'a str>,
}

impl Bundler<'_> {
    /// Appends a module, after the modules that it imports.
    fn add(&mut self, path: &str) -> Result<(), Error> {
        let module = Module::parse(path, self.sources.text(path)?)?;
        let is_entry_point = self.importers.is_empty();
        if let Some(line) = module.top_level_await.filter(|_| !is_entry_point) {
            return Err(Error::at_line(
                path,
                line,
                "only an entry point may use `await` outside a function. Move it into an async function",
            ));
        }
        self.importers.push(path.to_owned());
        let mut block = String::new();
        for import in &module.imports {
            block += &self.link(path, import)?;
        }
        self.importers.pop();
        block += &module.code;

        let variable = format!("{EXPORTS_PREFIX}{}", self.bundled.len());
        self.code += &format!("// {path}\n");
        if !is_entry_point {
            self.code += &format!("let {variable};\n");
            block += &format!("\n;{variable} = {{ {} }};", module.exports.join(", "));
        }
        self.code += &format!("{{{block}\n}}\n");
        self.bundled.insert(path.to_owned(), Exports { variable, names: module.exports });
        Ok(())
    }

    /// Appends an imported module if necessary, and returns the declarations that replace the import.
    fn link(&mut self, importer: &str, import: &Import<'_>) -> Result<String, Error> {
        let error = |problem: String| Error::at_line(importer, import.line, problem);
        let Some(path) = resolve(importer, import.specifier).filter(|path| self.sources.0.contains_key(path))
        else {
            return Err(error(format!(
                "`{}` is not the relative path of a file of the client. Name an existing file, starting with `./` or `../`",
                import.specifier
            )));
        };
        if let Some(start) = self.importers.iter().position(|other| *other == path) {
            let cycle = self.importers[start..].join(" -> ");
            return Err(error(format!(
                "the imports form a cycle: {cycle} -> {path}. Move what these modules share into another module"
            )));
        }
        if !self.bundled.contains_key(&path) {
            self.add(&path)?;
        }
        let Exports { variable, names } = &self.bundled[&path];
        let declare = |&Binding { exported, local }: &Binding<'_>| match exported {
            None => Ok(format!("\nconst {local} = {variable};")),
            Some(name) if names.contains(&name) => Ok(format!("\nconst {local} = {variable}.{name};")),
            Some(name) => Err(error(format!("{path} does not export `{name}`"))),
        };
        import.bindings.iter().map(declare).collect()
    }
}

/// Returns the path that a relative specifier refers to, or `None` if it leads out of the client's directory.
fn resolve(importer: &str, specifier: &str) -> Option<String> {
    if !specifier.starts_with("./") && !specifier.starts_with("../") {
        return None;
    }
    let mut segments: Vec<_> = importer.split('/').collect();
    segments.pop();
    for segment in specifier.split('/') {
        match segment {
            "." => {}
            ".." => _ = segments.pop()?,
            name => segments.push(name),
        }
    }
    Some(segments.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_module_is_evaluated_once_and_before_its_importers() {
        let sources = Sources::from_texts(&[
            ("main.js", "import { f as g, } from './x/b.js';\nawait g(a);\nimport * as a from './a.js';"),
            ("x/b.js", "import { C } from '../c.js';\nexport async function* f() { await C; }"),
            ("a.js", "import './c.js';\nexport const A = [1, 2];"),
            ("c.js", "export class C {}"),
        ]);
        let expected = "\
            // c.js\nlet $$0;\n{\n class C {}\n;$$0 = { C };\n}\n\
            // x/b.js\nlet $$1;\n{\nconst C = $$0.C;\n;\n async function* f() { await C; }\n;$$1 = { f };\n}\n\
            // a.js\nlet $$2;\n{\n;\n const A = [1, 2];\n;$$2 = { A };\n}\n\
            // main.js\n{\nconst g = $$1.f;\nconst a = $$2;\n;\nawait g(a);\n;\n}\n";
        assert_eq!(bundle(&sources, "main.js").unwrap(), expected);
    }

    #[test]
    fn text_that_looks_like_a_declaration_is_kept() {
        let code = "a.import(`\nimport { b } from './b.js';\nexport let c;\n`);";
        let bundled = bundle(&Sources::from_texts(&[("main.js", code)]), "main.js").unwrap();
        assert!(bundled.contains(code), "{bundled}");
    }

    #[test]
    fn what_would_behave_differently_in_a_bundle_is_reported_with_its_line() {
        for (code, expected) in [
            ("import './main.js';", "the imports form a cycle: main.js -> a.js -> main.js."),
            ("import { c } from './b.js';", "b.js does not export `c`"),
            ("import './c.js';", "`./c.js` is not the relative path"),
            ("import 'b.js';", "`b.js` is not the relative path"),
            ("import '../b.js';", "`../b.js` is not the relative path"),
            ("import b from './b.js';", "this use of `import`"),
            ("import { b } from './b.js' with { type: 'json' };", "this use of `import`"),
            ("import('./b.js');", "this use of `import`"),
            ("f(import.meta.url);", "this use of `import`"),
            ("export let a = 1;", "this use of `export`"),
            ("export const a = 1, b = 2;", "this use of `export`"),
            ("export const { a } = b;", "this use of `export`"),
            ("export default class {}", "this use of `export`"),
            ("export { b } from './b.js';", "this use of `export`"),
            ("export function f() { f = null; }", "`f` is exported, so it must not be assigned"),
            ("async function f() {} if (a) { await f(); }", "only an entry point may use `await`"),
            ("var a;", "`var` would be visible in other modules"),
            ("let $$0;", "names that start with `$$` are reserved"),
            ("{} /a/.test(b);", "this slash could be a division"),
            ("let ü;", "only ASCII is supported"),
            ("f(];", "this bracket has no matching"),
            ("f(", "a bracket is not closed"),
            ("'a\\", "a string is not closed"),
            ("`a\\", "a template is not closed"),
            ("/[a/", "a regular expression is not closed"),
            ("/* a", "a comment is not closed"),
        ] {
            let module = format!("/*\n*/ `\n`;\n{code}");
            let files = [("main.js", "import './a.js';"), ("a.js", &module), ("b.js", "export const b = 1;")];
            let error = bundle(&Sources::from_texts(&files), "main.js").expect_err(code).to_string();
            assert!(error.starts_with(&format!("a.js:4: {expected}")), "{code}: {error}");
        }
    }
}
