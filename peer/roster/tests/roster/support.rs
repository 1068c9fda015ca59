//! A network with two issuers, and short ways to ask its roster.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use prost::Message as _;
use sorcha_pki::{KeyWithRequest, PublicKey, SigningKey, SpiffeId};
use sorcha_proto::v1;
use sorcha_roster::{Issuer, NetworkKey, RecoveryCode, Roster};

pub(crate) const DAY: SignedDuration = SignedDuration::from_hours(24);
pub(crate) const NETWORK: (&str, &str) = ("acme", "acme");

pub(crate) fn day(number: i32) -> Timestamp {
    "2026-12-01T00:00:00Z".parse::<Timestamp>().unwrap() + DAY * number
}

pub(crate) fn uri(name: &str) -> SpiffeId {
    SpiffeId::new(NETWORK.0, NETWORK.1, name).unwrap()
}

pub(crate) fn key() -> PublicKey {
    let pem = KeyWithRequest::generate().unwrap().key_pem;
    PublicKey::from_point(SigningKey::from_pem(pem.as_bytes()).unwrap().public_key()).unwrap()
}

pub(crate) fn issuer() -> Issuer {
    Issuer::new(Issuer::generate_root("acme", day(0)).unwrap()).unwrap()
}

/// A network whose peers `office` and `paris` are issuers, with the members `shop` and `laptop`.
pub(crate) fn network() -> (NetworkKey, Roster, Issuer, Issuer) {
    let network_key = RecoveryCode::generate().unwrap().network_key();
    let mut roster = Roster::new(network_key.public_key());
    let office = issuer();
    let paris = issuer();
    roster.set_issuer(&network_key, ("office", office.root()), false, day(0)).unwrap();
    for name in ["office", "paris", "shop", "laptop"] {
        office.admit(&mut roster, &uri(name), &key(), day(0)).unwrap();
    }
    roster.set_issuer(&network_key, ("paris", paris.root()), false, day(0)).unwrap();
    paris.renew(&mut roster, NETWORK, day(0)).unwrap();
    (network_key, roster, office, paris)
}

/// Removes the issuer `paris`, as the command `remove` does.
pub(crate) fn remove_paris(
    (office, network_key): (&Issuer, &NetworkKey),
    roster: &mut Roster,
    distrusted_since: Option<Timestamp>,
    now: Timestamp,
) {
    let paris = roster.active_issuers().find(|issuer| issuer.peer == "paris").unwrap().clone();
    office.remove(roster, "paris", now).unwrap();
    office.replace_issuer(roster, network_key, (&paris, NETWORK), distrusted_since, now).unwrap();
}

pub(crate) fn merged(one: &Roster, other: &Roster) -> Roster {
    let mut merged = one.clone();
    merged.merge(other, None).unwrap();
    let mut reverse = other.clone();
    reverse.merge(one, None).unwrap();
    assert!(merged == reverse, "the order does not matter");
    assert!(Roster::from_bytes(&merged.to_bytes()).unwrap() == merged, "a file holds all of it");
    merged
}

/// The key of each member, as a peer of format 1 reads it from the lists.
pub(crate) fn keys_in_format_1(roster: &Roster) -> BTreeMap<String, PublicKey> {
    let mut entries: BTreeMap<String, (u32, bool, Option<PublicKey>)> = BTreeMap::new();
    for list in roster.to_message().member_lists {
        for member in v1::MemberList::decode(list.content).unwrap().members {
            let key = PublicKey::of_certificate(&member.certificate).ok();
            let known = entries.entry(member.name).or_default();
            *known = known.clone().max((member.generation, key.is_none(), key));
        }
    }
    entries.into_iter().filter_map(|(name, (.., key))| Some((name, key?))).collect()
}

pub(crate) fn keys(roster: &Roster) -> BTreeMap<String, PublicKey> {
    roster.members().filter_map(|member| Some((member.name.clone(), member.key.clone()?))).collect()
}
