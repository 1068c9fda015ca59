//! Chooses the register, the `ack` and the body of each order.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::{Value, json};
use sorcha_e2e::random::Random;

use super::profile::{Access, Profile};
use super::protocol::Order;
use crate::cast::{Peer, Register};
use crate::journal::Ack;
use crate::marker;
use crate::world::World;

/// The failed attempts after which a peer parks an order.
pub(super) const PARK_AFTER: u32 = 2;
/// Of so many orders, one fails once and one gets parked (guess: a few of each in a short history).
const FAILURE_ODDS: u64 = 30;
/// Of so many orders, one is large (guess).
const LARGE_ODDS: u64 = 100;
/// Above 64 KiB, a consumer reads a body with a request of its own.
const LARGE_BYTES: u64 = 70_000;
const SMALL_BYTES_MAX: u64 = 400;

/// An `ack` as the library takes it, and as the journal describes it.
type AckChoice = (Value, Ack);

/// The orders that one application can make.
pub(super) struct Orders {
    registers: Vec<(Register, Vec<AckChoice>)>,
}

impl Orders {
    pub(super) fn new(world: &World, profile: &Profile) -> Result<Self> {
        let outside = find_outside_peers(world, profile)?;
        let with_acks = |register| (register, list_acks(profile, register, &outside));
        Ok(Self { registers: profile.registers().map(with_acks).collect() })
    }

    pub(super) fn choose(&self, number: u64, random: &mut Random) -> (Order, Ack) {
        let (register, acks) = pick(&self.registers, random);
        let (ack, meaning) = pick(acks, random).clone();
        let failures = match random.below(FAILURE_ODDS) {
            0 => 1,
            // A peer that suspects an outage parks nothing. An order that failed for ever would then never be
            // settled.
            1 => PARK_AFTER + 1,
            _ => 0,
        };
        let padding = if random.below(LARGE_ODDS) == 0 { LARGE_BYTES } else { random.below(SMALL_BYTES_MAX) };
        let body = format!("{} {failures} {}", marker::format(number), "x".repeat(padding as usize));
        (Order { number, register: register.full_name(), private: register.is_private(), ack, body }, meaning)
    }
}

fn pick<'a, T>(choices: &'a [T], random: &mut Random) -> &'a T {
    &choices[random.below(choices.len() as u64) as usize]
}

/// For `site` and `zone`, the peers outside that of the application's peers. It has no entry unless these
/// peers share one.
fn find_outside_peers(world: &World, profile: &Profile) -> Result<BTreeMap<&'static str, Vec<Peer>>> {
    let mut outside = BTreeMap::new();
    let mut statuses = BTreeMap::new();
    for peer in profile.firm().peers().filter(|peer| Peer::INITIAL.contains(peer)) {
        statuses.insert(peer, world.machine(peer).get("/v1/status")?);
    }
    for level in ["site", "zone"] {
        let locate =
            |peer: &Peer| statuses.get(peer).and_then(|status| status[level].as_str()).unwrap_or_default();
        let own = locate(&profile.peers()[0]);
        if !own.is_empty() && profile.peers().iter().all(|peer| locate(peer) == own) {
            outside.insert(level, profile.firm().peers().filter(|peer| locate(peer) != own).collect());
        }
    }
    Ok(outside)
}

/// The levels that the register's first members can meet. An application with failover asks for none that a
/// single fault rules out.
fn list_acks(profile: &Profile, register: Register, outside: &BTreeMap<&str, Vec<Peer>>) -> Vec<AckChoice> {
    let spare = usize::from(matches!(profile.access, Access::Failover(_)));
    let members = || register.initial_members().iter().filter(|peer| peer.firm() == profile.firm());
    let mut acks = vec![(json!("local"), Ack::Local)];
    acks.extend((1..members().count() - spare).map(|peers| (json!(peers), Ack::Peers(peers))));
    for (level, peers) in outside {
        if members().filter(|member| peers.contains(member)).count() > spare {
            acks.push((json!(level), Ack::OneOf(peers.iter().map(Peer::to_string).collect())));
        }
    }
    acks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_application_with_failover_leaves_a_peer_to_spare() {
        let [billing, _, till, ..] = Profile::ALL;
        let levels = |profile: Profile, register, outside: &[Peer]| -> Value {
            let acks = list_acks(&profile, register, &BTreeMap::from([("site", outside.to_vec())]));
            acks.into_iter().map(|(level, _)| level).collect()
        };
        assert_eq!(levels(billing, Register::Orders, &Peer::SHOPS), json!(["local", 1, 2, "site"]));
        assert_eq!(levels(billing, Register::Deals, &Peer::SHOPS), json!(["local", 1]));
        assert_eq!(levels(till, Register::Deals, &Peer::ISSUERS), json!(["local", 1, 2, "site"]));
    }
}
