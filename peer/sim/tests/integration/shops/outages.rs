//! The shops go on while the head office is off.

use sorcha_peer_core::event::Event;
use sorcha_peer_sim::network::lans::{Ports, Router};
use sorcha_peer_sim::network::partition::Partition;
use sorcha_peer_sim::queue::Micros;

use super::chain::{Chain, MINUTE, OFFICE, OPEN, PRIVATE, Route, SECOND};

/// These tills submit orders in turn, one in each `interval`. Each order must reach all of them within 2 s.
#[track_caller]
fn trade(chain: &mut Chain, tills: &[usize], orders: usize, interval: Micros) {
    for origin in tills.iter().cycle().take(orders) {
        chain.expect_delivery(2 * SECOND, OPEN, *origin, tills);
        chain.run_for(interval - 2 * SECOND);
    }
}

#[track_caller]
fn expect_no_till_forgotten(chain: &Chain) {
    let office = chain.world.state.machines[OFFICE].id;
    chain.expect_no_event(|event| matches!(event, Event::PeerLeft { peer, .. } if *peer != office));
}

#[test]
fn ten_shops_get_every_order_within_two_seconds_while_the_office_is_off_for_ten_minutes() {
    for is_silent in [false, true] {
        let mut chain = Chain::settled(&[Router::default(); 10], 1);
        let tills: Vec<usize> = chain.tills().collect();
        trade(&mut chain, &tills, 40, 2 * SECOND);
        chain.world.crash(OFFICE, is_silent);
        trade(&mut chain, &tills, 30, 2 * SECOND);
        trade(&mut chain, &tills, 30, 18 * SECOND);
        expect_no_till_forgotten(&chain);
        chain.start(OFFICE);
        chain.expect_within(MINUTE, "the office has all links and all orders", |chain| {
            chain.linked_tills(OFFICE, Route::Internet) == tills
                && chain.world.state.machines[OFFICE].disk.store.transactions.len() == 100
        });
    }
}

#[test]
fn a_chain_that_is_large_enough_for_a_grid_goes_on_too() {
    let mut chain = Chain::settled(&[Router::default(); 15], 2);
    let tills: Vec<usize> = chain.tills().collect();
    // After so many orders without a loss, the peers announce sparsely.
    trade(&mut chain, &tills, 40, 2 * SECOND);
    chain.world.crash(OFFICE, true);
    trade(&mut chain, &tills, 30, 3 * SECOND);
    expect_no_till_forgotten(&chain);
}

#[test]
fn shops_know_each_other_for_longer_than_a_record_is_valid() {
    let mut chain = Chain::settled(&[Router::default(); 8], 1);
    let tills: Vec<usize> = chain.tills().collect();
    chain.world.crash(OFFICE, true);
    trade(&mut chain, &tills, 8, 15 * MINUTE);
    expect_no_till_forgotten(&chain);
}

#[test]
fn shops_that_cannot_link_leave_no_gap_between_the_others() {
    let random = Router { ports: Ports::Random, ..Router::default() };
    let mut chain = Chain::settled(&[Router::default(), random, random].repeat(4), 1);
    chain.run_for(2 * MINUTE);
    chain.world.crash(OFFICE, true);
    trade(&mut chain, &[1, 4, 7, 10], 8, 10 * SECOND);
}

#[test]
fn a_shop_introduces_two_others_that_have_lost_their_link() {
    let mut chain = Chain::settled(&[Router::default(); 3], 1);
    chain.world.crash(OFFICE, true);
    for pair in [[1, 2], [2, 3], [1, 3]] {
        chain.run_for(2 * MINUTE);
        chain.expect_route(SECOND, pair, Route::Internet);
        let state = &mut chain.world.state;
        let link = state.network.carrier(pair[0], pair[1]).expect("they are linked");
        state.network.sever(state.now, link);
        chain.expect_within(MINUTE, "the silent link is closed", |chain| {
            !chain.world.state.network.is_open(link)
        });
        chain.expect_route(30 * SECOND, pair, Route::Internet);
    }
    expect_no_till_forgotten(&chain);
}

/// The transport ends a link in this way when a certificate is renewed.
#[test]
fn two_shops_whose_link_is_reset_need_no_introducer() {
    let mut chain = Chain::settled(&[Router::default(); 2], 1);
    chain.world.crash(OFFICE, true);
    for _ in 0..4 {
        chain.run_for(MINUTE);
        chain.world.reset_links(|_| true);
        chain.run_for(SECOND);
        chain.expect_delivery(SECOND, OPEN, 1, &[2]);
    }
}

#[test]
fn the_network_heals_while_one_shop_after_another_closes() {
    let mut chain = Chain::settled(&[Router::default(); 10], 1);
    let mut tills: Vec<usize> = chain.tills().collect();
    chain.world.crash(OFFICE, true);
    // Without new links, till 1 would be alone in the end.
    for closing in chain.linked_tills(1, Route::Internet) {
        chain.world.crash(closing, true);
        tills.retain(|till| *till != closing);
        chain.run_for(2 * MINUTE);
        trade(&mut chain, &tills, 2, 2 * SECOND);
    }
}

#[test]
fn a_till_that_restarts_rejoins_through_the_till_beside_it() {
    let mut chain = Chain::settled(&[Router::default(); 3], 2);
    let tills: Vec<usize> = chain.tills().collect();
    chain.world.crash(OFFICE, true);
    chain.world.crash(1, true);
    chain.run_for(2 * MINUTE);
    chain.start(1);
    chain.run_for(10 * SECOND);
    trade(&mut chain, &tills, 6, 2 * SECOND);
}

#[test]
fn a_private_register_of_all_shops_goes_on() {
    let mut chain = Chain::settled(&[Router::default(); 10], 1);
    let tills: Vec<usize> = chain.tills().collect();
    chain.declare(&tills);
    chain.run_for(MINUTE);
    chain.world.crash(OFFICE, true);
    for origin in chain.tills() {
        chain.expect_delivery(2 * SECOND, PRIVATE, origin, &tills);
        chain.run_for(5 * SECOND);
    }
}

#[test]
fn a_shop_returns_after_its_line_has_dropped_whatever_its_clock_says() {
    for (outage, ahead_ms, limit) in
        [(15 * SECOND, 0, 20 * SECOND), (15 * SECOND, 123_456, 20 * SECOND), (120 * MINUTE, 0, 80 * SECOND)]
    {
        let mut chain = Chain::settled(&[Router::default(); 3], 1);
        chain.world.set_wall_ahead(3, ahead_ms);
        chain.world.crash(OFFICE, true);
        chain.run_for(2 * MINUTE);
        chain.world.cut_line(3);
        chain.run_for(outage);
        chain.expect_within(2 * MINUTE, "the shop is alone", |chain| {
            [1, 2].iter().all(|other| chain.view(3, *other).is_none_or(|view| view.link.is_none()))
        });
        chain.world.set_partition(Partition::none());
        chain.expect_within(limit, "the shop is back", |chain| {
            !chain.linked_tills(3, Route::Internet).is_empty()
        });
    }
}

#[test]
fn the_only_till_of_a_shop_returns_after_a_restart_even_if_its_clock_was_set() {
    for (till, ahead_ms, limit) in [(1, 0, 70 * SECOND), (2, 0, 70 * SECOND), (1, 13_000, 12 * MINUTE)] {
        let mut chain = Chain::settled(&[Router::default(); 2], 1);
        chain.world.crash(OFFICE, true);
        chain.world.crash(till, true);
        chain.run_for(10 * MINUTE);
        chain.world.renumber(till);
        chain.world.set_wall_ahead(till, ahead_ms);
        chain.start(till);
        chain.expect_route(limit, [1, 2], Route::Internet);
    }
}

#[test]
fn a_closed_shop_is_tried_twice_a_minute_without_the_office_and_not_at_all_with_it() {
    let mut chain = Chain::settled(&[Router::default(); 2], 1);
    chain.world.crash(2, true);
    for allowed in [0..=0, 15..=19] {
        chain.run_for(10 * MINUTE);
        chain.world.state.ledger.punches.clear();
        chain.run_for(10 * MINUTE);
        assert!(allowed.contains(&chain.punch_times(1).len()), "{chain}");
        chain.world.crash(OFFICE, true);
    }
}
