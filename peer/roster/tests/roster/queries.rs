//! What a roster and an issuer answer to the rest of the peer, and the exact times at which their answers
//! change.

use jiff::{SignedDuration, Timestamp};
use sha2::{Digest as _, Sha256};
use sorcha_pki::authority::certificate_to_pem;
use sorcha_roster::{FormerMachine, Invitation, Issuer, RecoveryCode, Roster, RosterError};

use crate::support::{NETWORK, day, issuer, key, keys, keys_in_format_1, merged, network, remove_paris, uri};

const SECOND: SignedDuration = SignedDuration::from_secs(1);

#[test]
fn the_root_of_a_removed_issuer_is_retired_for_good() {
    let (network_key, mut roster, office, paris) = network();
    remove_paris((&office, &network_key), &mut roster, None, day(1));
    roster.set_issuer(&network_key, ("paris", paris.root()), false, day(2)).unwrap();
    assert_eq!([&office, &paris].map(|issuer| issuer.is_active(&roster)), [true, false]);
    assert_eq!(roster.trusted_roots(), certificate_to_pem(office.root()));
    assert_eq!(roster.retired_roots(), certificate_to_pem(paris.root()));
    assert_eq!(roster.network_key(), &network_key.public_key());
    let ends = [&office, &paris]
        .map(|issuer| roster.certification_end("shop", &key(), &Sha256::digest(issuer.root()).into()));
    assert_eq!(ends, [None, Some(day(1))]);
}

#[test]
fn only_a_member_is_removed_and_only_a_removed_member_readmitted() {
    let (_, mut roster, office, paris) = network();
    let before = keys(&roster);
    assert_eq!(paris.remove(&mut roster, "laptop", day(1)), Ok(true));
    let laptop = roster.member("laptop").unwrap();
    assert_eq!((laptop.by.as_str(), laptop.since, laptop.is_removal_doubtful), ("paris", day(1), false));
    for name in ["laptop", "stranger"] {
        assert_eq!(office.remove(&mut roster, name, day(2)), Ok(false));
    }
    for (name, expected) in [("shop", false), ("stranger", false), ("laptop", true)] {
        assert_eq!(roster.can_readmit(name), expected, "{name}");
        assert_eq!(office.readmit(&mut roster, &uri(name), day(2)), Ok(expected), "{name}");
    }
    assert_eq!(keys(&roster), before);
    assert_eq!(roster.member_with_key(&before["shop"]).unwrap().name, "shop");
}

#[test]
fn a_merge_says_whether_anything_was_new() {
    let (_, mut roster, office, _) = network();
    let before = roster.clone();
    let mut later = roster.clone();
    office.remove(&mut later, "laptop", day(1)).unwrap();
    assert_ne!(roster, later);
    assert_ne!(Roster::new([1; 32]), Roster::new([2; 32]));
    assert_eq!(
        [&later, &later, &before].map(|other| roster.merge(other, None).unwrap()),
        [true, false, false]
    );
}

#[test]
fn a_root_is_valid_from_a_day_before_its_creation_for_ten_years() {
    let issuer = issuer();
    let begins = day(-1) - SignedDuration::from_mins(5);
    assert_eq!(issuer.not_after(), day(3650));
    assert_eq!([begins - SECOND, begins].map(|now| issuer.check_clock(now).is_ok()), [false, true]);
    let earliest: Timestamp = "2025-01-01T00:00:00Z".parse().unwrap();
    assert_eq!(
        [earliest - SECOND, earliest].map(|now| Issuer::generate_root("acme", now).is_ok()),
        [false, true]
    );
}

#[test]
fn the_first_issuer_renews_after_ten_days_and_the_second_two_days_later() {
    let (_, roster, office, paris) = network();
    let order = if roster.working_issuers().next().unwrap().peer == "office" {
        [office, paris]
    } else {
        [paris, office]
    };
    for (issuer, due) in order.iter().zip([day(10), day(12)]) {
        let mut renewed = roster.clone();
        assert_eq!(issuer.renew(&mut renewed, NETWORK, due - SECOND), Ok(Vec::new()));
        assert_eq!(renewed, roster);
        assert_eq!(issuer.renew(&mut renewed, NETWORK, due).unwrap().len(), 4);
        let [old, new] = [&roster, &renewed].map(|roster| roster.valid_certificate("shop", due).unwrap());
        assert_ne!(old, new);
        assert_eq!(new.to_pem(), certificate_to_pem(&new.der));
    }
}

#[test]
fn an_issuer_stops_renewing_at_the_end_of_its_root() {
    let (_, mut roster, office, _) = network();
    for (number, renewed) in [(3651, 0), (3650, 0), (3625, 4), (3649, 0)] {
        assert_eq!(office.renew(&mut roster, NETWORK, day(number)).unwrap().len(), renewed, "day {number}");
    }
}

#[test]
fn an_issuer_signs_nothing_more_for_a_removal_that_is_listed() {
    let (_, mut roster, office, paris) = network();
    office.remove(&mut roster, "laptop", day(1)).unwrap();
    let before = roster.clone();
    paris.renew(&mut roster, NETWORK, day(2)).unwrap();
    assert_eq!(roster, before);
}

#[test]
fn of_two_unrelated_admissions_the_later_one_counts() {
    let (_, mut here, office, paris) = network();
    let mut there = here.clone();
    let later = key();
    for _ in 0..2 {
        office.admit(&mut here, &uri("shop"), &key(), day(1)).unwrap();
    }
    paris.admit(&mut there, &uri("shop"), &later, day(2)).unwrap();
    assert_eq!(merged(&here, &there).key_of("shop"), Some(&later));
}

#[test]
fn what_an_issuer_did_is_taken_over_up_to_the_time_of_the_theft() {
    let (network_key, mut roster, office, paris) = network();
    paris.remove(&mut roster, "shop", day(1)).unwrap();
    paris.remove(&mut roster, "laptop", day(2)).unwrap();
    paris.admit(&mut roster, &uri("ghost"), &key(), day(2)).unwrap();
    let ghost = roster.member("ghost").unwrap().certificate.clone().unwrap();
    remove_paris((&office, &network_key), &mut roster, Some(day(2)), day(3));
    assert_eq!(
        ["shop", "laptop", "ghost"].map(|name| roster.last_removal(name)),
        [Some(day(1)), None, Some(day(3))]
    );
    assert_eq!(["shop", "laptop"].map(|name| roster.member(name).unwrap().by.as_str()), ["office", "paris"]);
    assert_eq!(roster.former_machine(&ghost.der), Some(("ghost".to_owned(), FormerMachine::Removed)));
    assert!(!roster.can_readmit("ghost"));

    assert_eq!(office.remove(&mut roster, "laptop", day(4)), Ok(true));
    assert_eq!(roster.last_removal("laptop"), Some(day(4)));
}

#[test]
fn an_issuer_gets_its_own_name_back_even_if_no_time_of_theft_is_given() {
    let (network_key, mut roster, office, thief) = network();
    let before = keys(&roster);
    thief.admit(&mut roster, &uri("office"), &key(), day(1)).unwrap();
    remove_paris((&office, &network_key), &mut roster, None, day(2));
    assert_eq!(roster.key_of("office"), Some(&before["office"]));
}

#[test]
fn a_renewed_member_of_a_removed_issuer_is_shown_as_removed_in_both_formats() {
    let (network_key, mut roster, office, paris) = network();
    paris.admit(&mut roster, &uri("ghost"), &key(), day(1)).unwrap();
    office.renew(&mut roster, NETWORK, day(20)).unwrap();
    roster.set_issuer(&network_key, ("paris", paris.root()), true, day(21)).unwrap();
    office.renew(&mut roster, NETWORK, day(21)).unwrap();
    let ghost = roster.member("ghost").unwrap();
    assert_eq!((ghost.key.as_ref(), ghost.by.as_str(), ghost.since), (None, "paris", day(1)));
    assert_eq!(keys_in_format_1(&roster), keys(&roster));
    assert_eq!(roster.last_removal("ghost"), None);
}

#[test]
fn a_message_with_too_many_issuers_is_refused_even_if_they_repeat() {
    let mut message = network().1.to_message();
    message.issuers = vec![message.issuers[0].clone(); 65];
    assert_eq!(Roster::from_message(message), Err(RosterError::TooLarge { what: "issuers", max: 64 }));
}

#[test]
fn the_text_of_an_invitation_has_at_most_4_kibibytes() {
    for (addresses, is_read) in [(100, true), (200, false)] {
        let addresses = vec!["office.example.org:7450".to_owned(); addresses];
        let (invitation, _) =
            Invitation::create(uri("oslo"), &Roster::new([7; 32]), addresses, day(1)).unwrap();
        assert_eq!(invitation.to_text().parse::<Invitation>().is_ok(), is_read);
        assert!(format!("{invitation:?}").contains("oslo"));
    }
}

#[test]
fn a_recovery_code_is_read_with_letters_that_look_like_digits() {
    let code: RecoveryCode = "SMOM-IKFB-AVCJ-MXOW-J9TW-F2H6-KFGA".parse().unwrap();
    assert_eq!(code.to_text().as_str(), "SM0M-1KFB-AVCJ-MX0W-J9TW-F2H6-KFGA");
    assert_eq!(format!("{code:?}"), "RecoveryCode { .. }");
}
