//! Tills of different shops link through their NATs, or keep the relay.

use sorcha_peer_core::event::Event;
use sorcha_peer_sim::network::lans::{Ports, Router};
use sorcha_test_size::scale;

use super::chain::{Chain, MINUTE, OFFICE, OPEN, PRIVATE, Route, SECOND, settings};

#[test]
fn shops_whose_nats_preserve_ports_link_at_the_first_try_also_behind_two_nats() {
    for seed in 1..=scale(10) {
        for delay_ms in [0.1, 20.0, 100.0] {
            for carriers in [[None, None], [Some(1), Some(2)]] {
                let routers = carriers.map(|carrier| Router { carrier, ..Router::default() });
                let mut chain = Chain::new(settings(seed, delay_ms), &routers, 1);
                chain.start_all();
                chain.expect_route(30 * SECOND, [1, 2], Route::Internet);
                assert_eq!(chain.punch_times(1).len(), 1, "{chain}");
            }
        }
    }
}

#[test]
fn nats_that_use_one_other_port_for_all_destinations_are_tried() {
    let chain = Chain::settled(&[Router { ports: Ports::Translated, ..Router::default() }; 2], 1);
    assert_eq!(chain.route(1, 2), Some(Route::Internet), "{chain}");
}

#[test]
fn the_syns_cross_so_that_even_nats_that_reset_let_a_link_through() {
    let mut settings = settings(1, 50.0);
    settings.conditions.delay.sigma = 0.0;
    let mut chain = Chain::new(settings, &[Router { resets_early_syn: true, ..Router::default() }; 2], 1);
    chain.start_all();
    chain.expect_route(30 * SECOND, [1, 2], Route::Internet);
}

#[test]
fn difficult_nats_link_or_fall_back_within_ten_seconds_and_are_tried_once_in_ten_minutes() {
    let home = Router::default();
    let random = Router { ports: Ports::Random, ..home };
    let resetting = Router { resets_early_syn: true, ..home };
    for routers in
        [[random, random], [random, home], [home, random], [resetting, resetting], [resetting, home]]
    {
        // So short a delay leaves the SYNs no time to cross.
        let mut chain = Chain::new(settings(1, 0.01), &routers, 1);
        chain.start_all();
        chain.run_for(SECOND);
        chain.declare(&[1, 2]);
        chain.run_for(8 * SECOND);
        chain.expect_delivery(SECOND, PRIVATE, 1, &[2]);
        chain.run_for(40 * MINUTE);
        for till in [1, 2] {
            let times = chain.punch_times(till);
            let is_rare = times.windows(2).all(|pair| pair[1] - pair[0] >= 10 * MINUTE);
            assert!(is_rare, "till {till} tried at {times:?} µs{chain}");
        }
        chain.expect_delivery(SECOND, PRIVATE, 2, &[1]);
        chain.expect_no_event(|event| matches!(event, Event::Evidence { .. } | Event::PeerLeft { .. }));
    }
}

#[test]
fn a_nat_that_two_peers_have_seen_changing_its_ports_is_not_tried() {
    let routers = [Router { ports: Ports::Random, ..Router::default() }; 2];
    let mut chain = Chain::new(settings(1, 20.0), &routers, 1);
    chain.world.add(vec![OFFICE]);
    chain.start_all();
    chain.run_for(25 * MINUTE);
    assert!(chain.world.state.ledger.punches.is_empty(), "{chain}");
}

#[test]
fn idle_links_outlast_the_timeouts_of_nats() {
    // With 30 s, the peers first have to learn that the NATs forget quiet links.
    for (timeout, learning) in [(50 * SECOND, 0), (30 * SECOND, 10 * MINUTE)] {
        let mut chain = Chain::settled(&[Router { idle_timeout: Some(timeout), ..Router::default() }; 4], 1);
        chain.run_for(learning);
        chain.clear_history();
        chain.run_for(15 * MINUTE);
        chain.expect_no_event(|event| matches!(event, Event::LinkEnded { .. }));
        chain.world.crash(OFFICE, true);
        chain.expect_delivery(2 * SECOND, OPEN, 1, &[2, 3, 4]);
    }
}

#[test]
fn members_of_a_private_register_prefer_a_direct_link_to_the_relay() {
    let mut chain = Chain::settled(&[Router::default(); 12], 1);
    let other = (2..=12).find(|other| chain.route(1, *other).is_none());
    let other = other.unwrap_or_else(|| panic!("till 1 keeps more than a few links{chain}"));
    chain.declare(&[1, other]);
    chain.expect_route(30 * SECOND, [1, other], Route::Internet);
    chain.run_for(2 * MINUTE);
    chain.world.crash(OFFICE, true);
    chain.expect_delivery(SECOND, PRIVATE, other, &[1]);
}

#[test]
fn a_till_that_restarts_is_linked_again() {
    let mut chain = Chain::settled(&[Router::default(); 2], 1);
    for (till, is_silent) in [(1, false), (2, false), (1, true), (2, true)] {
        chain.world.crash(till, is_silent);
        chain.run_for(2 * SECOND);
        chain.start(till);
        chain.expect_route(30 * SECOND, [1, 2], Route::Internet);
        chain.run_for(MINUTE);
    }
}
