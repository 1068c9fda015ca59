//! The filter of a subscription: which transactions the subscriber gets, given its request and its rights.

use std::collections::BTreeSet;
use std::fmt::Debug;

use bytes::Bytes;
use sorcha_peer_core::types::WallTime;
use sorcha_text::excerpt;

use crate::delivery::StoredTransaction;
use crate::failover::{RegisterLabel, Selection};

/// How many names and patterns of a filter a message quotes.
const QUOTED_MAX: usize = 5;

/// Decides which registers a subscriber gets. It may exclude more than the [`Selection`], such as an open
/// transaction that has the name of a private register.
pub trait RegisterRule: Debug + Send + Sync {
    /// Whether the subscriber gets a transaction or an erasure of this register. `received` is its time of
    /// arrival: an open transaction with the name of a private register stays readable if it arrived before
    /// that register was founded.
    fn matches(&self, register: &str, is_private: bool, received: WallTime) -> bool;

    /// Whether the subscriber is told of a gap: numbers in an origin's sequence whose transactions have not
    /// arrived. `register` is `None` if they may be of any open register.
    fn matches_gap(&self, register: Option<&str>) -> bool;
}

/// Selects the transactions of a subscription.
#[derive(Debug)]
pub struct Filter {
    /// The registers and origins, in a form that can be compared with other filters.
    pub selection: Selection,
    /// The names and patterns that the subscriber has asked for; empty: all that it may read. Its rights may
    /// have narrowed the selection.
    pub requested: BTreeSet<RegisterLabel>,
    /// The selection in the store's encoding. The store keeps it with the cursor, to count the cursor's lag.
    pub encoded: Bytes,
    pub registers: Box<dyn RegisterRule>,
    /// A transaction with a larger body is delivered without its body.
    pub body_bytes_max: u64,
}

impl Filter {
    pub(crate) fn matches(&self, stored: &StoredTransaction) -> bool {
        let header = stored.envelope.header();
        self.selection.matches_origin(&header.origin)
            && self.registers.matches(&header.register, header.private.is_some(), stored.received)
    }

    /// Whether the body of a transaction is delivered with it.
    pub fn includes_body(&self, stored: &StoredTransaction) -> bool {
        stored.envelope.header().body_bytes <= self.body_bytes_max
    }

    fn requested_patterns(&self) -> impl Iterator<Item = &RegisterLabel> {
        self.requested.iter().filter(|label| matches!(label, RegisterLabel::Pattern(_)))
    }

    /// Whether two consumers get the same events. A requested pattern may exclude open transactions that the
    /// same pattern in the subscriber's rights selects.
    pub(crate) fn is_equivalent(&self, other: &Self) -> bool {
        self.body_bytes_max == other.body_bytes_max
            && self.selection.is_equivalent(&other.selection)
            && self.requested_patterns().eq(other.requested_patterns())
    }

    /// Says how this filter differs from that of a cursor's consumers, as the predicate of a sentence.
    pub fn describe_difference(&self, served: &Self) -> String {
        if self.requested != served.requested {
            format!(
                "asks for {}, but the cursor is in use for {}",
                self.quote_requested(served),
                served.quote_requested(self)
            )
        } else if self.selection.origins == served.selection.origins {
            "differs from the cursor's consumers in whether it asks for bodies".to_owned()
        } else {
            "asks for other origins than the cursor's consumers".to_owned()
        }
    }

    /// Lists the requested names and patterns. Those that `other` lacks come first, because a long list is
    /// cut short.
    fn quote_requested(&self, other: &Self) -> String {
        if self.requested.is_empty() {
            return "all registers".to_owned();
        }
        let own = self.requested.difference(&other.requested);
        let labels = own.chain(self.requested.intersection(&other.requested));
        let quoted: Vec<String> =
            labels.take(QUOTED_MAX).map(|label| format!("'{}'", excerpt(label.text()))).collect();
        match self.requested.len() - quoted.len() {
            0 => quoted.join(", "),
            more => format!("{} and {more} more", quoted.join(", ")),
        }
    }

    /// Whether both subscribers ask for the same, so that only a change of their rights can make the filters
    /// differ.
    pub(crate) fn differs_only_by_rights(&self, other: &Self) -> bool {
        self.requested == other.requested
            && self.body_bytes_max == other.body_bytes_max
            && self.selection.origins == other.selection.origins
    }
}
