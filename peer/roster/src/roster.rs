//! The roster: the signed list of issuers and members that every peer of a network without an operator stores and passes on.
//!
//! An issuer is a peer that issues certificates with its own root. The network key, which a person keeps, signs one statement per issuer.
//! Each issuer signs its own versioned list of members. Merging two rosters keeps the newest list of each issuer, and the removal of an
//! issuer always wins. If lists disagree about a member, `Member::rank` decides.

use std::collections::BTreeMap;

use jiff::Timestamp;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use sorcha_pki::authority::certificate_to_pem;
use sorcha_pki::{PublicKey, TrustBundle, describe};
use sorcha_proto::v1;

use crate::network_key::{NetworkKey, is_signed_by};

/// SHA-256 of an issuer's root (DER).
pub(crate) type RootDigest = [u8; 32];

/// Most issuers of a network, including removed ones: as many roots as a peer can trust.
const ISSUERS_MAX: usize = 64;
/// Most members in the list of one issuer, including removed ones. Guess: larger networks have an operator.
const MEMBERS_MAX: usize = 500;
/// Prefixes of the signed bytes, so that a signature for one kind of message is not valid for the other.
const ISSUER_STATEMENT: &[u8] = b"IssuerStatement\0";
const MEMBER_LIST: &[u8] = b"MemberList\0";

/// Who belongs to a network. Every signature in it is valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Roster {
    network_key: [u8; 32],
    issuers: BTreeMap<RootDigest, IssuerEntry>,
    /// The member list of each issuer that is not removed.
    lists: BTreeMap<RootDigest, MemberList>,
}

/// A peer that issues certificates, or did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuerEntry {
    /// Name of the peer.
    pub peer: String,
    /// Its root, DER.
    pub root: Vec<u8>,
    /// Its certificates are no longer valid.
    pub is_removed: bool,
    /// When it became an issuer, or was removed.
    pub since: Timestamp,
    signed: v1::SignedStatement,
}

/// What one issuer says about the members.
#[derive(Debug, Clone, PartialEq, Eq)]
struct MemberList {
    version: u64,
    members: BTreeMap<String, Member>,
    signed: v1::SignedStatement,
}

/// A member, or a former one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Last part of its URI.
    pub name: String,
    /// When it was admitted or removed.
    pub since: Timestamp,
    /// Its current certificate; `None`: it was removed.
    pub certificate: Option<MemberCertificate>,
    pub(crate) generation: u32,
}

/// The certificate of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberCertificate {
    /// DER.
    pub der: Vec<u8>,
    /// Its key, which stays the same when it is renewed.
    pub key: PublicKey,
    /// Start of its validity.
    pub not_before: Timestamp,
    /// End of its validity.
    pub not_after: Timestamp,
}

/// Why a roster is refused. The known one stays in use.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RosterError {
    /// Not this message, or a value in it is invalid.
    #[error("the roster is not readable: {0}")]
    Unreadable(String),
    /// A signature is missing or wrong.
    #[error("the roster has a statement without a valid signature: {0}")]
    Unsigned(&'static str),
    /// It has another network key.
    #[error("the roster belongs to another network")]
    OtherNetwork,
    /// It has too many entries.
    #[error("the roster has more than {max} {what}: use a network with an operator, or start a new one")]
    TooLarge {
        /// `issuers` or `members`.
        what: &'static str,
        /// The most.
        max: usize,
    },
}

fn unreadable(error: impl std::fmt::Display) -> RosterError {
    RosterError::Unreadable(error.to_string())
}

fn time(unix_ms: i64) -> Result<Timestamp, RosterError> {
    Timestamp::from_millisecond(unix_ms).map_err(unreadable)
}

impl MemberCertificate {
    pub(crate) fn from_der(der: Vec<u8>) -> Result<Self, RosterError> {
        let described = describe(&der).map_err(unreadable)?;
        let key = PublicKey::of_certificate(&der).map_err(unreadable)?;
        Ok(Self { der, key, not_before: described.not_before, not_after: described.not_after })
    }

    /// As text.
    pub fn to_pem(&self) -> String {
        certificate_to_pem(&self.der)
    }
}

impl Member {
    /// Orders the entries for one name; the highest applies, in whatever order they arrive. A later generation wins (it grows when the name
    /// is admitted with a new key or after a removal), then a removal, then the greater key and the later expiry.
    fn rank(&self) -> impl Ord + '_ {
        let certificate = self.certificate.as_ref().map(|it| (&it.key, it.not_after, &it.der));
        (self.generation, certificate.is_none(), certificate)
    }

    fn from_message(member: v1::RosterMember) -> Result<Self, RosterError> {
        let v1::RosterMember { name, certificate, generation, since_unix_ms } = member;
        let certificate = (!certificate.is_empty()).then(|| MemberCertificate::from_der(certificate.into()));
        Ok(Self { name, since: time(since_unix_ms)?, certificate: certificate.transpose()?, generation })
    }

    fn to_message(&self) -> v1::RosterMember {
        v1::RosterMember {
            name: self.name.clone(),
            certificate: self.certificate.as_ref().map(|it| it.der.clone().into()).unwrap_or_default(),
            generation: self.generation,
            since_unix_ms: self.since.as_millisecond(),
        }
    }
}

impl IssuerEntry {
    fn verify(
        signed: v1::SignedStatement,
        network_key: &[u8; 32],
    ) -> Result<(RootDigest, Self), RosterError> {
        if !is_signed_by(network_key, &[ISSUER_STATEMENT, &signed.content].concat(), &signed.signature) {
            return Err(RosterError::Unsigned("an issuer"));
        }
        let v1::IssuerStatement { root, peer, removed, since_unix_ms } =
            v1::IssuerStatement::decode(signed.content.clone()).map_err(unreadable)?;
        let root = Vec::from(root);
        TrustBundle::from_der(std::slice::from_ref(&root)).map_err(unreadable)?;
        let digest = Sha256::digest(&root).into();
        Ok((digest, Self { peer, root, is_removed: removed, since: time(since_unix_ms)?, signed }))
    }
}

impl MemberList {
    fn verify(
        signed: v1::SignedStatement,
        issuers: &BTreeMap<RootDigest, IssuerEntry>,
    ) -> Result<Option<(RootDigest, Self)>, RosterError> {
        let v1::MemberList { root_digest, version, members } =
            v1::MemberList::decode(signed.content.clone()).map_err(unreadable)?;
        let digest = RootDigest::try_from(&root_digest[..]).map_err(unreadable)?;
        let Some(issuer) = issuers.get(&digest).filter(|issuer| !issuer.is_removed) else { return Ok(None) };
        let key = PublicKey::of_certificate(&issuer.root).map_err(unreadable)?;
        key.verify(&[MEMBER_LIST, &signed.content].concat(), &signed.signature)
            .map_err(|_| RosterError::Unsigned("a list of members"))?;
        if members.len() > MEMBERS_MAX {
            return Err(RosterError::TooLarge { what: "members", max: MEMBERS_MAX });
        }
        let members = members.into_iter().map(Member::from_message).collect::<Result<Vec<_>, _>>()?;
        let members = members.into_iter().map(|member| (member.name.clone(), member)).collect();
        Ok(Some((digest, Self { version, members, signed })))
    }
}

impl Roster {
    /// Of a new network, without issuers.
    pub fn new(network_key: [u8; 32]) -> Self {
        Self { network_key, issuers: BTreeMap::new(), lists: BTreeMap::new() }
    }

    /// Checks every signature.
    pub fn from_message(roster: v1::Roster) -> Result<Self, RosterError> {
        let network_key = <[u8; 32]>::try_from(&roster.network_key[..]).map_err(unreadable)?;
        if roster.issuers.len().max(roster.member_lists.len()) > ISSUERS_MAX {
            return Err(RosterError::TooLarge { what: "issuers", max: ISSUERS_MAX });
        }
        let verified = roster.issuers.into_iter().map(|signed| IssuerEntry::verify(signed, &network_key));
        let issuers = verified.collect::<Result<BTreeMap<_, _>, _>>()?;
        let mut lists = BTreeMap::new();
        for signed in roster.member_lists {
            lists.extend(MemberList::verify(signed, &issuers)?);
        }
        Ok(Self { network_key, issuers, lists })
    }

    /// From the bytes of a file.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, RosterError> {
        Self::from_message(v1::Roster::decode(bytes).map_err(unreadable)?)
    }

    /// For other peers.
    pub fn to_message(&self) -> v1::Roster {
        v1::Roster {
            network_key: self.network_key.to_vec().into(),
            issuers: self.issuers.values().map(|issuer| issuer.signed.clone()).collect(),
            member_lists: self.lists.values().map(|list| list.signed.clone()).collect(),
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
    pub fn merge(&mut self, other: &Self) -> Result<bool, RosterError> {
        if other.network_key != self.network_key {
            return Err(RosterError::OtherNetwork);
        }
        let before = self.clone();
        for (digest, issuer) in &other.issuers {
            let known = self.issuers.entry(*digest).or_insert_with(|| issuer.clone());
            if (issuer.is_removed, issuer.since) > (known.is_removed, known.since) {
                known.clone_from(issuer);
            }
        }
        if self.issuers.len() > ISSUERS_MAX {
            *self = before;
            return Err(RosterError::TooLarge { what: "issuers", max: ISSUERS_MAX });
        }
        for (digest, list) in &other.lists {
            let known = self.lists.entry(*digest).or_insert_with(|| list.clone());
            // Versions are equal only if an issuer was restored from a backup.
            if (list.version, &list.signed.content) > (known.version, &known.signed.content) {
                known.clone_from(list);
            }
        }
        self.drop_lists_of_removed_issuers();
        Ok(*self != before)
    }

    fn drop_lists_of_removed_issuers(&mut self) {
        let is_active = |digest: &RootDigest| self.issuers.get(digest).is_some_and(|it| !it.is_removed);
        self.lists.retain(|digest, _| is_active(digest));
    }

    /// Of the certificates for a member's current key that have a trusted root and are valid now, the one that expires last.
    pub fn valid_certificate(&self, name: &str, now: Timestamp) -> Option<&MemberCertificate> {
        let member = self.member(name)?;
        let key = &member.certificate.as_ref()?.key;
        let roots: Vec<Vec<u8>> = self.active_issuers().map(|issuer| issuer.root.clone()).collect();
        let roots = TrustBundle::from_der(&roots).ok()?;
        let entries = self.lists.values().filter_map(|list| list.members.get(name));
        let certificates = entries
            .filter(|entry| entry.generation == member.generation)
            .filter_map(|entry| entry.certificate.as_ref())
            .filter(|certificate| certificate.key == *key)
            .filter(|certificate| roots.check_chain(&certificate.der, &[] as &[&[u8]], now).is_ok());
        certificates.max_by_key(|certificate| certificate.not_after)
    }

    /// All members and former members, by name.
    pub fn members(&self) -> BTreeMap<&str, &Member> {
        let mut members: BTreeMap<&str, &Member> = BTreeMap::new();
        for member in self.lists.values().flat_map(|list| list.members.values()) {
            let known = members.entry(&member.name).or_insert(member);
            if member.rank() > known.rank() {
                *known = member;
            }
        }
        members
    }

    /// A member or a former one.
    pub fn member(&self, name: &str) -> Option<&Member> {
        let entries = self.lists.values().filter_map(|list| list.members.get(name));
        entries.max_by(|one, other| one.rank().cmp(&other.rank()))
    }

    /// The issuers whose certificates are valid.
    pub fn active_issuers(&self) -> impl Iterator<Item = &IssuerEntry> {
        self.issuers.values().filter(|issuer| !issuer.is_removed)
    }

    /// The roots to trust, PEM.
    pub fn trusted_roots(&self) -> String {
        self.active_issuers().map(|issuer| certificate_to_pem(&issuer.root)).collect()
    }

    /// The roots of removed issuers, PEM. They verify what was signed before.
    pub fn retired_roots(&self) -> String {
        let removed = self.issuers.values().filter(|issuer| issuer.is_removed);
        removed.map(|issuer| certificate_to_pem(&issuer.root)).collect()
    }

    /// Lets a peer issue certificates with this root (DER), or ends that.
    pub fn set_issuer(
        &mut self,
        key: &NetworkKey,
        (peer, root): (&str, &[u8]),
        is_removed: bool,
        now: Timestamp,
    ) -> Result<(), RosterError> {
        if key.public_key() != self.network_key {
            return Err(RosterError::OtherNetwork);
        }
        let statement = v1::IssuerStatement {
            root: root.to_vec().into(),
            peer: peer.to_owned(),
            removed: is_removed,
            since_unix_ms: now.as_millisecond(),
        };
        let content = statement.encode_to_vec();
        let signature = key.sign(&[ISSUER_STATEMENT, &content].concat()).into();
        let signed = v1::SignedStatement { content: content.into(), signature };
        let (digest, entry) = IssuerEntry::verify(signed, &self.network_key)?;
        if self.issuers.len() >= ISSUERS_MAX && !self.issuers.contains_key(&digest) {
            return Err(RosterError::TooLarge { what: "issuers", max: ISSUERS_MAX });
        }
        self.issuers.insert(digest, entry);
        self.drop_lists_of_removed_issuers();
        Ok(())
    }

    pub(crate) fn list_of(&self, issuer: &RootDigest) -> BTreeMap<String, Member> {
        self.lists.get(issuer).map(|list| list.members.clone()).unwrap_or_default()
    }

    /// Replaces the list of an issuer. `sign` signs with the key of its root.
    pub(crate) fn set_list<E: From<RosterError>>(
        &mut self,
        issuer: &RootDigest,
        members: &BTreeMap<String, Member>,
        now: Timestamp,
        sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<(), E> {
        // The clock keeps the version above that of a list that was lost with the issuer's disk.
        let version = self.lists.get(issuer).map_or(0, |list| list.version + 1);
        let version = version.max(u64::try_from(now.as_millisecond()).unwrap_or(0));
        let list = v1::MemberList {
            root_digest: issuer.to_vec().into(),
            version,
            members: members.values().map(Member::to_message).collect(),
        };
        let content = list.encode_to_vec();
        let signature = sign(&[MEMBER_LIST, &content].concat())?.into();
        let signed = v1::SignedStatement { content: content.into(), signature };
        self.lists.extend(MemberList::verify(signed, &self.issuers)?);
        Ok(())
    }
}
