//! Compatibility by difference: the same generated inputs go to each released program and to today's, on the
//! same stored data.
//!
//! An input that the release accepts must be accepted today with the same effect, unless `known.rs` lists the
//! difference. An input that the release refuses is not sent to today's program, so the two peers always hold
//! the same data. `SORCHA_SEED` chooses other inputs.

mod commands;
mod comparison;
mod configuration;
mod generator;
mod grpc;
mod known;
mod operator;
mod rest;
mod twins;
