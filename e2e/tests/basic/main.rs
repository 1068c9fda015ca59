//! End-to-end tests that `cargo xtask test` runs on any machine. The few cases that need root, a release or
//! another program are left to `cargo xtask test --all`.

mod application;
mod backup;
mod bad_input;
mod bandwidth;
mod chaos;
mod cli;
mod clock;
mod compression;
mod consume;
mod consume_posts;
mod damaged_store;
mod dev;
mod export;
mod failover;
mod first_certificate;
mod joining;
mod local_authority;
mod local_partners;
mod local_problems;
mod local_registers;
mod machines;
mod manual;
mod network;
mod overload;
mod readers;
mod registers;
mod retention;
mod search;
mod slips;
mod submit_many;
mod terminal;
mod traces;
mod trust;
mod undelivered;
