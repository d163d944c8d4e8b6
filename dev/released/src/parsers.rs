//! The parsers of earlier releases, used to check that their binaries can read what the current version
//! writes.
//!
//! The parsers use unmodified copies of each release's types. They therefore reject the same unknown keys and
//! values as the released binaries.

use serde::de::DeserializeOwned;

#[path = "../0.1.0/contract/lib.rs"]
#[allow(warnings, clippy::all, reason = "a released file is never changed")]
mod v0_1_0;

#[path = "../0.2.0/contract/lib.rs"]
#[allow(warnings, clippy::all, reason = "a released file is never changed")]
mod v0_2_0;

#[path = "../0.3.0/contract/lib.rs"]
#[allow(warnings, clippy::all, reason = "a released file is never changed")]
mod v0_3_0;

#[path = "../0.4.0/contract/lib.rs"]
#[allow(warnings, clippy::all, reason = "a released file is never changed")]
mod v0_4_0;

#[path = "../0.5.0/contract/lib.rs"]
#[allow(warnings, clippy::all, reason = "a released file is never changed")]
mod v0_5_0;

#[path = "../0.6.0/contract/lib.rs"]
#[allow(warnings, clippy::all, reason = "a released file is never changed")]
mod v0_6_0;

#[path = "../0.7.0/contract/lib.rs"]
#[allow(warnings, clippy::all, reason = "a released file is never changed")]
mod v0_7_0;

/// The parsers of one release's chat node and operator. They return the same errors as the released binaries.
pub struct ReleaseParsers {
    pub version: &'static str,
    /// Parses a chat node's YAML configuration file.
    pub parse_config: fn(&str) -> Result<(), String>,
    /// Parses a chat node's JSON status response, as the operator does.
    pub parse_status: fn(&str) -> Result<(), String>,
}

/// The parsers of all releases, oldest first.
pub const RELEASE_PARSERS: &[ReleaseParsers] = &[
    ReleaseParsers {
        version: "0.1.0",
        parse_config: parse_yaml::<v0_1_0::config::NodeConfig>,
        parse_status: parse_json::<v0_1_0::status::NodeStatus>,
    },
    ReleaseParsers {
        version: "0.2.0",
        parse_config: parse_yaml::<v0_2_0::config::NodeConfig>,
        parse_status: parse_json::<v0_2_0::status::NodeStatus>,
    },
    ReleaseParsers {
        version: "0.3.0",
        parse_config: parse_yaml::<v0_3_0::config::NodeConfig>,
        parse_status: parse_json::<v0_3_0::status::NodeStatus>,
    },
    ReleaseParsers {
        version: "0.4.0",
        parse_config: parse_yaml::<v0_4_0::config::NodeConfig>,
        parse_status: parse_json::<v0_4_0::status::NodeStatus>,
    },
    ReleaseParsers {
        version: "0.5.0",
        parse_config: parse_yaml::<v0_5_0::config::NodeConfig>,
        parse_status: parse_json::<v0_5_0::status::NodeStatus>,
    },
    ReleaseParsers {
        version: "0.6.0",
        parse_config: parse_yaml::<v0_6_0::config::NodeConfig>,
        parse_status: parse_json::<v0_6_0::status::NodeStatus>,
    },
    ReleaseParsers {
        version: "0.7.0",
        parse_config: parse_yaml::<v0_7_0::config::NodeConfig>,
        parse_status: parse_json::<v0_7_0::status::NodeStatus>,
    },
];

/// Returns the parsers of release `version` and of all later releases.
///
/// Earlier releases are skipped because they may reject settings that `version` supports.
pub fn parsers_since(version: &str) -> impl Iterator<Item = &'static ReleaseParsers> {
    RELEASE_PARSERS.iter().skip_while(move |parsers| parsers.version != version)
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

fn parse_yaml<T: DeserializeOwned>(text: &str) -> Result<(), String> {
    serde_yaml::from_str::<T>(text).map(drop).map_err(|error| error.to_string())
}

fn parse_json<T: DeserializeOwned>(text: &str) -> Result<(), String> {
    serde_json::from_str::<T>(text).map(drop).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;

    #[test]
    fn every_release_has_parsers() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../chat-node/contract/src");
        for release in crate::releases() {
            for source in fs::read_dir(&sources).expect("the contract is there") {
                let source = source.expect("the directory can be read");
                let text = fs::read_to_string(source.path()).expect("a source can be read");
                // Strip the tests and rewrite the paths, because the copy is compiled as a module of this
                // crate.
                let text =
                    text.split("\n#[cfg(test)]").next().unwrap_or_default().replace("crate::", "super::");
                release.record_sample(&format!("contract/{}", source.file_name().display()), &text);
            }
            let version = &release.version;
            assert!(
                RELEASE_PARSERS.iter().any(|parsers| parsers.version == version),
                "add version {version} to RELEASE_PARSERS in dev/released/src/parsers.rs"
            );
        }
    }

    #[test]
    fn variant_names_come_from_the_type() {
        assert_eq!(variant_names::<v0_1_0::config::LogFormat>(), ["text", "json"]);
    }

    #[test]
    fn an_earlier_node_rejects_unknown_keys() {
        let ReleaseParsers { parse_config, parse_status, .. } = &RELEASE_PARSERS[0];
        assert_eq!(parse_config("workers: 2"), Ok(()));
        assert!(parse_config("threads: 2").is_err_and(|error| error.contains("threads")));
        assert!(parse_status("{}").is_err_and(|error| error.contains("version")));
    }
}
