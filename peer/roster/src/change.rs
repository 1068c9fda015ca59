//! A signed change: one admission, one removal, or the end of one invitation. Unlike a list, a later change
//! never replaces it.

use std::collections::BTreeSet;

use jiff::Timestamp;
use prost::Message as _;
use sorcha_pki::{PublicKey, SigningKey};
use sorcha_proto::v1;
use sorcha_proto::v1::member_change::Kind;

use crate::error::{IssueError, RosterError, read_time, unreadable};
use crate::issuer_entry::{Issuers, RootDigest};
use crate::member_list::ListEntry;

/// Prefix of the signed bytes.
const MEMBER_CHANGE: &[u8] = b"MemberChange\0";

/// Identifies a removal. That of a removal in format 1 is its generation; all others are at least 2^63.
pub(crate) type RemovalId = u64;

/// What an issuer has decided about a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    /// The issuer that answers for it. Another one may repeat it.
    pub(crate) origin: RootDigest,
    pub(crate) generation: u32,
    pub(crate) since: Timestamp,
    pub(crate) kind: ChangeKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    Admission(Admission),
    /// `key`: the key that the member had.
    Removal {
        id: RemovalId,
        key: Option<PublicKey>,
    },
    Cancellation {
        invitation: [u8; 8],
    },
    /// Decides nothing. It explains the entry that shows a name as removed to peers of format 1 because its
    /// admission is void.
    VoidAdmission,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Admission {
    pub(crate) key: PublicKey,
    pub(crate) undoes: BTreeSet<RemovalId>,
    /// It also undoes the removals with a lower generation. Format 1 names no removals, and forgets those
    /// that are undone.
    pub(crate) undoes_below: u32,
    pub(crate) invitation: Option<[u8; 8]>,
}

impl Change {
    /// What an entry means that its issuer has only listed, as one of format 1 does.
    pub(crate) fn of_entry(origin: RootDigest, entry: &ListEntry) -> Self {
        let ListEntry { generation, since, .. } = *entry;
        let kind = match entry.key() {
            Some(key) => ChangeKind::Admission(Admission {
                key: key.clone(),
                undoes: BTreeSet::new(),
                undoes_below: generation,
                invitation: None,
            }),
            None => ChangeKind::Removal { id: generation.into(), key: None },
        };
        Self { origin, generation, since, kind }
    }

    /// Whether a list shows it as a removal.
    pub(crate) fn is_removal(&self) -> bool {
        matches!(self.kind, ChangeKind::Removal { .. } | ChangeKind::VoidAdmission)
    }

    /// The key that it admits.
    pub(crate) fn admitted_key(&self) -> Option<&PublicKey> {
        match &self.kind {
            ChangeKind::Admission(admission) => Some(&admission.key),
            ChangeKind::Removal { .. } | ChangeKind::Cancellation { .. } | ChangeKind::VoidAdmission => None,
        }
    }
}

/// A change with a valid signature.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SignedChange {
    pub(crate) signer: RootDigest,
    pub(crate) name: String,
    /// The generation with which it stands in the signer's list.
    pub(crate) listed_generation: u32,
    pub(crate) change: Change,
    pub(crate) signed: v1::SignedStatement,
}

impl SignedChange {
    pub(crate) fn sign(
        (signer, key): (RootDigest, &SigningKey),
        name: String,
        listed_generation: u32,
        change: Change,
    ) -> Result<Self, IssueError> {
        let kind = match &change.kind {
            ChangeKind::Admission(admission) => Kind::Admission(v1::MemberAdmission {
                public_key: admission.key.point().to_vec().into(),
                undoes: admission.undoes.iter().copied().collect(),
                undoes_below: admission.undoes_below,
                invitation: admission.invitation.map_or_default(Vec::from).into(),
            }),
            ChangeKind::Removal { id, key } => Kind::Removal(v1::MemberRemoval {
                id: *id,
                public_key: key.as_ref().map_or_default(|key| key.point().to_vec()).into(),
            }),
            ChangeKind::Cancellation { invitation } => Kind::CancelledInvitation(invitation.to_vec().into()),
            ChangeKind::VoidAdmission => Kind::VoidAdmission(true),
        };
        let origin = if change.origin == signer { Vec::new() } else { change.origin.to_vec() };
        let message = v1::MemberChange {
            root_digest: signer.to_vec().into(),
            origin_digest: origin.into(),
            name: name.clone(),
            generation: change.generation,
            listed_generation,
            since_unix_ms: change.since.as_millisecond(),
            kind: Some(kind),
        };
        let content = message.encode_to_vec();
        let signature = key.sign(&[MEMBER_CHANGE, &content].concat())?.into();
        let signed = v1::SignedStatement { content: content.into(), signature };
        Ok(Self { signer, name, listed_generation, change, signed })
    }

    /// `None` if its issuer is unknown, or it is of a kind of a later version.
    pub(crate) fn verify(
        signed: v1::SignedStatement,
        issuers: &Issuers,
    ) -> Result<Option<Self>, RosterError> {
        let message = v1::MemberChange::decode(signed.content.clone()).map_err(unreadable)?;
        let signer = RootDigest::try_from(&message.root_digest[..]).map_err(unreadable)?;
        let (Some(issuer), Some(kind)) = (issuers.get(&signer), message.kind) else { return Ok(None) };
        if !issuer.has_signed(MEMBER_CHANGE, &signed) {
            return Err(RosterError::Unsigned("a change of a member"));
        }
        let kind = match kind {
            Kind::Admission(admission) => ChangeKind::Admission(Admission {
                key: PublicKey::from_point(&admission.public_key)
                    .ok_or_else(|| unreadable("an admission has no key"))?,
                undoes: admission.undoes.into_iter().collect(),
                undoes_below: admission.undoes_below,
                invitation: admission.invitation[..].try_into().ok(),
            }),
            Kind::Removal(removal) => {
                ChangeKind::Removal { id: removal.id, key: PublicKey::from_point(&removal.public_key) }
            }
            Kind::VoidAdmission(_) => ChangeKind::VoidAdmission,
            Kind::CancelledInvitation(id) => {
                ChangeKind::Cancellation { invitation: id[..].try_into().map_err(unreadable)? }
            }
        };
        let origin = RootDigest::try_from(&message.origin_digest[..]).unwrap_or(signer);
        let change =
            Change { origin, generation: message.generation, since: read_time(message.since_unix_ms)?, kind };
        Ok(Some(Self {
            signer,
            name: message.name,
            listed_generation: message.listed_generation,
            change,
            signed,
        }))
    }

    /// Whether the entry of a list repeats this change.
    pub(crate) fn is_listed_as(&self, entry: &ListEntry) -> bool {
        self.listed_generation == entry.generation
            && self.change.admitted_key() == entry.key()
            && self.change.is_removal() == entry.certificate.is_none()
    }
}
