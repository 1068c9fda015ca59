//! The work of an issuer: a peer that issues the members' certificates in a network without an operator.
//!
//! Each issuer has its own root certificate, and its own signed list of members in the roster, the document that all peers share. It
//! admits, renews and removes members by signing a new version of that list. The network key, which a person keeps, decides which peers are
//! issuers.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use sha2::{Digest as _, Sha256};
use sorcha_pki::enrolment::renew_at;
use sorcha_pki::{
    Authority, AuthorityError, IssueRequest, PemError, PublicKey, SigningKey, SpiffeId, certificates_from_pem,
};

use crate::network_key::NetworkKey;
use crate::roster::{IssuerEntry, Member, MemberCertificate, RootDigest, Roster, RosterError};

/// Each issuer waits this much longer than the one before it in the roster until it renews a due certificate. Guess: long enough for a
/// restart, and a network with four issuers still renews ten days before the end.
const TAKEOVER_DELAY: SignedDuration = SignedDuration::from_hours(48);
/// Most multiples of `TAKEOVER_DELAY` that an issuer waits; all further issuers wait equally long.
const TAKEOVERS_MAX: i32 = 5;

/// Issues certificates with its own root, and signs which members it has certified.
pub struct Issuer {
    authority: Authority,
    key: SigningKey,
    digest: RootDigest,
}

/// Why an issuer has changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IssueError {
    /// Too many members.
    #[error(transparent)]
    Roster(#[from] RosterError),
    /// The certificate was not issued.
    #[error("the certificate could not be issued: {0}")]
    Authority(#[from] AuthorityError),
    /// The new certificate or the signature failed.
    #[error("the issuer's key cannot be used: {0}")]
    Key(String),
    /// The network key has not made this peer an issuer, or it was removed.
    #[error("this peer is no issuer of the network")]
    NotAnIssuer,
}

impl From<PemError> for IssueError {
    fn from(error: PemError) -> Self {
        Self::Key(error.to_string())
    }
}

impl Issuer {
    /// With the root that the network key has admitted or will admit.
    pub fn new(authority: Authority) -> Result<Self, IssueError> {
        let key = SigningKey::from_pem(authority.key_pem().as_bytes());
        let key = key.map_err(|error| IssueError::Key(error.to_string()))?;
        let digest = Sha256::digest(authority.certificate()).into();
        Ok(Self { authority, key, digest })
    }

    /// Its root, DER.
    pub fn root(&self) -> &[u8] {
        self.authority.certificate()
    }

    /// Whether its certificates are valid in this network.
    pub fn is_active(&self, roster: &Roster) -> bool {
        roster.active_issuers().any(|issuer| issuer.root == self.root())
    }

    fn certify(
        &self,
        uri: &SpiffeId,
        key: &PublicKey,
        now: Timestamp,
    ) -> Result<MemberCertificate, IssueError> {
        let pem = self.authority.issue_for_request(&IssueRequest::new(uri.clone(), now), key)?;
        let certificate = certificates_from_pem(pem.as_bytes())?.remove(0);
        Ok(MemberCertificate::from_der(certificate)?)
    }

    fn change(
        &self,
        roster: &mut Roster,
        now: Timestamp,
        entries: impl IntoIterator<Item = Member>,
    ) -> Result<(), IssueError> {
        if !self.is_active(roster) {
            return Err(IssueError::NotAnIssuer);
        }
        let mut members: BTreeMap<String, Member> = roster.list_of(&self.digest);
        members.extend(entries.into_iter().map(|member| (member.name.clone(), member)));
        roster.set_list(&self.digest, &members, now, |message| {
            self.key.sign(message).map_err(|error| IssueError::Key(error.to_string()))
        })
    }

    /// Admits a peer with this key. If the name had another key before, certificates for the old key are no longer valid.
    pub fn admit(
        &self,
        roster: &mut Roster,
        uri: &SpiffeId,
        key: &PublicKey,
        now: Timestamp,
    ) -> Result<(), IssueError> {
        let known = roster.member(uri.peer());
        let is_same = known.is_some_and(|it| it.certificate.as_ref().is_some_and(|it| it.key == *key));
        let generation = known.map_or(1, |it| it.generation.saturating_add(u32::from(!is_same)));
        let certificate = Some(self.certify(uri, key, now)?);
        let member = Member { name: uri.peer().to_owned(), since: now, certificate, generation };
        self.change(roster, now, [member])
    }

    /// Removes a member. Returns false if there is none of this name.
    pub fn remove(&self, roster: &mut Roster, name: &str, now: Timestamp) -> Result<bool, IssueError> {
        let Some(member) = roster.member(name).filter(|member| member.certificate.is_some()) else {
            return Ok(false);
        };
        let removed = Member { since: now, certificate: None, ..member.clone() };
        self.change(roster, now, [removed])?;
        Ok(true)
    }

    /// Renews the certificates that are past a third of their validity. Also copies members that other issuers have admitted into this
    /// issuer's list, so that they stay members if those issuers are removed. Returns the names of the members with new certificates.
    pub fn renew(
        &self,
        roster: &mut Roster,
        (trust_domain, network): (&str, &str),
        now: Timestamp,
    ) -> Result<Vec<String>, IssueError> {
        // The first issuer renews for all, and the next ones only if it does not.
        let rank = roster.active_issuers().position(|issuer| issuer.root == self.root());
        let rank = i32::try_from(rank.ok_or(IssueError::NotAnIssuer)?).unwrap_or(i32::MAX);
        let delay = TAKEOVER_DELAY * rank.min(TAKEOVERS_MAX);
        let own = roster.list_of(&self.digest);
        let (mut entries, mut renewed) = (Vec::new(), Vec::new());
        for member in roster.members().into_values() {
            let valid = roster.valid_certificate(&member.name, now);
            let is_due = valid.is_none_or(|it| now >= renew_at(it.not_before, it.not_after) + delay);
            if let Some(certificate) = member.certificate.as_ref().filter(|_| is_due) {
                let uri = SpiffeId::new(trust_domain, network, &member.name);
                let uri = uri.map_err(|error| RosterError::Unreadable(error.to_string()))?;
                let certificate = Some(self.certify(&uri, &certificate.key, now)?);
                entries.push(Member { certificate, ..member.clone() });
                renewed.push(member.name.clone());
            } else if !own.contains_key(&member.name) {
                entries.push(Member { since: now, ..member.clone() });
            }
        }
        if !entries.is_empty() {
            self.change(roster, now, entries)?;
        }
        Ok(renewed)
    }

    /// Removes another issuer: its certificates are no longer valid, and its members get new ones. A member that only the removed issuer
    /// has listed stays if `keeps` selects it, and is removed otherwise.
    pub fn replace_issuer(
        &self,
        roster: &mut Roster,
        key: &NetworkKey,
        (removed, network): (&IssuerEntry, (&str, &str)),
        keeps: impl Fn(&Member) -> bool,
        now: Timestamp,
    ) -> Result<(), IssueError> {
        let mut changed = roster.clone();
        changed.set_issuer(key, (&removed.peer, &removed.root), true, now)?;
        let known_there =
            roster.members().into_values().filter(|member| changed.member(&member.name).is_none()).cloned();
        let entry = |member: Member| {
            if keeps(&member) { member } else { Member { certificate: None, since: now, ..member } }
        };
        let entries: Vec<Member> = known_there.map(entry).collect();
        self.change(&mut changed, now, entries)?;
        self.renew(&mut changed, network, now)?;
        *roster = changed;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use sorcha_pki::KeyWithRequest;
    use sorcha_pki::authority::ROOT_VALIDITY;

    use super::*;
    use crate::RecoveryCode;

    const DAY: SignedDuration = SignedDuration::from_hours(24);
    const NETWORK: (&str, &str) = ("acme", "acme");

    fn begin() -> Timestamp {
        "2026-12-01T00:00:00Z".parse().unwrap()
    }

    fn uri(name: &str) -> SpiffeId {
        SpiffeId::new(NETWORK.0, NETWORK.1, name).unwrap()
    }

    fn key() -> PublicKey {
        let pem = KeyWithRequest::generate().unwrap().key_pem;
        PublicKey::from_point(SigningKey::from_pem(pem.as_bytes()).unwrap().public_key()).unwrap()
    }

    fn issuer() -> Issuer {
        Issuer::new(Authority::generate("acme", begin(), ROOT_VALIDITY).unwrap()).unwrap()
    }

    /// A network whose peers `office` and `paris` are issuers.
    fn network() -> (NetworkKey, Roster, Issuer, Issuer) {
        let network_key = RecoveryCode::generate().unwrap().network_key();
        let mut roster = Roster::new(network_key.public_key());
        let (office, paris) = (issuer(), issuer());
        for (name, issuer) in [("office", &office), ("paris", &paris)] {
            roster.set_issuer(&network_key, (name, issuer.root()), false, begin()).unwrap();
            issuer.admit(&mut roster, &uri(name), &key(), begin()).unwrap();
        }
        (network_key, roster, office, paris)
    }

    fn merged(one: &Roster, other: &Roster) -> Roster {
        let mut merged = one.clone();
        merged.merge(other).unwrap();
        let mut reverse = other.clone();
        reverse.merge(one).unwrap();
        assert_eq!(merged, reverse, "the order does not matter");
        assert_eq!(Roster::from_bytes(&merged.to_bytes()), Ok(merged.clone()));
        merged
    }

    #[test]
    fn a_removal_wins_over_a_renewal_elsewhere_and_a_new_invitation_over_the_removal() {
        let (_, mut here, office, paris) = network();
        let old = key();
        office.admit(&mut here, &uri("laptop"), &old, begin()).unwrap();
        let mut there = here.clone();
        assert_eq!(office.remove(&mut here, "laptop", begin() + DAY), Ok(true));
        paris.renew(&mut there, NETWORK, begin() + 20 * DAY).unwrap();
        assert!(there.valid_certificate("laptop", begin() + 20 * DAY).is_some());
        let mut both = merged(&here, &there);
        assert!(both.member("laptop").unwrap().certificate.is_none());
        paris.renew(&mut both, NETWORK, begin() + 40 * DAY).unwrap();
        assert!(both.valid_certificate("laptop", begin() + 40 * DAY).is_none());

        let new = key();
        paris.admit(&mut both, &uri("laptop"), &new, begin() + 41 * DAY).unwrap();
        let both = merged(&here, &both);
        assert_eq!(both.valid_certificate("laptop", begin() + 41 * DAY).unwrap().key, new);
    }

    #[test]
    fn a_stolen_issuer_is_out_at_once_with_all_that_it_did() {
        let (network_key, mut roster, office, thief) = network();
        let (berlin, lyon) = (key(), key());
        office.admit(&mut roster, &uri("berlin"), &berlin, begin()).unwrap();
        thief.admit(&mut roster, &uri("lyon"), &lyon, begin()).unwrap();
        // Berlin's name is given to the thief's key, and a new member admitted.
        thief.admit(&mut roster, &uri("berlin"), &key(), begin() + DAY).unwrap();
        thief.admit(&mut roster, &uri("ghost"), &key(), begin() + DAY).unwrap();
        assert_ne!(roster.member("berlin").unwrap().certificate.as_ref().unwrap().key, berlin);

        let now = begin() + 2 * DAY;
        let removed = roster.active_issuers().find(|issuer| issuer.peer == "paris").unwrap().clone();
        let keeps = |member: &Member| member.since < begin() + DAY && member.name != "paris";
        office.replace_issuer(&mut roster, &network_key, (&removed, NETWORK), keeps, now).unwrap();
        let keys = |name| roster.valid_certificate(name, now).map(|certificate| certificate.key.clone());
        assert_eq!((keys("berlin"), keys("lyon")), (Some(berlin), Some(lyon)));
        assert_eq!((keys("ghost"), keys("paris")), (None, None));
        assert_eq!(thief.admit(&mut roster, &uri("ghost"), &key(), now), Err(IssueError::NotAnIssuer));
        assert_eq!(roster.trusted_roots().matches("BEGIN").count(), 1);
    }

    #[test]
    fn a_roster_takes_no_more_issuers_than_peers_can_read() {
        let (network_key, mut roster, office, _) = network();
        let mut add = || roster.set_issuer(&network_key, ("more", issuer().root()), false, begin());
        (2..64).for_each(|_| add().unwrap());
        assert_eq!(add(), Err(RosterError::TooLarge { what: "issuers", max: 64 }));
        roster
            .set_issuer(&network_key, ("office", office.root()), true, begin())
            .expect("one can be removed");
        assert_eq!(Roster::from_bytes(&roster.to_bytes()), Ok(roster));
    }

    #[test]
    fn only_the_network_key_makes_an_issuer() {
        let (_, roster, ..) = network();
        let (stranger, other) = (issuer(), RecoveryCode::generate().unwrap().network_key());
        let mut changed = roster.clone();
        assert_eq!(
            changed.set_issuer(&other, ("x", stranger.root()), false, begin()),
            Err(RosterError::OtherNetwork)
        );
        let mut message = roster.to_message();
        message.issuers[0].signature = other.sign(&message.issuers[0].content).into();
        assert_eq!(Roster::from_message(message), Err(RosterError::Unsigned("an issuer")));
        let mut message = roster.to_message();
        message.member_lists[0].signature = message.member_lists[1].signature.clone();
        assert_eq!(Roster::from_message(message), Err(RosterError::Unsigned("a list of members")));
        assert_eq!(changed.merge(&Roster::new(other.public_key())), Err(RosterError::OtherNetwork));
    }

    /// Five offices, each away for up to 60 days at a time, of which two issue certificates. The peers run on their own.
    #[test]
    fn a_network_lives_for_a_year_without_a_person() {
        let (_, mut roster, office, paris) = network();
        for name in ["berlin", "lyon", "oslo"] {
            office.admit(&mut roster, &uri(name), &key(), begin()).unwrap();
        }
        let names = ["office", "paris", "berlin", "lyon", "oslo"];
        let mut rosters = names.map(|_| roster.clone());
        // A fixed pattern in which each is away for 60 days, at another time, and one issuer is always there.
        let is_there = |index: usize, day: usize| !(index * 61..index * 61 + 60).contains(&(day % 305));
        for day in 0..365 {
            let now = begin() + DAY * i32::try_from(day).unwrap();
            for (index, issuer) in [&office, &paris].into_iter().enumerate() {
                if is_there(index, day) {
                    issuer.renew(&mut rosters[index], NETWORK, now).unwrap();
                }
            }
            let present: Vec<usize> = (0..names.len()).filter(|index| is_there(*index, day)).collect();
            let mut known = rosters[present[0]].clone();
            for index in &present {
                known.merge(&rosters[*index]).unwrap();
            }
            for index in present {
                rosters[index] = known.clone();
                assert!(
                    known.valid_certificate(names[index], now).is_some(),
                    "{} on day {day}",
                    names[index]
                );
            }
        }
    }
}
