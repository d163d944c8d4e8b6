//! The parsers of the previous release, used to check that its binaries can read what the current version
//! writes.
//!
//! The parsers use unmodified copies of the release's types. They therefore reject the same unknown keys and
//! values as the released binaries.

use serde::de::DeserializeOwned;

#[path = "../0.7.0/contract/lib.rs"]
#[allow(warnings, clippy::all, reason = "a released file is never changed")]
mod contract;

/// Parses a YAML configuration file, as a chat node of the previous release does.
pub fn parse_config(text: &str) -> Result<(), String> {
    serde_yaml::from_str::<contract::config::NodeConfig>(text).map(drop).map_err(|error| error.to_string())
}

/// Parses a chat node's JSON status response, as the operator of the previous release does.
pub fn parse_status(text: &str) -> Result<(), String> {
    serde_json::from_str::<contract::status::NodeStatus>(text).map(drop).map_err(|error| error.to_string())
}

/// Returns the serialized variant names of a fieldless enum.
///
/// # Panics
///
/// Panics if `T` is not a fieldless enum.
pub fn variant_names<T: DeserializeOwned>() -> Vec<String> {
    // The error for an unknown variant lists all variants.
    let error = serde_json::from_str::<T>("\"?\"").err().expect("no variant has this name").to_string();
    let names: Vec<_> = error.split('`').skip(3).step_by(2).map(str::to_owned).collect();
    assert!(!names.is_empty(), "no variants in: {error}");
    names
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_parsers_are_those_of_the_previous_release() {
        let sources = crate::root().join("../../chat-node/contract/src");
        for source in fs::read_dir(&sources).expect("the contract is there") {
            let source = source.expect("the directory can be read");
            let text = fs::read_to_string(source.path()).expect("a source can be read");
            // Strip the tests and rewrite the paths, because the copy is compiled as a module of this crate.
            let text = text.split("\n#[cfg(test)]").next().unwrap_or_default().replace("crate::", "super::");
            crate::record_sample(&format!("contract/{}", source.file_name().display()), &text);
        }
        let attribute = format!("#[path = \"../{}/contract/lib.rs\"]", crate::RELEASE);
        assert!(
            include_str!("parsers.rs").contains(&attribute),
            "write {attribute} in dev/released/src/parsers.rs"
        );
    }

    #[test]
    fn variant_names_come_from_the_type() {
        assert_eq!(variant_names::<contract::config::LogFormat>(), ["text", "json"]);
    }

    #[test]
    fn a_released_node_rejects_unknown_keys() {
        assert_eq!(parse_config("workers: 2"), Ok(()));
        assert!(parse_config("threads: 2").is_err_and(|error| error.contains("threads")));
        assert!(parse_status("{}").is_err_and(|error| error.contains("version")));
    }
}
