//! Chooses the entries that stay when the log is full, so that a flood evicts only the entries of its own
//! actor.
//!
//! The sources share the room equally, and room that one does not need goes to the others (max-min fairness).
//! A source's room is divided in the same way among trust domains, then among actors, and then among kinds.
//! Trust domains come before actors, because a partner can create any number of peers.

use std::collections::BTreeMap;

use sorcha_registers::trust_domain_of;

use super::entry::{Actor, Entry, Source};

/// Source, trust domain, actor and kind.
const LEVELS: usize = 4;

struct Candidate {
    index: usize,
    bytes: usize,
    /// Its group at each level.
    groups: [String; LEVELS],
}

/// Reduces the entries, which are oldest first, to `bytes_max`. Then appends one that says how many were
/// deleted.
pub(super) fn evict(entries: &[Entry], bytes_max: usize) -> Vec<Entry> {
    let candidates = entries.iter().enumerate().map(|(index, entry)| {
        let Actor { source, verified, .. } = &entry.actor;
        let groups = [
            format!("{source:?}"),
            trust_domain_of(verified).to_owned(),
            verified.clone(),
            entry.kind.clone(),
        ];
        Candidate { index, bytes: entry.to_line().len(), groups }
    });
    let mut selected = select(candidates.collect(), 0, bytes_max);
    selected.sort_by_key(|candidate| candidate.index);
    let message =
        format!("deleted the {} oldest entries of the most active actors", entries.len() - selected.len());
    let notice = Entry::new(Actor::new(Source::Peer, "this peer"), "log.trimmed", message);
    selected.iter().map(|candidate| entries[candidate.index].clone()).chain([notice]).collect()
}

fn select(mut candidates: Vec<Candidate>, level: usize, mut room: usize) -> Vec<Candidate> {
    let mut selected = Vec::new();
    if level == LEVELS {
        while let Some(newest) = candidates.pop_if(|newest| newest.bytes <= room) {
            room -= newest.bytes;
            selected.push(newest);
        }
        return selected;
    }
    let mut groups: BTreeMap<String, Vec<Candidate>> = BTreeMap::new();
    for candidate in candidates {
        groups.entry(candidate.groups[level].clone()).or_default().push(candidate);
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    // The smallest first, so that the larger ones get what it leaves.
    groups.sort_by_cached_key(|group| count_bytes(group));
    for (remaining, group) in (1..=groups.len()).rev().zip(groups) {
        let kept = select(group, level + 1, room / remaining);
        room -= count_bytes(&kept);
        selected.extend(kept);
    }
    selected
}

fn count_bytes(candidates: &[Candidate]) -> usize {
    candidates.iter().map(|candidate| candidate.bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_evicts_neither_other_actors_nor_other_kinds() {
        let signed = |peer: &str, kind: &str, number: u32| {
            Entry::new(Actor::new(Source::Register, format!("spiffe://{peer}")), kind, number.to_string())
        };
        let mut entries = vec![
            Entry::new(Actor::new(Source::Administrator, "user 0"), "ban.set", "banned".to_owned()),
            signed("own/net/quiet", "register.changed", 0),
            signed("own/net/busy", "register.erased", 0),
        ];
        for number in 0..500 {
            entries.push(signed(&format!("partner/net/peer-{number}"), "register.changed", number));
            entries.push(signed("own/net/busy", "register.changed", number));
        }
        let mut kept = evict(&entries, 10_000);
        assert_eq!(kept.pop().unwrap().kind, "log.trimmed");
        assert_eq!(kept[..3], entries[..3]);
        assert_eq!(kept.last(), entries.last());
        let bytes: usize = kept.iter().map(|entry| entry.to_line().len()).sum();
        assert!((9_000..=10_000).contains(&bytes), "{bytes}");
    }
}
