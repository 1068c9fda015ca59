//! A network whose machines are lost comes back from the roster in its backup.

use sha2::{Digest as _, Sha256};
use sorcha_roster::{Issuer, NetworkKey, Roster, RosterError};

use crate::support::{day, issuer, key, keys, keys_in_format_1, merged, network, remove_paris, uri};

/// The roster of a new machine that recovers the network as `office` on day 10.
fn recover(backed_up: &Roster, network_key: &NetworkKey) -> Roster {
    let mut roster = Roster::new(network_key.public_key());
    roster.merge_backup(backed_up).unwrap();
    issuer().recover_network(&mut roster, network_key, (&uri("office"), &key()), day(10)).unwrap();
    Roster::from_bytes(&roster.to_bytes()).unwrap()
}

fn digest_of(issuer: &Issuer) -> [u8; 32] {
    Sha256::digest(issuer.root()).into()
}

#[test]
fn a_recovery_retires_every_root_and_keeps_members_and_removals() {
    let (network_key, mut backed_up, office, paris) = network();
    paris.admit(&mut backed_up, &uri("kiosk"), &key(), day(1)).unwrap();
    paris.remove(&mut backed_up, "laptop", day(2)).unwrap();
    let mut roster = recover(&backed_up, &network_key);

    assert_eq!(roster.retired_roots(), backed_up.trusted_roots());
    assert_eq!(roster.working_issuers().map(|it| it.peer.as_str()).collect::<Vec<_>>(), ["office"]);
    for name in ["paris", "shop", "kiosk"] {
        assert_eq!(roster.key_of(name), backed_up.key_of(name), "{name}");
        assert!(roster.valid_certificate(name, day(10)).is_some(), "{name}");
    }
    assert_eq!((roster.key_of("laptop"), roster.last_removal("laptop")), (None, Some(day(2))));
    assert_eq!(roster.last_removal("office"), None, "the new machine keeps the roles of its name");
    let lost_key = backed_up.key_of("office").unwrap();
    assert_eq!(roster.signatures_end("office", lost_key, &digest_of(&office)), Some(day(10)));

    let members = keys(&roster);
    assert_eq!(keys_in_format_1(&roster), members);
    roster.merge_backup(&backed_up).unwrap();
    assert_eq!(keys(&roster), members, "the restore that follows changes no member");
}

#[test]
fn each_earlier_machine_of_a_name_keeps_its_history() {
    let (network_key, mut backed_up, office, _) = network();
    let first = backed_up.key_of("laptop").unwrap().clone();
    let second = key();
    office.remove(&mut backed_up, "laptop", day(1)).unwrap();
    office.admit(&mut backed_up, &uri("laptop"), &second, day(2)).unwrap();
    office.remove(&mut backed_up, "laptop", day(3)).unwrap();
    let roster = recover(&backed_up, &network_key);
    let ends = [first, second].map(|key| roster.signatures_end("laptop", &key, &digest_of(&office)));
    assert_eq!(ends, [Some(day(1)), Some(day(3))]);
    assert_eq!(roster.key_of("laptop"), None);
}

#[test]
fn a_lost_issuer_admits_no_machine_after_the_recovery() {
    let (network_key, mut stolen, _, paris) = network();
    let roster = recover(&stolen, &network_key);
    paris.admit(&mut stolen, &uri("thief"), &key(), day(5)).unwrap();
    assert_eq!(keys(&merged(&roster, &stolen)), keys(&roster));
}

#[test]
fn a_surviving_member_brings_a_removal_that_the_backup_lacks() {
    let (network_key, mut at_shop, office, _) = network();
    let mut roster = recover(&at_shop, &network_key);
    office.remove(&mut at_shop, "laptop", day(5)).unwrap();
    roster.merge(&at_shop, at_shop.key_of("shop")).unwrap();
    assert_eq!(roster.key_of("laptop"), None);
}

#[test]
fn a_backup_brings_the_removals_of_a_removed_issuer() {
    let (network_key, mut archived, office, paris) = network();
    let mut backed_up = archived.clone();
    paris.remove(&mut backed_up, "laptop", day(2)).unwrap();
    remove_paris((&office, &network_key), &mut backed_up, Some(day(1)), day(3));
    archived.merge_backup(&backed_up).unwrap();
    assert!(archived.member("laptop").unwrap().is_removal_doubtful);
    assert_eq!(archived.merge_backup(&Roster::new([7; 32])), Err(RosterError::OtherNetwork));
}

#[test]
fn a_backup_brings_nothing_from_an_issuer_that_is_already_removed() {
    let (network_key, mut living, office, paris) = network();
    let mut stolen = living.clone();
    remove_paris((&office, &network_key), &mut living, None, day(1));
    paris.remove(&mut stolen, "shop", day(2)).unwrap();
    let members = keys(&living);
    living.merge_backup(&stolen).unwrap();
    assert_eq!(keys(&living), members);

    stolen.merge(&living, None).unwrap();
    living.merge_backup(&stolen).unwrap();
    assert_eq!(keys(&living), members, "the thief gains nothing by copying the issuer's removal");
}

#[test]
fn only_the_series_that_know_of_an_issuers_removal_bring_its_removals_in_any_order() {
    let (network_key, archived, office, paris) = network();
    let mut unaware = archived.clone();
    let mut honest = archived.clone();
    paris.remove(&mut honest, "laptop", day(2)).unwrap();
    let mut stolen = honest.clone();
    paris.remove(&mut stolen, "shop", day(4)).unwrap();
    for roster in [&mut unaware, &mut honest] {
        remove_paris((&office, &network_key), roster, Some(day(1)), day(3));
    }
    let mut series = [stolen, unaware, honest].map(|roster| roster.to_bytes());
    for _ in 0..3 {
        let mut roster = archived.clone();
        assert!(roster.merge_backups(&series).iter().all(Result::is_ok));
        assert_eq!((roster.key_of("shop"), roster.key_of("laptop")), (archived.key_of("shop"), None));
        series.rotate_left(1);
    }
}

#[test]
fn each_membership_of_a_name_keeps_its_history_after_the_removal_of_its_issuer() {
    let (network_key, mut roster, office, paris) = network();
    let machines = [key(), key(), key()];
    paris.admit(&mut roster, &uri("kiosk"), &machines[0], day(1)).unwrap();
    paris.remove(&mut roster, "kiosk", day(2)).unwrap();
    paris.admit(&mut roster, &uri("kiosk"), &machines[1], day(3)).unwrap();
    office.remove(&mut roster, "kiosk", day(4)).unwrap();
    paris.admit(&mut roster, &uri("kiosk"), &machines[2], day(5)).unwrap();
    paris.remove(&mut roster, "kiosk", day(6)).unwrap();
    // The first admission of the shop's key outlasts the issuer that has undone its removal.
    let shop = roster.key_of("shop").unwrap().clone();
    office.remove(&mut roster, "shop", day(1)).unwrap();
    paris.readmit(&mut roster, &uri("shop"), day(2)).unwrap();
    office.remove(&mut roster, "shop", day(3)).unwrap();
    remove_paris((&office, &network_key), &mut roster, None, day(7));

    for roster in [&roster, &recover(&roster, &network_key)] {
        let ends = machines.each_ref().map(|key| roster.signatures_end("kiosk", key, &digest_of(&paris)));
        assert_eq!(ends, [2, 4, 6].map(|number| Some(day(number))));
        assert_eq!(roster.signatures_end("shop", &shop, &digest_of(&office)), Some(day(3)));
        assert_eq!((roster.key_of("kiosk"), roster.key_of("shop")), (None, None));
    }
}

#[test]
fn a_roster_that_has_lost_the_admissions_of_a_name_still_tells_its_machines_apart() {
    let (network_key, mut roster, office, paris) = network();
    let machines = [key(), key()];
    for (machine, number) in machines.iter().zip([1, 3]) {
        paris.admit(&mut roster, &uri("kiosk"), machine, day(number)).unwrap();
        office.remove(&mut roster, "kiosk", day(number + 1)).unwrap();
    }
    // Version 0.3.0 signed no admission of a former member again.
    roster.set_issuer(&network_key, ("paris", paris.root()), true, day(5)).unwrap();
    let roster = recover(&roster, &network_key);
    let ends = machines.map(|key| roster.signatures_end("kiosk", &key, &digest_of(&paris)));
    assert_eq!(ends, [Some(day(2)), Some(day(4))]);
}
