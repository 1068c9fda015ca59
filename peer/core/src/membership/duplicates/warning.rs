//! What the warnings about a duplicate identity have in common.

use std::time::Duration;

use crate::types::Address;

/// The same identity is reported again after this time, while both processes run. Guess: seldom enough for a
/// log.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(15 * 60);

pub(super) fn format_addresses(addresses: &[Address]) -> String {
    if addresses.is_empty() {
        return "an unknown address".to_owned();
    }
    addresses.iter().map(Address::as_str).collect::<Vec<_>>().join(", ")
}
