//! Rosters that issuers of format 1 have written: lists alone, in which the highest generation counts.

use prost::Message as _;
use sha2::{Digest as _, Sha256};
use sorcha_pki::{Authority, IssueRequest, PublicKey, SigningKey, certificates_from_pem};
use sorcha_proto::v1;
use sorcha_roster::{IssuedInvitation, Issuer, NetworkKey, RecoveryCode, Roster, RosterError};

use crate::support::{NETWORK, day, issuer, key, keys, keys_in_format_1, merged, remove_paris, uri};

/// A network whose issuer `paris` writes format 1, and whose issuer `office` format 2.
struct Mixed {
    network_key: NetworkKey,
    empty: Roster,
    office: Issuer,
    paris: Authority,
}

impl Mixed {
    fn new() -> Self {
        let network_key = RecoveryCode::generate().unwrap().network_key();
        let mut empty = Roster::new(network_key.public_key());
        let office = issuer();
        let paris = Issuer::generate_root("acme", day(0)).unwrap();
        empty.set_issuer(&network_key, ("office", office.root()), false, day(0)).unwrap();
        empty.set_issuer(&network_key, ("paris", paris.certificate()), false, day(0)).unwrap();
        Self { network_key, empty, office, paris }
    }

    /// The roster with the list that paris signs on this day: names, generations and keys.
    fn listed(&self, number: i32, entries: &[(&str, u32, Option<&PublicKey>)]) -> Roster {
        let member = |(name, generation, key): &(&str, u32, Option<&PublicKey>)| {
            let certificate = key.map(|key| {
                let pem =
                    self.paris.issue_for_request(&IssueRequest::new(uri(name), day(number)), key).unwrap();
                certificates_from_pem(pem.as_bytes()).unwrap().remove(0)
            });
            v1::RosterMember {
                name: (*name).to_owned(),
                certificate: certificate.unwrap_or_default().into(),
                generation: *generation,
                since_unix_ms: day(number).as_millisecond(),
            }
        };
        let list = v1::MemberList {
            root_digest: Sha256::digest(self.paris.certificate()).to_vec().into(),
            version: number.try_into().unwrap(),
            members: entries.iter().map(member).collect(),
        };
        let content = list.encode_to_vec();
        let key = SigningKey::from_pem(self.paris.key_pem().as_bytes()).unwrap();
        let signature = key.sign(&[b"MemberList\0", &content[..]].concat()).unwrap().into();
        let member_lists = vec![v1::SignedStatement { content: content.into(), signature }];
        let bytes = v1::Roster { member_lists, ..self.empty.to_message() }.encode_to_vec();
        let roster = Roster::from_bytes(&bytes).unwrap();
        assert_eq!(roster.to_bytes(), bytes, "it opens unchanged");
        roster
    }
}

/// The highest generation of a name in the lists.
fn generation(roster: &Roster, name: &str) -> u32 {
    let lists = roster.to_message().member_lists.into_iter();
    let members = lists.flat_map(|list| v1::MemberList::decode(list.content).unwrap().members);
    members.filter(|member| member.name == name).map(|member| member.generation).max().unwrap()
}

#[test]
fn a_removal_and_an_admission_outlast_the_list_that_they_came_in() {
    let network = Mixed::new();
    let laptop = key();
    let newshop = key();
    let before = network.listed(1, &[("laptop", 1, None), ("newshop", 1, Some(&newshop))]);
    let mut both = merged(&before, &network.listed(12, &[("laptop", 1, Some(&laptop))]));
    assert_eq!(keys(&both), keys(&before));
    network.office.renew(&mut both, NETWORK, day(12)).unwrap();
    assert_eq!(keys_in_format_1(&both), keys(&before));
    assert!(both.to_message().earlier_lists.is_empty(), "the office has repeated it");
}

#[test]
fn a_removal_that_was_undone_in_format_1_stays_undone_and_takes_no_role() {
    let network = Mixed::new();
    let second = key();
    let third = key();
    let long_away = network.listed(1, &[("laptop", 1, None)]);
    let mut roster = network.listed(2, &[("laptop", 2, Some(&second))]);
    network.office.renew(&mut roster, NETWORK, day(3)).unwrap();
    network.office.admit(&mut roster, &uri("laptop"), &third, day(3)).unwrap();
    remove_paris((&network.office, &network.network_key), &mut roster, None, day(4));
    let mut long_away = long_away;
    long_away.merge(&roster, None).unwrap();
    assert_eq!((long_away.key_of("laptop"), long_away.last_removal("laptop")), (Some(&third), None));
}

#[test]
fn an_issuer_of_format_1_undoes_a_removal_only_if_it_has_seen_it() {
    let network = Mixed::new();
    let first = key();
    let second = key();
    let mut roster = network.listed(1, &[("laptop", 1, Some(&first))]);
    network.office.remove(&mut roster, "laptop", day(2)).unwrap();
    let unaware = merged(&roster, &network.listed(3, &[("laptop", 2, Some(&second))]));
    assert_eq!((keys(&unaware).len(), keys_in_format_1(&unaware).len()), (0, 0));
    let next = generation(&roster, "laptop") + 1;
    let aware = merged(&roster, &network.listed(3, &[("laptop", next, Some(&second))]));
    assert_eq!((aware.key_of("laptop"), aware.last_removal("laptop")), (Some(&second), Some(day(2))));
}

#[test]
fn a_removal_in_format_1_wins_over_a_reinstall_that_did_not_know_of_it() {
    let network = Mixed::new();
    let first = key();
    let mut roster = network.listed(1, &[("laptop", 1, Some(&first))]);
    network.office.admit(&mut roster, &uri("laptop"), &key(), day(3)).unwrap();
    let mut both = merged(&roster, &network.listed(2, &[("laptop", 1, None)]));
    network.office.renew(&mut both, NETWORK, day(3)).unwrap();
    assert_eq!((keys(&both).len(), keys_in_format_1(&both).len()), (0, 0));
}

#[test]
fn a_thief_that_lists_the_highest_generation_does_not_keep_a_name() {
    let network = Mixed::new();
    let shop = key();
    let mut roster = network.empty.clone();
    network.office.admit(&mut roster, &uri("shop"), &shop, day(0)).unwrap();
    network.office.admit(&mut roster, &uri("laptop"), &key(), day(0)).unwrap();
    let stolen = network.listed(2, &[("shop", u32::MAX, Some(&key())), ("laptop", u32::MAX, None)]);
    let mut roster = merged(&roster, &stolen);
    remove_paris((&network.office, &network.network_key), &mut roster, Some(day(1)), day(3));
    assert_eq!(network.office.readmit(&mut roster, &uri("laptop"), day(3)), Ok(true));
    assert_eq!((roster.key_of("shop"), keys(&roster).len()), (Some(&shop), 2));
    assert_eq!(keys_in_format_1(&roster), keys(&roster));
}

#[test]
fn a_list_has_at_most_500_members() {
    let network = Mixed::new();
    let names: Vec<String> = (0..500).map(|index| format!("peer-{index}")).collect();
    let entries: Vec<_> = names.iter().map(|name| (name.as_str(), 1, None)).collect();
    let mut roster = network.listed(1, &entries);
    let refusal = Issuer::new(network.paris).unwrap().admit(&mut roster, &uri("shop"), &key(), day(2));
    assert_eq!(refusal, Err(RosterError::TooLarge { what: "members", max: 500 }.into()));
}

#[test]
fn old_removals_make_room_in_a_full_list_and_stay_in_force() {
    let network = Mixed::new();
    let names: Vec<String> = (0..500).map(|index| format!("peer-{index}")).collect();
    let entries: Vec<_> = names.iter().map(|name| (name.as_str(), 1, None)).collect();
    let before = network.listed(0, &[("peer-0", 0, Some(&key()))]);
    let mut roster = network.listed(1, &entries);
    let paris = Issuer::new(network.paris).unwrap();
    paris.renew(&mut roster, NETWORK, day(2)).unwrap();
    paris
        .admit(&mut roster, &uri("shop"), &key(), day(30))
        .expect_err("their certificates may still be valid");
    paris.admit(&mut roster, &uri("shop"), &key(), day(32)).unwrap();

    let admitted = roster.clone();
    paris.renew(&mut roster, NETWORK, day(32)).unwrap();
    network.office.renew(&mut roster, NETWORK, day(32)).unwrap();
    assert!(roster == admitted, "no issuer lists the removal again");
    let roster = merged(&roster, &before);
    assert_eq!(roster.last_removal("peer-0"), Some(day(1)));
    assert_eq!(keys(&roster).into_keys().collect::<Vec<_>>(), ["shop"]);
    assert_eq!(keys_in_format_1(&roster), keys(&roster));
}

#[test]
fn a_generation_counts_the_seconds_since_2025_and_a_renewal_keeps_it() {
    let network = Mixed::new();
    let mut roster = network.empty.clone();
    let seconds = 699 * 86_400;
    network.office.admit(&mut roster, &uri("shop"), &key(), day(0)).unwrap();
    assert_eq!(network.office.renew(&mut roster, NETWORK, day(25)).unwrap(), ["shop"]);
    assert_eq!(generation(&roster, "shop"), seconds);
    network.office.remove(&mut roster, "shop", day(0)).unwrap();
    assert_eq!(generation(&roster, "shop"), seconds + 64);
}

#[test]
fn an_invitation_of_format_1_knew_the_listed_changes_up_to_the_time_of_its_file() {
    let network = Mixed::new();
    let member = key();
    let file = format!("{}\n{}\n{}\n\n", uri("laptop"), day(10), "00".repeat(16));
    let invitation = IssuedInvitation::from_text([0; 8], &file, day(2)).unwrap();
    for (number, is_valid) in [(2, true), (3, false)] {
        for key in [None, Some(&member)] {
            let roster = network.listed(number, &[("laptop", 1, key)]);
            assert_eq!(invitation.check_unused(&roster, day(4)).is_ok(), is_valid, "day {number}");
        }
    }
}
