//! Private registers and partial peers in whole simulations, small enough for every test run.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::ValueEnum;
use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::event::Input;
use sorcha_peer_core::register::{OpenRegisters, RegisterId};
use sorcha_peer_sim::disk::Trouble;
use sorcha_peer_sim::injected_fault::InjectedFault;
use sorcha_peer_sim::network::Conditions;
use sorcha_peer_sim::network::geography::Geography;
use sorcha_peer_sim::network::partition::Partition;
use sorcha_peer_sim::random;
use sorcha_peer_sim::scenario::cells;
use sorcha_peer_sim::scenario::reach::Reach;
use sorcha_peer_sim::scenario::soak::{Cursors, Soak};
use sorcha_peer_sim::world::{Settings, World};
use sorcha_registers::{Declaration, Edit, Role, Roles};
use sorcha_test_size::{sample, scale};

const SECOND: u64 = 1_000_000;
const NAME: &str = "sim.test/orders";
const OWNER: Roles = Roles { is_writer: true, is_owner: true };
const WRITER: Roles = Roles { is_writer: true, is_owner: false };

fn soak(seed: u64, seeds: u64, injected: Option<InjectedFault>) -> Soak {
    Soak {
        seed,
        seeds,
        peers: None,
        seconds: 20,
        malicious: None,
        routers: Some(0.0),
        cursors: Some(Cursors::Local),
        sites: false,
        erasures: false,
        registers: true,
        mix: None,
        injected,
        trace: None,
        settings: Settings::default(),
    }
}

/// Linked peers; `prepare` runs before they start.
fn network(peers: usize, checked: bool, prepare: impl FnOnce(&mut World)) -> World {
    let mut world = World::new(Settings { checked, ..Settings::default() });
    for peer in 0..peers {
        world.add(Vec::from_iter((peer > 0).then_some(0)));
    }
    prepare(&mut world);
    for peer in 0..peers {
        world.start(peer, &KnownRecords::default());
    }
    world.run_until(10 * SECOND);
    world
}

fn known(world: &World, peer: usize) -> Option<Declaration> {
    world.state.machines[peer].registers.values().next().map(|known| (**known).clone())
}

/// An owner gives peers roles, or removes them. The first change founds the register.
fn change(world: &mut World, owner: usize, roles: &[(usize, Option<Roles>)]) {
    let signer = &world.state.machines[owner].identity.uri;
    let known = known(world, owner).unwrap_or_else(|| Declaration::founded("sim", NAME, signer, [1; 16]));
    let mut edit = Edit::of(&known);
    for (peer, roles) in roles {
        let uri = world.state.machines[*peer].identity.uri.clone();
        edit.members.remove(&uri);
        edit.members.extend(roles.map(|roles| (uri, roles)));
    }
    let next = known.edited(&edit, signer, world.state.now / 1000).expect("it is allowed");
    world.declare(owner, next);
}

fn wait(world: &mut World, seconds: u64) {
    world.run_until(world.state.now + seconds * SECOND);
}

fn is_member(world: &World, at: usize, peer: usize) -> bool {
    known(world, at).is_some_and(|known| known.has(&world.state.machines[peer].identity.uri, Role::Member))
}

fn assert_no_violation(world: &World) {
    assert_eq!(world.state.checker.as_ref().expect("it is checked").violations, []);
}

#[test]
fn all_properties_hold_while_members_change() {
    let report = Soak { cursors: None, ..soak(1, scale(8), None) }.run().expect("no file is written");
    assert!(!report.failed(), "{report}");
    assert!(report.runs.iter().all(|run| run.acknowledged > 0), "{report}");
}

#[test]
fn a_member_takes_a_private_history_from_its_own_site_if_that_has_it() {
    const HISTORY: u64 = 300;
    // Odd peers are in the second region.
    for (absent, copies) in [(&[5][..], 0.0..0.2), (&[1, 3, 5], 1.0..3.2)] {
        let geography = Geography { regions: 2, ..Geography::default() };
        let mut world = World::new(Settings {
            conditions: Conditions { geography, ..Conditions::default() },
            ..Settings::default()
        });
        for peer in 0..6 {
            world.add(vec![0]);
            world.start(peer, &KnownRecords::default());
        }
        wait(&mut world, 10);
        change(&mut world, 0, &[0, 1, 2, 3, 4, 5].map(|peer| (peer, Some(OWNER))));
        wait(&mut world, 10);
        for peer in absent {
            world.crash(*peer, false);
        }
        for number in 0..HISTORY {
            world.submit_to(0, NAME, number.to_le_bytes().repeat(128).into(), "");
        }
        wait(&mut world, 60);
        let before = world.state.ledger.payload_between_regions;
        for peer in absent {
            world.start(*peer, &KnownRecords::default());
        }
        wait(&mut world, 15);
        for peer in absent {
            assert_eq!(
                world.state.machines[*peer].disk.store.transactions.len() as u64,
                HISTORY,
                "peer {peer} of {absent:?}"
            );
        }
        let crossed = (world.state.ledger.payload_between_regions - before) as f64 / (HISTORY * 1024) as f64;
        assert!(copies.contains(&crossed), "{crossed} copies for {absent:?}");
    }
}

#[test]
fn two_members_with_slow_clocks_do_not_confirm_what_the_others_ignore_as_expired() {
    const HOUR_MS: i64 = 3_600_000;
    let mut world = network(4, false, |_| ());
    change(&mut world, 0, &[0, 1, 2, 3].map(|peer| (peer, Some(OWNER))));
    wait(&mut world, 2);
    let founded = known(&world, 0).expect("it is declared");
    let edit = Edit { retention_age_ms: Some(1_800_000), ..Edit::of(&founded) };
    let limited = founded.edited(&edit, &world.state.machines[0].identity.uri, world.state.now / 1000);
    world.declare(0, limited.expect("it is allowed"));
    wait(&mut world, 5);
    let held = |world: &World| [0, 1, 2, 3].map(|at| world.state.machines[at].disk.store.transactions.len());
    let outbox =
        |world: &World| world.state.machines[0].core.as_ref().expect("it runs").view().status().outbox;

    world.set_wall_ahead(0, -HOUR_MS);
    world.set_wall_ahead(1, -HOUR_MS);
    world.submit_to(0, NAME, "dated too early".into(), "");
    // Long enough for reconciliation rounds, and for republishing under the slow clock.
    wait(&mut world, 180);
    assert_eq!((held(&world), outbox(&world)), ([1, 1, 0, 0], 1));

    world.set_wall_ahead(0, 0);
    world.set_wall_ahead(1, 0);
    wait(&mut world, 300);
    assert_eq!((held(&world), outbox(&world)), ([1, 1, 1, 1], 0));
}

#[test]
fn seeds_that_once_failed_hold() {
    for seed in sample([
        6_622_436, 6_623_299, 33_576_700, 43_621_350, 52_274_440, 52_274_548, 84_002_317, 86_001_456,
        93_000_451, 96_001_588, 96_001_682, 96_001_991,
    ]) {
        let report = Soak { seconds: 30, ..soak(seed, 1, None) }.run().expect("no file is written");
        assert!(!report.failed(), "{report}");
    }
}

#[test]
fn members_of_a_split_or_ownerless_register_agree_after_a_recovery() {
    for seed in sample([64_285_248, 86_000_558, 94_000_003, 94_000_043, 94_000_058]) {
        let report = Soak { seconds: 30, ..soak(seed, 1, None) }.run().expect("no file is written");
        assert!(!report.failed() && report.runs[0].faults.contains_key("recovered registers"), "{report}");
    }
}

#[test]
fn the_checker_catches_the_faults_injected_into_registers() {
    for injected in InjectedFault::value_variants()
        .iter()
        .filter(|fault| fault.shows_with_registers() && !fault.shows_with_erasures())
        // Few random runs return a confirmed transaction to an outbox, so the next test makes that happen.
        .filter(|fault| **fault != InjectedFault::NotReturned)
    {
        let report = soak(1, 20, Some(*injected)).run().expect("no file is written");
        assert!(report.caught().is_some(), "{report}");
    }
}

#[test]
fn a_removed_writer_finds_in_its_outbox_what_the_owner_had_not_seen_and_the_checker_notices_if_not() {
    for injected in [None, Some(InjectedFault::NotReturned)] {
        let mut world = World::new(Settings { checked: true, injected, ..Settings::default() });
        for peer in 0..3 {
            world.add(Vec::from_iter((peer > 0).then_some(0)));
            world.start(peer, &KnownRecords::default());
        }
        wait(&mut world, 10);
        change(&mut world, 0, &[(0, Some(OWNER)), (1, Some(WRITER)), (2, Some(WRITER))]);
        wait(&mut world, 2);
        world.cut_off(0);
        world.submit_to(2, NAME, "order".into(), "");
        wait(&mut world, 20);
        change(&mut world, 0, &[(2, None)]);
        world.set_partition(Partition::none());
        wait(&mut world, 90);
        assert_eq!(world.state.machines[0].disk.store.transactions.len(), 1);
        let checker = world.state.checker.as_mut().expect("it is checked");
        checker.expect_settled(world.state.now, &world.state.machines);
        let violated: Vec<_> = checker.violations.iter().map(|violation| violation.property).collect();
        assert_eq!(violated, injected.map_or(&[][..], InjectedFault::properties));
    }
}

#[test]
fn a_void_transaction_gets_no_holders_from_a_comparison_that_leaves_it_out() {
    let mut world = network(3, false, |world| world.state.probe.is_recording = true);
    change(&mut world, 0, &[(0, Some(OWNER)), (1, Some(WRITER)), (2, Some(WRITER))]);
    wait(&mut world, 2);
    world.cut_off(2);
    change(&mut world, 0, &[(2, Some(Roles { is_writer: false, ..WRITER }))]);
    world.submit_to(2, NAME, "order".into(), "");
    wait(&mut world, 20);
    let id = *world.state.machines[2].disk.store.transactions.keys().next().expect("it is accepted");
    world.send_input(2, Input::AwaitHolders { token: 7, id, wanted: 1, wait: Duration::from_secs(150) });
    world.set_partition(Partition::none());
    wait(&mut world, 160);
    assert!(world.state.machines[0].disk.store.transactions.is_empty());
    assert_eq!(world.state.machines[2].journal.holders_replies, [(7, 0)]);
}

#[test]
fn a_member_that_missed_a_new_owner_still_learns_that_this_owner_removed_it() {
    let mut world = network(3, true, |_| {});
    change(&mut world, 0, &[(0, Some(OWNER)), (1, Some(WRITER)), (2, Some(WRITER))]);
    wait(&mut world, 2);
    world.crash(2, false);
    for (owner, roles) in
        [(0, (1, Some(OWNER))), (1, (2, None)), (0, (0, Some(Roles { is_writer: false, ..OWNER })))]
    {
        change(&mut world, owner, &[roles]);
        wait(&mut world, 2);
    }
    world.start(2, &KnownRecords::default());
    wait(&mut world, 10);
    assert!(!is_member(&world, 2, 2));
    assert_no_violation(&world);
}

#[test]
fn a_peer_whose_grant_is_void_learns_it_and_gets_its_transactions_back() {
    let mut world = network(3, true, |_| {});
    change(&mut world, 0, &[(0, Some(OWNER)), (1, Some(OWNER))]);
    wait(&mut world, 2);
    world.cut_off(0);
    change(&mut world, 0, &[(1, None)]);
    change(&mut world, 1, &[(2, Some(WRITER))]);
    wait(&mut world, 2);
    world.submit_to(2, NAME, "too late".into(), "");
    wait(&mut world, 3);
    assert!(world.state.machines[2].disk.store.outbox.is_empty(), "peer 1 holds it");
    world.set_partition(Partition::none());
    wait(&mut world, 60);
    let machine = &world.state.machines[2];
    let outbox = machine.core.as_ref().expect("it runs").view().outbox(machine.now(world.state.now), 9);
    assert!(matches!(&outbox[..], [one] if one.undeliverable.contains("removed this peer")), "{outbox:?}");
    assert_no_violation(&world);
}

#[test]
fn a_peer_with_two_void_grants_is_told_of_both() {
    let mut world = network(3, true, |_| {});
    change(&mut world, 0, &[(0, Some(OWNER)), (1, Some(OWNER))]);
    wait(&mut world, 2);
    // Each owner adds peer 2 while the other one removes that owner.
    for (granter, remover) in [(0, 1), (1, 0)] {
        world.cut_off(remover);
        change(&mut world, remover, &[(granter, Some(WRITER))]);
        change(&mut world, granter, &[(2, Some(WRITER))]);
        wait(&mut world, 5);
        world.crash(2, false);
        world.set_partition(Partition::none());
        wait(&mut world, 60);
        if remover == 1 {
            change(&mut world, 1, &[(0, Some(OWNER))]);
        } else {
            world.crash(1, false);
        }
        world.start(2, &KnownRecords::default());
        wait(&mut world, 60);
        assert!(!is_member(&world, 2, 2));
    }
    assert_no_violation(&world);
}

#[test]
fn a_transaction_that_was_stored_before_its_declaration_is_set_aside_after_a_crash() {
    let mut world = network(2, false, |_| {});
    change(&mut world, 0, &[(0, Some(OWNER)), (1, Some(Roles { is_writer: false, ..WRITER }))]);
    wait(&mut world, 2);
    world.set_disk_faults(1, Trouble { writes_fail: true, ..Trouble::default() });
    change(&mut world, 0, &[(1, Some(WRITER))]);
    world.run_until(world.state.now + SECOND / 2);
    world.set_disk_faults(1, Trouble::default());
    world.submit_to(1, NAME, "allowed by a declaration in memory".into(), "");
    world.run_until(world.state.now + SECOND / 50);
    world.crash(0, false);
    world.crash(1, false);
    assert_eq!(world.state.machines[1].disk.store.transactions.len(), 1);
    world.start(1, &KnownRecords::default());
    wait(&mut world, 1);
    let store = &world.state.machines[1].disk.store;
    assert_eq!((store.transactions.len(), store.set_aside.len(), store.outbox.len()), (0, 1, 1));
}

#[test]
fn a_removal_outlives_the_owner_that_made_it() {
    let mut world = network(4, true, |_| {});
    change(&mut world, 0, &[(0, Some(OWNER)), (1, Some(OWNER)), (2, Some(WRITER)), (3, Some(WRITER))]);
    wait(&mut world, 2);
    world.cut_off(1);
    change(&mut world, 0, &[(3, None)]);
    change(&mut world, 1, &[(0, None)]);
    wait(&mut world, 2);
    world.submit_to(2, NAME, "after the removal".into(), "");
    wait(&mut world, 2);
    world.crash(0, false);
    world.set_partition(Partition::none());
    wait(&mut world, 60);
    assert_eq!([1, 2, 3].map(|at| is_member(&world, at, 3)), [false; 3]);
    assert_eq!([1, 2].map(|at| is_member(&world, at, 0)), [false; 2]);
    assert_eq!(world.state.machines[1].disk.store.transactions.len(), 1);
    assert_no_violation(&world);
}

#[test]
fn no_peer_learns_of_a_change_before_its_owner_has_stored_it() {
    let mut world = network(2, true, |_| {});
    change(&mut world, 0, &[(0, Some(OWNER)), (1, Some(WRITER))]);
    world.crash(0, false);
    wait(&mut world, 2);
    assert!(world.state.machines[0].disk.store.registers.is_empty(), "the crash came before the write");
    assert_eq!(known(&world, 1), None);
}

#[test]
fn members_learn_that_an_owner_left_while_it_was_cut_off() {
    let mut world = network(2, true, |_| {});
    change(&mut world, 0, &[(0, Some(OWNER)), (1, Some(OWNER))]);
    wait(&mut world, 2);
    world.crash(1, false);
    change(&mut world, 0, &[(0, None)]);
    wait(&mut world, 2);
    world.start(1, &KnownRecords::default());
    wait(&mut world, 10);
    assert!(!is_member(&world, 1, 0));
    assert_no_violation(&world);
}

#[test]
fn private_transactions_do_not_change_how_often_a_non_member_reconciles() {
    let traffic_of_non_member = |is_used: bool| {
        let mut world = network(3, true, |_| {});
        change(&mut world, 0, &[(0, Some(OWNER)), (1, Some(WRITER))]);
        wait(&mut world, 60);
        world.state.ledger.traffic = Some(BTreeMap::new());
        for number in 0..120 {
            if is_used {
                world.submit_to(0, NAME, format!("order {number}").into(), "");
            }
            wait(&mut world, 5);
        }
        world.state.ledger.traffic.expect("it is counted")[&2]
    };
    let unused = traffic_of_non_member(false);
    let used = traffic_of_non_member(true);
    assert!(used < unused * 11 / 10, "{used} bytes, and {unused} without transactions");
}

#[test]
fn a_non_member_learns_nothing_by_asking() {
    let mut world = network(3, true, |_| {});
    change(&mut world, 0, &[(0, Some(OWNER)), (1, Some(WRITER))]);
    wait(&mut world, 2);
    for number in 0..12 {
        world.submit_to(number % 2, NAME, vec![7; 3_000 * number].into(), "");
    }
    for draw in 0..4 {
        wait(&mut world, 1);
        world.pry(2, draw);
    }
    wait(&mut world, 2);
    let held: Vec<usize> =
        world.state.machines.iter().map(|machine| machine.disk.store.transactions.len()).collect();
    assert_eq!(held, [12, 12, 0]);
    assert_no_violation(&world);
}

#[test]
fn members_behind_nats_get_everything_through_a_peer_that_is_no_member() {
    let mut world = network(3, true, |world| (1..3).for_each(|peer| world.put_behind_nat(peer)));
    change(&mut world, 1, &[(1, Some(OWNER)), (2, Some(WRITER))]);
    wait(&mut world, 5);
    world.submit_to(2, NAME, vec![7; 100_000].into(), "");
    wait(&mut world, 3);
    let held: Vec<usize> =
        world.state.machines.iter().map(|machine| machine.disk.store.transactions.len()).collect();
    assert_eq!(held, [0, 1, 1]);
    assert_no_violation(&world);
}

#[test]
fn members_exchange_the_chunks_of_a_large_body_and_other_peers_get_none() {
    const MEMBERS: usize = 7;
    let holds = OpenRegisters::chosen([RegisterId::of_open("other")]);
    let mut world = network(MEMBERS + 2, true, |world| world.state.machines[MEMBERS].holds = holds);
    change(&mut world, 0, &(0..MEMBERS).map(|peer| (peer, Some(OWNER))).collect::<Vec<_>>());
    wait(&mut world, 10);
    for (register, strangers) in [(NAME, MEMBERS..MEMBERS + 2), ("sim", MEMBERS..MEMBERS + 1)] {
        world.state.ledger.chunks.clear();
        let body = random::bytes(&mut random::child(1, register, 0), 2 << 20);
        let token = world.submit_to(1, register, body, "").expect("it runs");
        for draw in 0..30 {
            world.pry(MEMBERS, draw);
            world.run_until(world.state.now + SECOND / 20);
        }
        let journey = world.state.ledger.journey(token).expect("it is accepted");
        assert_eq!(journey.times_to(0..MEMBERS + 2).count(), MEMBERS + 2 - strangers.len(), "{register}");
        assert!(journey.payload_of_origin < 3 << 20, "{register}: {}", journey.payload_of_origin);
        assert_eq!(world.state.ledger.chunks.range(strangers).count(), 0, "{register}");
    }
    assert_no_violation(&world);
}

#[test]
fn small_and_large_sets_in_a_grid_hold_everything() {
    for file in ["22-register-small", "23-register-large"] {
        let cells = cells::read(&[format!("scenarios/reach/{file}.yaml").into()]).expect("it is good");
        let reach = cells[0].reach.clone();
        let report =
            Reach { peers: 40, members: reach.members.min(30), transactions: 5, warm_up: 3, ..reach }.run();
        assert_eq!((report.accepted, report.incomplete, report.outsiders_holding), (5, 0, 0), "{report}");
        assert!(report.reach_3_s >= 1.0 && report.evidence.is_empty(), "{report}");
    }
}

#[test]
#[expect(clippy::print_stdout, reason = "the figures are the point")]
fn a_peer_with_one_of_a_hundred_registers_takes_at_most_three_percent_of_disk_and_traffic() {
    const FULL: usize = 4;
    let holds = OpenRegisters::chosen([RegisterId::of_open("shop-0")]);
    let mut world = network(FULL + 1, false, |world| world.state.machines[FULL].holds = holds);
    world.state.ledger.traffic = Some([].into());
    let bodies = &mut random::child(1, "bodies", 0);
    // 200 transactions of 1 KiB a second, for 20 s.
    for number in 0..4_000 {
        let register = format!("shop-{}", number % 100);
        world.submit_to((number + number / 100) % FULL, &register, random::bytes(bodies, 1024), "");
        world.run_until(world.state.now + SECOND / 200);
    }
    wait(&mut world, 2);
    let held = |peer: usize| world.state.machines[peer].disk.store.transactions.values();
    assert_eq!((held(0).len(), held(FULL).len()), (4_000, 40));
    let disk = |peer| {
        held(peer).map(|(envelope, _)| envelope.signed().len() as u64 + envelope.header().body_bytes).sum()
    };
    let traffic = |peer| world.state.ledger.traffic.as_ref().expect("it is counted")[&peer];
    for (what, bytes) in [("disk", &disk as &dyn Fn(usize) -> u64), ("traffic", &traffic)] {
        let partial = bytes(FULL);
        let full = (0..FULL).map(bytes).min().expect("there are some");
        println!("{what}: {partial} of {full} bytes, {:.2} %", 100.0 * partial as f64 / full as f64);
        assert!(partial * 100 <= full * 3, "{what}: {partial} of {full} bytes");
    }
}

/// Runs a seed as `sorcha-peer-sim soak --registers` does.
fn assert_seed_holds(seed: u64) {
    let plan = Soak { seconds: 60, routers: None, cursors: None, ..soak(seed, 1, None) };
    let report = plan.run().expect("no file is written");
    assert!(!report.failed(), "{report}");
}

/// In this seed, a peer requests transactions of a register that it does not know yet, and then begins a
/// download from a peer that is no member of that register.
#[test]
fn a_request_for_a_backlog_names_no_private_transaction_that_another_peer_has_listed() {
    assert_seed_holds(84_102_124);
}

/// In this seed, a member is removed and added again while it fetches a register.
#[test]
fn a_member_that_is_added_again_does_not_report_its_own_copies_as_missed() {
    assert_seed_holds(84_301_124);
}
