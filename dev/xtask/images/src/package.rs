//! Reads a package's Cargo metadata to generate its image labels and software bill of materials (SBOM).

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) version: String,
    description: String,
    license: String,
}

impl Package {
    pub(crate) fn read(name: &str) -> Result<Self> {
        let metadata = run_cargo(&["metadata", "--format-version=1", "--no-deps", "--locked"])?;
        let metadata: Value = serde_json::from_str(&metadata).context("cannot read cargo's metadata")?;
        let packages = metadata["packages"].as_array().into_iter().flatten();
        let package = packages
            .into_iter()
            .find(|package| package["name"] == name)
            .with_context(|| format!("this workspace has no package {name}"))?;
        let text = |key: &str| package[key].as_str().unwrap_or_default().to_owned();
        Ok(Self {
            name: text("name"),
            version: text("version"),
            description: text("description"),
            license: text("license"),
        })
    }

    pub(crate) fn labels(&self) -> BTreeMap<String, String> {
        [("description", &self.description), ("version", &self.version), ("licenses", &self.license)]
            .map(|(key, value)| (format!("org.opencontainers.image.{key}"), value.clone()))
            .into()
    }

    /// Generates a CycloneDX SBOM of the crates that are linked into this package and `extra_packages` on
    /// `target`. Build dependencies and procedural macros are omitted.
    pub(crate) fn generate_sbom(&self, extra_packages: &[String], target: &str) -> Result<String> {
        let packages = [&self.name].into_iter().chain(extra_packages).flat_map(|name| ["--package", name]);
        let tree = [
            "tree",
            "--locked",
            "--target",
            target,
            "--edges=normal,no-proc-macro",
            "--prefix=none",
            "--format={p}|{l}|",
        ];
        let tree = run_cargo(&tree.into_iter().chain(packages).collect::<Vec<_>>())?;
        // A crate that several others use is listed repeatedly.
        let crates: BTreeSet<_> = tree.lines().filter_map(parse_dependency).collect();
        let components = crates.into_iter().map(|(name, version, license)| {
            let id = format!("pkg:cargo/{name}@{version}");
            json!({
                "type": "library", "bom-ref": id, "name": name, "version": version, "purl": id,
                "licenses": [{"expression": license}],
            })
        });
        let document = json!({
            "bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
            "metadata": {"component": {
                "type": "application", "bom-ref": self.name, "name": self.name, "version": self.version,
                "licenses": [{"expression": self.license}],
            }},
            "components": components.collect::<Vec<_>>(),
        });
        Ok(serde_json::to_string_pretty(&document)? + "\n")
    }
}

/// Parses a `cargo tree` line such as `serde v1.0.0|MIT OR Apache-2.0|` into name, version and licence.
/// Returns `None` for workspace crates, which are not third-party components.
fn parse_dependency(line: &str) -> Option<(String, String, String)> {
    let mut parts = line.split('|');
    let (package, license) = (parts.next()?, parts.next()?);
    let mut words = package.split(' ');
    let (name, version) = (words.next()?, words.next()?.strip_prefix('v')?);
    if words.next().is_some_and(|word| word.starts_with("(/")) {
        return None;
    }
    // Some older crates separate alternatives with a slash, which is not valid SPDX.
    let license = license.split('/').map(str::trim).collect::<Vec<_>>().join(" OR ");
    Some((name.to_owned(), version.to_owned(), license))
}

fn run_cargo(arguments: &[&str]) -> Result<String> {
    let program = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(program).args(arguments).output().context("cannot start cargo")?;
    if !output.status.success() {
        bail!("`cargo {}` failed: {}", arguments[0], String::from_utf8_lossy(&output.stderr).trim());
    }
    String::from_utf8(output.stdout).context("cargo wrote output that is not UTF-8")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn components_are_the_crates_in_the_program() {
        let package = Package::read("chat-node").unwrap();
        let document = package.generate_sbom(&[], "aarch64-unknown-linux-gnu").unwrap();
        let document: Value = serde_json::from_str(&document).unwrap();
        let components = document["components"].as_array().unwrap();
        let find = |name: &str| components.iter().filter(|component| component["name"] == name).count();
        assert_eq!(find("tungstenite"), 1, "a library");
        assert_eq!(find("chat-node") + find("chat-log"), 0, "the program itself");
        assert_eq!(find("proptest"), 0, "a library of the tests");
        assert_eq!(find("serde_derive"), 0, "a macro, which runs in the compiler only");
        let licensed = |component: &Value| component["licenses"][0]["expression"].as_str() != Some("");
        assert!(components.iter().all(licensed), "every component has a licence");
    }
}
