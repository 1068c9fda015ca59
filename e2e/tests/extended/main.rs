//! End-to-end tests that need other languages, servers, browsers, releases, packages or network namespaces.
//! `cargo xtask test --all` installs these and runs the tests.
//!
//! The tests with Kubernetes are programs of their own, because the tests of one program share its API
//! servers.

mod bridge;
mod clients;
mod compose;
mod consumers;
mod dashboard;
mod generated_client;
mod image;
mod middleboxes;
mod mishaps;
mod monitoring;
mod nat;
mod office_recovery;
mod offices;
mod packages;
mod released;
mod released_operator;
mod restarts;
mod retention;
mod shops;
mod small_tills;
mod tools;
mod vectors;
