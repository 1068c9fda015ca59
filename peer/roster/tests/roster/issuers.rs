//! Issuers that are stolen, lost, away, or have a wrong clock.

use jiff::{SignedDuration, Timestamp};
use sorcha_roster::{IssueError, Issuer, RecoveryCode, Roster, RosterError};

use crate::support::{
    DAY, NETWORK, day, issuer, key, keys, keys_in_format_1, merged, network, remove_paris, uri,
};

#[test]
fn a_stolen_issuer_is_out_at_once_with_all_that_it_did() {
    let (network_key, mut roster, office, thief) = network();
    thief.admit(&mut roster, &uri("lyon"), &key(), day(0)).unwrap();
    let mut expected = keys(&roster);
    expected.remove("paris");
    // The names of the shop and of the office are given to the thief's keys, and a new member is admitted.
    for name in ["shop", "office", "ghost"] {
        thief.admit(&mut roster, &uri(name), &key(), day(1)).unwrap();
    }
    thief.remove(&mut roster, "office", day(1)).unwrap();
    office.renew(&mut roster, NETWORK, day(25)).unwrap();

    remove_paris((&office, &network_key), &mut roster, Some(day(1)), day(26));
    assert_eq!(keys(&roster), expected);
    assert_eq!(keys_in_format_1(&roster), expected);
    assert!(expected.keys().all(|name| roster.valid_certificate(name, day(26)).is_some()));
    assert_eq!(thief.admit(&mut roster, &uri("ghost"), &key(), day(26)), Err(IssueError::NotAnIssuer));
    assert_eq!(roster.trusted_roots().matches("BEGIN").count(), 1);
}

#[test]
fn other_issuers_stay_although_the_stolen_one_has_admitted_them_since_the_theft() {
    let (network_key, mut roster, _, paris) = network();
    let rome = issuer();
    let oslo = issuer();
    for (name, issuer) in [("rome", &rome), ("oslo", &oslo)] {
        paris.admit(&mut roster, &uri(name), &key(), day(2)).unwrap();
        roster.set_issuer(&network_key, (name, issuer.root()), false, day(2)).unwrap();
        issuer.renew(&mut roster, NETWORK, day(2)).unwrap();
    }
    remove_paris((&rome, &network_key), &mut roster, Some(day(1)), day(3));
    assert!(["rome", "oslo"].iter().all(|name| roster.valid_certificate(name, day(3)).is_some()));
}

#[test]
fn a_reinstall_by_an_issuer_outlasts_that_issuer() {
    let (network_key, mut roster, office, paris) = network();
    let new = key();
    paris.admit(&mut roster, &uri("shop"), &new, day(1)).unwrap();
    remove_paris((&office, &network_key), &mut roster, None, day(2));
    assert_eq!(roster.valid_certificate("shop", day(2)).unwrap().key, new);
}

#[test]
fn a_reinstalled_issuer_issues_nothing_and_delays_no_renewal() {
    let (_, mut roster, office, paris) = network();
    paris.admit(&mut roster, &uri("office"), &key(), day(1)).unwrap();
    assert_eq!(paris.renew(&mut roster, NETWORK, day(10)).unwrap(), ["laptop", "paris", "shop"]);
    // Not even if the old disk runs again.
    office.renew(&mut roster, NETWORK, day(35)).unwrap();
    assert_eq!(roster.working_issuers().map(|it| it.peer.as_str()).collect::<Vec<_>>(), ["paris"]);
}

#[test]
fn an_issuer_in_1970_makes_no_root_and_no_certificate_but_still_removes() {
    let (_, mut roster, office, _) = network();
    let before = roster.clone();
    let now = Timestamp::UNIX_EPOCH + DAY;
    assert!(matches!(Issuer::generate_root("acme", now), Err(IssueError::ClockBehind { .. })));
    assert!(matches!(
        office.admit(&mut roster, &uri("oslo"), &key(), now),
        Err(IssueError::ClockBehind { .. })
    ));
    assert_eq!(office.renew(&mut roster, NETWORK, now), Ok(Vec::new()));
    assert_eq!(roster, before);
    assert_eq!(office.remove(&mut roster, "laptop", now), Ok(true));
    assert_eq!(roster.last_removal("laptop"), Some(day(0)));
}

#[test]
fn an_issuer_whose_clock_is_months_behind_takes_no_certificate_away() {
    let (_, mut shop, office, _) = network();
    office.renew(&mut shop, NETWORK, day(200)).unwrap();
    let mut at_office = shop.clone();
    office.renew(&mut at_office, NETWORK, day(100)).unwrap();
    assert!(merged(&shop, &at_office).valid_certificate("shop", day(201)).is_some());
}

#[test]
fn an_issuer_whose_clock_was_ahead_renews_once_it_is_right() {
    let (_, mut roster, office, _) = network();
    office.renew(&mut roster, NETWORK, day(400)).unwrap();
    office.renew(&mut roster, NETWORK, day(1)).unwrap();
    assert!(roster.valid_certificate("shop", day(1)).is_some());
}

#[test]
fn a_new_certificate_is_valid_by_a_clock_in_the_wrong_time_zone() {
    let (_, roster, ..) = network();
    let roster = Roster::from_bytes(&roster.to_bytes()).unwrap();
    assert!(roster.valid_certificate("shop", day(0) - SignedDuration::from_hours(14)).is_some());
}

#[test]
fn a_roster_takes_no_more_issuers_than_peers_can_read() {
    let (network_key, mut roster, office, _) = network();
    let mut add = || roster.set_issuer(&network_key, ("more", issuer().root()), false, day(0));
    (2..64).for_each(|_| add().unwrap());
    assert_eq!(add(), Err(RosterError::TooLarge { what: "issuers", max: 64 }));
    roster.set_issuer(&network_key, ("office", office.root()), true, day(0)).expect("one can be removed");
    assert_eq!(Roster::from_bytes(&roster.to_bytes()), Ok(roster));
}

#[test]
fn only_the_network_key_makes_an_issuer() {
    let (_, roster, ..) = network();
    let stranger = issuer();
    let other = RecoveryCode::generate().unwrap().network_key();
    let mut changed = roster.clone();
    assert_eq!(
        changed.set_issuer(&other, ("x", stranger.root()), false, day(0)),
        Err(RosterError::OtherNetwork)
    );
    let mut message = roster.to_message();
    message.issuers[0].signature = message.issuers[1].signature.clone();
    assert_eq!(Roster::from_message(message), Err(RosterError::Unsigned("an issuer")));
    let mut message = roster.to_message();
    message.member_lists[0].signature = message.member_lists[1].signature.clone();
    assert_eq!(Roster::from_message(message), Err(RosterError::Unsigned("a list of members")));
    let mut message = roster.to_message();
    message.changes[0].signature = message.changes[1].signature.clone();
    assert_eq!(Roster::from_message(message), Err(RosterError::Unsigned("a change of a member")));
    assert_eq!(changed.merge(&Roster::new(other.public_key()), None), Err(RosterError::OtherNetwork));
}

/// Five offices, each away for up to 60 days at a time, of which two issue certificates. The peers run on
/// their own.
#[test]
fn a_network_lives_for_a_year_without_a_person() {
    let (_, mut roster, office, paris) = network();
    for name in ["berlin", "lyon", "oslo"] {
        office.admit(&mut roster, &uri(name), &key(), day(0)).unwrap();
    }
    let names = ["office", "paris", "berlin", "lyon", "oslo"];
    let mut rosters = names.map(|_| roster.clone());
    // A fixed pattern in which each is away for 60 days, at another time, and one issuer is always there.
    let is_there = |index: usize, day: usize| !(index * 61..index * 61 + 60).contains(&(day % 305));
    for number in 0..365 {
        let now = day(0) + DAY * i32::try_from(number).unwrap();
        for (index, issuer) in [&office, &paris].into_iter().enumerate() {
            if is_there(index, number) {
                issuer.renew(&mut rosters[index], NETWORK, now).unwrap();
            }
        }
        let present: Vec<usize> = (0..names.len()).filter(|index| is_there(*index, number)).collect();
        let mut known = rosters[present[0]].clone();
        for index in &present {
            known.merge(&rosters[*index], None).unwrap();
        }
        for index in present {
            rosters[index] = known.clone();
            assert!(known.valid_certificate(names[index], now).is_some(), "{} on day {number}", names[index]);
        }
    }
}
