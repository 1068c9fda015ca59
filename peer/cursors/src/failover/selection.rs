//! The registers and origins that a subscriber reads, in a form that can be compared with the filters of the
//! cursor's earlier subscribers.
//!
//! In this file, a *label* is a register's name or a pattern of names.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::PeerId;
use sorcha_registers::wildcard::{matches_pattern, patterns_overlap};

/// One register, or all that match a pattern.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum RegisterLabel {
    Name(String),
    /// `*` stands for any text.
    Pattern(String),
}

impl RegisterLabel {
    /// The pattern that matches every register.
    pub fn all() -> Self {
        Self::Pattern("*".to_owned())
    }

    /// The name or the pattern.
    pub fn text(&self) -> &str {
        let (Self::Name(text) | Self::Pattern(text)) = self;
        text
    }

    fn matches(&self, register: &str) -> bool {
        match self {
            Self::Name(name) => name == register,
            Self::Pattern(pattern) => matches_pattern(pattern, register),
        }
    }

    /// Whether this label matches every register that `other` matches. It is enough to match the text of
    /// `other`, because only a `*` in this pattern can match a `*` in that text.
    fn covers(&self, other: &Self) -> bool {
        !matches!((self, other), (Self::Name(_), Self::Pattern(_))) && self.matches(other.text())
    }

    /// Whether some register matches both.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let (Self::Pattern(first), Self::Pattern(second)) = (self, other) else {
            return self.covers(other) || other.covers(self);
        };
        patterns_overlap(first, second)
    }
}

/// Selects the transactions that match one of the labels, and one of the origins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// Each label with the id of its register, if that is private.
    pub labels: BTreeMap<RegisterLabel, Option<RegisterId>>,
    /// Empty: all origins.
    pub origins: BTreeSet<PeerId>,
}

impl Selection {
    /// Whether it selects a transaction of this origin and register.
    pub fn matches(&self, origin: &PeerId, register: &str) -> bool {
        self.matches_origin(origin) && self.labels.keys().any(|label| label.matches(register))
    }

    /// Whether it selects any transactions of this origin.
    pub fn matches_origin(&self, origin: &PeerId) -> bool {
        self.origins.is_empty() || self.origins.contains(origin)
    }

    /// Whether it selects every transaction.
    pub fn matches_all(&self) -> bool {
        self.covers_label(&RegisterLabel::all(), &BTreeSet::new())
    }

    /// Whether it selects everything that `other` selects.
    pub fn covers(&self, other: &Self) -> bool {
        other.labels.keys().all(|label| self.covers_label(label, &other.origins))
    }

    /// Whether both select the same transactions.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        self == other || self.covers(other) && other.covers(self)
    }

    /// This selection without the labels that one of the `others` covers.
    #[must_use]
    pub fn without(&self, others: &[&Self]) -> Self {
        let mut rest = self.clone();
        rest.labels.retain(|label, _| !others.iter().any(|other| other.covers_label(label, &self.origins)));
        rest
    }

    /// Whether this selection includes all transactions of `label` from `origins`. An empty set stands for
    /// all origins.
    pub(super) fn covers_label(&self, label: &RegisterLabel, origins: &BTreeSet<PeerId>) -> bool {
        let covers_origins =
            self.origins.is_empty() || !origins.is_empty() && origins.is_subset(&self.origins);
        covers_origins && self.labels.keys().any(|own| own.covers(label))
    }

    /// Whether some origin is selected by both.
    pub(super) fn shares_origin(&self, other: &Self) -> bool {
        other.origins.is_empty() || other.origins.iter().any(|origin| self.matches_origin(origin))
    }

    /// Widens this selection so that it covers `other` too.
    pub fn include(&mut self, other: &Self) {
        for (label, private) in &other.labels {
            let known = self.labels.entry(label.clone()).or_default();
            *known = (*known).max(*private);
        }
        if self.origins.is_empty() || other.origins.is_empty() {
            self.origins.clear();
        } else {
            self.origins.extend(&other.origins);
        }
    }
}
