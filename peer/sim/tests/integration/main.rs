//! Tests of the protocol in the simulator, through the public interface of the crate.

mod bulk;
mod cursor_exchange;
mod cursor_failover;
mod cursor_patterns;
mod cursor_streams;
mod cuts;
mod delivery_order;
mod discovery;
mod duplicates;
mod eclipse;
mod erasures;
mod hashes;
mod presence;
mod program;
mod protocol;
mod real_store;
mod registers;
mod shops;
mod simulations;
mod starts;
