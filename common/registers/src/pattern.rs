//! How people name the members of a register: `berlin-0`, `berlin-*`, `spiffe://partner.example/trade/paris`.

use std::fmt;

use crate::wildcard::matches_pattern;

/// One peer, or all whose names match a pattern with `*`, within one trust domain.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerPattern(String);

/// Why a text names no peers, as a sentence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PatternError(String);

impl PeerPattern {
    /// Reads a peer's name or SPIFFE URI; `*` in the name stands for any characters. A name alone is in
    /// `own_domain`.
    pub fn parse(given: &str, own_domain: &str, network: &str) -> Result<Self, PatternError> {
        let text = given.trim().to_ascii_lowercase();
        let shown: String = given.escape_debug().take(80).collect();
        let has_only = |word: &str, marks: &str| {
            (1..=255).contains(&word.len())
                && word.chars().all(|letter| letter.is_ascii_alphanumeric() || marks.contains(letter))
        };
        let (domain, its_network, name) = match text.split('/').collect::<Vec<_>>()[..] {
            [name] => (own_domain, network, name),
            ["spiffe:", "", domain, network, name] => (domain, network, name),
            _ => ("", "", ""),
        };
        if !has_only(domain, "-._") || !has_only(name, "-.*") {
            return Err(PatternError(format!(
                "'{shown}' is not a valid peer name: write a name such as berlin-0, a pattern such as berlin-*, or \
                 spiffe://<trust domain>/{network}/<name>"
            )));
        }
        if its_network != network {
            return Err(PatternError(format!("'{shown}' is not in this network: write /{network}/ in it")));
        }
        if name == "operator" {
            return Err(PatternError(format!(
                "'{shown}' is an operator, which holds no registers: name a peer"
            )));
        }
        Ok(Self(format!("spiffe://{domain}/{network}/{name}")))
    }

    /// The URI, if the pattern names exactly one peer.
    pub fn exact(&self) -> Option<&str> {
        (!self.0.contains('*')).then_some(&self.0)
    }

    /// Whether the peer with this URI matches.
    pub fn matches(&self, uri: &str) -> bool {
        matches_pattern(&self.0, uri)
    }

    /// The peer that it names, known or not, or those of the `known` URIs that match.
    pub fn resolve<'a>(&'a self, known: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
        match self.exact() {
            Some(uri) => vec![uri],
            None => known.into_iter().filter(|uri| self.matches(uri)).collect(),
        }
    }
}

impl fmt::Display for PeerPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
