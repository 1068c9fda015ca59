//! Backups, restores and erasures, with real peers on loopback and a real S3 server.

mod access;
mod configured;
mod encryption;
mod erased_backups;
mod erased_reasons;
mod erasure;
mod erasure_events;
mod harness;
mod headers;
mod leaving;
mod location;
mod mistakes;
mod recovery;
mod recreated;
mod refusals;
mod rehearsing;
mod restoring;
mod retention;
mod s3_guide;
mod watching;
mod writing;
