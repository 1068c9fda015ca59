//! Tests of the protocol, through the public interface of the crate.

mod bans;
mod clocks;
mod flow_control;
mod grid;
mod held;
mod labels;
mod network;
mod packed;
mod paths;
mod quiet;
mod references;
mod refused;
mod renewals;
mod retention;
mod scripted;
mod sites;
mod small_network;
mod sparse;
mod submissions;
mod swarm;
mod vectors;
