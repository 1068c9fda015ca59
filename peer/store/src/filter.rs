//! The filter of a subscriber, which selects transactions by their origin and their register.

use bytes::Bytes;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::failover::{RegisterLabel, Selection};
use sorcha_registers::wildcard::matches_any;

/// Which transactions a subscriber wants: those that match one of the registers or patterns, and one of the
/// origins. No registers and no patterns: every register matches. No origins: every origin matches.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CursorFilter {
    /// Names of registers.
    #[prost(string, repeated, tag = "1")]
    pub registers: Vec<String>,
    /// Ids of peers, 32 bytes each.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub origins: Vec<Bytes>,
    /// Further registers, with `*` for any text.
    #[prost(string, repeated, tag = "3")]
    pub patterns: Vec<String>,
    /// True if the subscriber has asked for the patterns, and false if they come from its access rights.
    /// This affects only failover: if it is true and the serving peer lacks a matching private register, a
    /// member of that register takes the cursor over.
    #[prost(bool, tag = "4")]
    pub has_requested_patterns: bool,
}

impl CursorFilter {
    /// Whether the subscriber wants a transaction of this origin and register.
    pub fn matches(&self, origin: &PeerId, register: &str) -> bool {
        let is_wanted = self.matches_all_registers()
            || self.registers.iter().any(|wanted| wanted == register)
            || matches_any(&self.patterns, register);
        is_wanted && self.matches_origin(origin)
    }

    /// Whether the subscriber wants transactions that `origin` has published.
    pub fn matches_origin(&self, origin: &PeerId) -> bool {
        self.origins.is_empty() || self.origins.iter().any(|wanted| wanted.as_ref() == origin.as_bytes())
    }

    /// Whether the subscriber wants all transactions.
    pub fn matches_all(&self) -> bool {
        self.matches_all_registers() && self.origins.is_empty()
    }

    /// Whether the subscriber wants every register.
    pub fn matches_all_registers(&self) -> bool {
        self.registers.is_empty() && self.patterns.is_empty()
    }
}

/// `selection.labels` must not be empty, because a filter that names no register matches every register.
impl From<&Selection> for CursorFilter {
    fn from(selection: &Selection) -> Self {
        let origins = selection.origins.iter().map(|origin| Bytes::copy_from_slice(origin.as_bytes()));
        let mut filter = Self { origins: origins.collect(), ..Self::default() };
        if !selection.labels.contains_key(&RegisterLabel::all()) {
            for label in selection.labels.keys().cloned() {
                match label {
                    RegisterLabel::Name(name) => filter.registers.push(name),
                    RegisterLabel::Pattern(pattern) => filter.patterns.push(pattern),
                }
            }
        }
        filter
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(registers: &[&str], origins: &[&str]) -> CursorFilter {
        let id = |uri: &&str| Bytes::copy_from_slice(PeerId::of_uri(uri).as_bytes());
        let registers = registers.iter().map(|register| (*register).to_owned()).collect();
        CursorFilter { registers, origins: origins.iter().map(id).collect(), ..CursorFilter::default() }
    }

    #[test]
    fn a_filter_matches_one_of_the_registers_and_one_of_the_origins() {
        let a = PeerId::of_uri("a");
        let b = PeerId::of_uri("b");
        let check = |filter: CursorFilter, expected: [bool; 3]| {
            let found =
                [(&a, "x"), (&a, "y"), (&b, "x")].map(|(origin, register)| filter.matches(origin, register));
            assert_eq!(found, expected, "{filter:?}");
        };
        check(filter(&[], &[]), [true, true, true]);
        check(filter(&["x"], &[]), [true, false, true]);
        check(filter(&[], &["a"]), [true, true, false]);
        check(filter(&["x"], &["a", "c"]), [true, false, false]);
        let by_pattern = CursorFilter { patterns: vec!["x*".to_owned()], ..CursorFilter::default() };
        assert!(by_pattern.matches(&a, "x/orders"));
        check(by_pattern, [true, false, true]);
        assert!(filter(&[], &[]).matches_all() && !filter(&[""], &[]).matches_all());
    }
}
