//! What undoes a removal, and what does not.

use sha2::{Digest as _, Sha256};
use sorcha_roster::{FormerMachine, Roster};

use crate::support::{NETWORK, day, key, keys, keys_in_format_1, merged, network, remove_paris, uri};

#[test]
fn a_removal_wins_over_a_renewal_elsewhere_and_a_new_invitation_over_the_removal() {
    let (_, mut here, office, paris) = network();
    let mut there = here.clone();
    assert_eq!(office.remove(&mut here, "laptop", day(1)), Ok(true));
    paris.renew(&mut there, NETWORK, day(20)).unwrap();
    assert!(there.valid_certificate("laptop", day(20)).is_some());
    let mut both = merged(&here, &there);
    paris.renew(&mut both, NETWORK, day(40)).unwrap();
    assert!(both.valid_certificate("laptop", day(40)).is_none());

    let new = key();
    paris.admit(&mut both, &uri("laptop"), &new, day(41)).unwrap();
    let both = merged(&here, &both);
    assert_eq!(both.valid_certificate("laptop", day(41)).unwrap().key, new);
}

#[test]
fn a_restored_backup_undoes_neither_a_removal_nor_an_admission() {
    let (_, mut shop, office, _) = network();
    let mut restored = shop.clone();
    office.admit(&mut shop, &uri("newshop"), &key(), day(1)).unwrap();
    office.remove(&mut shop, "laptop", day(1)).unwrap();
    office.renew(&mut restored, NETWORK, day(20)).unwrap();
    let mut both = merged(&shop, &restored);
    assert_eq!(keys(&both), keys(&shop));
    assert!(both.valid_certificate("newshop", day(20)).is_some());
    office.renew(&mut both, NETWORK, day(20)).unwrap();
    assert_eq!(keys_in_format_1(&both), keys(&shop));
    assert!(both.valid_certificate("newshop", day(45)).is_some());
}

#[test]
fn later_reinstalls_that_do_not_know_of_a_removal_do_not_undo_it() {
    let (_, mut here, office, paris) = network();
    let mut there = here.clone();
    office.remove(&mut here, "laptop", day(1)).unwrap();
    for number in 2..5 {
        paris.admit(&mut there, &uri("laptop"), &key(), day(number)).unwrap();
    }
    let mut both = merged(&here, &there);
    assert_eq!(both.key_of("laptop"), None);
    paris.renew(&mut both, NETWORK, day(5)).unwrap();
    assert_eq!(keys_in_format_1(&both), keys(&both));
}

#[test]
fn an_admission_undoes_only_the_removal_that_it_knew_of_two_at_the_same_moment() {
    let (_, mut here, office, paris) = network();
    let mut there = here.clone();
    office.remove(&mut here, "laptop", day(1)).unwrap();
    paris.remove(&mut there, "laptop", day(1)).unwrap();
    office.admit(&mut here, &uri("laptop"), &key(), day(2)).unwrap();
    assert_eq!(merged(&here, &there).key_of("laptop"), None);
}

#[test]
fn a_reinstall_is_no_removal_and_a_removal_is_remembered_after_the_name_returns() {
    let (network_key, mut roster, office, paris) = network();
    office.admit(&mut roster, &uri("shop"), &key(), day(1)).unwrap();
    paris.remove(&mut roster, "laptop", day(2)).unwrap();
    office.admit(&mut roster, &uri("laptop"), &key(), day(3)).unwrap();
    office.admit(&mut roster, &uri("laptop"), &key(), day(4)).unwrap();
    remove_paris((&office, &network_key), &mut roster, Some(day(0)), day(5));
    assert_eq!((roster.last_removal("shop"), roster.last_removal("laptop")), (None, Some(day(2))));
}

#[test]
fn the_signatures_of_a_removed_key_end_with_the_removal_also_after_the_name_returns() {
    let (network_key, mut roster, office, paris) = network();
    let root: [u8; 32] = Sha256::digest(office.root()).into();
    let stolen_root: [u8; 32] = Sha256::digest(paris.root()).into();
    let before = keys(&roster);
    let new = key();
    office.remove(&mut roster, "laptop", day(1)).unwrap();
    assert_eq!(roster.signatures_end("laptop", &before["laptop"], &root), Some(day(1)));
    office.admit(&mut roster, &uri("laptop"), &new, day(2)).unwrap();
    office.admit(&mut roster, &uri("shop"), &key(), day(2)).unwrap();
    remove_paris((&office, &network_key), &mut roster, None, day(3));
    assert_eq!(roster.signatures_end("laptop", &before["laptop"], &root), Some(day(1)));
    assert_eq!(roster.signatures_end("laptop", &new, &stolen_root), None);
    assert_eq!(roster.signatures_end("shop", &before["shop"], &root), None, "a reinstall voids nothing");
    assert_eq!(roster.signatures_end("office", &key(), &stolen_root), Some(day(3)));
}

#[test]
fn the_removal_by_a_removed_issuer_counts_only_where_a_member_stored_it_first() {
    let (network_key, mut at_office, office, thief) = network();
    let before = keys(&at_office);
    let mut at_thief = at_office.clone();
    let mut at_shop = at_office.clone();
    thief.remove(&mut at_thief, "laptop", day(1)).unwrap();
    at_shop.merge(&at_thief, Some(&before["paris"])).unwrap();
    remove_paris((&office, &network_key), &mut at_office, None, day(2));
    at_shop.merge(&at_office, None).unwrap();
    thief.remove(&mut at_thief, "shop", day(1)).unwrap();

    for sender in [None, Some(&before["paris"]), Some(&key())] {
        assert_eq!(at_office.merge(&at_thief, sender), Ok(false));
        assert_eq!(at_shop.merge(&at_thief, sender), Ok(false));
    }
    assert_eq!(at_office.merge(&at_shop, None), Ok(false), "nothing proves that it is the shop");
    assert_eq!(at_office.merge(&at_shop, Some(&before["shop"])), Ok(true));
    office.renew(&mut at_office, NETWORK, day(2)).unwrap();
    assert!(at_office.member("laptop").unwrap().is_removal_doubtful && at_office.key_of("shop").is_some());
    assert_eq!(keys_in_format_1(&at_office), keys(&at_office));
    assert_eq!(at_office.signatures_end("laptop", &before["laptop"], &[0; 32]), None);
    assert_eq!(at_office.last_removal("laptop"), None);

    let mut invited = at_office.clone();
    office.admit(&mut invited, &uri("laptop"), &key(), day(3)).unwrap();
    assert_eq!(invited.last_removal("laptop"), Some(day(1)), "another machine inherits nothing");

    assert_eq!(office.readmit(&mut at_office, &uri("laptop"), day(3)), Ok(true));
    at_shop.merge(&at_office, None).unwrap();
    assert_eq!(at_shop.valid_certificate("laptop", day(3)).unwrap().key, before["laptop"]);
    assert_eq!(at_shop.last_removal("laptop"), None);
    assert_eq!(keys_in_format_1(&at_shop), keys(&at_shop));
}

#[test]
fn a_certificate_tells_whether_its_machine_still_has_the_name() {
    let (network_key, mut roster, office, thief) = network();
    let certificate = |roster: &Roster, name| roster.member(name).unwrap().certificate.clone().unwrap();
    let [shop, laptop, paris] = ["shop", "laptop", "paris"].map(|name| certificate(&roster, name));
    office.admit(&mut roster, &uri("laptop"), &key(), day(1)).unwrap();
    thief.admit(&mut roster, &uri("shop"), &key(), day(2)).unwrap();
    let mut unseen = roster.clone();
    thief.admit(&mut unseen, &uri("ghost"), &key(), day(2)).unwrap();
    // The honest issuer renews the certificate of the false shop.
    office.renew(&mut roster, NETWORK, day(20)).unwrap();
    let false_shop = certificate(&roster, "shop");
    let ghost = certificate(&unseen, "ghost");
    remove_paris((&office, &network_key), &mut roster, Some(day(2)), day(21));

    assert_eq!(roster.former_machine(&shop.der), None);
    for (certificate, name, expected) in [
        (laptop, "laptop", FormerMachine::Replaced),
        (paris, "paris", FormerMachine::Removed),
        (false_shop, "shop", FormerMachine::OfRemovedIssuer),
        (ghost, "ghost", FormerMachine::OfRemovedIssuer),
    ] {
        assert_eq!(roster.former_machine(&certificate.der), Some((name.to_owned(), expected)));
    }
}

#[test]
fn a_removal_ends_the_signatures_of_all_earlier_keys_also_after_the_name_returns() {
    let (_, mut roster, office, _) = network();
    let keys = [key(), key(), key()];
    let root = Sha256::digest(office.root()).into();
    office.admit(&mut roster, &uri("laptop"), &keys[0], day(1)).unwrap();
    office.admit(&mut roster, &uri("laptop"), &keys[1], day(2)).unwrap();
    office.remove(&mut roster, "laptop", day(3)).unwrap();
    office.admit(&mut roster, &uri("laptop"), &keys[2], day(4)).unwrap();
    let ends = keys.map(|key| roster.signatures_end("laptop", &key, &root));
    assert_eq!(ends, [Some(day(3)), Some(day(3)), None]);
}
