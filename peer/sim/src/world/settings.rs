//! The configuration of a simulated world.

use sorcha_peer_core::config::ProtocolConfig;

use crate::disk::Latency;
use crate::injected_fault::InjectedFault;
use crate::network::Conditions;
use crate::queue::Micros;

/// The configuration of a world.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The source of all randomness.
    pub seed: u64,
    /// The initial network conditions.
    pub conditions: Conditions,
    /// The latency of every disk.
    pub latency: Latency,
    /// Time to create or verify one signature. 0.1 ms: docs/internals/benchmarks.md.
    pub verify: Micros,
    /// The configuration of every peer; addresses are filled in for each.
    pub config: ProtocolConfig,
    /// Whether disks store the records that the core saves (at 10,000 peers there are too many).
    pub keep_records: bool,
    /// Whether records are sent only in hellos, so that each peer's view stays as it was at the start.
    pub records_frozen: bool,
    /// Whether every frame is encoded and decoded by `sorcha-peer-wire`; otherwise only its length is
    /// computed.
    pub through_wire: bool,
    /// One in this many peers accepts only plain bodies and no offers of chunks, like an older version; 0:
    /// none.
    pub plain_every: usize,
    /// Whether NATs are simulated as routers with LANs, addresses and ports. Otherwise a NAT only blocks
    /// dials, and peers try no way around it.
    pub has_routers: bool,
    /// Whether a checker watches.
    pub checked: bool,
    /// A fault injected to see the checker catch it.
    pub injected: Option<InjectedFault>,
}

impl Settings {
    /// For thousands of peers: their disks keep no records.
    pub fn without_records() -> Self {
        Self { keep_records: false, ..Self::default() }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            seed: 1,
            conditions: Conditions::default(),
            latency: Latency::default(),
            verify: 100,
            config: ProtocolConfig {
                network: "sim".into(),
                software: "sorcha-peer-sim".into(),
                ..ProtocolConfig::default()
            },
            keep_records: true,
            records_frozen: false,
            through_wire: false,
            plain_every: 0,
            has_routers: false,
            checked: false,
            injected: None,
        }
    }
}
