//! Tills keep a private register for a "week" of two minutes, and the office keeps all of it.

use std::time::Duration;

use rand::RngExt;
use sorcha_peer_core::Input;
use sorcha_peer_core::config::RetentionSection;
use sorcha_peer_core::view::RegisterView;
use sorcha_peer_sim::network::lans::Router;
use sorcha_peer_sim::network::partition::Partition;
use sorcha_peer_sim::queue::Micros;
use sorcha_peer_sim::random;

use super::chain::{Chain, MINUTE, OFFICE, PRIVATE, SECOND, settings};

const WEEK: Micros = 2 * MINUTE;
const ALL: [usize; 3] = [OFFICE, 1, 2];

/// A shop of two tills. No peer runs yet.
fn prepare_shop(seed: u64) -> Chain {
    let mut chain = Chain::new(settings(seed, 20.0), &[Router::default()], 2);
    for till in chain.tills() {
        keep_a_week(&mut chain, till);
    }
    chain
}

fn keep_a_week(chain: &mut Chain, peer: usize) {
    let private_age = Some(Duration::from_micros(WEEK));
    let retention = RetentionSection { private_age, ..RetentionSection::default() };
    chain.world.state.machines[peer].retention = Some(retention);
}

fn open(mut chain: Chain) -> Chain {
    chain.start_all();
    chain.run_for(MINUTE);
    chain.declare(&ALL);
    chain.run_for(MINUTE);
    chain
}

fn sell(chain: &mut Chain, till: usize, sales: usize) {
    for _ in 0..sales {
        let body = format!("sale {}", chain.world.state.ledger.submissions.len());
        chain.world.submit_to(till, PRIVATE, body.into(), "").expect("the till runs");
        chain.run_for(SECOND / 100);
    }
    chain.run_for(5 * SECOND);
}

/// How many transactions the office and the two tills store.
fn count_stored(chain: &Chain) -> [usize; 3] {
    ALL.map(|peer| chain.world.state.machines[peer].disk.store.transactions.len())
}

/// How often a transaction has arrived on a peer's present disk.
fn count_arrivals(chain: &Chain, peer: usize) -> usize {
    chain.world.state.machines[peer].disk.store.log.entries().len()
}

fn count_missed(chain: &Chain, peer: usize) -> u64 {
    chain.world.state.machines[peer].absences.as_ref().expect("it runs").missed.count()
}

fn view_register(chain: &Chain, peer: usize) -> RegisterView {
    let core = chain.world.state.machines[peer].core.as_ref().expect("it runs");
    core.view().register(PRIVATE).expect("it is a member")
}

#[track_caller]
fn expect_stored(chain: &mut Chain, expected: [usize; 3]) {
    let condition = format!("the peers store {expected:?}");
    chain.expect_within(10 * MINUTE, &condition, |chain| count_stored(chain) == expected);
}

#[track_caller]
fn expect_caught_up_without_losses(chain: &Chain) {
    for peer in ALL {
        assert!(view_register(chain, peer).is_caught_up, "peer {peer}");
        assert_eq!(count_missed(chain, peer), 0, "peer {peer}");
    }
}

fn drain(chain: &mut Chain, peer: usize) {
    chain.world.send_input(peer, Input::Drain { leaving: Vec::new(), leave: false });
}

#[test]
fn tills_delete_after_a_week_and_fetch_nothing_again() {
    let mut chain = open(prepare_shop(1));
    sell(&mut chain, 1, 5);
    sell(&mut chain, OFFICE, 5);
    chain.run_for(WEEK / 2);
    assert_eq!(count_stored(&chain), [10; 3]);
    expect_stored(&mut chain, [10, 0, 0]);
    for peer in ALL {
        chain.world.crash(peer, false);
        chain.start(peer);
        chain.run_for(WEEK);
    }
    assert_eq!(ALL.map(|peer| count_arrivals(&chain, peer)), [10; 3]);
    expect_caught_up_without_losses(&chain);
}

#[test]
fn a_reinstalled_till_fetches_only_its_week() {
    let mut chain = open(prepare_shop(2));
    sell(&mut chain, 1, 100);
    expect_stored(&mut chain, [100, 0, 0]);
    sell(&mut chain, 1, 3);
    chain.world.replace_disk(2, false);
    chain.start(2);
    chain.run_for(2 * WEEK);
    assert_eq!(count_arrivals(&chain, 2), 3);
    expect_caught_up_without_losses(&chain);
}

#[test]
fn the_office_gets_the_sales_of_a_dead_till_from_its_neighbour_after_a_long_outage() {
    let mut chain = open(prepare_shop(3));
    chain.world.cut_line(1);
    // Together they fill several pages.
    sell(&mut chain, 1, 300);
    sell(&mut chain, 2, 300);
    chain.run_for(MINUTE);
    chain.world.replace_disk(1, false);
    chain.run_for(3 * WEEK);
    assert_eq!(count_stored(&chain), [0, 0, 600]);
    chain.world.set_partition(Partition::none());
    expect_stored(&mut chain, [600, 0, 0]);
}

#[test]
fn a_sale_that_the_office_refuses_stays_and_does_not_keep_later_ones() {
    let mut chain = prepare_shop(4);
    let refused = chain.world.state.machines[1].id;
    chain.world.state.machines[OFFICE].distrusted.push(refused);
    let mut chain = open(chain);
    sell(&mut chain, 1, 1);
    chain.world.crash(1, true);
    sell(&mut chain, 2, 5);
    expect_stored(&mut chain, [5, 1, 1]);
    chain.run_for(2 * WEEK);
    assert_eq!(count_stored(&chain), [5, 1, 1]);
}

#[test]
fn no_member_deletes_anything_if_all_keep_only_a_week() {
    let mut chain = prepare_shop(5);
    keep_a_week(&mut chain, OFFICE);
    let mut chain = open(chain);
    sell(&mut chain, 1, 5);
    chain.run_for(3 * WEEK);
    assert_eq!(count_stored(&chain), [5; 3]);
    expect_caught_up_without_losses(&chain);
}

#[test]
fn a_till_that_was_off_for_longer_than_its_week_reports_what_it_has_missed() {
    let mut chain = open(prepare_shop(7));
    sell(&mut chain, 1, 1);
    chain.world.crash(2, true);
    sell(&mut chain, 1, 5);
    chain.run_for(2 * WEEK);
    sell(&mut chain, 1, 1);
    chain.start(2);
    chain.expect_within(3 * MINUTE, "the till knows what it has missed", |chain| count_missed(chain, 2) == 5);
    assert_eq!(count_arrivals(&chain, 2), 2);
}

#[test]
fn the_office_can_neither_drain_nor_leave_at_the_expense_of_the_history() {
    let mut chain = open(prepare_shop(8));
    sell(&mut chain, 1, 5);
    expect_stored(&mut chain, [5, 0, 0]);
    let register = view_register(&chain, OFFICE).id;
    chain.world.send_input(OFFICE, Input::CheckCopies { register, is_new: true });
    chain.run_for(MINUTE);
    assert_eq!(view_register(&chain, OFFICE).uncovered, None);
    drain(&mut chain, OFFICE);
    chain.run_for(MINUTE);
    assert!(!chain.world.has_drained(OFFICE));
}

#[test]
fn a_till_is_drained_only_when_the_office_has_the_old_sales_of_its_neighbour() {
    let mut chain = open(prepare_shop(9));
    chain.world.cut_line(1);
    sell(&mut chain, 1, 5);
    chain.run_for(MINUTE);
    chain.world.replace_disk(1, false);
    chain.run_for(2 * WEEK);
    drain(&mut chain, 2);
    chain.world.set_partition(Partition::none());
    let end = chain.world.state.now + 5 * MINUTE;
    while !chain.world.has_drained(2) {
        assert!(chain.world.state.now < end, "the till is not drained{chain}");
        chain.run_for(SECOND / 10);
    }
    assert_eq!(count_stored(&chain)[OFFICE], 5);
}

#[test]
fn every_sale_reaches_the_office_and_leaves_the_tills_through_cuts_and_power_failures() {
    for seed in 0..sorcha_test_size::scale(10) {
        let mut rng = random::child(seed, "week", 0);
        let mut chain = open(prepare_shop(seed));
        for _ in 0..20 {
            match rng.random_range(0..6) {
                0 => chain.world.cut_line(1),
                1 => chain.world.set_partition(Partition::none()),
                2 => {
                    let machine = rng.random_range(OFFICE..chain.tills().end);
                    chain.world.crash(machine, true);
                    chain.run_for(rng.random_range(SECOND..2 * WEEK));
                    chain.start(machine);
                }
                _ => {
                    let till = rng.random_range(chain.tills());
                    sell(&mut chain, till, 3);
                }
            }
            chain.run_for(rng.random_range(10 * SECOND..WEEK));
        }
        chain.world.set_partition(Partition::none());
        let sales = chain.world.state.ledger.submissions.len();
        expect_stored(&mut chain, [sales, 0, 0]);
    }
}
