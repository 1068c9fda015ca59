//! The commands of `sorcha-peer` and `kubectl sorcha` that use the API of a running peer.
//!
//! `sorcha-peer` connects to the peer, `kubectl sorcha` goes through the API server of the cluster. Both
//! implement [`PeerConnector`].

pub mod admin;
pub mod backlog;
pub mod bans;
pub mod bundle;
pub mod client;
mod cursor_effects;
pub mod cursors;
pub mod drain;
pub mod erasures;
pub mod events;
pub mod export;
pub mod get;
mod headers;
pub mod ids;
mod lag;
pub mod line_reader;
pub mod links;
pub mod members;
pub mod meter;
pub mod name_hints;
pub mod open_registers;
pub mod outbox;
mod outbox_files;
pub mod participation;
mod patterns;
mod period;
pub mod ping;
pub mod problems;
mod reconnect;
mod register_effects;
mod register_list;
mod register_removals;
pub mod registers;
pub mod search;
pub mod several;
pub mod status;
pub mod submit;
pub mod tail;
mod tail_start;
mod tail_subscription;
mod tail_warnings;
mod term_hints;
pub mod terms;
pub mod trace;
mod traffic;
pub mod wait;

pub use client::{Client, PeerConnector};
pub use tail_warnings::warn_of_mistyped_registers;

use serde::Serialize;
use sorcha_cli::{Cell, Console, Failure, Format};
use tokio::time::Instant;

/// Prints a list: the whole `value` for programs; for people a row for each item, or the sentence `none`.
fn print_list<T: Serialize, I>(
    console: &mut Console<'_>,
    format: Format,
    value: &T,
    items: &[I],
    none: &str,
    head: &[&str],
    row: impl Fn(&I) -> Vec<Cell>,
) -> Result<(), Failure> {
    if format != Format::Table {
        return console.value(format, value);
    }
    if items.is_empty() {
        return Ok(writeln!(console.out, "{none}")?);
    }
    console.table(head, items.iter().map(row))
}

/// `1 transaction`, `1204 transactions`. Unlike [`sorcha_cli::text::count`], it does not group the digits.
fn count_transactions(count: u64) -> String {
    if count == 1 { "1 transaction".to_owned() } else { format!("{count} transactions") }
}

/// Waits for `work`, at most until the deadline `end`. `None` if the deadline came first.
async fn wait_until<T>(end: Option<Instant>, work: impl Future<Output = T>) -> Option<T> {
    match end {
        None => Some(work.await),
        Some(end) => tokio::time::timeout_at(end, work).await.ok(),
    }
}
