//! Converts a peer's report into the input of the planner.

use sorcha_operator_plan::backup::{BackupFinding, BackupRoot, RestorePhase, WriterReport};
use sorcha_operator_plan::observed::{
    Duplicate, FailedDial, ObservedPartner, ObservedPeer, OwnPeers, PeerState,
};
use sorcha_operator_plan::problems::{PeerProblems, ReportedMute};
use sorcha_operator_plan::step::PeerAddress;
use sorcha_pki::TrustBundle;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_problems::{Problem, accept_reported};
use sorcha_proto::v1::{self, PeerReport};

use super::error::{PeerError, printable};

/// Problems, and mutes, that are read from one peer. A report has fewer.
const PROBLEMS_MAX: usize = 256;

/// The fields of a report that decisions need.
pub fn read_report(peer: &PeerAddress, report: &PeerReport) -> Result<ObservedPeer, PeerError> {
    if report.uri != peer.uri {
        let why = format!("it reports as {}", printable(&report.uri));
        return Err(PeerError::Broken { pod: peer.pod.clone(), why });
    }
    let causes = report.causes.clone().unwrap_or_default();
    Ok(ObservedPeer {
        software: printable(&report.software),
        state: PeerState::parse(&report.state),
        peers_known: report.peers_known,
        peers_linked: report.peers_linked,
        outbox: report.outbox,
        quarantined_origins: report.quarantined_origins.iter().map(|origin| printable(origin)).collect(),
        is_caught_up: has_caught_up(report),
        store_fault: read_text(&report.store_fault),

        bundle_digest: hex::encode(&report.bundle_digest),
        denied_digest: hex::encode(&report.denied_digest),
        certificate_not_after_unix_ms: report.certificate_not_after_unix_ms,
        issuer: hex::encode(&report.issuer_digest),
        link_roots: report.link_root_digests.iter().map(hex::encode).collect(),
        reload_fault: read_text(&report.reload_fault),
        is_renewal_failing: causes.renewal_fails,
        has_operator_registers: report.has_operator_registers,
        foreign_registers_digest: hex::encode(&report.foreign_registers_digest),
        absent_owners: report
            .absent_owners
            .iter()
            .map(|owners| owners.names.iter().map(|name| printable(name)).collect())
            .collect(),
        own_peers: report.own_peers.map(|own| OwnPeers {
            known: own.known,
            linked: own.linked,
            reachable: own.reachable,
            is_full_mesh: report.rows <= 1,
            outbox_open: own.outbox_open,
        }),
        partners: report.partners.iter().map(read_partner).collect(),
        duplicate: read_text(&causes.duplicate_fact)
            .map(|fact| Duplicate { fact, is_displaced: causes.displaced }),
        failed_dials: report.failed_dials.iter().map(read_dial).collect(),
        backup: report.backup.as_ref().map(|backup| Box::new(read_backup(backup))),
        problems: read_problems(&peer.pod, &report.health, &report.problems, &report.mutes),
    })
}

/// `synced` also covers private registers. It is false for a peer without links too, which is no backlog.
fn has_caught_up(report: &PeerReport) -> bool {
    report.caught_up && (report.synced != Some(false) || report.peers_linked == 0)
}

fn read_text(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| printable(text))
}

/// The problems in an answer of `peer`; `None` if the peer does not know them, which it shows by an empty
/// `health`.
pub fn read_problems(
    peer: &str,
    health: &str,
    problems: &[v1::Problem],
    mutes: &[v1::Mute],
) -> Option<PeerProblems> {
    let read_problem = |problem: &v1::Problem| Problem {
        code: printable(&problem.code),
        subject: printable(&problem.subject),
        message: printable(&problem.message),
        next_step: printable(&problem.next_step),
        ..Problem::from(problem.clone())
    };
    let read_mute = |mute: &v1::Mute| ReportedMute {
        code: printable(&mute.code),
        subject: printable(&mute.subject),
        until_unix_ms: mute.until_unix_ms,
    };
    (!health.is_empty()).then(|| PeerProblems {
        problems: problems
            .iter()
            .take(PROBLEMS_MAX)
            .map(|problem| accept_reported(read_problem(problem), peer))
            .collect(),
        mutes: mutes.iter().take(PROBLEMS_MAX).map(read_mute).collect(),
    })
}

fn read_backup(report: &v1::BackupReport) -> WriterReport {
    let texts = |texts: &[String]| texts.iter().map(|text| printable(text)).collect();
    WriterReport {
        location: printable(&report.location),
        completed_unix_ms: i64::try_from(report.completed_unix_ms).ok().filter(|unix_ms| *unix_ms > 0),
        fault: read_text(&report.fault),
        awaits_roots: report.awaits_roots.unwrap_or_default(),
        problems: report.problems.iter().map(read_finding).collect(),
        warnings: report.warnings.iter().map(read_finding).collect(),
        is_encrypted: report.encrypted,
        registers: texts(&report.registers),
        lacking_registers: texts(&report.lacking_registers),
        locked_objects: texts(&report.locked_objects),
        restore_phase: match report.restore_phase.as_str() {
            "waiting" => Some(RestorePhase::Waiting),
            "running" => Some(RestorePhase::Running),
            "done" => Some(RestorePhase::Done),
            _ => None,
        },
        restore_message: printable(&report.restore_message),
        is_restore_incomplete: report.restore_incomplete,
        unknown_roots: report.unknown_roots.iter().filter_map(|pem| read_root(pem)).collect(),
    }
}

fn read_finding(finding: &v1::BackupFinding) -> BackupFinding {
    let found = printable(&format!("{} {}", finding.path, finding.message));
    let text = format!("{}. {}", found.trim_end_matches('.'), printable(&finding.advice));
    BackupFinding { kind: printable(&finding.kind), text: text.trim().to_owned() }
}

/// The first certificate of the text, if peers would accept it as a root. It is encoded again, so that the
/// fingerprint covers all that the operator may adopt.
fn read_root(pem: &str) -> Option<BackupRoot> {
    let bundle = TrustBundle::from_pem(pem.as_bytes()).ok()?;
    let root = bundle.roots().next()?;
    let fingerprint = hex::encode(root.sha256());
    let trust_domain = printable(root.trust_domain());
    Some(BackupRoot { fingerprint, trust_domain, pem: certificate_to_pem(root.der()) })
}

fn read_partner(partner: &v1::ReportedPartner) -> ObservedPartner {
    ObservedPartner {
        trust_domain: printable(&partner.trust_domain),
        is_linked: partner.linked > 0,
        is_linked_indirectly: partner.indirect > 0,
        has_silent_peers: partner.silent > 0,
        trusted_roots: (partner.answering > 0)
            .then(|| partner.trusted_root_digests.iter().map(hex::encode).collect()),
        behind: partner.behind,
        last_seen_unix_ms: i64::try_from(partner.last_seen_unix_ms).ok().filter(|unix_ms| *unix_ms > 0),
        failed_dial: partner.failed_dial.as_ref().map(read_dial),
    }
}

fn read_dial(dial: &v1::FailedDial) -> FailedDial {
    FailedDial {
        address: printable(&dial.address),
        error: printable(&dial.first_error),
        untrusted_uri: read_text(&dial.untrusted_uri),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linked_peer_with_a_backlog_in_a_private_register_has_not_caught_up() {
        let report = |synced, peers_linked| PeerReport {
            caught_up: true,
            synced,
            peers_linked,
            ..PeerReport::default()
        };
        assert!(!has_caught_up(&report(Some(false), 2)));
        assert!(has_caught_up(&report(Some(true), 2)));
        assert!(has_caught_up(&report(None, 2)), "a peer before 0.5.0");
        assert!(has_caught_up(&report(Some(false), 0)), "a peer that is cut off");
    }

    #[test]
    fn a_peer_cannot_propose_any_command() {
        let problem =
            v1::Problem { command: "kubectl delete spn ledger".to_owned(), ..v1::Problem::default() };
        let list = read_problems("peers-0", "working", &[problem], &[]).expect("a list");
        assert_eq!(list.problems[0].advice(), "See the next step on peers-0: sorcha-peer status");
    }
}
