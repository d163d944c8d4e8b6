//! Tests compatibility with older clients by replaying the previous release's transcripts for exactly-once delivery
//! and resume.

use std::{fs, path::Path};

use crate::harness::run_script;

#[test]
fn clients_of_the_previous_release_send_exactly_once_and_resume() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    for file in fs::read_dir(&directory).expect("the directory exists") {
        let name = file.expect("readable").file_name().into_string().expect("transcripts have plain names");
        if name.starts_with("exactly-once") || name.starts_with("resume") {
            let text = fs::read_to_string(directory.join(&name)).expect("transcripts are UTF-8");
            released::record_sample(&format!("transcripts/{name}"), &text);
        }
    }
    for (name, text) in released::samples("transcripts") {
        let failure = |transcript: &str, _: &str| run_script(transcript, 4).err().into_iter().collect();
        released::check(&format!("transcripts/{name}"), &text, failure);
    }
}
