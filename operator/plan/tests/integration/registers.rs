//! What the operator declares, given the manifest and the answers of its peers.

use std::sync::Arc;

use sorcha_crds::SorchaPeerNetwork;
use sorcha_operator_plan::registers::{
    HeldRegister, PeerRegisters, PeerStage, PoolPeer, RegisterProblem, RegistersAnswer, RegistersPlan,
    RegistersState, RestoreStage, VerifiedDeclaration, plan_registers,
};
use sorcha_operator_plan::{Invalid, Validated, validate, validate_stored};
use sorcha_registers::{Declaration, PendingRemovals, Role, SignedDeclaration, TransactionNumber};

const ORDERS: &str = "registers: [{name: orders, members: [net-*]}]";

fn manifest(spec: &str) -> SorchaPeerNetwork {
    let head = "apiVersion: sorcha.org/v1alpha1\nkind: SorchaPeerNetwork\nmetadata: {name: net}";
    sorcha_crds::load(&format!("{head}\nspec: {{{spec}}}\n")).expect("it can be read")
}

fn network(spec: &str) -> Result<Validated, Invalid> {
    validate(&manifest(spec))
}

fn uri(ordinal: usize) -> String {
    format!("spiffe://sorcha.local/net/net-peers-{ordinal}")
}

/// Plans for three peers, of which the last is at this stage.
fn plan(spec: &str, last: PeerStage, answers: [RegistersAnswer; 3]) -> RegistersPlan {
    plan_with(RestoreStage::Settled, spec, last, answers)
}

fn plan_with(
    restore_stage: RestoreStage,
    spec: &str,
    last: PeerStage,
    answers: [RegistersAnswer; 3],
) -> RegistersPlan {
    plan_at(1, restore_stage, spec, last, answers)
}

fn plan_at(
    now_unix_ms: u64,
    restore_stage: RestoreStage,
    spec: &str,
    last: PeerStage,
    answers: [RegistersAnswer; 3],
) -> RegistersPlan {
    let peer = |(ordinal, stage)| PoolPeer { uri: uri(ordinal), stage, is_new: false, address: None };
    let peers = [(0, PeerStage::Planned), (1, PeerStage::Planned), (2, last)].map(peer);
    let answers: Vec<_> = peers.iter().zip(answers).collect();
    plan_registers(
        &validate_stored(&manifest(spec)).expect("it is valid"),
        &answers,
        restore_stage,
        now_unix_ms,
    )
}

fn empty() -> RegistersAnswer {
    RegistersAnswer::Report(PeerRegisters::default())
}

/// The answers of three members that hold the first declaration.
fn holding(is_of_signing_root: bool) -> [RegistersAnswer; 3] {
    let first = plan(ORDERS, PeerStage::Planned, [empty(), empty(), empty()]).to_sign.remove(0).declaration;
    let name = first.name.clone();
    let declaration = Arc::new(first);
    let [signed, signature, certificate] = ["signed", "signature", "certificate"].map(Into::into);
    let signed = Arc::new(SignedDeclaration { declaration, signed, signature, certificate });
    let declarations = vec![VerifiedDeclaration { signed, is_of_signing_root, not_before_unix_ms: 0 }];
    let held = HeldRegister { declarations, is_member: true, is_caught_up: true, ..HeldRegister::default() };
    let report = PeerRegisters { held: [(name, held)].into(), ..PeerRegisters::default() };
    std::array::from_fn(|_| RegistersAnswer::Report(report.clone()))
}

fn members(declaration: &Declaration) -> usize {
    declaration.with_role(Role::Member).count()
}

#[test]
fn a_register_is_not_founded_while_a_member_may_know_its_history() {
    let planned = plan(ORDERS, PeerStage::Planned, [empty(), empty(), RegistersAnswer::Silent]);
    assert!(planned.to_sign.is_empty());
    assert_eq!(planned.state.reason(), "DeclarationPending");
}

#[test]
fn a_restore_holds_back_the_founding_of_a_register_but_not_a_new_signature() {
    let planned =
        plan_with(RestoreStage::AwaitsDeclarations, ORDERS, PeerStage::Planned, [empty(), empty(), empty()]);
    assert!(planned.to_sign.is_empty() && planned.state.is_pending());
    assert!(planned.state.message().contains("before the restore"), "{}", planned.state.message());
    let planned = plan_with(RestoreStage::AwaitsDeclarations, ORDERS, PeerStage::Planned, holding(false));
    assert_eq!(planned.to_sign[0].declaration.number, 2, "a restored register is signed under the new root");
}

#[test]
fn a_restore_into_fewer_peers_keeps_the_absent_writers_until_it_has_ended() {
    let members_with = |stage: RestoreStage, fields: &str| {
        let planned = plan_with(stage, &format!("{fields}, {ORDERS}"), PeerStage::Drained, holding(false));
        members(&planned.to_sign[0].declaration)
    };
    assert_eq!(members_with(RestoreStage::AwaitsDeclarations, "replicas: 2"), 3);
    assert_eq!(members_with(RestoreStage::AwaitsTransactions, "replicas: 2"), 3);
    assert_eq!(members_with(RestoreStage::AwaitsTransactions, "replicas: 2, bans: [net-peers-2]"), 2);
    assert_eq!(members_with(RestoreStage::Settled, "replicas: 2"), 2);
}

#[test]
fn removals_and_revocations_apply_while_a_restore_awaits_transactions() {
    let revoked = format!("replicas: 2, revoked: [{{peer: net-peers-2}}], {ORDERS}");
    for (spec, last, expected) in [
        (revoked.as_str(), PeerStage::Drained, 2),
        ("registers: [{name: orders, members: [net-peers-0, net-peers-1]}]", PeerStage::Planned, 2),
        ("replicas: 2", PeerStage::Drained, 0),
    ] {
        let planned = plan_with(RestoreStage::AwaitsTransactions, spec, last, holding(true));
        assert_eq!(members(&planned.to_sign[0].declaration), expected, "{spec}");
    }
}

#[test]
fn a_declared_register_is_signed_again_only_under_a_new_root() {
    let planned = plan(ORDERS, PeerStage::Planned, holding(true));
    assert!(planned.to_sign.is_empty() && planned.to_send.is_empty() && planned.state.is_declared());
    let planned = plan(ORDERS, PeerStage::Planned, holding(false));
    assert!(planned.state.awaits_signature);
    assert_eq!(planned.to_sign[0].declaration.number, 2);
}

#[test]
fn a_peer_that_is_scaled_away_is_a_member_until_it_has_drained() {
    let spec = format!("replicas: 2, {ORDERS}");
    assert!(plan(&spec, PeerStage::Draining, holding(true)).to_sign.is_empty());
    assert_eq!(members(&plan(&spec, PeerStage::Drained, holding(true)).to_sign[0].declaration), 2);
}

#[test]
fn a_banned_peer_and_all_members_of_a_dropped_register_are_removed() {
    let banned = plan(&format!("bans: [net-peers-2], {ORDERS}"), PeerStage::Planned, holding(true));
    assert_eq!(members(&banned.to_sign[0].declaration), 2);
    let dropped = plan("replicas: 3", PeerStage::Planned, holding(true));
    assert_eq!((members(&dropped.to_sign[0].declaration), dropped.to_sign[0].recipients.len()), (0, 3));
}

#[test]
fn the_last_transaction_of_a_removed_writer_is_final_only_when_all_members_have_reported() {
    let spec = format!("bans: [net-peers-2], {ORDERS}");
    let removal = Arc::new(plan(&spec, PeerStage::Planned, holding(true)).to_sign.remove(0).declaration);
    let reporting = |ordinal: usize, sequence: u64| {
        let mut removals = PendingRemovals::default().carried_over(&removal);
        removals.report(&uri(ordinal), |_| Some(TransactionNumber { incarnation: 1, sequence }));
        let [RegistersAnswer::Report(mut report), ..] = holding(true) else { unreachable!() };
        let held = report.held.get_mut(&removal.name).expect("it holds the register");
        Arc::make_mut(&mut held.declarations[0].signed).declaration = removal.clone();
        held.removal_reports = removals.encode(&removal).into();
        RegistersAnswer::Report(report)
    };
    let outcome = |second: RegistersAnswer| {
        let planned = plan(&spec, PeerStage::Planned, [reporting(0, 4), second, reporting(2, 99)]);
        let next = &planned.to_sign[0].declaration;
        let is_named = planned.state.message().contains("net-peers-1 may hold");
        (
            next.last_valid(&uri(2)).map(|last| last.sequence),
            next.pending_removal(&uri(2)).is_some(),
            is_named,
        )
    };
    assert_eq!(outcome(RegistersAnswer::Silent), (Some(4), true, true));
    assert_eq!(outcome(reporting(1, 7)), (Some(7), false, false));
    let answers = [reporting(0, 4), reporting(1, 7), reporting(2, 99)];
    let planned = plan_with(RestoreStage::AwaitsTransactions, &spec, PeerStage::Planned, answers);
    assert!(planned.to_sign.is_empty(), "a restore may bring later transactions");
}

#[test]
fn wrong_registers_are_refused_with_the_reason() {
    for (spec, reason) in [
        ("registers: [{name: other.example/a, members: [net-*]}]", "belongs to another trust domain"),
        ("registers: [{name: a, members: [net-*]}, {name: sorcha.local/a, members: [net-*]}]", "given twice"),
        ("registers: [{name: a, members: [net-peers-0], writers: [net-*]}]", "are not members"),
        ("registers: [{name: a, members: [berlin-*]}]", "does not include a peer from this manifest's pools"),
        ("hold: [prices]", "holds all open registers"),
    ] {
        let message = network(spec).expect_err(spec).to_string();
        assert!(message.contains(reason), "{message}");
    }
}

/// The answers of three members that hold the first declaration, each after this change.
fn holding_with(change: impl Fn(&mut HeldRegister)) -> [RegistersAnswer; 3] {
    holding(true).map(|answer| {
        let RegistersAnswer::Report(mut report) = answer else { unreachable!() };
        change(report.held.values_mut().next().expect("it holds the register"));
        RegistersAnswer::Report(report)
    })
}

#[test]
fn a_declaration_says_what_it_changes() {
    let revoked = format!("revoked: [{{peer: operator, issuedBefore: '1971-01-01'}}], {ORDERS}");
    for (spec, change) in [
        (
            "registers: [{name: orders, members: [net-*], writers: [net-peers-0]}]",
            "removes net-peers-1 and 1 more as writer",
        ),
        ("registers: [{name: orders, members: [net-*], retention: {age: 1h}}]", "sets the retention"),
        (revoked.as_str(), "renews the signature"),
    ] {
        let planned = plan(spec, PeerStage::Planned, holding(true));
        assert_eq!(
            planned.to_sign[0].change,
            format!("Declaration 2 of register sorcha.local/orders {change}.")
        );
        let status = &planned.state.registers[0];
        assert_eq!((status.number, status.members, status.writers), (1, 3, 3));
        assert!(!planned.state.awaits_signature);
    }
}

#[test]
fn a_member_that_lacks_the_latest_declaration_gets_it() {
    let [first, second, _] = holding(true);
    let planned = plan(ORDERS, PeerStage::Planned, [first, second, empty()]);
    assert!(planned.state.message().contains("has not reached net-peers-2 yet"));
    assert_eq!(planned.to_send.into_iter().map(|(peer, _)| peer).collect::<Vec<_>>(), [uri(2)]);
}

#[test]
fn a_removed_member_gets_its_removal_until_it_knows_of_it() {
    let removal = plan(ORDERS, PeerStage::Drained, holding(true)).to_sign.remove(0).declaration;
    for is_member in [true, false] {
        let [first, second, _] = holding_with(|held| {
            let signed = Arc::make_mut(&mut held.declarations[0].signed);
            signed.declaration = Arc::new(removal.clone());
            signed.signed = "signed later".into();
        });
        let [removed, ..] = holding_with(|held| held.is_member = is_member);
        let sent = plan(ORDERS, PeerStage::Drained, [first, second, removed]).to_send;
        let sent: Vec<_> = sent.into_iter().map(|(peer, it)| (peer, it.declaration.number)).collect();
        assert_eq!(sent, if is_member { vec![(uri(2), 2)] } else { Vec::new() });
    }
}

#[test]
fn a_writer_is_removed_while_the_members_are_catching_up() {
    for (is_caught_up, is_linked) in [(false, true), (true, true), (false, false)] {
        let answers = holding_with(|held| (held.is_caught_up, held.is_linked) = (is_caught_up, is_linked));
        assert_eq!(plan(ORDERS, PeerStage::Drained, answers.clone()).to_sign.len(), 1);
        let same_writers = "registers: [{name: orders, members: [net-*], retention: {age: 1h}}]";
        assert_eq!(plan(same_writers, PeerStage::Planned, answers).to_sign.len(), 1);
    }
}

#[test]
fn members_are_planned_peers_named_outsiders_and_known_peers_of_partners() {
    let foreign_peers = vec!["spiffe://uk.example/net/a".to_owned(), uri(7)];
    let first = RegistersAnswer::Report(PeerRegisters { foreign_peers, ..PeerRegisters::default() });
    for (member, count) in
        [("net-peers-7", 1), ("net-other-7", 2), ("net-peers-x", 2), ("spiffe://uk.example/net/*", 2)]
    {
        let spec = format!("registers: [{{name: a, members: [net-peers-0, '{member}']}}]");
        let planned = plan(&spec, PeerStage::Planned, [first.clone(), empty(), RegistersAnswer::Silent]);
        assert_eq!(members(&planned.to_sign[0].declaration), count, "{member}");
        assert_eq!(planned.to_sign[0].recipients, [uri(0)], "{member}");
        let warnings = ["matches no known peer", "Correct that entry", "has only one member"];
        assert_eq!(warnings.map(|it| planned.state.message().contains(it)), [count == 1; 3], "{member}");
    }
}

#[test]
fn obstacles_that_no_declaration_removes_are_reported() {
    let founded_by_peers = [("sorcha.local/orders".to_owned(), uri(1))].into();
    let rival = RegistersAnswer::Report(PeerRegisters { founded_by_peers, ..PeerRegisters::default() });
    for (answers, reason) in [
        (holding(true), "AllDeclared"),
        (holding_with(|held| held.has_unverified = true), "RegisterConflict"),
        ([empty(), empty(), rival], "RegisterConflict"),
    ] {
        let planned = plan(ORDERS, PeerStage::Planned, answers);
        assert_eq!(planned.state.reason(), reason);
        assert!(planned.to_sign.iter().all(|it| !it.recipients.is_empty()));
    }
}

#[test]
fn warnings_leave_the_registers_declared_and_eight_are_spelled_out() {
    let eight = [0, 1, 2, 3, 4, 5, 6, 7].map(|index| format!("{index}. Add a member. ")).concat();
    for (count, message) in [
        (0, "Every register is declared as the manifest asks."),
        (8, eight.trim()),
        (10, &format!("{eight}Further problems: 2.")),
    ] {
        let problems = (0..count).map(|index| (RegisterProblem::SingleHolder, format!("{index}."))).collect();
        let state = RegistersState { problems, ..RegistersState::default() };
        assert_eq!(state.message(), message);
        assert!(state.is_declared() && !state.is_pending());
    }
}

#[test]
fn a_register_that_was_created_with_a_command_is_left_alone() {
    let founded_by_peers = [("sorcha.local/orders".to_owned(), uri(2))].into();
    let creator = RegistersAnswer::Report(PeerRegisters { founded_by_peers, ..PeerRegisters::default() });
    let planned = plan(ORDERS, PeerStage::Planned, [empty(), empty(), creator]);
    assert!(planned.to_sign.is_empty() && planned.to_send.is_empty());
    assert!(planned.state.message().contains("leaves that register as it is"), "{}", planned.state.message());
}

/// The answer of a member that has caught up with the other members that it reaches, and holds this many
/// transactions of the first peer.
fn member_of(declaration: &Declaration, transactions: u64) -> RegistersAnswer {
    let [answer, ..] = holding_with(|held| {
        let signed = Arc::make_mut(&mut held.declarations[0].signed);
        signed.declaration = Arc::new(declaration.clone());
        let last = TransactionNumber { incarnation: 1, sequence: transactions };
        held.last_numbers = (transactions > 0).then(|| (uri(0), last)).into_iter().collect();
        held.transactions = transactions;
    });
    answer
}

fn changed(mut answer: RegistersAnswer, change: impl FnOnce(&mut HeldRegister)) -> RegistersAnswer {
    let RegistersAnswer::Report(report) = &mut answer else { unreachable!() };
    change(report.held.values_mut().next().expect("it holds the register"));
    answer
}

/// The declaration that follows these answers of the first two peers.
fn sign(spec: &str, first: RegistersAnswer, second: RegistersAnswer) -> Option<Declaration> {
    plan(spec, PeerStage::Planned, [first, second, empty()]).to_sign.pop().map(|next| next.declaration)
}

/// A letter for each of the three peers: `w` for a writer, `r` for another member.
fn roles(declaration: &Declaration) -> String {
    let letter = |peer: String| match [Role::Writer, Role::Member].map(|role| declaration.has(&peer, role)) {
        [true, _] => 'w',
        [false, true] => 'r',
        [false, false] => '-',
    };
    (0..3).map(uri).map(letter).collect()
}

const AT_FIRST: &str = "registers: [{name: orders, members: [net-peers-0]}]";
const AT_SECOND: &str = "registers: [{name: orders, members: [net-peers-1]}]";

#[test]
fn a_replaced_member_stays_until_the_new_one_has_its_transactions() {
    let first = sign(AT_FIRST, empty(), empty()).expect("the register is founded");
    let both = sign(AT_SECOND, member_of(&first, 5), empty()).expect("the new member is added");
    assert_eq!(roles(&both), "ww-");
    let starting = changed(member_of(&both, 0), |held| held.is_caught_up = false);
    let waiting = plan(AT_SECOND, PeerStage::Planned, [member_of(&both, 5), starting, empty()]);
    assert!(waiting.to_sign.is_empty() && waiting.state.is_pending() && !waiting.state.is_declared());
    assert!(waiting.state.message().contains("keeps net-peers-0 until"), "{}", waiting.state.message());

    let with_gaps = changed(member_of(&both, 5), |held| held.transactions = 1);
    for (old, new, expected) in [
        (member_of(&both, 5), member_of(&both, 4), "rw-"),
        (member_of(&both, 5), with_gaps, "rw-"),
        (RegistersAnswer::Silent, member_of(&both, 4), "rw-"),
        (member_of(&both, 5), member_of(&both, 5), "-w-"),
    ] {
        assert_eq!(roles(&sign(AT_SECOND, old, new).expect(expected)), expected);
    }
}

#[test]
fn a_ban_or_a_revocation_does_not_wait_for_the_hand_over() {
    let first = sign(AT_FIRST, empty(), empty()).expect("the register is founded");
    for denial in ["bans: [net-peers-0]", "revoked: [{peer: net-peers-0}]"] {
        let next = sign(&format!("{denial}, {AT_SECOND}"), member_of(&first, 5), empty()).expect(denial);
        assert_eq!(roles(&next), "-w-");
    }
}

#[test]
fn a_member_that_is_away_is_removed_if_an_equally_old_one_stays() {
    let both = "registers: [{name: orders, members: [net-peers-0, net-peers-1]}]";
    let both = sign(both, empty(), empty()).expect("the register is founded");
    for is_caught_up in [true, false] {
        let staying = changed(member_of(&both, 5), |held| held.is_caught_up = is_caught_up);
        assert_eq!(roles(&sign(AT_SECOND, RegistersAnswer::Silent, staying).expect("a removal")), "-w-");
    }
}

#[test]
fn expired_transactions_do_not_delay_the_hand_over() {
    let [at_first, at_second] =
        [AT_FIRST, AT_SECOND].map(|spec| spec.replace("]}]", "], retention: {age: 1d}}]"));
    let first = sign(&at_first, empty(), empty()).expect("the register is founded");
    let both = sign(&at_second, member_of(&first, 5), empty()).expect("the new member is added");
    let emptied = changed(member_of(&both, 5), |held| held.transactions = 0);
    assert_eq!(roles(&sign(&at_second, emptied, member_of(&both, 0)).expect("a removal")), "-w-");
}

#[test]
fn a_held_network_removes_members_and_grants_nothing() {
    let both = "registers: [{name: orders, members: [net-peers-0, net-peers-1]}]";
    let both = sign(both, empty(), empty()).expect("the register is founded");
    let spec = "registers: [{name: orders, members: [net-peers-1, net-peers-2], retention: {age: '60'}}, \
                {name: new, members: [net-*]}]";
    let planned = plan(spec, PeerStage::Planned, [member_of(&both, 5), member_of(&both, 5), empty()]);
    let [next] = planned.to_sign.as_slice() else { panic!("{:?}", planned.to_sign) };
    assert_eq!((roles(&next.declaration).as_str(), next.declaration.retention.age_ms), ("-w-", None));
    assert!(planned.state.message().contains("Correct the manifest first"), "{}", planned.state.message());
}

#[test]
fn a_clock_that_is_ahead_expires_nothing_early_when_a_retention_is_lengthened() {
    const DAY_MS: u64 = 86_400_000;
    let expired_on_day = |operator_day: u64, peer_days: [Option<u64>; 3]| {
        let mut answers = holding_with(|held| {
            let signed = Arc::make_mut(&mut held.declarations[0].signed);
            let retention = &mut Arc::make_mut(&mut signed.declaration).retention;
            retention.age_ms = Some(30 * DAY_MS);
            retention.number = 1;
        });
        for (answer, day) in answers.iter_mut().zip(peer_days) {
            let RegistersAnswer::Report(report) = answer else { unreachable!() };
            report.earliest_unix_ms = day.map(|day| day * DAY_MS);
        }
        let now_ms = operator_day * DAY_MS;
        let planned = plan_at(now_ms, RestoreStage::Settled, ORDERS, PeerStage::Planned, answers);
        planned.to_sign[0].declaration.expired_before_unix_ms / DAY_MS
    };
    assert_eq!(expired_on_day(100, [Some(100); 3]), 70);
    assert_eq!(expired_on_day(465, [Some(465), Some(100), None]), 70, "a peer shares the wrong clock");
    assert_eq!(expired_on_day(100, [Some(465); 3]), 70);
}

#[test]
fn a_member_that_is_only_the_end_of_a_name_is_refused() {
    let invalid =
        network("registers: [{name: a, members: [net-peers-0, peers-1, laptop]}]").expect_err("peers-1");
    assert!(matches!(&invalid.problems[..], [only] if only.message.contains("net-peers-1")), "{invalid}");
}
