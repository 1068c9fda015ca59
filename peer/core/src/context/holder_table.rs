//! Remembers the peers whose copies of a transaction are safer than those of other peers, even while they are
//! away and across restarts. They are called holders even before they store a copy.
//!
//! For example, a till in a shop keeps transactions for a day, and head office keeps them for ever. A copy at
//! the next till is then not enough: a transaction counts as delivered only at a holder of the best *rank*.
//! The rank depends on three things, the most important first:
//!
//! 1. The holder keeps the register for longer than this peer.
//! 2. The holder is outside this peer's LAN. This counts only if this peer has to dial out (`dials_out`).
//! 3. The holder runs on another *node* (machine).
//!
//! If none of these can tell two peers apart, the table is empty.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_registers::trust_domain_of;

use super::register_table::RegisterTable;
use crate::config::ProtocolConfig;
use crate::data::envelope::Record;
use crate::data::keeping::Keeping;
use crate::data::register::RegisterId;
use crate::retention::{Distance, HolderRank, KnownHolder};
use crate::types::{NodeId, PeerId};
use crate::view::Size;

/// Most holders that are remembered. One of the best rank is enough to keep this peer waiting. Guess: more
/// than a till is ever linked to.
const HOLDERS_MAX: usize = 64;

/// How important it is to remember a holder, compared field by field. Members of this peer's private
/// registers come first, because no other peer can stand in for them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Importance {
    keeps_private_longer: bool,
    keeps_open_longer: bool,
    is_uplink: bool,
    is_on_other_node: bool,
    distance: Distance,
}

/// The remembered holders, and the facts about this peer that their ranks depend on.
#[derive(Debug)]
pub(crate) struct HolderTable {
    holders: BTreeMap<PeerId, KnownHolder>,
    /// The peers that the administrator has named as leaving together with this peer's drain.
    pub(crate) leaving: BTreeSet<PeerId>,
    own_keeping: Keeping,
    own_trust_domain: String,
    own_site: String,
    own_node: Option<NodeId>,
    /// This peer has a configured address, not just a detected one, so other peers are expected to dial it.
    has_own_address: bool,
    /// Whether one of `holders` is an uplink: a peer that this peer has dialled outside its LAN. Cached,
    /// because every acknowledgement needs it.
    has_uplink: bool,
}

impl HolderTable {
    /// Call before a detected address is added to `config`.
    pub(crate) fn new(config: &ProtocolConfig, own_uri: &str) -> Self {
        Self {
            holders: BTreeMap::new(),
            leaving: BTreeSet::new(),
            own_keeping: config.keeping(),
            own_trust_domain: trust_domain_of(own_uri).to_owned(),
            own_site: config.site.clone(),
            own_node: config.node,
            has_own_address: !config.advertise.is_empty(),
            has_uplink: false,
        }
    }

    pub(crate) fn size(&self) -> Size {
        Size { name: "remembered holders", len: self.holders.len(), max: HOLDERS_MAX }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    pub(crate) fn get(&self, peer: &PeerId) -> Option<&KnownHolder> {
        self.holders.get(peer)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&PeerId, &KnownHolder)> {
        self.holders.iter()
    }

    /// Whether another peer can keep a register for longer than this peer.
    pub(crate) fn can_be_outlasted(&self) -> bool {
        self.own_keeping.limits_open() || self.own_keeping.private_age.is_some()
    }

    /// The node that a record names, if it can be compared with this peer's node. That needs the same site
    /// and trust domain, because other clusters may use equal names.
    pub(crate) fn read_node(&self, record: &Record) -> Option<NodeId> {
        self.own_node?;
        let is_same_cluster =
            record.site == self.own_site && trust_domain_of(&record.uri) == self.own_trust_domain;
        record.node.filter(|_| is_same_cluster)
    }

    pub(crate) fn shares_node(&self, holder: &KnownHolder) -> bool {
        holder.node.is_some() && holder.node == self.own_node
    }

    /// Whether a holder is known to run on another node, and stores transactions durably.
    pub(crate) fn is_on_other_node(&self, holder: &KnownHolder) -> bool {
        holder.node.zip(self.own_node).is_some_and(|(node, own)| node != own) && !holder.is_volatile
    }

    /// Whether a holder that is not `leaving` runs on another node, linked or not. A copy on this peer's node
    /// is then not enough for a caller that waits for holders.
    pub(crate) fn spans_nodes(&self) -> bool {
        self.iter().any(|(peer, holder)| self.is_on_other_node(holder) && !self.leaving.contains(peer))
    }

    pub(crate) fn has_own_address(&self) -> bool {
        self.has_own_address
    }

    /// Whether this peer reaches the peers outside its LAN only by dialling out.
    pub(crate) fn dials_out(&self) -> bool {
        self.has_uplink && !self.has_own_address
    }

    /// The rank of a holder in the `private` register, or in the open registers if that is `None`.
    pub(crate) fn rank(&self, holder: &KnownHolder, private: Option<RegisterId>) -> HolderRank {
        HolderRank {
            keeps_longer: if private.is_some() {
                self.keeps_private_longer(holder)
            } else {
                self.keeps_open_longer(holder)
            },
            distance: if self.dials_out() { holder.distance } else { Distance::Outside },
            is_off_node: !self.shares_node(holder),
        }
    }

    /// Whether a holder may keep the open registers for longer than this peer. A partial peer does not count,
    /// because it may lack a transaction's register. Nor does a peer of another organisation.
    fn keeps_open_longer(&self, holder: &KnownHolder) -> bool {
        holder.keeping.is_some_and(|keeping| keeping.may_outlast_in_open(&self.own_keeping))
            && !holder.is_partial
            && trust_domain_of(&holder.uri) == self.own_trust_domain
    }

    /// A peer that announces no retention keeps each private register for as long as the register declares.
    fn keeps_private_longer(&self, holder: &KnownHolder) -> bool {
        let age = holder.keeping.and_then(|keeping| keeping.private_age);
        self.own_keeping.private_age.is_some_and(|own_age| age.is_none_or(|age| age > own_age))
    }

    /// `None` if the holder can never outrank another one, and so need not be remembered.
    fn importance(
        &self,
        peer: &PeerId,
        holder: &KnownHolder,
        registers: &RegisterTable,
    ) -> Option<Importance> {
        let keeps_private_longer = self.keeps_private_longer(holder) && registers.shares_any_with(peer);
        let keeps_open_longer = !holder.is_volatile && self.keeps_open_longer(holder);
        let is_distance_relevant = !self.has_own_address && holder.distance != Distance::Unknown;
        let is_on_other_node = self.is_on_other_node(holder);
        let may_outrank =
            keeps_private_longer || keeps_open_longer || is_distance_relevant || is_on_other_node;
        may_outrank.then_some(Importance {
            keeps_private_longer,
            keeps_open_longer,
            is_uplink: holder.is_uplink,
            is_on_other_node,
            distance: holder.distance,
        })
    }

    /// Stores the latest facts about a holder. In a full table, a new holder replaces the least important one
    /// if it is more important. Returns whether the table has changed.
    pub(crate) fn update(&mut self, peer: PeerId, holder: &KnownHolder, registers: &RegisterTable) -> bool {
        let Some(importance) = self.importance(&peer, holder, registers) else {
            return self.retain(|other| *other != peer);
        };
        match self.holders.get(&peer) {
            Some(known) if known == holder => return false,
            None if self.holders.len() >= HOLDERS_MAX => {
                let all =
                    self.holders.iter().map(|(peer, known)| (self.importance(peer, known, registers), *peer));
                let Some((_, evicted)) = all.min().filter(|(least, _)| *least < Some(importance)) else {
                    return false;
                };
                self.holders.remove(&evicted);
            }
            _ => {}
        }
        self.holders.insert(peer, holder.clone());
        self.find_uplink();
        true
    }

    /// Forgets the holders for which `is_kept` is false. Returns whether there were any.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(&PeerId) -> bool) -> bool {
        let len = self.holders.len();
        self.holders.retain(|peer, _| is_kept(peer));
        self.find_uplink();
        self.holders.len() < len
    }

    fn find_uplink(&mut self) {
        self.has_uplink = self.holders.values().any(|holder| holder.is_uplink);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::config::RetentionSection;
    use crate::types::Address;

    const OWN: &str = "spiffe://acme/acme/till";

    fn config_with_retention() -> ProtocolConfig {
        let age = Some(Duration::from_secs(60));
        ProtocolConfig {
            retention: RetentionSection { age, ..RetentionSection::default() },
            ..ProtocolConfig::default()
        }
    }

    fn holder(name: &str, distance: Distance) -> KnownHolder {
        KnownHolder { uri: format!("spiffe://acme/acme/{name}"), distance, ..KnownHolder::default() }
    }

    fn update(table: &mut HolderTable, holder: &KnownHolder) -> bool {
        table.update(PeerId::of_uri(&holder.uri), holder, &RegisterTable::default())
    }

    #[test]
    fn only_a_peer_that_dials_out_ranks_its_neighbours_lower() {
        let uplink = KnownHolder { is_uplink: true, ..holder("office", Distance::Outside) };
        let neighbour = holder("neighbour", Distance::Lan);
        for (advertise, expected) in
            [(vec![], Distance::Lan), (vec![Address::new("till:7450")], Distance::Outside)]
        {
            let mut table = HolderTable::new(&ProtocolConfig { advertise, ..ProtocolConfig::default() }, OWN);
            update(&mut table, &holder("laptop", Distance::Outside));
            assert_eq!(table.rank(&neighbour, None).distance, Distance::Outside, "the laptop has dialled in");
            update(&mut table, &uplink);
            assert_eq!(table.rank(&neighbour, None).distance, expected);
        }
    }

    #[test]
    fn neither_a_partner_nor_a_partial_peer_is_awaited_for_its_longer_retention() {
        let table = HolderTable::new(&config_with_retention(), OWN);
        let office = KnownHolder { keeping: Some(Keeping::default()), ..holder("office", Distance::Unknown) };
        let keeps_longer = |holder| table.rank(&holder, None).keeps_longer;
        assert!(keeps_longer(office.clone()));
        assert!(!keeps_longer(KnownHolder { is_partial: true, ..office.clone() }));
        assert!(!keeps_longer(KnownHolder { uri: "spiffe://partner/acme/office".into(), ..office }));
    }

    #[test]
    fn a_full_table_makes_room_only_for_a_more_important_holder() {
        let mut table = HolderTable::new(&config_with_retention(), OWN);
        for number in 0..HOLDERS_MAX {
            assert!(update(&mut table, &holder(&format!("shop-{number}"), Distance::Outside)));
        }
        assert!(!update(&mut table, &holder("further-shop", Distance::Outside)));
        let office = KnownHolder { keeping: Some(Keeping::default()), ..holder("office", Distance::Unknown) };
        assert!(update(&mut table, &office));
        assert_eq!(table.size().len, HOLDERS_MAX);
    }
}
