//! Answers questions about the issuers and members of a roster.
//!
//! `Statements` holds what is signed, and a `History` for each name holds what follows from those statements.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use prost::Message as _;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_pki::{PublicKey, TrustBundle, describe};
use sorcha_proto::v1;

use crate::error::{RosterError, unreadable};
use crate::history::{FormerMachine, History, Member};
use crate::issuer_entry::{IssuerEntry, RootDigest};
use crate::member_list::{ListEntry, MemberCertificate};
use crate::network_key::NetworkKey;
use crate::statements::{Histories, Statements};

/// Who belongs to a network. Every signature in it is valid.
#[derive(Debug, Clone)]
pub struct Roster {
    network_key: [u8; 32],
    statements: Arc<Statements>,
    histories: Arc<Histories>,
    members: Arc<BTreeMap<String, Member>>,
    /// Some member belongs or belonged to a private register. This is the only part that is not signed.
    pub has_private_registers: bool,
}

impl PartialEq for Roster {
    fn eq(&self, other: &Self) -> bool {
        self.network_key == other.network_key
            && self.statements == other.statements
            && self.has_private_registers == other.has_private_registers
    }
}

impl Eq for Roster {}

impl Roster {
    /// Of a new network, without issuers.
    pub fn new(network_key: [u8; 32]) -> Self {
        Self {
            network_key,
            statements: Arc::default(),
            histories: Arc::default(),
            members: Arc::default(),
            has_private_registers: false,
        }
    }

    /// Checks every signature. The roster of another peer must then be merged into the own one, which decides
    /// what of it counts.
    pub fn from_message(message: v1::Roster) -> Result<Self, RosterError> {
        let network_key = <[u8; 32]>::try_from(&message.network_key[..]).map_err(unreadable)?;
        let mut roster =
            Self { has_private_registers: message.has_private_registers, ..Self::new(network_key) };
        roster.replace_statements(Statements::verify(message, &network_key)?)?;
        Ok(roster)
    }

    /// From the bytes of a file.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, RosterError> {
        Self::from_message(v1::Roster::decode(bytes).map_err(unreadable)?)
    }

    /// For another peer.
    pub fn to_message(&self) -> v1::Roster {
        v1::Roster {
            network_key: self.network_key.to_vec().into(),
            has_private_registers: self.has_private_registers,
            ..self.statements.to_message()
        }
    }

    /// For a file.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.to_message().encode_to_vec()
    }

    /// The network's public key.
    pub fn network_key(&self) -> &[u8; 32] {
        &self.network_key
    }

    /// Adds what another peer knows. Returns whether anything is new.
    ///
    /// `sender`: the key that the other peer has proved to hold. The removals of a removed issuer are taken
    /// only from a member, which has stored them before it learnt of that issuer's removal, or has them from
    /// such a member.
    pub fn merge(&mut self, other: &Self, sender: Option<&PublicKey>) -> Result<bool, RosterError> {
        self.check_network(&other.network_key)?;
        let is_joining = self.members.is_empty();
        let mut is_new = self.add_all(other, |_| false)?;
        let is_vouched = sender.is_some_and(|key| self.member_with_key(key).is_some());
        if other.has_private_registers && (is_vouched || is_joining) {
            is_new |= !std::mem::replace(&mut self.has_private_registers, true);
        }
        Ok((is_vouched && self.issuers().any(|it| it.is_removed) && self.add_all(other, |_| true)?) || is_new)
    }

    /// Adds the roster of a backup. Returns whether anything is new.
    ///
    /// Ignores the statements of issuers that this roster has already removed, because a stolen issuer may
    /// still write to the backup. If only the backup says that an issuer was removed, that issuer's removals
    /// count.
    pub fn merge_backup(&mut self, backed_up: &Self) -> Result<bool, RosterError> {
        self.check_network(&backed_up.network_key)?;
        let before = self.clone();
        self.add_all(backed_up, |signer| !before.has_removed(signer))
    }

    /// Adds the encoded rosters of all series of a backup, and returns the result for each, in their order.
    ///
    /// A stolen issuer may still write its own series. So the statements of a removed issuer are taken only
    /// from the rosters that record its removal, and only if this roster does not. The order of the series
    /// does not matter.
    pub fn merge_backups(&mut self, encoded: &[impl AsRef<[u8]>]) -> Vec<Result<(), RosterError>> {
        let before = self.clone();
        let mut rosters = Vec::new();
        for bytes in encoded {
            rosters.push(Self::from_bytes(bytes.as_ref()).and_then(|it| self.add_issuers(&it).map(|()| it)));
        }
        let merge = |backed_up: Result<Self, RosterError>| {
            let backed_up = backed_up?;
            self.add_all(&backed_up, |signer| backed_up.has_removed(signer) && !before.has_removed(signer))
                .map(drop)
        };
        rosters.into_iter().map(merge).collect()
    }

    fn check_network(&self, network_key: &[u8; 32]) -> Result<(), RosterError> {
        if *network_key == self.network_key { Ok(()) } else { Err(RosterError::OtherNetwork) }
    }

    fn add_issuers(&mut self, other: &Self) -> Result<(), RosterError> {
        self.check_network(&other.network_key)?;
        let mut statements = self.statements().clone();
        other.issuers().try_for_each(|issuer| statements.add_issuer(issuer))?;
        self.replace_statements(statements).map(drop)
    }

    fn has_removed(&self, issuer: &RootDigest) -> bool {
        self.statements.issuers.get(issuer).is_some_and(|it| it.is_removed)
    }

    fn add_all(
        &mut self,
        other: &Self,
        is_vouched: impl Fn(&RootDigest) -> bool,
    ) -> Result<bool, RosterError> {
        if self.statements == other.statements {
            return Ok(false);
        }
        let mut statements = self.statements().clone();
        statements.add_all(&other.statements, is_vouched)?;
        self.replace_statements(statements)
    }

    /// Lets a peer issue certificates with this root (DER), or ends that for good.
    pub fn set_issuer(
        &mut self,
        key: &NetworkKey,
        issuer: (&str, &[u8]),
        is_removed: bool,
        now: Timestamp,
    ) -> Result<(), RosterError> {
        self.check_network(&key.public_key())?;
        let mut statements = self.statements().clone();
        statements.add_issuer(&IssuerEntry::sign(key, issuer, is_removed, now)?)?;
        self.replace_statements(statements).map(drop)
    }

    /// The same issuers and members in the network of another key. A drill, which has no recovery code,
    /// recovers such a copy.
    pub fn copy_for_key(&self, key: &NetworkKey) -> Result<Self, RosterError> {
        let mut statements = self.statements().clone();
        for issuer in statements.issuers.values_mut() {
            *issuer = IssuerEntry::sign(key, (&issuer.peer, &issuer.root), issuer.is_removed, issuer.since)?;
        }
        let mut copy = Self::new(key.public_key());
        copy.replace_statements(statements)?;
        Ok(copy)
    }

    /// Returns whether they differ from the present ones, which stay if it fails.
    pub(crate) fn replace_statements(&mut self, mut statements: Statements) -> Result<bool, RosterError> {
        if statements == *self.statements {
            return Ok(false);
        }
        let histories = statements.settle()?;
        let members = histories.iter().filter_map(|(name, history)| {
            Some((name.clone(), history.to_member(name, &statements.issuers)?))
        });
        self.members = Arc::new(members.collect());
        self.histories = Arc::new(histories);
        let before = std::mem::replace(&mut self.statements, Arc::new(statements));
        Ok(before != self.statements)
    }

    pub(crate) fn statements(&self) -> &Statements {
        &self.statements
    }

    pub(crate) fn histories(&self) -> &Histories {
        &self.histories
    }

    /// Empty for an unknown name.
    pub(crate) fn history(&self, name: &str) -> History {
        self.histories.get(name).cloned().unwrap_or_default()
    }

    /// What the newest lists say about a name.
    pub(crate) fn entries(&self, name: &str) -> impl Iterator<Item = &ListEntry> {
        self.statements.lists.values().filter_map(move |list| list.entries.get(name))
    }

    /// All members and former members, by name.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// A member or a former one.
    pub fn member(&self, name: &str) -> Option<&Member> {
        self.members.get(name)
    }

    /// The issuer whose signature proves the admission or removal of a member. It differs from [`Member::by`]
    /// if the roster has the change only as another issuer has repeated it. `None`: the member is out only
    /// because its admission is void.
    pub fn signer_of<'a>(&'a self, member: &'a Member) -> Option<&'a str> {
        if member.key.is_none() {
            self.histories.get(&member.name)?.decisive_removal()?;
        }
        let changes = self.statements.changes.values().flat_map(BTreeMap::values).filter(|signed| {
            signed.name == member.name
                && signed.change.since == member.since
                && signed.change.admitted_key() == member.key.as_ref()
                && signed.change.is_removal() == member.key.is_none()
        });
        let signers = changes.filter_map(|signed| self.statements.issuers.get(&signed.signer));
        // Without a signed change, the decision stands in the signed list of `by`.
        let signer = signers.map(|issuer| &issuer.peer).max_by_key(|name| **name == member.by);
        Some(signer.unwrap_or(&member.by).as_str())
    }

    /// The key of a member; `None` for an unknown or removed name.
    pub fn key_of(&self, name: &str) -> Option<&PublicKey> {
        self.member(name)?.key.as_ref()
    }

    /// Whether another machine had this member's name before.
    pub fn has_former_machine(&self, name: &str) -> bool {
        let mut admissions = self.histories.get(name).into_iter().flat_map(|history| &history.admissions);
        admissions.any(|admission| Some(&admission.terms.key) != self.key_of(name))
    }

    /// The member that has this key now.
    pub fn member_with_key(&self, key: &PublicKey) -> Option<&Member> {
        self.members().find(|member| member.key.as_ref() == Some(key))
    }

    /// Of the certificates for a member's current key that have a trusted root and are valid now, the one
    /// that expires last.
    pub fn valid_certificate(&self, name: &str, now: Timestamp) -> Option<&Arc<MemberCertificate>> {
        let certificates = self.histories.get(name)?.current_certificates();
        certificates.filter(|it| it.is_valid(&self.statements.issuers, now)).max_by_key(|it| it.not_after)
    }

    /// When a name was last removed, also if it is a member again. What it was granted before is void. A new
    /// key for a member is no removal, and a doubtful removal counts only once the name is invited again.
    pub fn last_removal(&self, name: &str) -> Option<Timestamp> {
        self.histories.get(name)?.lasting_removals().filter(|it| it.is_firm).map(|it| it.since).max()
    }

    /// After which time the signatures of a key are not valid, if there is such a time. `root`: SHA-256 of
    /// the root that has certified the key for this name.
    pub fn signatures_end(&self, name: &str, key: &PublicKey, root: &[u8; 32]) -> Option<Timestamp> {
        let removal = self.histories.get(name).and_then(|it| it.removal_of_key(key));
        removal.into_iter().chain(self.certification_end(name, key, root)).min()
    }

    /// As [`Self::signatures_end`], but only for a key that rests on the word of a removed issuer.
    pub fn certification_end(&self, name: &str, key: &PublicKey, root: &[u8; 32]) -> Option<Timestamp> {
        let history = self.histories.get(name);
        let is_admitted = history.is_some_and(|it| it.admissions.iter().any(|it| it.terms.key == *key));
        // The thief of an issuer can certify any key for any name.
        let issuer = self.statements.issuers.get(root).filter(|issuer| issuer.is_removed && !is_admitted);
        issuer.map(|it| it.since)
    }

    /// The name in a certificate (DER) of one of the issuers, if its machine does not have that name now, and
    /// why.
    pub fn former_machine(&self, certificate: &[u8]) -> Option<(String, FormerMachine)> {
        let starts = describe(certificate).ok()?.not_before;
        let (issuer, chain) = self.issuers().find_map(|issuer| {
            // A certificate may be dated before its root.
            let at = starts.max(describe(&issuer.root).ok()?.not_before);
            let root = TrustBundle::from_der(std::slice::from_ref(&issuer.root)).ok()?;
            Some((issuer, root.check_chain(certificate, &[] as &[&[u8]], at).ok()?))
        })?;
        let name = chain.uri.peer();
        let former = match self.histories.get(name) {
            Some(history) => history.former_machine(&chain.key),
            // An operator may issue with an issuer's root, and lists its peers in no roster.
            None => issuer.is_removed.then_some(FormerMachine::OfRemovedIssuer),
        };
        Some((name.to_owned(), former?))
    }

    /// Whether a name is removed, and [`Issuer::readmit`](crate::Issuer::readmit) knows the machine that it
    /// had.
    pub fn can_readmit(&self, name: &str) -> bool {
        self.histories.get(name).is_some_and(|it| it.current().is_none() && it.last().is_some())
    }

    /// All issuers, with the removed ones.
    pub fn issuers(&self) -> impl Iterator<Item = &IssuerEntry> {
        self.statements.issuers.values()
    }

    /// The issuers whose certificates are valid.
    pub fn active_issuers(&self) -> impl Iterator<Item = &IssuerEntry> {
        self.issuers().filter(|issuer| !issuer.is_removed)
    }

    /// The active issuers whose root is on the machine that has their name now. The root of a machine that
    /// was reinstalled stays valid until the network key removes it, but issues nothing.
    pub fn working_issuers(&self) -> impl Iterator<Item = &IssuerEntry> {
        self.active_issuers().filter(|issuer| {
            let key = self.key_of(&issuer.peer);
            key.is_some() && self.machine_key(issuer).is_none_or(|own| Some(own) == key)
        })
    }

    /// The member key of the machine that holds an issuer's root: an issuer never lists another one for its
    /// own name.
    pub(crate) fn machine_key(&self, issuer: &IssuerEntry) -> Option<&PublicKey> {
        self.statements.lists.get(&issuer.digest)?.entries.get(&issuer.peer)?.key()
    }

    /// The roots to trust, PEM.
    pub fn trusted_roots(&self) -> String {
        self.active_issuers().map(|issuer| certificate_to_pem(&issuer.root)).collect()
    }

    /// The roots of removed issuers, PEM. They verify what was signed before.
    pub fn retired_roots(&self) -> String {
        self.issuers()
            .filter(|issuer| issuer.is_removed)
            .map(|issuer| certificate_to_pem(&issuer.root))
            .collect()
    }
}
