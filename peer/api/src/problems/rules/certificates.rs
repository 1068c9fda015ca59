//! Problems with the peer's right to take part: its membership, its certificate, and the machines and the
//! authority that issue it.

use std::ops::Range;

use sorcha_problems::wording::{sentence, span};
use sorcha_problems::{Code, Problem};
use sorcha_proto::v1::MemberInfo;
use sorcha_registers::trust_domain_of;

use super::member_command::MemberCommand;
use crate::problems::facts::Facts;

/// How long a peer that has just started may wait for its first certificate. Guess.
const ENROLMENT_MS_MAX: u64 = 60_000;
/// The shares of a certificate's lifetime that are left when the alerts `SorchaPeerCertificateNotRenewed` and
/// `SorchaPeerCertificateEnds` fire.
const LATE_PERCENT: u64 = 25;
const URGENT_PERCENT: u64 = 5;
/// With more of the lifetime left, a failed renewal may be no more than a restart of the operator. Guess.
const FAILING_PERCENT: u64 = 50;
/// As in the alert `SorchaNetworkAuthorityEnds`.
const AUTHORITY_WARNING_MS: u64 = 60 * 86_400_000;
/// `promote` replaces the root of an issuer only within this time before it expires.
const ISSUER_WARNING_MS: u64 = 30 * 86_400_000;

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    if facts.status.removed {
        return vec![removed(facts)];
    }
    let certificate = if facts.has_valid_certificate() { not_renewed(facts) } else { invalid(facts) };
    let removals = facts.roster.members.iter().map(|member| unfinished_removal(facts, member));
    [certificate, authority_ends(facts), too_few_issuers(facts)]
        .into_iter()
        .chain(removals)
        .flatten()
        .collect()
}

/// A sentence that ends with what the peer knows about its certificate or its membership.
fn explain(facts: &Facts, start: &str) -> String {
    match facts.status.certificate_fault.as_str() {
        "" => sentence(start),
        fault => sentence(&format!("{start}: {fault}")),
    }
}

fn percent_left(validity: &Range<u64>, now_unix_ms: u64) -> u64 {
    100 * validity.end.saturating_sub(now_unix_ms) / validity.end.saturating_sub(validity.start).max(1)
}

pub(super) fn renewal_step(facts: &Facts) -> String {
    if facts.has_roster() {
        return "Check the clock of this machine, and that it reaches a running issuer. `sorcha-peer members` lists the issuers."
            .to_owned();
    }
    format!(
        "If an operator issues the certificate, check that the operator runs and that the peer reaches it. Otherwise, run \
         `sorcha-peer cert issue --uri {} --ca CA_DIR --out TLS_DIR` with the directory of your CA and the peer's tls.directory.",
        facts.status.uri
    )
}

fn removed(facts: &Facts) -> Problem {
    let name = &facts.status.name;
    let effect = format!("What {name} accepts reaches no other peer");
    let message = match &facts.exclusion {
        Some(exclusion) => sentence(&format!("{effect}: {}", exclusion.cause)),
        None => explain(facts, &effect),
    };
    let way_back = if !facts.has_roster() {
        "take its revocation out of the manifest or the file `denied`".to_owned()
    } else if facts.exclusion.as_ref().is_some_and(|exclusion| exclusion.needs_invitation) {
        format!("join with a new invitation from {}", name_issuer(facts))
    } else {
        let MemberCommand { line, remark } = MemberCommand::on_issuer(facts, "readmit");
        format!("run `{}` on {}{remark}", line.with_name(name), name_issuer(facts))
    };
    let step = format!(
        "If the removal is intended, stop this peer. Otherwise, {way_back}. The peer then needs some seconds to return."
    );
    Problem::new(Code::PeerRemoved, name, message).with_step(step)
}

fn name_issuer(facts: &Facts) -> String {
    let issuer = facts.roster.members.iter().find(|member| member.issuer && member.name != facts.status.name);
    issuer.map_or_else(|| "an issuer".to_owned(), |issuer| format!("an issuer, such as {}", issuer.name))
}

fn invalid(facts: &Facts) -> Option<Problem> {
    let name = &facts.status.name;
    (facts.certificate.is_some() || facts.status.uptime_ms >= ENROLMENT_MS_MAX).then(|| {
        let message = explain(facts, &format!("{name} has no valid certificate"));
        Problem::new(Code::CertificateInvalid, name, message).with_step(renewal_step(facts))
    })
}

fn not_renewed(facts: &Facts) -> Option<Problem> {
    let name = &facts.status.name;
    let validity = facts.certificate.as_ref()?;
    let left = percent_left(validity, facts.now_unix_ms);
    let is_failing = !facts.status.certificate_fault.is_empty() && left < FAILING_PERCENT;
    (is_failing || left < LATE_PERCENT).then(|| {
        let time = span(validity.end.saturating_sub(facts.now_unix_ms));
        let message = explain(facts, &format!("The certificate of {name} expires in {time}"));
        Problem::new(Code::CertificateEnds, name, message)
            .with_step(renewal_step(facts))
            .error_if(left < URGENT_PERCENT)
    })
}

fn authority_ends(facts: &Facts) -> Option<Problem> {
    let domain = trust_domain_of(&facts.status.uri);
    let validity = facts.authority.as_ref()?;
    let left_ms = validity.end.saturating_sub(facts.now_unix_ms);
    let (warning_ms, step, command) = if facts.has_roster() {
        let MemberCommand { line, remark } = MemberCommand::on_issuer(facts, "promote");
        (
            ISSUER_WARNING_MS,
            format!("Have the recovery code ready, and run on each issuer{remark}:"),
            Some(line),
        )
    } else {
        (
            AUTHORITY_WARNING_MS,
            "Replace it, as docs/operating/certificates.md#replace-a-certificate-authority describes."
                .to_owned(),
            None,
        )
    };
    (left_ms < warning_ms && percent_left(validity, facts.now_unix_ms) < LATE_PERCENT).then(|| {
        let when =
            if left_ms == 0 { "has expired".to_owned() } else { format!("expires in {}", span(left_ms)) };
        let message = format!("The certificate authority of {domain} {when}.");
        Problem { command, ..Problem::new(Code::AuthorityEnds, domain, message).with_step(step) }
            .error_if(left_ms == 0)
    })
}

fn too_few_issuers(facts: &Facts) -> Option<Problem> {
    let members = facts.roster.members.iter().filter(|member| member.state != "removed");
    let (issuers, others): (Vec<&MemberInfo>, Vec<&MemberInfo>) = members.partition(|member| member.issuer);
    let dialable = &facts.network.dialable;
    let best = others.iter().min_by_key(|member| (member.state == "away", !dialable.contains(&member.uri)));
    // No other peer can tell the whole command for a peer that needs `--config`.
    let own = others.iter().find(|member| facts.custom_config.is_some() && member.name == facts.status.name);
    let candidate = own.or(best)?.name.as_str();
    let message = match issuers.as_slice() {
        [] => "No machine issues certificates, so all certificates will expire.".to_owned(),
        [only] => format!("Only {} issues certificates, so none is renewed while it is off.", only.name),
        _ => return None,
    };
    let MemberCommand { line, remark } = MemberCommand::on_peer(facts, Some(candidate), "promote");
    let step = format!(
        "Have the recovery code ready, and run on a well-protected machine, such as {candidate}{remark}:"
    );
    Some(
        Problem::new(Code::TooFewIssuers, &facts.status.network, message)
            .with_command(step, line)
            .error_if(issuers.is_empty()),
    )
}

fn unfinished_removal(facts: &Facts, member: &MemberInfo) -> Option<Problem> {
    let name = &member.name;
    if member.state != "removed" {
        return None;
    }
    let MemberCommand { line, remark } = MemberCommand::on_issuer(facts, "remove");
    let (message, step) = if facts.removed_issuers.contains(name) {
        (
            format!("{name} was removed, but the certificates that it issues are still valid."),
            format!("Have the recovery code ready, and finish the removal on an issuer{remark}:"),
        )
    } else if member.problem.is_empty() {
        return None;
    } else {
        let readmit = MemberCommand::on_issuer(facts, "readmit").line.with_name(name);
        (
            format!("{name} was removed by a machine that was then removed itself."),
            format!("On an issuer, undo the removal with `{readmit}`, or confirm it{remark}:"),
        )
    };
    Some(Problem::new(Code::RemovalUnfinished, name, message).with_command(step, line.with_name(name)))
}
