//! Separates a module's imports and exports from its code, and rejects what would behave differently in a bundle.

use super::{
    EXPORTS_PREFIX,
    lexer::{Kind, Token, tokenize},
};
use crate::Error;

const UNSUPPORTED_IMPORT: &str = "this use of `import` is not supported. Write `import { a, b as c } from './file.js';`, \
    `import * as name from './file.js';` or `import './file.js';`";
const UNSUPPORTED_EXPORT: &str = "this use of `export` is not supported. Put `export` before a function, a class, or \
    `const` with one name and a final semicolon";

pub(super) struct Module<'a> {
    pub(super) imports: Vec<Import<'a>>,
    pub(super) exports: Vec<&'a str>,
    /// The code without import declarations, `export` keywords, comments and indentation.
    pub(super) code: String,
    /// The line of the first `await` outside a function.
    pub(super) top_level_await: Option<usize>,
}

pub(super) struct Import<'a> {
    pub(super) line: usize,
    pub(super) specifier: &'a str,
    pub(super) bindings: Vec<Binding<'a>>,
}

pub(super) struct Binding<'a> {
    /// The name in the imported module, or `None` for the module's namespace.
    pub(super) exported: Option<&'a str>,
    pub(super) local: &'a str,
}

impl<'a> Module<'a> {
    pub(super) fn parse(path: &str, source: &'a str) -> Result<Self, Error> {
        let tokens = tokenize(path, source)?;
        let top_level_await = find_top_level_await(&tokens);
        let mut module =
            Self { imports: Vec::new(), exports: Vec::new(), code: String::new(), top_level_await };
        let mut rest = &tokens[..];
        while let [token, following @ ..] = rest {
            let error = |problem: &str| Error::at_line(path, token.line, problem);
            rest = following;
            // The first token always starts a line, so that a comment before it does not change the bundle.
            module.code += if module.code.is_empty() { "\n" } else { token.separator };
            match (token.kind, token.text) {
                (Kind::Word, "import") => {
                    let import = parse_import(token, &mut rest).ok_or_else(|| error(UNSUPPORTED_IMPORT))?;
                    module.imports.push(import);
                    // The declaration may have ended the previous statement.
                    module.code.push(';');
                }
                (Kind::Word, "export") => {
                    let name = exported_name(rest).filter(|_| token.depth == 0);
                    module.exports.push(name.ok_or_else(|| error(UNSUPPORTED_EXPORT))?);
                }
                (Kind::Word, "var") => {
                    return Err(error("`var` would be visible in other modules. Use `let`"));
                }
                (Kind::Word, word) if word.starts_with(EXPORTS_PREFIX) => {
                    return Err(error(&format!(
                        "names that start with `{EXPORTS_PREFIX}` are reserved. Use another name"
                    )));
                }
                (_, text) => module.code += text,
            }
        }
        if let Some(name) = find_assignment(&tokens, &module.exports) {
            let problem =
                format!("`{}` is exported, so it must not be assigned. Use another name", name.text);
            return Err(Error::at_line(path, name.line, problem));
        }
        Ok(module)
    }
}

/// Parses the declaration that follows the keyword `import`, and removes it from `rest`.
fn parse_import<'a>(keyword: &Token<'a>, rest: &mut &[Token<'a>]) -> Option<Import<'a>> {
    let length = rest.iter().position(|token| token.is(";")).filter(|_| keyword.depth == 0)?;
    let (source, clause) = rest[..length].split_last()?;
    let specifier = source.text.strip_prefix(['\'', '"'])?.strip_suffix(['\'', '"'])?;
    let bindings = match clause {
        [] => Vec::new(),
        [star, r#as, name, from] if star.is("*") && r#as.is("as") && from.is("from") => {
            vec![Binding { exported: None, local: name.text }]
        }
        [open, list @ .., close, from] if open.is("{") && close.is("}") && from.is("from") => {
            let items = list.split(|token| token.is(",")).filter(|item| !item.is_empty());
            items.map(parse_binding).collect::<Option<_>>()?
        }
        _ => return None,
    };
    *rest = &rest[length + 1..];
    Some(Import { line: keyword.line, specifier, bindings })
}

fn parse_binding<'a>(tokens: &[Token<'a>]) -> Option<Binding<'a>> {
    match tokens {
        [name] => Some(Binding { exported: Some(name.text), local: name.text }),
        [name, r#as, local] if r#as.is("as") => {
            Some(Binding { exported: Some(name.text), local: local.text })
        }
        _ => None,
    }
}

/// Returns the name that the declaration after the keyword `export` declares.
fn exported_name<'a>(declaration: &[Token<'a>]) -> Option<&'a str> {
    let name = match declaration {
        [keyword, function @ ..] if keyword.is("async") => return exported_name(function),
        [keyword, star, name, ..] if keyword.is("function") && star.is("*") => name,
        [keyword, name, ..] if keyword.is("function") || keyword.is("class") => name,
        [keyword, name, value @ ..] if keyword.is("const") => {
            let ends_value = |token: &&Token<'_>| token.depth == 0 && (token.is(";") || token.is(","));
            value.iter().find(ends_value).filter(|end| end.is(";"))?;
            name
        }
        _ => return None,
    };
    (name.kind == Kind::Word).then_some(name.text)
}

/// Finds `NAME =` outside a declaration. An importing module would not see the new value.
fn find_assignment<'a>(tokens: &[Token<'a>], names: &[&str]) -> Option<Token<'a>> {
    tokens.array_windows().find_map(|[before, name, after]| {
        let is_assigned =
            after.is("=") && name.kind == Kind::Word && !before.is("const") && !before.is("let");
        (is_assigned && names.contains(&name.text)).then_some(*name)
    })
}

/// Returns the line of the first `await` that no `async` precedes in its top-level statement.
fn find_top_level_await(tokens: &[Token<'_>]) -> Option<usize> {
    let mut statements = tokens.split(|token| token.depth == 0 && (token.is(";") || token.is("}")));
    statements.find_map(|statement| {
        let keyword = statement.iter().find(|token| token.is("async") || token.is("await"))?;
        keyword.is("await").then_some(keyword.line)
    })
}
