//! A shop uploads a sale once, and the office passes it on. History comes from the next till.

use std::ops::Range;

use sorcha_peer_core::message::Message;
use sorcha_peer_sim::network::lans::Router;
use sorcha_peer_sim::network::line::Line;
use sorcha_peer_sim::network::partition::Partition;
use sorcha_peer_sim::peers::Withholding;

use super::chain::{Chain, MILLISECOND, MINUTE, OFFICE, OPEN, PRIVATE, SECOND, settings};

const THIN: Line = Line { up_bps: 1_000_000, down_bps: 1_000_000 };

/// Starts a chain on thin lines, in which all peers are members of the private register.
fn open(mut chain: Chain) -> Chain {
    for till in chain.tills() {
        chain.world.set_line(till, THIN);
    }
    chain.start_all();
    chain.run_for(MINUTE);
    chain.declare(&list_all(&chain));
    chain.run_for(3 * MINUTE);
    chain.clear_history();
    chain
}

fn open_shops(shops: usize, tills: usize) -> Chain {
    open(Chain::new(settings(1, 20.0), &vec![Router::default(); shops], tills))
}

fn list_all(chain: &Chain) -> Vec<usize> {
    (OFFICE..chain.tills().end).collect()
}

/// The frames that have gone from one of `senders` to one of `receivers` outside its LAN.
fn count_frames(
    chain: &Chain,
    senders: &Range<usize>,
    receivers: &Range<usize>,
    matches: impl Fn(&Message) -> bool,
) -> usize {
    let state = &chain.world.state;
    let is_counted = |(from, to, message): &&(usize, usize, Message)| {
        senders.contains(from)
            && receivers.contains(to)
            && !state.network.lans.are_neighbours(*from, *to)
            && matches(message)
    };
    state.probe.sent.iter().filter(is_counted).count()
}

/// The matching frames that all tills have sent over their lines.
fn count_uploads(chain: &Chain, matches: impl Fn(&Message) -> bool) -> usize {
    count_frames(chain, &chain.tills(), &(OFFICE..chain.tills().end), matches)
}

fn is_push(message: &Message) -> bool {
    matches!(message, Message::Push(_))
}

fn sell(chain: &mut Chain, till: usize, register: &str, sales: usize) {
    for _ in 0..sales {
        let body = format!("sale {}", chain.world.state.ledger.submissions.len());
        chain.world.submit_to(till, register, body.into(), "").expect("the till runs");
        chain.run_for(20 * MILLISECOND);
    }
}

#[track_caller]
fn expect_stored(chain: &mut Chain, peers: &[usize], count: usize) {
    chain.expect_within(2 * MINUTE, &format!("{peers:?} store {count} sales"), |chain| {
        peers.iter().all(|peer| chain.world.state.machines[*peer].disk.store.transactions.len() == count)
    });
}

#[test]
fn a_sale_crosses_its_line_once_and_no_shop_announces_it() {
    // The last chain is large enough for a grid, and for a register whose members are not all linked.
    for (shops, tills) in [(10, 1), (4, 2), (15, 2)] {
        let mut chain = open_shops(shops, tills);
        let all = list_all(&chain);
        for register in [PRIVATE, OPEN] {
            chain.clear_history();
            for till in chain.tills() {
                chain.expect_delivery(300 * MILLISECOND, register, till, &all);
            }
            let announced = count_uploads(&chain, |message| matches!(message, Message::Announce { .. }));
            assert_eq!((count_uploads(&chain, is_push), announced), (shops * tills, 0), "{register}{chain}");
        }
    }
}

#[test]
fn one_of_two_offices_passes_a_sale_on_to_the_other() {
    let mut chain = Chain::new(settings(2, 20.0), &[Router::default(); 4], 1);
    let shops = chain.tills();
    chain.world.add(vec![OFFICE]);
    let mut chain = open(chain);
    let all = list_all(&chain);
    for register in [PRIVATE, OPEN] {
        chain.expect_delivery(300 * MILLISECOND, register, 1, &all);
    }
    assert_eq!(count_frames(&chain, &shops, &(OFFICE..all.len()), is_push), 2, "{chain}");
}

#[test]
fn an_office_that_is_no_member_gets_nothing_to_pass_on() {
    let mut chain = Chain::settled(&[Router::default(); 4], 1);
    chain.declare(&[1, 2, 3]);
    chain.run_for(MINUTE);
    chain.clear_history();
    chain.expect_delivery(200 * MILLISECOND, PRIVATE, 1, &[2, 3]);
    assert_eq!(count_uploads(&chain, is_push), 2);
}

#[test]
fn sales_reach_all_shops_within_two_seconds_from_the_moment_the_office_fails() {
    for register in [PRIVATE, OPEN] {
        for is_silent in [false, true] {
            let mut chain = open_shops(10, 1);
            let tills: Vec<usize> = chain.tills().collect();
            chain.world.crash(OFFICE, is_silent);
            for till in chain.tills() {
                chain.expect_delivery(2 * SECOND, register, till, &tills);
            }
        }
    }
}

#[test]
fn a_shop_that_cannot_reach_the_office_gets_its_copies_from_the_other_shops() {
    let mut chain = open_shops(4, 1);
    let state = &mut chain.world.state;
    state.probe.cut.insert((OFFICE, 4));
    let link = state.network.carrier(OFFICE, 4).expect("they are linked");
    state.network.sever(state.now, link);
    sell(&mut chain, 1, PRIVATE, 1);
    expect_stored(&mut chain, &[OFFICE, 2, 3, 4], 1);
    for register in [PRIVATE, OPEN] {
        chain.expect_delivery(SECOND, register, 1, &[OFFICE, 2, 3, 4]);
    }
}

#[test]
fn an_office_that_withholds_sales_only_delays_them() {
    let mut chain = open_shops(3, 1);
    chain.world.set_withholding(OFFICE, Withholding::Silent);
    sell(&mut chain, 1, PRIVATE, 1);
    sell(&mut chain, 1, OPEN, 1);
    expect_stored(&mut chain, &[2, 3], 2);
}

#[test]
fn a_shop_uploads_its_backlog_about_once() {
    for register in [PRIVATE, OPEN] {
        let mut chain = open_shops(6, 1);
        let all = list_all(&chain);
        chain.world.cut_line(1);
        chain.run_for(MINUTE);
        sell(&mut chain, 1, register, 1_000);
        chain.run_for(2 * MINUTE);
        chain.clear_history();
        chain.world.set_partition(Partition::none());
        expect_stored(&mut chain, &all, 1_000);
        let uploaded = count_uploads(&chain, is_push);
        assert!(uploaded <= 1_100, "{uploaded} uploads in {register}{chain}");
    }
}

#[test]
fn a_new_till_gets_the_history_from_the_next_till() {
    for register in [PRIVATE, OPEN] {
        let mut chain = open_shops(2, 2);
        sell(&mut chain, 3, register, 1_000);
        expect_stored(&mut chain, &[1, 2], 1_000);
        chain.world.replace_disk(2, false);
        chain.clear_history();
        chain.start(2);
        expect_stored(&mut chain, &[2], 1_000);
        let downloaded = count_frames(&chain, &(OFFICE..chain.tills().end), &(2..3), is_push);
        assert!(downloaded <= 50, "{downloaded} sales of {register} came over the line{chain}");
    }
}

#[test]
fn two_new_tills_get_the_history_over_their_line() {
    let mut chain = open_shops(2, 2);
    sell(&mut chain, 3, PRIVATE, 200);
    sell(&mut chain, 3, OPEN, 200);
    for till in [1, 2] {
        chain.world.replace_disk(till, false);
    }
    chain.start_all();
    chain.run_for(15 * SECOND);
    for till in [1, 2] {
        assert_eq!(chain.world.state.machines[till].disk.store.transactions.len(), 400, "{chain}");
    }
}

#[test]
fn shops_at_rest_seldom_ping_each_other_or_compare_their_register() {
    let mut chain = open_shops(10, 1);
    chain.run_for(30 * MINUTE);
    let between_shops =
        |matches: fn(&Message) -> bool| count_frames(&chain, &chain.tills(), &chain.tills(), matches);
    let pairs = 10 * 9 / 2;
    let pings = between_shops(|message| matches!(message, Message::Ping { .. }));
    assert!(pings <= pairs * 30 * 60 / 40, "{pings} pings");
    let digests = between_shops(|message| matches!(message, Message::RegisterDigest { .. }));
    assert!(digests <= pairs * 2 * 2, "{digests} comparisons");
}
