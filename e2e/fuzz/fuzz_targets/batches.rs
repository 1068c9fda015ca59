//! Batches of transactions in a backup.
#![no_main]

libfuzzer_sys::fuzz_target!(init: sorcha_fuzz::begin("batches"), |input: &[u8]| sorcha_fuzz::target("batches").run(input));
