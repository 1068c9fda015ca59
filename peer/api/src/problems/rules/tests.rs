//! Each mishap gives exactly one problem, and its cure ends that problem.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::TxId;
use sorcha_peer_core::view::TooOldPeer;
use sorcha_peer_core::view::{DuplicateView, OutboxRoute, OutboxView};
use sorcha_peer_node::handle::ConfigWarning;
use sorcha_peer_node::telemetry::readiness::Exclusion;
use sorcha_peer_store::DiskSpace;
use sorcha_problems::{Code, Severity, public_forms};
use sorcha_proto::v1;
use sorcha_proto::v1::status::State;

use super::find_problems;
use crate::ingest_refusals::RefusedSender;
use crate::problems::facts::{
    AwayPeer, Backlog, CursorFacts, Facts, QuarantinedTransaction, RegisterFacts, UnknownMember,
};
use crate::registers::condition::RegisterCondition;

const DAY_MS: u64 = 86_400_000;
const NOW_MS: u64 = 20_000 * DAY_MS;
const SECRET: &str = "acme.org/wages";

fn uri(name: &str) -> String {
    format!("spiffe://acme.org/offices/{name}")
}

fn healthy() -> Facts {
    let status = v1::Status {
        name: "berlin".to_owned(),
        uri: uri("berlin"),
        network: "offices".to_owned(),
        state: State::Online.into(),
        peers_known: 2,
        peers_linked: 2,
        registers: Some(v1::RegisterConditions { held: 1, ..v1::RegisterConditions::default() }),
        ..v1::Status::default()
    };
    Facts { now_unix_ms: NOW_MS, status, certificate: Some(NOW_MS..NOW_MS + 30 * DAY_MS), ..Facts::default() }
}

fn lose(facts: &mut Facts, name: &str) {
    let since_unix_ms = NOW_MS - DAY_MS / 8;
    facts.network.away.push(AwayPeer { uri: uri(name), since_unix_ms, is_partial: false, lacks: 1_204 });
    facts.status.peers_linked -= 1;
    let state = if facts.status.peers_linked == 0 { State::Offline } else { State::Degraded };
    facts.status.set_state(state);
}

/// The loss of all links, with everything that follows from it.
fn cut_off(facts: &mut Facts) {
    lose(facts, "paris");
    lose(facts, "rome");
    wait_in_outbox(facts, None, 600);
    add_register(facts, RegisterCondition::Unlinked);
    let backup = add_backup(facts);
    backup.completed_unix_ms = 1;
    backup.warnings = finding("behind");
}

fn recover(facts: &mut Facts) {
    *facts = healthy();
}

fn wait_in_outbox(facts: &mut Facts, register: Option<&str>, seconds: u64) {
    facts.outbox_open += u64::from(register.is_none());
    facts.outbox.push(OutboxView {
        id: TxId::of_header(b"a"),
        age: Duration::from_secs(seconds),
        held_back_for: Duration::ZERO,
        denied: 0,
        denied_in_all: 0,
        undeliverable: String::new(),
        is_returned: false,
        route: OutboxRoute::Unlinked,
        private: register.map(str::to_owned),
    });
}

fn await_delivery(facts: &mut Facts, register: &str) {
    facts.status.delivery_waits.push(v1::DeliveryWait {
        register: register.to_owned(),
        transactions: 10,
        age_ms: 8 * DAY_MS,
        past_retention: true,
        peers: vec!["office".to_owned()],
        linked: false,
    });
}

fn add_register(facts: &mut Facts, condition: RegisterCondition) {
    let name = SECRET.to_owned();
    let other_members = vec![uri("paris")];
    facts.registers.push(RegisterFacts {
        name,
        other_members,
        unknown_member: None,
        conditions: [condition].into(),
        is_of_operator: false,
    });
}

fn mistype_writer(facts: &mut Facts) {
    let unknown_member = Some(UnknownMember { name: "pari".into(), is_writer: true, is_owner: false });
    facts.registers.push(RegisterFacts { name: SECRET.into(), unknown_member, ..RegisterFacts::default() });
}

/// Replaces the backup by one that has just succeeded.
fn add_backup(facts: &mut Facts) -> &mut v1::BackupReport {
    let location = "s3://safe".to_owned();
    facts.status.backups = vec![v1::BackupReport {
        location,
        completed_unix_ms: NOW_MS,
        every_ms: 60_000,
        ..v1::BackupReport::default()
    }];
    &mut facts.status.backups[0]
}

fn finding(kind: &str) -> Vec<v1::BackupFinding> {
    vec![v1::BackupFinding { kind: kind.to_owned(), path: SECRET.to_owned(), ..v1::BackupFinding::default() }]
}

fn billing(facts: &mut Facts) -> &mut CursorFacts {
    facts.cursors.entry("billing".to_owned()).or_default()
}

fn set_backlog(facts: &mut Facts, transactions: u64, stalled_ms: u64) {
    billing(facts).backlog = Some(Backlog { transactions, stalled_ms, ..Backlog::default() });
}

fn hold_lease(facts: &mut Facts, lease_s: u64, unmoved_s: u64) {
    billing(facts).oldest_lease = Duration::from_secs(lease_s);
    billing(facts).backlog.get_or_insert_default().unmoved_ms = unmoved_s * 1000;
}

fn refuse_fridges(facts: &mut Facts, requests: u64) {
    let application = Some("fridges".to_owned());
    facts.refused_senders = vec![RefusedSender { application, requests, last_reason: SECRET.to_owned() }];
}

/// A roster of berlin, which is an issuer, and paris.
fn set_roster<'a>(facts: &'a mut Facts, state_of_paris: &str) -> &'a mut v1::MembersResponse {
    let member = |name: &str, state: &str| v1::MemberInfo {
        name: name.to_owned(),
        state: state.to_owned(),
        issuer: name == "berlin",
        ..v1::MemberInfo::default()
    };
    let roster = Arc::make_mut(&mut facts.roster);
    roster.members = vec![member("berlin", "this peer"), member("paris", state_of_paris)];
    roster
}

fn set_disk(facts: &mut Facts, free_bytes: u64, size_bytes: u64) {
    facts.disk = Some(DiskSpace { size_bytes, free_bytes });
}

/// A disk of 24 MiB, of which the store keeps 7 MiB free.
fn set_small_disk(facts: &mut Facts, room_bytes: u64) {
    set_disk(facts, room_bytes + (7 << 20), 24 << 20);
    facts.status.room =
        Some(v1::StoreRoom { measured: true, free_bytes: room_bytes, ..v1::StoreRoom::default() });
}

type Change = fn(&mut Facts);

/// The expected code and subject, the mishap, and its cure.
#[rustfmt::skip]
const MISHAPS: &[(Code, &str, Change, Change)] = &[
    (Code::PeerAway, "paris", |it| { lose(it, "paris"); add_register(it, RegisterCondition::Unlinked); }, recover),
    (Code::PeerAway, "paris", |it| { it.status.peers_linked = 1; lose(it, "paris"); }, recover),
    (Code::NoLinks, "berlin", cut_off, recover),
    (Code::FewLinks, "berlin", |it| it.status.set_state(State::Degraded), recover),
    (Code::FewLinks, "berlin", |it| it.serves_alone = true, recover),
    (Code::PartnerNotLinked, "b.org", |it| it.network.unlinked_partners = ["b.org".to_owned()].into(), recover),
    (Code::PeerTooOld, "paris", |it| { it.status.peers_linked = 1; lose(it, "paris"); it.network.too_old.push(TooOldPeer { uri: uri("paris"), version: None }); }, recover),
    (Code::PeerRemoved, "berlin", |it| { cut_off(it); it.status.removed = true; it.reload_error = Some("revoked".into()); }, recover),
    (Code::PeerBanned, "berlin", |it| { lose(it, "paris"); it.network.banned_by.push(uri("paris")); }, recover),
    (Code::PeerDrained, "berlin", |it| it.status.set_state(State::Draining), |it| it.status.set_state(State::Online)),
    (Code::PeerOverloaded, "berlin", |it| it.load.mean_commit_ms = 251, |it| it.load.mean_commit_ms = 250),
    (Code::PeerOverloaded, "berlin", |it| it.load.open_files_percent = 81, |it| it.load.open_files_percent = 80),
    (Code::DuplicateIdentity, "berlin", |it| { cut_off(it); it.duplicate = Some(DuplicateView { fact: "two processes run".into(), is_displaced: true }); }, recover),
    (Code::ClockWrong, "berlin", |it| it.status.clock_fault = "wrong".into(), |it| it.status.clock_fault.clear()),
    (Code::ClockWrong, "paris", |it| { it.status.held_back = 1; it.network.differing_clocks.push(uri("paris")); }, recover),
    (Code::ConfigFaulty, "berlin", |it| it.config_warnings.push(ConfigWarning::public(SECRET.into())), |it| it.config_warnings.clear()),
    (Code::ConfigFaulty, "berlin", |it| { it.status.registers = None; it.config_warnings.push(ConfigWarning::private(SECRET.into())); }, recover),
    (Code::ConfigFaulty, "berlin", |it| it.reload_error = Some("no key".into()), |it| it.reload_error = None),
    (Code::ConfigFaulty, "s3://safe", |it| add_backup(it).warnings = finding("old-key"),
        |it| add_backup(it).warnings = finding("unused-key")),
    (Code::StoreRefuses, "berlin", |it| { set_disk(it, 0, 100); it.status.store_fault = SECRET.into(); },
        |it| { set_disk(it, 50, 100); it.status.store_fault.clear(); }),
    (Code::StoreRefuses, "berlin", |it| it.status.room.get_or_insert_default().unfetched_body_bytes = 9, |it| it.status.room = None),
    (Code::DiskNearlyFull, "berlin", |it| set_disk(it, 9, 100), |it| set_disk(it, 9 << 30, 100 << 30)),
    (Code::StoreRefuses, "berlin", |it| set_small_disk(it, 90 << 10), |it| set_small_disk(it, 3 << 20)),
    (Code::DiskNearlyFull, "berlin", |it| set_small_disk(it, 2 << 20), |it| set_small_disk(it, 3 << 20)),
    (Code::DiskDamaged, "berlin", |it| it.status.damaged_missing = 1, |it| it.status.damaged_missing = 0),
    (Code::DiskDamaged, "berlin", |it| it.status.disk_warning = SECRET.into(), |it| it.status.disk_warning.clear()),
    (Code::TransactionsNotDelivered, "berlin", |it| wait_in_outbox(it, None, 60), |it| { it.outbox.clear(); wait_in_outbox(it, None, 59); }),
    (Code::TransactionsNotDelivered, "berlin", |it| wait_in_outbox(it, None, 900), |it| it.outbox[0].route = OutboxRoute::Moving),
    (Code::DeliveryAwaited, "berlin", |it| await_delivery(it, ""), |it| it.status.delivery_waits[0].past_retention = false),
    (Code::DeliveryAwaited, SECRET, |it| await_delivery(it, SECRET), |it| it.status.delivery_waits[0].linked = true),
    (Code::TransactionsNotDelivered, SECRET, |it| wait_in_outbox(it, Some(SECRET), 60), |it| it.outbox.clear()),
    (Code::TransactionsQuarantined, "acme.org",
        |it| it.quarantine.push(QuarantinedTransaction { signer: uri("stolen"), ..Default::default() }),
        |it| it.quarantine.clear()),
    (Code::TransactionsMissed, "berlin", |it| it.status.removed_while_away = 3, |it| it.status.removed_while_away = 0),
    (Code::CertificateInvalid, "berlin", |it| { cut_off(it); it.certificate = Some(0..NOW_MS - 1); }, recover),
    (Code::CertificateInvalid, "berlin", |it| { it.certificate = None; it.status.uptime_ms = 60_000; }, recover),
    (Code::CertificateEnds, "berlin", |it| it.now_unix_ms += 23 * DAY_MS, |it| it.certificate = Some(NOW_MS..NOW_MS + 53 * DAY_MS)),
    (Code::AuthorityEnds, "acme.org", |it| it.authority = Some(0..NOW_MS + 59 * DAY_MS), |it| it.authority = Some(NOW_MS..NOW_MS + DAY_MS)),
    (Code::TooFewIssuers, "offices", |it| set_roster(it, "connected").members[1].issuer = false,
        |it| set_roster(it, "connected").members[1].issuer = true),
    (Code::RemovalUnfinished, "paris", |it| { set_roster(it, "removed"); it.removed_issuers = Arc::new(vec!["paris".into()]); },
        |it| it.removed_issuers = Arc::default()),
    (Code::SenderRefused, "fridges", |it| refuse_fridges(it, 5), |it| refuse_fridges(it, 4)),
    (Code::CursorStuck, "billing", |it| hold_lease(it, 300, 300), |it| hold_lease(it, 300, 2)),
    (Code::CursorStuck, "billing", |it| hold_lease(it, 900, 900), |it| hold_lease(it, 2, 900)),
    (Code::CursorParked, "billing", |it| billing(it).parked = 3, |it| billing(it).parked = 0),
    (Code::CursorStuck, "billing", |it| { billing(it).is_stuck = true; set_backlog(it, 5_000, DAY_MS); }, |it| it.cursors.clear()),
    (Code::CursorBehind, "billing", |it| set_backlog(it, 1_001, DAY_MS), |it| set_backlog(it, 1_000, DAY_MS)),
    (Code::CursorBehind, "billing", |it| set_backlog(it, 1, 3 * DAY_MS), |it| set_backlog(it, 5_000, 0)),
    (Code::CursorBehind, "billing", |it| billing(it).backlog.get_or_insert_default().has_gap = true, |it| set_backlog(it, 1, 0)),
    (Code::RegisterSingleHolder, SECRET, |it| { add_register(it, RegisterCondition::SingleHolder); wait_in_outbox(it, Some(SECRET), 60); },
        recover),
    (Code::RegisterNotShared, SECRET, |it| add_register(it, RegisterCondition::Unlinked), recover),
    (Code::RegisterNotShared, SECRET, |it| it.status.refused_registers.push(format!("{SECRET}: too many")), recover),
    (Code::RegisterNotShared, SECRET, mistype_writer, recover),
    (Code::RegisterConflict, SECRET, |it| add_register(it, RegisterCondition::Claimed), |it| it.registers.clear()),
    (Code::RegisterChangeBlocked, SECRET, |it| add_register(it, RegisterCondition::NoOwner), |it| it.registers.clear()),
    (Code::BackupFails, "s3://safe", |it| add_backup(it).fault = SECRET.into(), |it| add_backup(it).fault.clear()),
    (Code::BackupFails, "s3://safe", |it| add_backup(it).completed_unix_ms -= 240_001, |it| add_backup(it).completed_unix_ms -= 240_000),
    (Code::BackupNotWhole, "s3://safe", |it| add_backup(it).problems = finding("gap"), |it| add_backup(it).problems.clear()),
    (Code::BackupNotWhole, "restore", |it| it.restore_silence = Some(Duration::from_secs(601)), |it| it.restore_silence = Some(Duration::from_secs(5))),
];

#[test]
fn each_mishap_gives_one_problem_until_it_is_cured() {
    for &(code, subject, mishap, cure) in MISHAPS {
        let mut facts = healthy();
        mishap(&mut facts);
        let problems = find_problems(&facts);
        let [problem] = problems.as_slice() else { panic!("{code}: {problems:#?}") };
        assert!(problem.is(code) && problem.subject == subject, "{code}: {problem:#?}");
        let end_of_step = if problem.command.is_none() { '.' } else { ':' };
        assert!(problem.message.ends_with('.') && problem.next_step.ends_with(end_of_step), "{problem:#?}");
        for destructive in ["--force", "--yes", "discard", "cursors drop", "cursors delete", "register leave"]
        {
            assert!(!problem.advice().contains(destructive), "{problem:#?}");
        }
        assert!(!format!("{:?}", public_forms(&problems, "berlin")).contains(SECRET), "{problem:#?}");
        cure(&mut facts);
        assert!(find_problems(&facts).is_empty(), "{code} stays");
    }
}

#[test]
fn every_code_of_the_rules_has_a_mishap() {
    // These come from the monitor's timeout, from `public_forms` and from the operator.
    let others = ["PeerStuck", "LocalProblem", "NetworkDegraded", "ChangeStuck", "OperatorAway"];
    let covered: BTreeSet<&str> = MISHAPS.iter().map(|(code, ..)| code.as_str()).chain(others).collect();
    for code in Code::ALL {
        assert!(covered.contains(code.as_str()), "no mishap provokes {code}");
    }
}

#[test]
fn a_peer_that_is_away_is_named_with_what_it_lacks() {
    let mut facts = healthy();
    lose(&mut facts, "paris");
    let problem = find_problems(&facts).remove(0);
    assert_eq!(problem.message, "paris has been away for 3 hours, and lacks 1,204 transactions.");
    assert_eq!(problem.advice(), "Check that it is on and connected, and run there: sorcha-peer status");
}

#[test]
fn a_dead_line_is_suspected_on_both_of_its_sides() {
    let mut till = healthy();
    lose(&mut till, "office");
    till.network.reaches_only_lan = true;
    let problem = find_problems(&till).remove(0);
    assert!(problem.message.ends_with("its internet line may be down."), "{problem:#?}");
    assert!(problem.next_step.starts_with("Check the router and the line of berlin."), "{problem:#?}");
    wait_in_outbox(&mut till, None, 90);
    till.outbox[0].denied_in_all = 3;
    let problems = find_problems(&till);
    assert!(problems.len() == 2 && problems[1].next_step.contains("internet line"), "{problems:#?}");

    let mut office = healthy();
    office.status.peers_linked = 3;
    lose(&mut office, "rome-1");
    lose(&mut office, "rome-2");
    office.network.silent_sites = vec![vec![uri("rome-1"), uri("rome-2")]];
    let problem = find_problems(&office).remove(0);
    assert!(problem.message.contains("shares its public address with rome-2"), "{problem:#?}");
}

#[test]
fn a_captive_portal_is_named_instead_of_its_certificate() {
    let mut facts = healthy();
    cut_off(&mut facts);
    facts.network.dial_error = Some("the certificate has no SPIFFE URI".to_owned());
    facts.network.intercepted_address = Some("office.example:7450".to_owned());
    let problem = find_problems(&facts).remove(0);
    assert!(
        !problem.message.contains("SPIFFE") && problem.next_step.contains("captive portal"),
        "{problem:#?}"
    );
}

#[test]
fn a_stuck_backlog_is_not_blamed_on_a_peer_that_is_off_while_that_peer_is_linked() {
    let mut facts = healthy();
    wait_in_outbox(&mut facts, Some(SECRET), 90);
    assert!(find_problems(&facts)[0].next_step.contains("are running"));
    facts.outbox[0].route = OutboxRoute::Linked;
    let step = find_problems(&facts).remove(0).next_step;
    assert!(step.contains("a full disk") && step.contains("lower the MTU"), "{step}");
}

#[test]
fn only_a_backup_that_should_run_again_needs_attention() {
    let mut facts = healthy();
    let single_copy = add_backup(&mut facts);
    single_copy.completed_unix_ms = 1;
    single_copy.every_ms = 0;
    single_copy.warnings = finding("not-encrypted");
    assert!(find_problems(&facts).is_empty());

    add_backup(&mut facts).completed_unix_ms = 1;
    assert!(find_problems(&facts)[0].next_step.contains("`sorcha-peer backup retire s3://safe`"));
    facts.configured_backup = Some("s3://safe".to_owned());
    assert!(find_problems(&facts).is_empty(), "the peer has just started");
    facts.status.uptime_ms = DAY_MS;
    assert!(!find_problems(&facts)[0].next_step.contains("retire"));
}

#[test]
fn the_last_serving_peer_is_told_to_delete_those_that_have_left() {
    let mut facts = healthy();
    facts.serves_alone = true;
    assert!(find_problems(&facts)[0].next_step.contains("delete it from failover.peers"));
}

#[test]
fn a_peer_that_is_alone_on_purpose_or_awaits_its_first_certificate_has_no_problem() {
    let mut facts = healthy();
    facts.status.peers_linked = 0;
    wait_in_outbox(&mut facts, None, 86_400);
    assert!(find_problems(&facts).is_empty());
    facts.certificate = None;
    assert!(find_problems(&facts).is_empty());
}

#[test]
fn a_removed_peer_is_told_that_its_transactions_wait_because_of_the_removal() {
    for (is_removed, cause) in [(true, "removed from the network"), (false, "removed as a writer")] {
        let mut facts = healthy();
        wait_in_outbox(&mut facts, Some(SECRET), 60);
        facts.outbox[0].is_returned = true;
        facts.status.removed = is_removed;
        let problems = find_problems(&facts);
        assert!(problems.iter().any(|problem| problem.next_step.contains(cause)), "{problems:?}");
    }
}

#[test]
fn a_failing_renewal_grows_more_urgent_as_the_certificate_ages() {
    let severity_after = |days: u64| {
        let mut facts = healthy();
        facts.status.certificate_fault = "the operator does not answer".into();
        facts.now_unix_ms += days * DAY_MS;
        find_problems(&facts).pop().map(|problem| problem.severity)
    };
    assert_eq!([11, 16, 29].map(severity_after), [None, Some(Severity::Warning), Some(Severity::Error)]);
}

#[test]
fn a_removed_peer_gets_its_advice_once_with_the_name_of_an_issuer() {
    for (advice, needs_invitation) in
        [("run `sorcha-peer readmit berlin`", false), ("join with a new invitation", true)]
    {
        let mut facts = healthy();
        set_roster(&mut facts, "away").members[1].issuer = true;
        facts.status.removed = true;
        facts.status.certificate_fault = format!("this peer was removed: {advice}");
        facts.exclusion = Some(Exclusion { cause: "this peer was removed".into(), needs_invitation });
        let problem = find_problems(&facts).remove(0);
        assert!(problem.message.ends_with("this peer was removed."), "{problem:?}");
        assert!(problem.next_step.contains("such as paris"), "{problem:?}");
        assert_eq!(problem.next_step.contains("readmit"), advice.contains("readmit"));
    }
}

fn assert_step_says(mishap: Change, expected: &str) {
    let mut facts = healthy();
    mishap(&mut facts);
    let step = find_problems(&facts).remove(0).next_step;
    assert!(step.contains(expected), "{step}");
}

#[test]
fn refusing_all_applications_is_an_error_that_no_warning_hides() {
    let mut facts = healthy();
    facts.config_warnings =
        vec![ConfigWarning::public("doubtful".into()), ConfigWarning::invalid_applications("refused".into())];
    let problem = find_problems(&facts).remove(0);
    assert!(problem.severity == Severity::Error && problem.message.ends_with("refused."), "{problem:#?}");
}

#[test]
fn a_waiting_retry_names_the_readers_that_receive_it() {
    let retry: Change = |facts| {
        billing(facts).parked = 3;
        billing(facts).awaits_retry = true;
    };
    assert_step_says(retry, "reads in batches");
}

#[test]
fn a_peer_whose_certificate_is_refused_learns_how_to_get_another() {
    let refuse: Change = |facts| {
        cut_off(facts);
        facts.network.is_certificate_refused = true;
    };
    assert_step_says(refuse, "sorcha-peer cert issue");
}

#[test]
fn transactions_from_the_future_are_said_to_wait_for_their_date() {
    let publish_ahead: Change = |facts| {
        wait_in_outbox(facts, None, 60);
        facts.outbox[0].held_back_for = Duration::from_secs(600);
    };
    assert_step_says(publish_ahead, "take it in 10 minutes");
    assert_step_says(|facts| facts.status.held_back = 1, "before their dates");
}

#[test]
fn a_mistyped_member_is_replaced_with_its_roles() {
    assert_step_says(mistype_writer, "register add acme.org/wages PEER --writer`");
    assert_step_says(mistype_writer, "register remove acme.org/wages pari`");
}

#[test]
fn a_dialable_member_is_preferred_as_the_second_issuer() {
    let add_rome: Change = |facts| {
        let members = &mut set_roster(facts, "connected").members;
        let rome = v1::MemberInfo { name: "rome".into(), uri: uri("rome"), ..members[1].clone() };
        members.push(rome);
        facts.network.dialable.insert(uri("rome"));
    };
    assert_step_says(add_rome, "such as rome");
}

#[test]
fn a_command_names_the_configuration_file_only_for_its_own_peer() {
    let mut facts = Facts { custom_config: Some("/srv/my peer.yaml".into()), ..healthy() };
    set_roster(&mut facts, "connected");
    let for_paris = find_problems(&facts).remove(0);
    assert_eq!(for_paris.command_line(), "sudo sorcha-peer promote");
    assert!(for_paris.next_step.contains("such as paris (add --config FILE"), "{for_paris:?}");

    set_roster(&mut facts, "connected").members[0].issuer = false;
    assert_eq!(
        find_problems(&facts)[0].command_line(),
        "sudo sorcha-peer promote --config '/srv/my peer.yaml'"
    );

    set_roster(&mut facts, "removed").members[1].problem = "doubtful".into();
    let removal = find_problems(&facts).remove(0);
    assert_eq!(removal.command_line(), "sudo sorcha-peer remove --config '/srv/my peer.yaml' paris");
    assert!(removal.next_step.contains("readmit --config '/srv/my peer.yaml' paris`"), "{removal:?}");
}
