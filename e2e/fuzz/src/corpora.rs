//! Stored fuzz inputs: seeds made from real data ([`crate::seeds`]), and the files in `corpora/`, with one
//! Base64 input per line.
//!
//! `cargo xtask fuzz --keep` writes the files. A line that starts with `#` is a comment, such as the
//! description of a finding.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::seeds;

/// Environment variable that names the directory to which a fuzz program writes its initial inputs.
const DIRECTORY: &str = "SORCHA_FUZZ_INPUTS";

/// All stored inputs of a target.
///
/// # Panics
/// If its file exists but cannot be read, or a line is not valid Base64.
pub fn inputs(target: &str) -> Vec<Vec<u8>> {
    let file = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("corpora").join(format!("{target}.txt"));
    let text = match std::fs::read_to_string(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        Err(error) => panic!("{}: {error}", file.display()),
    };
    let kept = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| {
        STANDARD.decode(line).unwrap_or_else(|error| panic!("{}: '{line}': {error}", file.display()))
    });
    seeds::of(target).into_iter().chain(kept).collect()
}

/// Runs the target's one-time initialisation, so that no input is charged for it. Then writes the fuzzer's
/// initial inputs to the directory in `SORCHA_FUZZ_INPUTS`, if that is set.
///
/// # Panics
/// If the inputs cannot be written.
pub fn begin(target: &str) {
    (crate::target(target).run)(&[]);
    let Some(directory) = std::env::var_os(DIRECTORY) else { return };
    for (number, input) in inputs(target).into_iter().enumerate() {
        let file = Path::new(&directory).join(format!("kept-{number}"));
        std::fs::write(&file, input).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    }
}
