//! Builds the list of members that the APIs show, from the roster and from which members are connected.

use std::collections::BTreeSet;

use sorcha_pki::SpiffeId;
use sorcha_proto::v1;
use sorcha_roster::{Member, Roster};

use crate::presence::LastSeen;

/// The members with their states. `lacks_root`: this peer is listed as an issuer, but does not have the root.
pub(super) fn list_members(
    roster: &Roster,
    last_seen: &LastSeen,
    own: &SpiffeId,
    lacks_root: bool,
) -> v1::MembersResponse {
    let mut issuers: BTreeSet<&str> = roster.working_issuers().map(|issuer| issuer.peer.as_str()).collect();
    issuers.retain(|name| !lacks_root || *name != own.peer());
    let member = |member: &Member| {
        let name = member.name.as_str();
        let by = &member.by;
        let admitted = member.since.as_millisecond().max(0) as u64;
        let (state, since_unix_ms) = match (&member.key, last_seen.connected_since(name)) {
            (None, _) => ("removed", admitted),
            (Some(_), _) if name == own.peer() => ("this peer", admitted),
            (Some(_), Some(since)) => ("connected", since),
            (Some(_), None) => ("away", last_seen.last_connected(name).unwrap_or(admitted)),
        };
        let problem = member.is_removal_doubtful.then(|| {
                format!("removed by {by}, which was removed itself: `sorcha-peer readmit {name}` undoes it, `remove` confirms it")
            });
        v1::MemberInfo {
            name: name.to_owned(),
            uri: format!("spiffe://{}/{}/{name}", own.trust_domain(), own.network()),
            state: state.to_owned(),
            since_unix_ms,
            issuer: issuers.contains(name),
            certificate_not_after_unix_ms: member
                .certificate
                .as_ref()
                .map_or(0, |certificate| certificate.not_after.as_millisecond().max(0) as u64),
            problem: problem.unwrap_or_default(),
            ..v1::MemberInfo::default()
        }
    };
    v1::MembersResponse {
        members: roster.members().map(member).collect(),
        warning: issuer_warning(roster, &issuers),
    }
}

/// The names of the removed members that can still issue valid certificates.
pub(super) fn list_removed_issuers(roster: &Roster) -> impl Iterator<Item = &String> {
    roster.active_issuers().map(|issuer| &issuer.peer).filter(|name| roster.key_of(name).is_none())
}

/// What a person should do about the issuers; empty: nothing.
fn issuer_warning(roster: &Roster, issuers: &BTreeSet<&str>) -> String {
    if let Some(name) = list_removed_issuers(roster).next() {
        return format!(
            "{name} was removed, but the certificates that it issues are still valid: run `sorcha-peer remove {name}` with the recovery code"
        );
    }
    match issuers.first() {
        None => {
            "no member issues certificates, so they will expire: run `sorcha-peer promote` on one".to_owned()
        }
        Some(only) if issuers.len() == 1 => format!(
            "only {only} issues certificates: if it is lost, the network needs the recovery code; run `sorcha-peer promote` on another peer"
        ),
        Some(_) => String::new(),
    }
}
