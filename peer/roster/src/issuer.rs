//! The work of an issuer: admitting, removing and certifying members.
//!
//! An issuer signs its changes and its list of certificates with the key of its own root.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use sha2::{Digest as _, Sha256};
use sorcha_pki::authority::{LEAF_VALIDITY, ROOT_VALIDITY};
use sorcha_pki::enrolment::renew_at;
use sorcha_pki::{Authority, IssueRequest, PublicKey, SigningKey, SpiffeId, certificates_from_pem, describe};
use sorcha_proto::v1;

use crate::change::{Admission, Change, ChangeKind};
use crate::draft::{Draft, needs_no_entry};
use crate::error::{IssueError, unreadable};
use crate::history::{History, KnownAdmission};
use crate::invitation::{InvitationId, IssuedInvitation};
use crate::issuer_entry::{IssuerEntry, RootDigest};
use crate::member_list::{MEMBERS_MAX, MemberCertificate};
use crate::network_key::NetworkKey;
use crate::roster::Roster;

/// Each issuer waits this much longer than the one before it in the roster until it renews a due certificate.
/// Guess: long enough for a restart, and a network with four issuers still renews ten days before the end.
const TAKEOVER_DELAY: SignedDuration = SignedDuration::from_hours(48);
/// Most multiples of `TAKEOVER_DELAY` that an issuer waits; all further issuers wait equally long.
const TAKEOVERS_MAX: usize = 5;
/// Certificates begin this long before they are issued: a clock that is set to the wrong time zone is up to
/// 14 hours off.
const BACKDATED: SignedDuration = SignedDuration::from_hours(24);
/// 2025-01-01. Generations count the seconds since then, so none expresses an earlier time. Stored rosters
/// depend on this value.
const GENERATION_EPOCH: Timestamp = Timestamp::constant(1_735_689_600, 0);
/// A removal's generation is at least this far above the known ones, so that it also outranks what an issuer
/// of format 1, which counts in steps of one, has admitted meanwhile (guess).
const REMOVAL_LEAD: u32 = 64;

/// The trust domain and the id of a network.
type Network<'a> = (&'a str, &'a str);

/// Issues certificates with its own root, and signs admissions and removals.
pub struct Issuer {
    authority: Authority,
    key: SigningKey,
    digest: RootDigest,
    not_before: Timestamp,
}

impl Issuer {
    /// A root for a new issuer. Fails for a time before `GENERATION_EPOCH`.
    pub fn generate_root(trust_domain: &str, now: Timestamp) -> Result<Authority, IssueError> {
        if now < GENERATION_EPOCH {
            return Err(IssueError::ClockBehind { now, earliest: GENERATION_EPOCH });
        }
        Ok(Authority::generate(trust_domain, now - BACKDATED, ROOT_VALIDITY + BACKDATED)?)
    }

    /// With the root that the network key has admitted or will admit.
    pub fn new(authority: Authority) -> Result<Self, IssueError> {
        let key = SigningKey::from_pem(authority.key_pem().as_bytes())?;
        let digest = Sha256::digest(authority.certificate()).into();
        let not_before = describe(authority.certificate()).map_err(unreadable)?.not_before;
        Ok(Self { authority, key, digest, not_before })
    }

    /// Its root, DER.
    pub fn root(&self) -> &[u8] {
        self.authority.certificate()
    }

    /// When its root expires.
    pub fn not_after(&self) -> Timestamp {
        self.authority.not_after()
    }

    /// Whether its certificates are valid in this network.
    pub fn is_active(&self, roster: &Roster) -> bool {
        roster.active_issuers().any(|issuer| issuer.digest == self.digest)
    }

    /// Fails if the clock says a time before its root was made. It issues no certificates then.
    pub fn check_clock(&self, now: Timestamp) -> Result<(), IssueError> {
        if now < self.not_before {
            Err(IssueError::ClockBehind { now, earliest: self.not_before })
        } else {
            Ok(())
        }
    }

    fn certify(
        &self,
        uri: &SpiffeId,
        key: &PublicKey,
        now: Timestamp,
    ) -> Result<Arc<MemberCertificate>, IssueError> {
        self.check_clock(now)?;
        let request = IssueRequest { not_before: now - BACKDATED, ..IssueRequest::new(uri.clone(), now) };
        let pem = self.authority.issue_for_request(&request, key)?;
        let der = certificates_from_pem(pem.as_bytes())?.remove(0);
        Ok(MemberCertificate::from_der(der, Some(self.digest))?)
    }

    /// Admits a peer with this key, and undoes the known removals of its name. A key that the name had before
    /// is no longer valid.
    pub fn admit(
        &self,
        roster: &mut Roster,
        uri: &SpiffeId,
        key: &PublicKey,
        now: Timestamp,
    ) -> Result<(), IssueError> {
        self.admit_new_machine(roster, uri, key, None, now)
    }

    /// Admits the new member that has sent this request, and marks its invitation as used.
    pub fn redeem(
        &self,
        roster: &mut Roster,
        invitation: &mut IssuedInvitation,
        request: &v1::JoinRequest,
        now: Timestamp,
    ) -> Result<(), IssueError> {
        let key = invitation.check_request(request, roster, now)?;
        if roster.key_of(invitation.uri.peer()) != Some(&key) {
            self.admit_new_machine(roster, &invitation.uri, &key, Some(invitation.id), now)?;
        }
        invitation.set_used(key);
        Ok(())
    }

    fn admit_new_machine(
        &self,
        roster: &mut Roster,
        uri: &SpiffeId,
        key: &PublicKey,
        invitation: Option<InvitationId>,
        now: Timestamp,
    ) -> Result<(), IssueError> {
        let name = uri.peer();
        let mut draft = Draft::begin(roster, &self.digest)?;
        draft.check_room()?;
        let history = roster.history(name);
        // The new machine inherits nothing, whatever becomes of the issuer that has removed the old one.
        for removal in history.removals_in_force().filter(|it| it.origin != self.digest) {
            draft.state(name, Change { origin: self.digest, ..removal.to_change() });
        }
        let admission =
            self.admission(&history, (key, invitation), next_generation(roster, name, 1, now), now);
        list_admission(&mut draft, name, &history, admission, self.certify(uri, key, now)?);
        *roster = draft.sign(&self.key, now)?;
        Ok(())
    }

    /// Undoes the removal of a member, which goes on with the key that it had. Returns false if the name is
    /// not removed, or its key unknown.
    pub fn readmit(&self, roster: &mut Roster, uri: &SpiffeId, now: Timestamp) -> Result<bool, IssueError> {
        let name = uri.peer();
        let mut draft = Draft::begin(roster, &self.digest)?;
        let history = roster.history(name);
        let Some(last) = history.last().filter(|_| history.current().is_none()) else { return Ok(false) };
        draft.check_room()?;
        let key = &last.terms.key;
        let admission = self.admission(&history, (key, None), next_generation(roster, name, 1, now), now);
        list_admission(&mut draft, name, &history, admission, self.certify(uri, key, now)?);
        *roster = draft.sign(&self.key, now)?;
        Ok(true)
    }

    /// An admission that undoes every removal in this history.
    fn admission(
        &self,
        history: &History,
        (key, invitation): (&PublicKey, Option<InvitationId>),
        generation: u32,
        since: Timestamp,
    ) -> Change {
        let admission = Admission {
            key: key.clone(),
            undoes: history.removals.iter().map(|removal| removal.id).collect(),
            undoes_below: history.admissions.iter().map(|it| it.terms.undoes_below).max().unwrap_or(0),
            invitation,
        };
        Change { origin: self.digest, generation, since, kind: ChangeKind::Admission(admission) }
    }

    /// Removes a member. Returns false if there is none of this name.
    pub fn remove(&self, roster: &mut Roster, name: &str, now: Timestamp) -> Result<bool, IssueError> {
        let mut draft = Draft::begin(roster, &self.digest)?;
        // A doubtful removal is confirmed by another one.
        if !roster.member(name).is_some_and(|member| member.key.is_some() || member.is_removal_doubtful) {
            return Ok(false);
        }
        let key = roster.history(name).last().map(|last| last.terms.key.clone());
        draft.list(name, self.removal(roster, name, key, now), None);
        *roster = draft.sign(&self.key, now)?;
        Ok(true)
    }

    fn removal(&self, roster: &Roster, name: &str, key: Option<PublicKey>, now: Timestamp) -> Change {
        // A removal cannot wait for the clock to be set. It then gets the latest time that the roster knows.
        let latest = || {
            let issued =
                roster.members().filter_map(|it| Some(it.certificate.as_ref()?.not_after - LEAF_VALIDITY));
            roster.members().map(|member| member.since).chain(issued).max()
        };
        let since = if self.check_clock(now).is_ok() { now } else { latest().unwrap_or(now) };
        let generation = next_generation(roster, name, REMOVAL_LEAD, now);
        let hash = Sha256::new_with_prefix(self.digest)
            .chain_update(format!("{name} {generation} {now}"))
            .finalize();
        let id = u64::from_be_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes")) | (1 << 63);
        Change { origin: self.digest, generation, since, kind: ChangeKind::Removal { id, key } }
    }

    /// Ends an invitation, also for a backup of this issuer that still has it.
    pub fn cancel(
        &self,
        roster: &mut Roster,
        invitation: &IssuedInvitation,
        now: Timestamp,
    ) -> Result<(), IssueError> {
        let mut draft = Draft::begin(roster, &self.digest)?;
        let kind = ChangeKind::Cancellation { invitation: invitation.id };
        draft.state(invitation.uri.peer(), Change { origin: self.digest, generation: 0, since: now, kind });
        *roster = draft.sign(&self.key, now)?;
        Ok(())
    }

    /// Renews the certificates that are past a third of their validity. Also signs what stands only in lists
    /// as changes, and corrects the lists where peers of format 1 would read something else from them.
    /// Returns the names of the members with new certificates.
    pub fn renew(
        &self,
        roster: &mut Roster,
        network: Network<'_>,
        now: Timestamp,
    ) -> Result<Vec<String>, IssueError> {
        let mut draft = Draft::begin(roster, &self.digest)?;
        // The first issuer renews for all, and the next ones only if it does not.
        let rank = roster.working_issuers().position(|issuer| issuer.digest == self.digest);
        let delay = TAKEOVER_DELAY * rank.unwrap_or(TAKEOVERS_MAX).min(TAKEOVERS_MAX) as i32;
        let is_fresh = |it: &MemberCertificate| {
            let due = renew_at(it.not_before.max(it.not_after - LEAF_VALIDITY), it.not_after) + delay;
            // A certificate cannot last longer than its root.
            (now < due || it.not_after >= self.not_after()) && it.is_valid(&roster.statements().issuers, now)
        };
        let can_certify = self.check_clock(now).is_ok() && now < self.not_after();
        let mut renewed = Vec::new();
        for (name, history) in roster.histories() {
            let top = roster.entries(name).map(|entry| entry.rank()).max();
            if let Some(current) = history.current() {
                let change = current.to_change();
                let key = &current.terms.key;
                let is_listed = roster.entries(name).any(|entry| {
                    Some(entry.rank()) == top
                        && entry.certificate.as_ref().is_some_and(|it| it.key == *key && is_fresh(it))
                });
                let lacks_own_key =
                    *name == draft.issuer().peer && roster.machine_key(draft.issuer()).is_none();
                let is_done = is_listed && current.listed_generation.is_some() && !lacks_own_key;
                if is_done || !draft.may_list(name, &change) {
                    continue;
                }
                let certificate = match history.current_certificates().find(|it| is_fresh(it)) {
                    Some(certificate) => Arc::clone(certificate),
                    None if can_certify => {
                        let Ok(uri) = SpiffeId::new(network.0, network.1, name) else { continue };
                        renewed.push(name.clone());
                        self.certify(&uri, key, now)?
                    }
                    None => continue,
                };
                // A new issuer answers for its own membership: a person has typed the recovery code on its
                // machine.
                let origin = if lacks_own_key { self.digest } else { change.origin };
                draft.list(name, Change { origin, ..change }, Some(certificate));
            } else if let Some(removal) = history.decisive_removal() {
                for unsigned in history.removals_in_force().filter(|it| !it.is_signed) {
                    draft.state(name, unsigned.to_change());
                }
                let is_listed = top.is_some_and(|(_, is_removal, _)| is_removal);
                let is_dropped = roster.histories().len() > MEMBERS_MAX && needs_no_entry(roster, name, now);
                if !is_listed && !is_dropped && draft.may_list(name, &removal.to_change()) {
                    draft.list(name, removal.to_change(), None);
                }
            } else if top.is_some_and(|(_, is_removal, _)| !is_removal) {
                let since = history.void_admission.map_or(now, |(_, since)| since);
                let void =
                    Change { origin: self.digest, generation: 0, since, kind: ChangeKind::VoidAdmission };
                if draft.may_list(name, &void) {
                    draft.list(name, void, None);
                }
            }
        }
        *roster = draft.sign(&self.key, now)?;
        Ok(renewed)
    }

    /// Makes this the only issuer of a network whose machines are lost. `own` is the new machine, which takes
    /// over the roles of its name.
    ///
    /// The earlier roots retire, so they still verify what was signed until `now`. The other members keep
    /// their keys, and removed members stay removed.
    pub fn recover_network(
        &self,
        roster: &mut Roster,
        key: &NetworkKey,
        own: (&SpiffeId, &PublicKey),
        now: Timestamp,
    ) -> Result<(), IssueError> {
        let (uri, own_key) = own;
        let mut after = roster.clone();
        after.set_issuer(key, (uri.peer(), self.root()), false, now)?;
        // Admissions become void with their issuer. Those of a name that was ever removed must last, because
        // they say which removal has ended which key. Without them, the first removal of a name would
        // invalidate the transactions of its later machines.
        let mut draft = Draft::begin(&after, &self.digest)?;
        for (name, history) in roster.histories().iter().filter(|(_, it)| !it.removals.is_empty()) {
            for admission in &history.admissions {
                draft.state(name, Change { origin: self.digest, ..admission.to_change() });
            }
        }
        let mut after = draft.sign(&self.key, now)?;
        self.admit(&mut after, uri, own_key, now)?;
        for lost in roster.active_issuers().filter(|it| it.digest != self.digest) {
            self.replace_issuer(&mut after, key, (lost, (uri.trust_domain(), uri.network())), None, now)?;
        }
        *roster = after;
        Ok(())
    }

    /// Removes another issuer: its certificates are no longer valid, and this issuer answers for every member
    /// from now on.
    ///
    /// What the removed issuer has done from `distrusted_since` on is not taken over: a member that it has
    /// admitted is removed, or gets its earlier key back, and a removal becomes doubtful. The same holds for
    /// what this peer has not seen.
    pub fn replace_issuer(
        &self,
        roster: &mut Roster,
        key: &NetworkKey,
        (removed, network): (&IssuerEntry, Network<'_>),
        distrusted_since: Option<Timestamp>,
        now: Timestamp,
    ) -> Result<(), IssueError> {
        self.check_clock(now)?;
        let mut after = roster.clone();
        after.set_issuer(key, (&removed.peer, &removed.root), true, now)?;
        let mut draft = Draft::begin(&after, &self.digest)?;
        let own_key = roster.machine_key(draft.issuer());
        let is_trusted = |since: Timestamp| distrusted_since.is_none_or(|distrusted| since < distrusted);
        let mut ended = Vec::new();
        for (name, history) in roster.histories() {
            // A thief must not shut out the issuer that removes it.
            let is_own = *name == draft.issuer().peer;
            let is_distrusted = |it: &&KnownAdmission| {
                let takes_own_name = is_own && own_key.is_some_and(|own| *own != it.terms.key);
                it.origin == removed.digest && (takes_own_name || !is_trusted(it.since))
            };
            let distrusted: Vec<&KnownAdmission> = history.admissions.iter().filter(is_distrusted).collect();
            let mut trusted = history.clone();
            // An issuer answers for its own admission, and one of format 1 for all that it has listed.
            let is_own_root =
                |root: &RootDigest| after.active_issuers().any(|it| it.digest == *root && it.peer == *name);
            trusted.admissions.retain(|it| {
                let is_same = |other: &&KnownAdmission| other.rank() == it.rank();
                is_own_root(&it.origin)
                    || !distrusted
                        .iter()
                        .copied()
                        .filter(is_same)
                        .any(|other| other.origin == it.origin || !it.is_from_list())
            });
            if is_own {
                trusted.removals.retain(|removal| removal.origin != removed.digest);
            }
            for removal in trusted.lasting_removals().filter(|it| it.origin == removed.digest && it.is_firm) {
                if is_trusted(removal.since) {
                    draft.state(name, Change { origin: self.digest, ..removal.to_change() });
                }
            }
            let left = after.history(name);
            for admission in &trusted.admissions {
                let is_lost = left.admissions.iter().all(|it| it.rank() != admission.rank());
                let ending = trusted.lasting_removals().find(|it| {
                    it.is_firm
                        && !admission.undoes(it)
                        && (it.origin != removed.digest || is_trusted(it.since))
                });
                if is_lost && let Some(removal) = ending {
                    ended.push((name, admission.to_change(), removal.to_change()));
                }
            }
            match (trusted.current(), SpiffeId::new(network.0, network.1, name)) {
                (Some(kept), Ok(uri)) => {
                    let is_outranked = left
                        .admissions
                        .iter()
                        .any(|it| it.rank() > kept.rank() && it.terms.key != kept.terms.key);
                    let generation =
                        if is_outranked { next_generation(&after, name, 1, now) } else { kept.generation };
                    let known = History { removals: history.removals.clone(), ..trusted.clone() };
                    let admission = self.admission(
                        &known,
                        (&kept.terms.key, kept.terms.invitation),
                        generation,
                        kept.since,
                    );
                    list_admission(
                        &mut draft,
                        name,
                        &left,
                        admission,
                        self.certify(&uri, &kept.terms.key, now)?,
                    );
                }
                // The removed issuer alone has admitted it. If an earlier removal is in force again, that is
                // enough.
                (None, _)
                    if left.current().is_some()
                        || (history.current().is_some() && left.removals.is_empty()) =>
                {
                    let key = history.current().map(|current| current.terms.key.clone());
                    draft.list(name, self.removal(&after, name, key, now), None);
                }
                _ => {}
            }
        }
        // The admissions of former members say which removal has ended which key, and so which of their
        // transactions stay valid.
        for (name, admission, removal) in ended {
            if !draft.has_spare_room() {
                break;
            }
            // A peer that got the admission without the removal would take the former member for a member.
            if ![self.digest, removed.digest].contains(&removal.origin) {
                draft.state(name, removal);
            }
            draft.state(name, Change { origin: self.digest, ..admission });
        }
        let mut after = draft.sign(&self.key, now)?;
        self.renew(&mut after, network, now)?;
        *roster = after;
        Ok(())
    }
}

/// Lists an admission, and signs the removals that it undoes: a peer that gets the admission must get them
/// too.
fn list_admission(
    draft: &mut Draft,
    name: &str,
    history: &History,
    admission: Change,
    certificate: Arc<MemberCertificate>,
) {
    for removal in history.lasting_removals().filter(|removal| !removal.is_signed) {
        draft.state(name, removal.to_change());
    }
    draft.list(name, admission, Some(certificate));
}

/// A generation that is `lead` above all known ones of a name. It also follows the clock, in seconds, so that
/// of two admissions that do not know of each other the later one counts. The upper half is left for counting
/// on after a clock that was far ahead.
fn next_generation(roster: &Roster, name: &str, lead: u32, now: Timestamp) -> u32 {
    let listed = roster.entries(name).map(|entry| entry.generation);
    let top = listed.chain(roster.histories().get(name).map(History::top_generation)).max().unwrap_or(0);
    let seconds = (now.as_second() - GENERATION_EPOCH.as_second()).clamp(0, i32::MAX.into());
    top.saturating_add(lead).max(seconds as u32)
}
