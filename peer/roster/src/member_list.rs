//! The signed list of one issuer. It carries the members' certificates, and is all that a peer of format 1
//! reads.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use jiff::Timestamp;
use prost::Message as _;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_pki::{PublicKey, SigningKey, TrustBundle, describe};
use sorcha_proto::v1;

use crate::error::{IssueError, RosterError, read_time, unreadable};
use crate::issuer_entry::{Issuers, RootDigest, is_active};

/// Most names in the list of one issuer; a full list drops old removals. Guess: larger networks have an
/// operator.
pub(crate) const MEMBERS_MAX: usize = 500;
/// Prefix of the signed bytes.
const MEMBER_LIST: &[u8] = b"MemberList\0";

/// The certificate of a member.
#[derive(Debug)]
pub struct MemberCertificate {
    /// DER.
    pub der: Vec<u8>,
    /// Its key, which stays the same when it is renewed.
    pub key: PublicKey,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// The root that has signed it, once that is verified.
    root: OnceLock<RootDigest>,
}

impl PartialEq for MemberCertificate {
    fn eq(&self, other: &Self) -> bool {
        self.der == other.der
    }
}

impl Eq for MemberCertificate {}

impl MemberCertificate {
    /// `root`: the root that has signed it, if that is certain.
    pub(crate) fn from_der(der: Vec<u8>, root: Option<RootDigest>) -> Result<Arc<Self>, RosterError> {
        let described = describe(&der).map_err(unreadable)?;
        let key = PublicKey::of_certificate(&der).map_err(unreadable)?;
        let root = root.map_or_else(OnceLock::new, OnceLock::from);
        Ok(Arc::new(Self {
            der,
            key,
            not_before: described.not_before,
            not_after: described.not_after,
            root,
        }))
    }

    /// As text.
    pub fn to_pem(&self) -> String {
        certificate_to_pem(&self.der)
    }

    /// Whether it is valid at this time, and an issuer that is not removed has signed it.
    pub(crate) fn is_valid(&self, issuers: &Issuers, now: Timestamp) -> bool {
        if !(self.not_before..=self.not_after).contains(&now) {
            return false;
        }
        let verify = || {
            let roots: Vec<Vec<u8>> = issuers.values().map(|issuer| issuer.root.clone()).collect();
            let chain =
                TrustBundle::from_der(&roots).ok()?.check_chain(&self.der, &[] as &[&[u8]], now).ok()?;
            Some(self.root.get_or_init(|| chain.root_sha256))
        };
        self.root.get().or_else(verify).is_some_and(|root| is_active(issuers, root))
    }
}

/// What a list says about one name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListEntry {
    pub(crate) generation: u32,
    pub(crate) since: Timestamp,
    /// `None`: the member was removed.
    pub(crate) certificate: Option<Arc<MemberCertificate>>,
}

impl ListEntry {
    pub(crate) fn key(&self) -> Option<&PublicKey> {
        self.certificate.as_ref().map(|certificate| &certificate.key)
    }

    /// A peer of format 1 follows the entry with the highest rank: the later generation, then a removal, then
    /// the greater key.
    pub(crate) fn rank(&self) -> (u32, bool, Option<&PublicKey>) {
        (self.generation, self.certificate.is_none(), self.key())
    }
}

/// What one issuer says about the members.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct MemberList {
    pub(crate) signer: RootDigest,
    pub(crate) version: u64,
    pub(crate) entries: BTreeMap<String, ListEntry>,
    pub(crate) signed: v1::SignedStatement,
}

impl MemberList {
    /// Orders the lists of one issuer by age. Versions are equal only if it was restored from a backup.
    pub(crate) fn rank(&self) -> (u64, &[u8], &[u8]) {
        (self.version, &self.signed.content, &self.signed.signature)
    }

    pub(crate) fn sign(
        (signer, key): (RootDigest, &SigningKey),
        version: u64,
        entries: BTreeMap<String, ListEntry>,
    ) -> Result<Self, IssueError> {
        check_length(entries.len())?;
        let encode = |(name, entry): (&String, &ListEntry)| v1::RosterMember {
            name: name.clone(),
            certificate: entry.certificate.as_ref().map_or_default(|it| it.der.clone().into()),
            generation: entry.generation,
            since_unix_ms: entry.since.as_millisecond(),
        };
        let members = entries.iter().map(encode).collect();
        let content =
            v1::MemberList { root_digest: signer.to_vec().into(), version, members }.encode_to_vec();
        let signature = key.sign(&[MEMBER_LIST, &content].concat())?.into();
        let signed = v1::SignedStatement { content: content.into(), signature };
        Ok(Self { signer, version, entries, signed })
    }

    /// `None` if its issuer is unknown.
    pub(crate) fn verify(
        signed: v1::SignedStatement,
        issuers: &Issuers,
    ) -> Result<Option<Self>, RosterError> {
        let v1::MemberList { root_digest, version, members } =
            v1::MemberList::decode(signed.content.clone()).map_err(unreadable)?;
        let signer = RootDigest::try_from(&root_digest[..]).map_err(unreadable)?;
        let Some(issuer) = issuers.get(&signer) else { return Ok(None) };
        if !issuer.has_signed(MEMBER_LIST, &signed) {
            return Err(RosterError::Unsigned("a list of members"));
        }
        check_length(members.len())?;
        let mut entries = BTreeMap::new();
        for v1::RosterMember { name, certificate, generation, since_unix_ms } in members {
            let certificate =
                (!certificate.is_empty()).then(|| MemberCertificate::from_der(certificate.into(), None));
            let since = read_time(since_unix_ms)?;
            let certificate = certificate.transpose()?;
            entries.insert(name, ListEntry { generation, since, certificate });
        }
        Ok(Some(Self { signer, version, entries, signed }))
    }
}

fn check_length(members: usize) -> Result<(), RosterError> {
    if members > MEMBERS_MAX {
        Err(RosterError::TooLarge { what: "members", max: MEMBERS_MAX })
    } else {
        Ok(())
    }
}
