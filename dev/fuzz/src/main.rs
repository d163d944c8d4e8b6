//! Runs the fuzz target named by the `FUZZ_TARGET` environment variable under libFuzzer.
//!
//! It first writes the target's seeds and the dictionary to the current directory. `cargo xtask fuzz` builds
//! and starts this binary.

#![no_main]

use std::{env, fs, io, sync::LazyLock};

use fuzz::{TARGETS, Target, corpus};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("FUZZ_TARGET").unwrap_or_default();
    TARGETS.iter().find(|target| target.name == name).expect("FUZZ_TARGET names a target")
});

libfuzzer_sys::fuzz_target!(init: write_seeds().expect("the directory is writable"), |input| TARGET.run(input));

fn write_seeds() -> io::Result<()> {
    fs::create_dir_all("inputs")?;
    for (number, seed) in TARGET.seeds().iter().enumerate() {
        fs::write(format!("inputs/seed-{number}"), seed)?;
    }
    let line = |word: &Vec<u8>| {
        let escaped: String = word.iter().map(|byte| format!("\\x{byte:02x}")).collect();
        format!("\"{escaped}\"\n")
    };
    fs::write("dictionary", corpus::dictionary().iter().map(line).collect::<String>())
}
