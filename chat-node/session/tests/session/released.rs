//! Tests compatibility with older clients by replaying each release's transcripts for exactly-once delivery
//! and resume.

use std::{fs, path::Path};

use crate::harness::run_script;

#[test]
fn clients_of_every_release_send_exactly_once_and_resume() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    for release in released::releases() {
        for file in fs::read_dir(&directory).expect("the directory exists") {
            let name =
                file.expect("readable").file_name().into_string().expect("transcripts have plain names");
            if name.starts_with("exactly-once") || name.starts_with("resume") {
                let text = fs::read_to_string(directory.join(&name)).expect("transcripts are UTF-8");
                release.record_sample(&format!("transcripts/{name}"), &text);
            }
        }
        let transcripts = release.samples("transcripts");
        assert!(!transcripts.is_empty(), "{} has no transcripts", release.version);
        for (name, text) in transcripts {
            let failure = |transcript: &str, _: &str| run_script(transcript, 4).err().into_iter().collect();
            release.check(&format!("transcripts/{name}"), &text, failure);
        }
    }
}
