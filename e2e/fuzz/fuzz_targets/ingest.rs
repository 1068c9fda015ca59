//! What standard senders post to `/v1/ingest`.
#![no_main]

libfuzzer_sys::fuzz_target!(init: sorcha_fuzz::begin("ingest"), |input: &[u8]| sorcha_fuzz::target("ingest").run(input));
