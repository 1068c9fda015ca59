//! The journal of a store that is imported.
#![no_main]

libfuzzer_sys::fuzz_target!(init: sorcha_fuzz::begin("journal"), |input: &[u8]| sorcha_fuzz::target("journal").run(input));
