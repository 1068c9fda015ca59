//! Finds the causes in the sentences of peers and backup writers before 0.4.0, which report no typed causes.
//! Those versions no longer change, so their phrases are fixed. No other code of the operator may decide by
//! the words of a peer.

use sorcha_proto::v1::{BackupReport, FailedDial, PeerReport, ReportedCauses};

pub(super) fn infer_causes(report: &PeerReport) -> ReportedCauses {
    ReportedCauses {
        // Advice follows the first sentence.
        duplicate_fact: report.duplicate.split(". ").next().unwrap_or_default().to_owned(),
        displaced: report.duplicate.contains("that started later"),
        renewal_fails: report.reload_fault.contains("is not renewed"),
    }
}

pub(super) fn awaits_roots(report: &BackupReport) -> bool {
    report.fault.contains("waits for roots")
}

/// Fills in `first_error` and `untrusted_uri`.
pub(super) fn complete_dial(dial: &FailedDial) -> FailedDial {
    let up_to_uri = dial.error.split_once(" is signed by an unknown CA").map_or("", |(before, _)| before);
    FailedDial {
        first_error: dial.error.split("; by ").next().unwrap_or_default().to_owned(),
        untrusted_uri: up_to_uri.rsplit_once("the certificate of ").map_or("", |(_, uri)| uri).to_owned(),
        ..dial.clone()
    }
}
