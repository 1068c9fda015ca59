//! Clocks, random numbers and the pacing of groups, for all parts of a peer.

pub mod clock;
pub mod group_pacer;
pub mod processor_pressure;
pub mod random;
