//! Tests of the peer's main loop and of `sorcha-peer run`, through the public interface of the crate.

mod driver;
mod run;
