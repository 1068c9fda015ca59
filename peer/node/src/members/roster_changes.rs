//! Describes the differences between two rosters for the log of administrative actions. Renewed certificates
//! are left out.

use sorcha_roster::{IssuerEntry, Member, Roster};

use crate::admin_log::{Actor, Entry, Source};

pub(super) fn describe_changes(before: &Roster, after: &Roster) -> Vec<Entry> {
    let is_new = |issuer: &&IssuerEntry| {
        !before.issuers().any(|known| known.root == issuer.root && known.is_removed == issuer.is_removed)
    };
    let issuers = after.issuers().filter(is_new).map(describe_issuer);
    let changed = after
        .members()
        .filter(|member| before.member(&member.name).is_none_or(|known| known.key != member.key));
    let vanished =
        before.members().filter(|member| member.key.is_some() && after.member(&member.name).is_none());
    issuers
        .chain(changed.map(|member| describe_member(member, before, after)))
        .chain(vanished.map(describe_void_admission))
        .collect()
}

/// Only the key of the recovery code adds and removes issuers.
fn recovery_code() -> Actor {
    Actor::new(Source::Roster, "recovery code")
}

fn describe_issuer(issuer: &IssuerEntry) -> Entry {
    let IssuerEntry { peer, since, .. } = issuer;
    let (kind, change) =
        if issuer.is_removed { ("issuer.removed", "removal") } else { ("issuer.promoted", "promotion") };
    Entry::new(recovery_code(), kind, format!("signed the {change} of the issuer {peer}, dated {since:.0}"))
}

fn describe_void_admission(member: &Member) -> Entry {
    let message = format!("voided the admission of {} by removing the issuer {}", member.name, member.by);
    Entry::new(recovery_code(), "member.removed", message)
}

fn describe_member(member: &Member, before: &Roster, after: &Roster) -> Entry {
    let Member { name, since, by, .. } = member;
    let Some(signer) = after.signer_of(member) else { return describe_void_admission(member) };
    let (kind, change) = match (before.key_of(name), &member.key) {
        (_, None) => ("member.removed", "the removal of"),
        (None, Some(_)) => ("member.admitted", "the admission of"),
        (Some(_), Some(_)) => ("member.admitted", "the admission of another machine as"),
    };
    // An issuer that repeats a change only states which issuer made it.
    let stated = if signer == by { "" } else { by.as_str() };
    let actor = Actor::new(Source::Roster, format!("issuer {signer}")).with_stated_user(stated);
    Entry::new(actor, kind, format!("signed {change} {name}, dated {since:.0}"))
}
