//! Fuzz targets for every decoder that reads from the network or from disk.
//!
//! A target is a function of bytes that must not panic, run long, or use memory out of proportion to its
//! input. Most also check that decoded values round-trip. Targets are independent of the fuzzer:
//! `fuzz_targets/` passes them to libFuzzer (`cargo xtask fuzz`), and `tests/corpora.rs` replays `corpora/`
//! as regression tests.

mod api;
mod attackers;
mod corpora;
mod declarations;
mod disk;
mod ingest;
mod mutations;
mod script;
mod seeds;
mod texts;
mod trust;
mod vectors;
mod wire;

pub use corpora::{begin, inputs};
pub use mutations::mutations;

use peak_alloc::PeakAlloc;

/// Tracks the peak memory use of an input.
#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// Memory allowed for any input: one-time tables and fixed-size buffers (measured, and doubled).
const BYTES_FREE: usize = 2 * 1024 * 1024;

/// A fuzz target: one decoder, or several similar ones.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    /// The name of its program and of its corpus.
    pub name: &'static str,
    run: fn(&[u8]),
    /// Bytes of memory allowed per input byte, in addition to [`BYTES_FREE`].
    bytes_per_byte: usize,
}

/// All fuzz targets.
pub const TARGETS: &[Target] = &[
    // A list entry takes two bytes in a frame and up to 200 in memory, before the list is rejected as too
    // long.
    of("frames", wire::frames, 400),
    of("signed", wire::signed, 400),
    of("declarations", declarations::declarations, 400),
    of("batches", wire::batches, 400),
    of("packed", wire::packed, 16),
    // An entry of two bytes repeats the previous push with a header of up to 2 KiB, which the round trip
    // holds several times.
    of("pushes", wire::pushes, 8000),
    of("trees", wire::trees, 16),
    of("certificates", trust::certificates, 100),
    of("pem", trust::pem, 100),
    of("requests", trust::requests, 100),
    of("denied", trust::denied, 100),
    of("configuration", texts::configuration, 4000),
    of("manifest", texts::manifest, 4000),
    of("core", attackers::core, 4000),
    of("signatures", sorcha_peer_identity::verify::fuzzing::signatures, 16),
    of("carried", sorcha_peer_net::transport::fuzzing::carried, 100),
    of("proxy", sorcha_peer_net::transport::fuzzing::proxy, 100),
    of("control", sorcha_peer_net::transport::fuzzing::control, 0),
    of("stun", sorcha_peer_net::nat::stun::fuzzing::stun, 100),
    of("beacon", sorcha_peer_net::lan::fuzzing::beacon, 16),
    of("routers", sorcha_peer_net::nat::mapping::fuzzing::routers, 100),
    // Each input gets its own database, with a cache.
    of("segment", disk::segment, 4000),
    of("journal", disk::journal, 4000),
    of("rows", disk::rows, 4000),
    of("api", api::api, 4000),
    of("ingest", ingest::ingest, 400),
];

const fn of(name: &'static str, run: fn(&[u8]), bytes_per_byte: usize) -> Target {
    Target { name, run, bytes_per_byte }
}

/// The target of this name.
///
/// # Panics
/// If there is no such target.
pub fn target(name: &str) -> &'static Target {
    let found = TARGETS.iter().find(|target| target.name == name);
    found.unwrap_or_else(|| panic!("there is no target '{name}'"))
}

impl Target {
    /// Runs the target on one input and checks its memory use.
    ///
    /// # Panics
    /// If the input triggers a fault, which is how a fuzzer detects it.
    pub fn run(&self, input: &[u8]) {
        MEMORY.reset_peak_usage();
        let before = MEMORY.current_usage();
        (self.run)(input);
        let taken = MEMORY.peak_usage().saturating_sub(before);
        let most = BYTES_FREE + self.bytes_per_byte * input.len();
        assert!(taken <= most, "{} bytes took {taken} of memory, {most} at most should do", input.len());
    }
}
