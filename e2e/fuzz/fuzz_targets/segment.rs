//! A segment of the log of a peer's store.
#![no_main]

libfuzzer_sys::fuzz_target!(init: sorcha_fuzz::begin("segment"), |input: &[u8]| sorcha_fuzz::target("segment").run(input));
