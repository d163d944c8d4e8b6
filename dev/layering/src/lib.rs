//! Checks that the dependencies between a crate's modules point one way, by reading the paths in its source code.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Asserts that, outside tests, each module of the crate in `crate_dir` uses only the modules before it in `layers`.
///
/// A submodule such as `a::b` can be a layer of its own, if it comes before `a`. The re-exports of the crate's root must not
/// be used, because they hide an item's layer.
pub fn assert_order(crate_dir: &str, layers: &[&str]) {
    let root = Path::new(crate_dir).join("src");
    let layers: Vec<Vec<&str>> = layers.iter().map(|layer| layer.split("::").collect()).collect();
    let layer_of = |path: &[&str]| layers.iter().position(|layer| path.starts_with(layer));
    let mut violations = Vec::new();
    for file in source_files(&root).iter().filter(|file| file.extension().is_some_and(|end| end == "rs")) {
        let name = file.strip_prefix(&root).expect("the file is below the root").with_extension("");
        let module: Vec<_> =
            name.iter().filter_map(|part| part.to_str()).filter(|part| *part != "mod").collect();
        if matches!(module[0], "lib" | "main" | "bin") {
            continue;
        }
        let own_layer = layer_of(&module).unwrap_or_else(|| panic!("add {} to the layers", module[0]));
        let source = fs::read_to_string(file).expect("a source file is readable");
        for path in used_paths(&shipped_code(&source), &module) {
            if layer_of(&path).is_none_or(|layer| layer > own_layer) {
                violations.push(format!("{} uses {}", module.join("::"), path.join("::")));
            }
        }
    }
    assert!(
        violations.is_empty(),
        "these dependencies point against the order of the layers: {violations:#?}"
    );
}

/// Returns the source files under `path`, excluding test code.
pub fn source_files(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).expect("a directory").map(|entry| entry.expect("a file").path());
    let is_test_code = |path: &PathBuf| {
        path.file_stem().is_some_and(|name| name == "testing" || name.to_string_lossy().ends_with("tests"))
    };
    entries.filter(|path| !is_test_code(path)).flat_map(|path| source_files(&path)).collect()
}

/// Returns `source` without its comments and its tests.
fn shipped_code(source: &str) -> String {
    let lines = source.lines().take_while(|line| !line.ends_with("mod tests {"));
    lines.filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

/// Returns the paths in the `code` of `module` that start with `crate` or `super`, relative to the crate's root.
fn used_paths<'a>(code: &'a str, module: &[&'a str]) -> Vec<Vec<&'a str>> {
    let starts = ["crate::", "super::"].into_iter().flat_map(|keyword| code.match_indices(keyword));
    let starts = starts.map(|(start, _)| start).filter(|start| !code[..*start].ends_with("::"));
    starts.flat_map(|start| expand_tree(&code[start..], module)).collect()
}

/// Expands the path or import tree at the start of `code` into one path for each item.
fn expand_tree<'a>(code: &'a str, module: &[&'a str]) -> Vec<Vec<&'a str>> {
    let is_delimiter = |char: char| !char.is_alphanumeric() && char != '_';
    let mut paths = Vec::new();
    let mut path = module.to_vec();
    // The length of `path` at each open brace.
    let mut prefix_lengths = Vec::new();
    for token in code.split_inclusive(is_delimiter) {
        let word = token.trim_end_matches(is_delimiter);
        let delimiter = &token[word.len()..];
        match word {
            "" => {}
            "crate" => path.clear(),
            "super" => path.truncate(path.len() - 1),
            segment => path.push(segment),
        }
        if !word.is_empty() && delimiter != ":" {
            paths.push(path.clone());
        }
        match delimiter {
            ":" => continue,
            "{" => prefix_lengths.push(path.len()),
            "}" => _ = prefix_lengths.pop(),
            _ => {}
        }
        let Some(&length) = prefix_lengths.last() else { break };
        path.truncate(length);
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_and_relative_paths_are_found() {
        let code =
            "use crate::{a::{self, B}, c};\nuse super::super::d;\npub(super) fn f() { super::e::g(h) }";
        let paths: Vec<_> = used_paths(code, &["x", "y"]).iter().map(|path| path.join("::")).collect();
        assert_eq!(paths, ["a::self", "a::B", "c", "d", "x::e::g"]);
    }
}
