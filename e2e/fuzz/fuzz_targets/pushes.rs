//! Frames that claim to hold packed pushes.
#![no_main]

libfuzzer_sys::fuzz_target!(init: sorcha_fuzz::begin("pushes"), |input: &[u8]| sorcha_fuzz::target("pushes").run(input));
