//! Every sale reaches the office, although the tills keep sales for less time than their line is down.

use std::time::Duration;

use sorcha_peer_core::Input;
use sorcha_peer_core::config::RetentionSection;
use sorcha_peer_core::view::StatusView;
use sorcha_peer_sim::injected_fault::InjectedFault;
use sorcha_peer_sim::network::lans::Router;
use sorcha_peer_sim::network::partition::Partition;
use sorcha_peer_sim::scenario::soak::report::SoakReport;
use sorcha_peer_sim::scenario::soak::shops::Shops;

use super::chain::{Chain, MINUTE, OFFICE, OPEN, PRIVATE, SECOND, settings};

/// The shortest that a peer applies.
const SHORT: Duration = Duration::from_secs(60);

/// A shop of two tills with a short retention. The office keeps sales for `office_age`, or for ever.
fn open_shop(seed: u64, office_age: Option<Duration>) -> Chain {
    let mut chain = Chain::new(settings(seed, 20.0), &[Router::default()], 2);
    for machine in &mut chain.world.state.machines {
        let age = if machine.number == OFFICE { office_age } else { Some(SHORT) };
        machine.retention = Some(RetentionSection { age, ..RetentionSection::default() });
    }
    chain.start_all();
    chain.run_for(2 * MINUTE);
    chain
}

fn sell(chain: &mut Chain, till: usize) {
    let body = format!("sale {}", chain.world.state.ledger.submissions.len());
    chain.world.submit_to(till, OPEN, body.into(), "").expect("the till runs");
    chain.run_for(SECOND);
}

fn status(chain: &Chain, peer: usize) -> StatusView {
    chain.world.state.machines[peer].core.as_ref().expect("it runs").view().status()
}

fn count_stored(chain: &Chain, peer: usize) -> usize {
    chain.world.state.machines[peer].disk.store.transactions.len()
}

#[track_caller]
fn expect_all_sales_at_office(chain: &mut Chain) {
    chain.world.set_partition(Partition::none());
    let sales = chain.world.state.ledger.submissions.len();
    chain
        .expect_within(3 * MINUTE, "the office has every sale", |chain| count_stored(chain, OFFICE) == sales);
    chain.expect_within(5 * MINUTE, "the tills have deleted their sales", |chain| {
        chain.tills().all(|till| count_stored(chain, till) == 0)
    });
}

#[test]
fn the_till_next_door_is_no_delivery_whatever_the_office_keeps() {
    for office_age in [None, Some(SHORT)] {
        let mut chain = open_shop(1, office_age);
        chain.world.cut_line(1);
        (0..10).for_each(|_| sell(&mut chain, 1));
        chain.run_for(5 * MINUTE);
        let till = status(&chain, 1);
        assert_eq!((till.outbox, till.undelivered, till.is_confined_to_lan), (0, 10, true));
        assert_eq!(till.delivery_waits[0].peers, [chain.world.state.machines[OFFICE].identity.uri.clone()]);
        expect_all_sales_at_office(&mut chain);
    }
}

#[test]
fn no_till_is_drained_before_the_office_has_its_sales() {
    let mut chain = open_shop(2, None);
    chain.world.cut_line(1);
    for till in [1, 2] {
        sell(&mut chain, till);
        chain.world.send_input(till, Input::Drain { leaving: Vec::new(), leave: false });
        chain.run_for(MINUTE);
        assert!(!chain.world.has_drained(till));
    }
    chain.world.set_partition(Partition::none());
    chain.expect_within(2 * MINUTE, "both tills are drained", |chain| {
        chain.tills().all(|till| chain.world.has_drained(till))
    });
    assert_eq!(count_stored(&chain, OFFICE), 2);
}

#[test]
fn a_drain_counts_each_undelivered_sale_of_a_register_whose_other_member_is_away() {
    let mut chain = Chain::settled(&[Router::default()], 2);
    chain.declare(&[1, 2]);
    chain.run_for(MINUTE);
    chain.world.crash(2, true);
    for body in ["first sale", "second sale"] {
        chain.world.submit_to(1, PRIVATE, body.to_owned().into(), "").expect("the till runs");
    }
    chain.run_for(MINUTE);
    chain.world.send_input(1, Input::Drain { leaving: Vec::new(), leave: false });
    chain.run_for(MINUTE);
    let till = status(&chain, 1);
    let drain = till.drain.expect("it drains");
    assert!(drain.reason.contains(PRIVATE), "{drain:?}");
    assert_eq!((till.undelivered, drain.remaining), (2, 2));
}

#[test]
fn removing_the_office_ends_the_wait() {
    let mut chain = open_shop(3, None);
    chain.world.crash(OFFICE, true);
    sell(&mut chain, 1);
    chain.run_for(5 * MINUTE);
    assert_eq!(count_stored(&chain, 1), 1);
    let office = chain.world.state.machines[OFFICE].id;
    chain.world.send_input(1, Input::Excluded([office].into()));
    chain.expect_within(5 * MINUTE, "the sale has expired", |chain| count_stored(chain, 1) == 0);
}

#[test]
fn an_office_whose_laptop_is_away_still_deletes_its_transactions() {
    let mut chain = open_shop(4, Some(SHORT));
    chain.world.crash(2, true);
    sell(&mut chain, OFFICE);
    chain.expect_within(5 * MINUTE, "the transaction has expired", |chain| count_stored(chain, OFFICE) == 0);
}

fn run_shops(seeds: u64, injected: Option<InjectedFault>) -> SoakReport {
    Shops { seeds, seed: 1, trace: None, injected }.run().expect("no file is written")
}

#[test]
fn every_sale_is_delivered_through_cuts_crashes_and_drains() {
    let report = run_shops(sorcha_test_size::scale(20), None);
    assert!(!report.failed(), "{report}");
    assert!(report.runs.iter().all(|run| run.acknowledged > 0), "{report}");
    assert!(report.runs.iter().any(|run| run.local_links > 0), "{report}");
}

#[test]
fn the_checker_finds_the_sales_that_expire_inside_a_shop() {
    for injected in [InjectedFault::NeighbourCounts, InjectedFault::HoldersForgotten] {
        let report = run_shops(10, Some(injected));
        assert!(report.caught().is_some(), "{report}");
    }
}
