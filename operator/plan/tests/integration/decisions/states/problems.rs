//! The list of problems in a network's status: when each appears and clears, and what its next step is.

use sorcha_crds::SorchaPeerNetworkStatus;
use sorcha_operator_plan::backup::WriterReport;
use sorcha_operator_plan::names::ANNOTATION_ROTATE;
use sorcha_operator_plan::observed::{ObservedPartner, OwnPeers, RootChange, RootSecret};
use sorcha_operator_plan::problems::{
    CommandStyle, NetworkProblems, PeerAnswer, PeerAnswers, PeerProblems, ReportedMute,
};
use sorcha_operator_plan::registers::{RegisterProblem, RegistersState};
use sorcha_operator_plan::status::{status, status_blocked};
use sorcha_problems::{Code, Command, Problem};

use super::{NOW_MS, State, crashing, failure, outdated, silent, three_peers, unready};
use crate::decisions::{Cluster, change, manifest};

impl State {
    fn reporting(&self, ordinal: u32, problem: Problem) -> Self {
        let problem = Problem { seen_by: vec![format!("net-peers-{ordinal}")], ..problem };
        self.peer(ordinal, |it| it.problems.get_or_insert_default().problems.push(problem))
    }

    fn status_following(&self, before: &SorchaPeerNetworkStatus) -> SorchaPeerNetworkStatus {
        status(&self.network, &self.plan(), &self.observed, Some(before))
    }

    fn status_after_lasting(&self, seconds: i64) -> SorchaPeerNetworkStatus {
        self.after(seconds * 1000).status_following(&self.status())
    }
}

/// Such as `PeerAway net-peers-2, ChangeStuck DrainStuck`.
fn list_names(status: &SorchaPeerNetworkStatus) -> String {
    status.problems.iter().map(|it| format!("{} {}", it.code, it.subject)).collect::<Vec<_>>().join(", ")
}

fn away(peer: &str) -> Problem {
    Problem::new(Code::PeerAway, peer, format!("{peer} is away."))
        .with_command("Run there:", Command::peer(["status"]))
}

fn parked(count: u32) -> Problem {
    Problem::new(Code::CursorParked, "billing", format!("billing has parked {count} transactions."))
        .with_command("See why:", Command::peer(["cursors", "parked", "billing"]))
}

#[test]
fn each_finding_is_one_problem_that_appears_in_time_and_clears() {
    let healthy = three_peers().after(60_000);
    let with_register = |problem: RegisterProblem| {
        let state = RegistersState {
            problems: vec![(problem, "Register a has a fault.".into())],
            ..RegistersState::default()
        };
        healthy.with(|it| it.registers = Some(state))
    };
    let writer = WriterReport {
        location: "s3://bucket".into(),
        fault: Some("no bucket".into()),
        ..WriterReport::default()
    };
    let backup = healthy
        .spec("backup: {unencrypted: true, to: s3://bucket, credentialsSecret: keys}")
        .with(|it| it.backup.is_rolled_out = true);
    let partner = ObservedPartner { trust_domain: "uk.example".into(), ..ObservedPartner::default() };
    let mut with_site = healthy.clone();
    with_site.network.spec.site = Some("eu".into());
    let own_peers = Some(OwnPeers { known: 2, ..OwnPeers::default() });
    let rotating = healthy
        .root(|it| it.change = RootChange::NextTrusted)
        .peer(0, |it| it.bundle_digest = "earlier".into());
    for (broken, seconds, expected) in [
        (
            healthy.pod(0, crashing).pod(1, crashing).reporting(2, away("net-peers-1")),
            0,
            "NetworkDegraded net-peers-0",
        ),
        (healthy.pod(2, crashing).pod(1, outdated), 0, "NetworkDegraded net-peers-2"),
        (healthy.with(|it| it.authority.root = RootSecret::Absent), 0, "NetworkDegraded AuthorityMissing"),
        (healthy.pod(2, silent), 60, "PeerAway net-peers-2"),
        (healthy.peer(1, |it| it.store_fault = Some("full".into())), 0, "StoreRefuses net-peers-1"),
        (healthy.spec("replicas: 2").draining(2).after(3_600_000), 60, "ChangeStuck DrainStuck"),
        (rotating, 900, "ChangeStuck AuthorityAnnounced"),
        (backup.peer(0, |it| it.backup = Some(Box::new(writer))), 0, "BackupFails spec.backup"),
        (backup, 900, "BackupFails spec.backup"),
        (
            with_site.with_partner().peer(0, |it| (it.partners, it.own_peers) = (vec![partner], own_peers)),
            60,
            "PartnerNotLinked uk.example",
        ),
        (with_register(RegisterProblem::Conflict), 0, "RegisterConflict RegisterConflict"),
        (with_register(RegisterProblem::Pending), 900, "RegisterChangeBlocked DeclarationPending"),
    ] {
        if seconds > 0 {
            assert_eq!(list_names(&broken.status_after_lasting(seconds - 1)), "", "{expected}");
        }
        let shown = broken.status_after_lasting(seconds);
        assert_eq!(list_names(&shown), expected);
        assert_eq!(list_names(&broken.status_after_lasting(1000)), expected);
        let step = &shown.problems[0].next_step;
        assert!(!step.is_empty() && !step.contains("delete"), "{step}");
        let cured = healthy.status_following(&shown);
        assert_eq!((cured.health.as_deref(), cured.problems.len()), (Some("working"), 0));
    }
}

#[test]
fn a_start_a_rollout_scaling_and_a_rotation_show_no_problem() {
    let mut cluster = Cluster::empty(manifest("replicas: 3"));
    cluster.faults.holding.insert("net-peers-1");
    for spec in ["replicas: 3", "replicas: 5\nimage: sorcha-peer:2", "replicas: 2\nimage: sorcha-peer:2"] {
        change(&mut cluster, spec);
        for _ in 0..24 {
            cluster.tick();
            assert_eq!(cluster.status.as_ref().map(list_names).as_deref(), Some(""), "{spec}");
        }
        assert_eq!(cluster.condition("Progressing").1, "Settled");
        cluster.manifest.metadata.annotations =
            Some([(ANNOTATION_ROTATE.to_owned(), spec.to_owned())].into());
    }
    let slow = three_peers().pod(2, unready).after(90_000).reporting(0, away("net-peers-2"));
    assert_eq!(list_names(&slow.reporting(0, away("net-peers-7")).status()), "");
}

#[test]
fn a_silent_peer_is_one_problem_and_a_mute_at_any_peer_applies() {
    let state = three_peers().after(60_000);
    let seen = state.pod(2, silent).reporting(0, away("net-peers-2")).reporting(1, away("net-peers-2"));
    assert_eq!(list_names(&seen.status_after_lasting(60)), "PeerAway net-peers-2");

    let mute = ReportedMute {
        code: "NetworkDegraded".into(),
        subject: String::new(),
        until_unix_ms: NOW_MS as u64 * 2,
    };
    let broken = state.pod(2, crashing);
    let muted = broken.peer(1, |it| it.problems.get_or_insert_default().mutes.push(mute));
    assert_eq!([&broken, &muted].map(|it| it.status().health.unwrap_or_default()), ["failing", "working"]);
    muted.shows("Degraded", "True CrashLoopBackOff");
}

#[test]
fn commands_name_the_namespace_the_network_and_the_peer() {
    let state = three_peers();
    let private =
        Problem::new(Code::LocalProblem, "net-peers-1", "").with_command("See:", Command::peer(["status"]));
    for (state, command) in [
        (
            state.reporting(1, parked(3)),
            "kubectl sorcha -n here --network net --peer net-peers-1 cursors parked billing",
        ),
        (state.reporting(1, private), "kubectl -n here exec net-peers-1 -c peer -- sorcha-peer status"),
        (state.reporting(1, away("net-peers-2")), "kubectl -n here logs net-peers-2 -c peer --tail 20"),
        (state.reporting(1, away("laptop")), "sorcha-peer status"),
        (state.pod(1, crashing), "kubectl -n here logs net-peers-1 -c peer --previous"),
    ] {
        assert_eq!(state.status().problems[0].command, command);
    }
}

#[test]
fn the_stored_list_is_bounded_and_a_new_count_causes_no_write() {
    let state = three_peers();
    let before = state.reporting(0, parked(3)).status();
    assert_eq!(state.after(60_000).reporting(0, parked(40)).status_following(&before), before);
    let many = (0..40).fold(state, |state, number| state.reporting(0, away(&format!("laptop-{number}"))));
    assert_eq!(many.status().problems.len(), 32);
}

#[test]
fn problems_that_cannot_be_known_are_not_shown_as_none() {
    let state = three_peers();
    for unknown in
        [state.peer(0, |it| it.problems = None), state.pod(0, unready).pod(1, unready).pod(2, unready)]
    {
        assert_eq!(unknown.status().health.as_deref(), Some("unknown"));
    }
    let blocked = status_blocked(&failure("Forbidden", "no"), None, NOW_MS, Some(&state.status()));
    assert_eq!(list_names(&blocked), "NetworkDegraded RequestForbidden");
}

#[test]
fn newer_answers_replace_the_problems_of_peers_and_keep_those_of_the_operator() {
    let stored = three_peers().pod(1, crashing).pod(2, crashing).reporting(0, away("laptop")).status();
    let problems = vec![away("net-peers-2"), Problem { seen_by: vec!["net-peers-0".into()], ..parked(3) }];
    let peers = PeerAnswers::from([(
        "net-peers-0".to_owned(),
        PeerAnswer::List(PeerProblems { problems, mutes: Vec::new() }),
    )]);
    let style = CommandStyle::Local { program: "/bin/sorcha-peer".into(), directory: "/my net".into() };
    let list = NetworkProblems::refresh(&stored, &peers, &style).problems;
    assert_eq!(list.iter().map(|it| it.subject.as_str()).collect::<Vec<_>>(), ["net-peers-1", "billing"]);
    assert_eq!(
        list[1].command_line(),
        "SORCHA_ENDPOINTS='/my net/endpoints.json' /bin/sorcha-peer --peer net-peers-0 cursors parked billing"
    );
}

#[test]
fn an_error_that_a_condition_quotes_cannot_supply_a_command() {
    for command in ["kubectl delete spn net", "kubectl logs a;date", "kubectl logs a --server other.invalid"]
    {
        let message = format!("The partner refuses: no. Run `{command}`.");
        let state = three_peers().peer(0, |peer| peer.store_fault = Some(message));
        let problem = state.status().problems.remove(0);
        assert!(problem.command.is_empty() && !problem.next_step.contains(command), "{problem:?}");
    }
}

#[test]
fn a_peer_that_the_reader_cannot_reach_does_not_look_healthy() {
    let peers = PeerAnswers::from([
        ("net-peers-0".to_owned(), PeerAnswer::List(PeerProblems::default())),
        ("net-peers-1".to_owned(), PeerAnswer::Silence),
    ]);
    let style = CommandStyle::Cluster { namespace: "here".into(), network: "net".into() };
    let stored = three_peers().reporting(1, parked(3)).status();
    let list = NetworkProblems::refresh(&stored, &peers, &style);
    assert_eq!(list.problems, NetworkProblems::from_status(&stored).problems);
    assert_eq!(list.health(), "unknown");

    let mut explained = stored;
    NetworkProblems { problems: vec![away("net-peers-1")], unknown_because: None }.store(
        &mut explained,
        &[],
        NOW_MS,
    );
    explained.problems[0].reported_by = "operator".to_owned();
    assert_eq!(NetworkProblems::refresh(&explained, &peers, &style).health(), "working");
}

#[test]
fn peers_that_stay_apart_are_an_error() {
    let healthy = State::at_rest("replicas: 4").after(600_000);
    let reaching = |others: u32| {
        (0..4).fold(healthy.clone(), |state, ordinal| {
            state.peer(ordinal, |peer| (peer.peers_known, peer.peers_linked) = (others, others))
        })
    };
    let split = reaching(1);
    assert_eq!(list_names(&split.status_after_lasting(179)), "");
    let shown = split.status_after_lasting(180);
    assert_eq!(list_names(&shown), "NetworkDegraded PeersApart");
    assert_eq!(shown.health.as_deref(), Some("failing"));
    assert_eq!(list_names(&healthy.status_following(&shown)), "");
    assert_eq!(list_names(&reaching(2).status_after_lasting(180)), "", "a ring is connected");

    let own = OwnPeers { known: 3, ..OwnPeers::default() };
    let alone = healthy.peer(3, |peer| (peer.own_peers, peer.peers_linked) = (Some(own), 0));
    assert_eq!(list_names(&alone.status_after_lasting(180)), "NetworkDegraded PeersApart");
    let explained = alone.reporting(3, Problem::new(Code::NoLinks, "net-peers-3", ""));
    assert_eq!(list_names(&explained.status_after_lasting(180)), "NoLinks net-peers-3");
    let started = alone.pod(3, |pod| pod.ready_changed_unix_ms = Some(NOW_MS + 700_000));
    assert_eq!(list_names(&started.status_after_lasting(180)), "");
}
