//! Tests of the outbox.

use super::entry::DENIED_MIN;
use super::*;
use crate::config::{Identity, ProtocolConfig};
use crate::context::StoreStatus;

fn id(number: u64) -> TxId {
    TxId::of_header(&number.to_le_bytes())
}

fn at(ms: u64) -> Time {
    Time::from_micros(ms * 1000)
}

fn wall(ms: u64) -> WallTime {
    WallTime::from_unix_ms(ms)
}

fn clocks(ms: u64) -> Now {
    Now { time: at(ms), wall: wall(ms) }
}

fn key(number: u64) -> SyncKey {
    SyncKey { published: wall(number * 10), id: id(number) }
}

fn item(number: u64) -> OutboxItem {
    OutboxItem { key: key(number), private: None, is_returned: false }
}

fn floor(ms: u64) -> impl Floors {
    move |_| Some(wall(ms))
}

fn published_from(ms: u64) -> impl Fn(Publication) -> bool {
    move |publication| publication.published >= wall(ms)
}

fn context() -> Context {
    let store = StoreStatus::new(0, wall(0));
    Context::new(ProtocolConfig::default(), Identity { uri: "me".into() }, 1, 1, store, Now::default())
}

fn due(outbox: &Outbox, now: Time) -> Vec<TxId> {
    outbox.due(now).into_iter().flat_map(|(_, ids)| ids).collect()
}

/// An outbox of `count` transactions, accepted at 1, 2, ... ms and published at ten times that.
fn outbox(count: u64) -> Outbox {
    let mut outbox = Outbox::new(0);
    (1..=count).for_each(|number| outbox.accepted(key(number), None, at(number)));
    outbox
}

#[test]
fn confirmed_or_covered_ids_are_removed_and_the_rest_are_queried() {
    let mut outbox = Outbox::new(0);
    for number in 0..5 {
        outbox.accepted(key(number), None, at(number * 100));
    }
    outbox.confirmed(&id(0), CopyValue::Counts);
    outbox.covered(None, CopyValue::Counts, at(300), published_from(0), &[id(2)]);
    assert_eq!(outbox.len(), 3, "1 is covered; 3 and 4 are younger than the round");
    assert_eq!(outbox.take_delivered(), [key(0), key(1)]);
    assert_eq!(outbox.delivered.len(), 0);
    assert_eq!(due(&outbox, at(1_199)), []);
    assert_eq!(due(&outbox, at(1_300)), [id(2), id(3)]);
    outbox.asked(BTreeMap::new(), at(1_300));
    assert_eq!(due(&outbox, at(3_299)), []);
    assert_eq!(due(&outbox, at(3_300)).len(), 3);
}

#[test]
fn only_an_answer_that_confirms_half_of_a_query_is_followed_by_the_next_at_once() {
    let mut outbox = outbox(4);
    let peer = PeerId::of_uri("spiffe://test/test/other");
    let all: Vec<TxId> = (0..4).map(id).collect();
    outbox.asked([(peer, all.clone())].into(), at(5_000));
    outbox.denied(&peer, &all[..1]);
    assert_eq!(due(&outbox, at(5_100)), [], "the peer is still fetching");
    outbox.denied(&peer, &all[1..]);
    assert_eq!(due(&outbox, at(5_100)), [], "a later confirmation is no answer");
    outbox.asked([(peer, all.clone())].into(), at(8_000));
    outbox.denied(&peer, &all[..2]);
    assert_ne!(due(&outbox, at(8_100)), []);
}

#[test]
fn a_transaction_below_the_floor_of_a_round_stays_until_it_is_republished() {
    let mut outbox = outbox(3);
    outbox.covered(None, CopyValue::Counts, at(9), published_from(20), &[id(3)]);
    assert_eq!(outbox.len(), 2, "10 was not compared, 30 is not held there");
    outbox.confirmed(&id(1), CopyValue::Expiring);
    assert_eq!(outbox.len(), 2, "one that says that it holds it may lie");
    assert_eq!(outbox.renew(floor(20), clocks(9)), [id(1)]);
    assert_eq!(outbox.renew(floor(99), clocks(9)), [], "one after another");
    outbox.confirmed(&id(1), CopyValue::Expiring);
    assert_eq!(outbox.len(), 2, "the store does not yet know it by its new time");
    assert!(outbox.renewed(&id(1), Some(wall(50)), at(9)));
    assert_eq!(outbox.take_delivered(), [key(2), SyncKey { published: wall(50), id: id(1) }]);
    assert_eq!(outbox.renew(floor(40), clocks(9)), [id(3)]);
    assert!(outbox.renewed(&id(3), None, at(9)), "it could not be");
    assert_eq!(outbox.renew(floor(40), clocks(9)), [id(3)]);
    assert!(!outbox.renewed(&id(9), None, at(9)));
}

#[test]
fn an_ignored_copy_does_not_deliver_a_transaction_that_is_being_republished() {
    let mut outbox = outbox(1);
    assert_eq!(outbox.renew(floor(20), clocks(9)), [id(1)]);
    outbox.confirmed(&id(1), CopyValue::Ignored);
    outbox.renewed(&id(1), Some(wall(50)), at(9));
    assert_eq!(outbox.len(), 1);
}

#[test]
fn a_transaction_that_peers_keep_denying_is_republished_with_backoff() {
    let mut outbox = outbox(1);
    let peer = PeerId::of_uri("spiffe://test/test/other");
    let mut renewed = Vec::new();
    for question in 1..=100 {
        let now = at(question * 10_000);
        outbox.asked([(peer, vec![id(1)])].into(), now);
        outbox.denied(&peer, &[]);
        if outbox.renew(floor(0), clocks(question * 10_000)) == [id(1)] {
            renewed.push(question);
            outbox.renewed(&id(1), Some(wall(question * 10_000)), at(9));
        }
    }
    assert_eq!(renewed, [10, 30, 70], "after 10, 20 and 40 more");
}

#[test]
fn a_transaction_that_is_dated_ahead_keeps_its_signature_until_its_date() {
    let mut outbox = outbox(1);
    let peer = PeerId::of_uri("spiffe://test/test/other");
    assert_eq!(outbox.renew(floor(20), clocks(9)), [id(1)]);
    outbox.renewed(&id(1), Some(wall(9_000_000)), at(9));
    for question in 1..=100 {
        let now = clocks(question * 10_000);
        outbox.asked([(peer, vec![id(1)])].into(), now.time);
        outbox.denied(&peer, &[]);
        assert_eq!(outbox.renew(floor(0), now), []);
    }
    assert_eq!(outbox.renew(floor(0), clocks(9_000_000)), [id(1)]);
}

#[test]
fn after_a_start_the_outbox_is_listed_from_the_store() {
    let mut outbox = Outbox::new(3);
    assert_eq!(outbox.len(), 3);
    assert!(outbox.wants_list() && !outbox.wants_list(), "it is asked once");
    outbox.listed(None, at(1));
    assert!(outbox.wants_list(), "it could not be read");
    outbox.listed(Some(OutboxList { oldest: (1..=3).map(item).collect(), len: 3 }), at(2));
    assert_eq!((outbox.len(), outbox.wants_list()), (3, false));
    outbox.covered(None, CopyValue::Counts, at(3), published_from(0), &[id(2)]);
    assert_eq!(outbox.len(), 1);
}

#[test]
fn no_transaction_of_a_removed_writer_is_confirmed_before_the_store_is_listed() {
    let mut outbox = Outbox::new(1);
    let register = RegisterId::MAX;
    let list = |returned: u64| {
        let private =
            |number| OutboxItem { private: Some(register), is_returned: number == returned, ..item(number) };
        Some(OutboxList { oldest: vec![private(1), private(2)], len: 2 })
    };
    outbox.stop_confirming(register);
    outbox.accepted(key(2), Some(register), at(1));
    assert!(outbox.wants_list());
    outbox.list_again(register);
    outbox.listed(list(0), at(2));
    outbox.covered(Some(register), CopyValue::Counts, at(3), published_from(0), &[]);
    assert_eq!(outbox.len(), 2, "that list is from before the declaration was saved");
    assert!(outbox.wants_list());
    outbox.listed(list(2), at(4));
    outbox.covered(Some(register), CopyValue::Counts, at(5), published_from(0), &[]);
    assert_eq!(outbox.take_delivered(), [key(1)]);
}

#[test]
fn ids_beyond_the_bound_wait_in_the_store() {
    let count = TRACKED_MAX as u64 + 10;
    let mut outbox = outbox(count);
    assert_eq!((outbox.tracked.len(), outbox.len()), (TRACKED_MAX, count));
    assert!(!outbox.wants_list(), "enough are followed");
    outbox.covered(None, CopyValue::Counts, at(count + 1), published_from(0), &[]);
    assert_eq!((outbox.len(), outbox.take_delivered().len()), (10, TRACKED_MAX));
    assert!(outbox.wants_list());
    let oldest = (count - 9..=count).map(item).collect();
    outbox.listed(Some(OutboxList { oldest, len: 10 }), at(count + 2));
    outbox.covered(None, CopyValue::Counts, at(count + 3), published_from(0), &[]);
    assert_eq!(outbox.len(), 0);
    assert!(outbox.sole.iter().next().is_none());
}

#[test]
fn a_transaction_that_peers_keep_denying_is_undeliverable_until_it_is_retried() {
    let mut outbox = outbox(2);
    let peer = PeerId::of_uri("spiffe://test/test/other");
    for round in 1..=u64::from(DENIED_MIN) {
        outbox.asked([(peer, vec![id(1)])].into(), at(round * 2_000));
        outbox.denied(&PeerId::of_uri("spiffe://test/test/another"), &[]);
        outbox.denied(&peer, &[]);
        outbox.denied(&peer, &[]);
    }
    let ctx = context();
    let stuck = |outbox: &Outbox, ms: u64| -> Vec<bool> {
        let mut views = outbox.views(9, &[], Now { time: at(ms), wall: wall(ms) }, &ctx);
        views.sort_by_key(|view| view.id != id(1));
        views.iter().map(|view| !view.undeliverable.is_empty()).collect()
    };
    assert_eq!(stuck(&outbox, 60_000), [false, false], "it is given a minute");
    assert_eq!(stuck(&outbox, 60_001), [true, false], "the peer `other` was not asked about the second one");
    assert!(outbox.retry(&id(1)) && !outbox.retry(&id(3)));
    assert_eq!(stuck(&outbox, 60_001), [false, false]);
}

#[test]
fn entries_of_one_moment_are_listed_by_id() {
    let mut outbox = Outbox::new(0);
    (1..=9).for_each(|number| outbox.accepted(key(number), None, at(5)));
    let by_id: BTreeSet<TxId> = (1..=9).map(id).collect();
    let views = outbox.views(4, &[], clocks(100), &context());
    assert!(views.iter().map(|view| view.id).eq(by_id.into_iter().take(4)));
}

#[test]
fn republishing_keeps_the_total_of_denials() {
    let mut outbox = outbox(1);
    let office = PeerId::of_uri("office");
    outbox.asked(BTreeMap::from([(office, vec![id(1)])]), at(2_000));
    outbox.denied(&office, &[]);
    assert!(outbox.was_all_denied);
    assert_eq!(outbox.renew(floor(100), clocks(3_000)), [id(1)]);
    outbox.renewed(&id(1), Some(wall(3_000)), at(9));
    let view = outbox.views(1, &[], clocks(3_000), &context()).remove(0);
    assert_eq!((view.denied, view.denied_in_all), (0, 1));
    outbox.retry(&id(1));
    assert_eq!(outbox.views(1, &[], clocks(3_000), &context())[0].denied_in_all, 0);
}

#[test]
fn a_round_that_began_before_a_transaction_got_its_new_date_does_not_confirm_it() {
    let mut outbox = outbox(1);
    assert_eq!(outbox.renew(floor(20), clocks(5)), [id(1)]);
    outbox.renewed(&id(1), Some(wall(50)), at(9));
    outbox.covered(None, CopyValue::Counts, at(8), published_from(20), &[]);
    assert_eq!(outbox.len(), 1);
    outbox.covered(None, CopyValue::Counts, at(9), published_from(20), &[]);
    assert_eq!(outbox.len(), 0);
}

#[test]
fn a_copied_transaction_rests_until_a_destination_is_linked() {
    let mut outbox = outbox(3);
    outbox.confirmed(&id(1), CopyValue::Interim);
    outbox.covered(None, CopyValue::Interim, at(9), published_from(0), &[id(3)]);
    assert_eq!((outbox.len(), outbox.len_sole(), outbox.take_delivered()), (3, 1, vec![]));
    assert_eq!(due(&outbox, at(5_000)), [id(3)]);
    assert_eq!(outbox.renew(floor(25), clocks(9)), []);

    outbox.with_destination.insert(None);
    assert_eq!(due(&outbox, at(5_000)), [id(1), id(2), id(3)]);
    assert_eq!(outbox.renew(floor(15), clocks(9)), [id(1)]);
    outbox.renewed(&id(1), Some(wall(50)), at(9));
    outbox.covered(None, CopyValue::Counts, at(9), published_from(0), &[]);
    assert_eq!((outbox.len(), outbox.can_be_confirmed()), (0, false));
}
