//! Says what is wrong with this peer's membership or certificate, and how to fix it. `status` and `members`
//! show it.

use jiff::Timestamp;
use sorcha_pki::PublicKey;
use sorcha_roster::Roster;

use super::caller::UpdateError;
use super::exchange::REPLACED_NOTICE;
use super::files::{MemberFiles, MembersError};
use crate::telemetry::readiness::Exclusion;

/// The keys on this machine's disk, which may be older than the roster says.
#[derive(Debug, Default)]
pub(super) struct LocalKeys {
    /// `None` until it is read.
    key: Option<PublicKey>,
    /// DER.
    root: Option<Vec<u8>>,
}

impl LocalKeys {
    pub(super) fn read(files: &MemberFiles) -> Result<Self, MembersError> {
        let root = files.issuer().ok().flatten().map(|issuer| issuer.root().to_vec());
        Ok(Self { key: Some(files.public_key()?), root })
    }

    /// Whether the roster lists this peer as an issuer with a root that is not here, as after a restore from
    /// an older backup.
    pub(super) fn lacks_root(&self, roster: &Roster, name: &str) -> bool {
        let mut listed = roster.working_issuers().filter(|issuer| issuer.peer == name).peekable();
        self.key.is_some() && listed.peek().is_some() && listed.all(|it| Some(&it.root) != self.root.as_ref())
    }
}

/// Why the other peers take this one for no member, and the same as a text with advice. `call_error`: why no
/// other peer has answered the last calls.
pub(super) fn membership_fault(
    roster: &Roster,
    name: &str,
    own: &LocalKeys,
    call_error: Option<&UpdateError>,
) -> Option<(Exclusion, String)> {
    let join_again = |cause: String| {
        let text = format!("{cause}: to return, this machine must join with a new invitation");
        (Exclusion { cause, needs_invitation: true }, text)
    };
    let readmit = |cause: String, purpose: &str| {
        let text = format!(
            "{cause}: {purpose}, run `sorcha-peer readmit {name}` on a peer that issues certificates"
        );
        (Exclusion { cause, needs_invitation: false }, text)
    };
    let Some(member) = roster.member(name) else {
        let cause = "the peer that admitted this one was removed before the others knew of it";
        return Some(join_again(cause.to_owned()));
    };
    let since = member.since;
    let by = &member.by;
    let removal = format!("this peer was removed from the network at {since:.0}");
    if member.is_removal_doubtful {
        return Some(readmit(format!("{removal} by {by}, which was removed itself"), "to undo that"));
    }
    if member.key.is_none() && !roster.can_readmit(name) {
        return Some(join_again(removal));
    }
    if member.key.is_none() {
        return Some(readmit(removal, "if that was a mistake"));
    }
    if own.key.is_some() && member.key != own.key {
        return Some(join_again(format!("another machine replaced this one as {name} at {since:.0}")));
    }
    if let Some(UpdateError::Refused(reason)) = call_error {
        let text = format!("another peer refuses this one: {reason}");
        let cause = text.replace(REPLACED_NOTICE, "");
        let needs_invitation = text.contains(REPLACED_NOTICE);
        return Some((Exclusion { cause, needs_invitation }, text));
    }
    None
}

/// What is wrong with the certificate of a member. `call_error`: why no other peer has answered the last
/// calls.
pub(super) fn certificate_fault(
    roster: &Roster,
    name: &str,
    own: &LocalKeys,
    call_error: Option<&UpdateError>,
    now: Timestamp,
) -> Option<String> {
    let member = roster.member(name)?;
    let Some(valid) = roster.valid_certificate(name, now) else {
        let error = call_error.map_or_default(|error| format!(" (last error: {error})"));
        let waiting = format!("this peer is waiting to get a new one from any peer in the network{error}");
        return Some(match &member.certificate {
            Some(known) if now < known.not_before => format!(
                "the certificate is not valid before {:.0}, and the clock of this machine says {now:.0}: correct this clock, or the clock of the peer that issues certificates",
                known.not_before
            ),
            Some(known) if now > known.not_after => {
                format!("the certificate expired at {:.0}, and {waiting}", known.not_after)
            }
            _ => format!("the issuer of the certificate was removed, and {waiting}"),
        });
    };
    if own.lacks_root(roster, name) {
        return Some("this peer should issue certificates, but its disk lacks the key for that: run `sorcha-peer promote` here".to_owned());
    }
    let life = valid.not_after.duration_since(valid.not_before);
    let is_late = valid.not_after.duration_since(now) < life / 3;
    is_late.then(|| {
        let issuers: Vec<&str> = roster.working_issuers().map(|issuer| issuer.peer.as_str()).collect();
        let advice = if issuers.is_empty() {
            "run `sorcha-peer promote` on a member".to_owned()
        } else {
            format!("start a peer that issues certificates ({})", issuers.join(", "))
        };
        format!("the certificate expires at {:.0} and was not renewed: {advice}", valid.not_after)
    })
}
