//! Erasures in whole simulations, small enough for every test run.

use clap::ValueEnum;
use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::erasure::{Erasure, MemberPresence};
use sorcha_peer_core::event::Input;
use sorcha_peer_core::types::TxId;
use sorcha_peer_sim::injected_fault::InjectedFault;
use sorcha_peer_sim::network::partition::Partition;
use sorcha_peer_sim::scenario::soak::{Cursors, Soak};
use sorcha_peer_sim::world::{Settings, World};
use sorcha_registers::{Declaration, Edit, Roles};
use sorcha_test_size::scale;

const SECOND: u64 = 1_000_000;
const ORDERS: &str = "sim.test/orders";
const OWNER: Roles = Roles { is_writer: true, is_owner: true };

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
        registers: false,
        erasures: true,
        mix: None,
        injected,
        trace: None,
        settings: Settings::default(),
    }
}

/// Three linked peers, which are all owners of [`ORDERS`]. Peer 0 founds it.
fn network() -> World {
    let mut world = World::new(Settings { checked: true, ..Settings::default() });
    for peer in 0..3 {
        world.add(Vec::from_iter((peer > 0).then_some(0)));
        world.start(peer, &KnownRecords::default());
    }
    wait(&mut world, 10);
    let uri = |peer: usize| world.state.machines[peer].identity.uri.clone();
    let edit = Edit { members: (0..3).map(|peer| (uri(peer), OWNER)).collect(), ..Edit::default() };
    let founded = Declaration::founded("sim", ORDERS, &uri(0), [1; 16]).edited(&edit, &uri(0), 1);
    world.declare(0, founded.expect("it is allowed"));
    wait(&mut world, 5);
    world
}

fn wait(world: &mut World, seconds: u64) {
    world.run_until(world.state.now + seconds * SECOND);
}

fn submit(world: &mut World, register: &str) -> TxId {
    let token = world.submit_to(0, register, "personal data".into(), "").expect("it runs");
    world.run_until(world.state.now + SECOND / 50);
    world.state.ledger.submissions[token as usize]
        .reply
        .clone()
        .expect("it is answered")
        .expect("it is accepted")
}

fn erase(world: &mut World, name: &str, ids: &[TxId]) {
    let owner = &world.state.machines[0];
    let erasure = Erasure {
        network: "sim".to_owned(),
        register: owner.registers.values().find(|known| known.name == name).expect("it is founded").id(),
        name: name.to_owned(),
        signer: owner.identity.uri.clone(),
        issued_unix_ms: owner.now(world.state.now).wall.as_unix_ms(),
        reason: "a request".to_owned(),
        ids: ids.iter().map(|id| *id.as_bytes()).collect(),
    };
    world.erase(0, erasure);
}

/// What peer 0 shows about each member of [`ORDERS`].
fn confirmations(world: &World) -> Vec<(usize, MemberPresence)> {
    let view = world.state.machines[0].core.as_ref().and_then(|core| core.view().erasures(ORDERS));
    view.expect("it is a member").members.iter().map(|member| (member.confirmed, member.presence)).collect()
}

fn has_bytes(world: &World, peer: usize, id: &TxId) -> bool {
    let store = &world.state.machines[peer].disk.store;
    store.registers.keys().any(|register| store.has_bytes(*register, id))
}

fn assert_no_violation(world: &World) {
    assert_eq!(world.state.checker.as_ref().expect("it is checked").violations, []);
}

#[test]
fn all_properties_hold_while_owners_erase() {
    for sites in [false, true] {
        let report =
            Soak { sites, cursors: None, ..soak(1, scale(5), None) }.run().expect("no file is written");
        assert!(!report.failed(), "{report}");
        assert!(report.runs.iter().any(|run| run.faults.contains_key("erasures admitted")), "{report}");
    }
}

#[test]
fn a_newcomer_catches_up_although_its_sweeps_with_two_holders_never_follow_each_other() {
    let report =
        Soak { seconds: 1, sites: true, ..soak(1_831_001_952, 1, None) }.run().expect("no file is written");
    assert!(!report.failed(), "{report}");
}

#[test]
fn a_refused_erasure_hides_no_transaction_of_another_register() {
    let report =
        Soak { seconds: 30, sites: true, ..soak(1_931_000_267, 1, None) }.run().expect("no file is written");
    assert!(!report.failed(), "{report}");
}

#[test]
fn the_checker_asks_for_nothing_impossible() {
    let seeds = [
        // The peer that would leave is the only one that other sites can dial.
        1_831_000_013,
        // A removed owner adds a member, which confirms that owner's transaction after the removal is final.
        1_831_001_455,
        // A peer has two void grants, and no member keeps what would end the second.
        1_931_002_432,
        // Only a removed writer and a removed member hold a transaction, and the writer's removal waits for
        // that member.
        1_931_000_159,
        1_931_000_534,
        // The removal of an owner is forced, and so voids a writer that only this owner had added.
        1_931_000_900,
    ];
    for seed in sorcha_test_size::sample(seeds) {
        let report =
            Soak { seconds: 30, sites: true, ..soak(seed, 1, None) }.run().expect("no file is written");
        assert!(!report.failed(), "{report}");
    }
}

#[test]
fn seeds_that_once_failed_hold() {
    // In each, a writer is removed and its transaction is erased while the body arrives.
    for seed in [27, 123] {
        let report = Soak { seconds: 30, ..soak(seed, 1, None) }.run().expect("no file is written");
        assert!(!report.failed(), "{report}");
    }
}

#[test]
fn a_member_with_a_new_disk_withdraws_its_confirmation_of_erasures_that_it_refuses() {
    let run = Soak { seconds: 30, sites: true, ..soak(1_798_802_477, 1, None) };
    let report = run.run().expect("no file is written");
    assert!(!report.failed(), "{report}");
}

#[test]
fn the_checker_catches_the_faults_injected_into_erasures() {
    for injected in InjectedFault::value_variants().iter().filter(|fault| fault.shows_with_erasures()) {
        let report = soak(1, 20, Some(*injected)).run().expect("no file is written");
        assert!(report.caught().is_some(), "{report}");
    }
}

#[test]
fn a_member_on_an_older_copy_of_its_disk_erases_again() {
    let mut world = network();
    let id = submit(&mut world, ORDERS);
    wait(&mut world, 2);
    world.back_up(1);
    erase(&mut world, ORDERS, &[id]);
    wait(&mut world, 5);
    let confirmed = [(1, MemberPresence::Online); 3];
    assert_eq!(confirmations(&world), confirmed);
    world.replace_disk(1, true);
    assert!(has_bytes(&world, 1, &id));
    world.start(1, &KnownRecords::default());
    wait(&mut world, 10);
    assert_eq!([0, 1, 2].map(|peer| has_bytes(&world, peer, &id)), [false; 3]);
    assert_eq!(confirmations(&world), confirmed);
    assert_no_violation(&world);
}

/// Peer 0 is cut off and erases a transaction, while peer 1 demotes it. Peer 2 is down; `is_shared`: it has
/// the transaction.
fn erase_while_demoted(is_shared: bool) -> (World, TxId) {
    let mut world = network();
    world.set_partition(Partition::new(vec![0, 1, if is_shared { 0 } else { 2 }], false));
    let id = submit(&mut world, ORDERS);
    wait(&mut world, 1);
    world.crash(2, false);
    erase(&mut world, ORDERS, &[id]);
    demote_first(&mut world);
    (world, id)
}

/// Peer 1 takes the role of an owner from peer 0, which is cut off.
fn demote_first(world: &mut World) {
    let [demoted, signer] = [0, 1].map(|peer| world.state.machines[peer].identity.uri.clone());
    let known = world.state.machines[1].registers.values().next().expect("it is founded").clone();
    let mut edit = Edit::of(&known);
    edit.members.insert(demoted, Roles { is_owner: false, ..OWNER });
    world.declare(1, known.edited(&edit, &signer, 2).expect("it is allowed"));
    // The links of peer 0 end, and with them the frames that were under way.
    wait(world, 60);
}

#[test]
fn a_drain_does_not_wait_for_a_header_whose_erasure_the_members_refuse() {
    let (mut world, id) = erase_while_demoted(false);
    world.set_partition(Partition::none());
    world.send_input(0, Input::Drain { leaving: Vec::new(), leave: false });
    wait(&mut world, 60);
    assert!(!world.state.machines[1].disk.store.holds(&id));
    assert!(world.has_drained(0));
    assert_no_violation(&world);
}

#[test]
fn a_header_whose_erasure_is_refused_does_not_keep_the_body_from_a_member() {
    let (mut world, id) = erase_while_demoted(true);
    world.set_partition(Partition::none());
    while world.state.machines[1].core.as_ref().is_some_and(|core| core.view().status().peers_linked == 0) {
        wait(&mut world, 1);
    }
    wait(&mut world, 5);
    world.start(2, &KnownRecords::default());
    wait(&mut world, 15);
    assert!(has_bytes(&world, 1, &id));
    assert_no_violation(&world);
}

#[test]
fn a_member_gets_what_follows_a_long_run_of_headers_whose_erasure_it_refuses() {
    let mut world = network();
    world.crash(2, false);
    world.set_partition(Partition::new(vec![0, 1, 2], false));
    let ids: Vec<TxId> = (0..1_270).map(|_| submit(&mut world, ORDERS)).collect();
    for erased in ids[..1_200].chunks(600) {
        erase(&mut world, ORDERS, erased);
    }
    demote_first(&mut world);
    world.set_partition(Partition::none());
    wait(&mut world, 180);
    assert_eq!(world.state.machines[1].disk.store.transactions.len(), 70);
    assert_no_violation(&world);
}

/// Runs a seed as `sorcha-peer-sim soak --erasures` does.
fn assert_seed_holds(seed: u64) {
    let plan = Soak { seconds: 60, routers: None, cursors: None, ..soak(seed, 1, None) };
    let report = plan.run().expect("no file is written");
    assert!(!report.failed(), "{report}");
}

/// In this seed, concurrent changes replace the declaration that removes a member before that member gets it.
#[test]
fn a_former_member_that_cannot_be_told_of_its_removal_does_not_catch_up_for_ever() {
    assert_seed_holds(73_000_060);
}

/// In this seed, a member is removed from a register while a draining peer compares that register with it.
#[test]
fn a_drain_asks_a_removed_member_about_no_transaction_of_its_former_register() {
    assert_seed_holds(84_300_006);
}
