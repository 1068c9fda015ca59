//! Declarations of private registers: decoded, checked and admitted.
#![no_main]

libfuzzer_sys::fuzz_target!(init: sorcha_fuzz::begin("declarations"), |input: &[u8]| sorcha_fuzz::target("declarations").run(input));
