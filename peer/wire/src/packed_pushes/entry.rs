//! Converts a push to the fields and the body that a packed frame carries for it, and back.

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::envelope::{Carried, Header, SignedRecord, certificate_digest};
use sorcha_peer_core::message::{Frame, Push};
use sorcha_peer_core::site::SITES_MAX;
use sorcha_peer_core::tree;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::{HEADER_BYTES_MAX, HEADERS_PER_SIGNATURE_MAX, PUSH_BODY_BYTES_MAX};
use sorcha_proto::v1;

use super::fields::{Fields, NumberField, StringField};
use super::sections::{Section, SectionReader, SectionWriter};
use super::signature::{BatchPlace, der_from_scalars, scalars_from_der, split_batch_signature};
use crate::error::FrameError;
use crate::fields::{at_most, exactly, list, value_at_most};
use crate::registers::{PRIVATE_LABEL, id_bytes};

// The bits of `NumberField::Flags`.
const HEAD: u64 = 1;
const CHUNKS_FOLLOW: u64 = 2;
const NO_BODY: u64 = 4;
const WHOLE_CERTIFICATE: u64 = 8;
const VERBATIM_SIGNATURE: u64 = 16;

/// One push of a packed frame, without the inclusion proof of a batch signature.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    fields: Fields,
    body: Option<Bytes>,
}

impl Entry {
    /// What the first entry of a frame is compared with. The arguments are from the sender's Hello.
    pub(super) fn initial(network: &str, incarnation: u64, record: Option<&SignedRecord>) -> Self {
        let mut fields = Fields::default();
        fields[StringField::Network] = Bytes::copy_from_slice(network.as_bytes());
        fields[NumberField::Incarnation] = incarnation;
        // An incarnation is usually the time of the peer's start.
        fields[NumberField::Published] = incarnation;
        fields[NumberField::Rows] = 1;
        fields[NumberField::Hops] = 1;
        fields[NumberField::AckBits] = u64::MAX;
        if let Some(record) = record {
            fields[StringField::Origin] = Bytes::copy_from_slice(record.peer.as_bytes());
            fields[StringField::Certificate] = record.certificate.clone();
            fields[StringField::CertificateDigest] =
                Bytes::copy_from_slice(certificate_digest(&record.certificate).as_bytes());
        }
        Self { fields, body: None }
    }

    /// The entry of the next push, and the inclusion proof of its signature. Fields that the push does not
    /// need keep their prediction.
    pub(super) fn followed_by(&self, frame: &Frame, push: &Push<Carried>) -> (Self, Bytes) {
        let mut fields = self.fields.predict_next();
        let body = push.body.as_ref().map(|body| body.plain().clone());
        fields[NumberField::FrameSequence] = frame.sequence;
        fields[NumberField::Ack] = frame.ack;
        fields[NumberField::AckBits] = frame.ack_bits;
        fields[NumberField::Rows] = push.rows.into();
        fields[NumberField::Hops] = push.hops.into();
        fields[NumberField::BodyBytes] = body.as_ref().map_or(0, Bytes::len) as u64;
        fields[NumberField::Again] = push.envelope.again().map_or(0, WallTime::as_unix_ms);
        fields[StringField::OnwardSites] = push.onward.iter().flat_map(|site| site.0.to_be_bytes()).collect();
        match &push.envelope {
            Carried::Whole(envelope) => fields[StringField::Certificate] = envelope.certificate().clone(),
            Carried::Referring(envelope) => {
                fields[StringField::CertificateDigest] = Bytes::copy_from_slice(envelope.digest().as_bytes());
            }
        }

        let (place, proof) = split_batch_signature(push.envelope.signature()).unzip();
        fields[NumberField::BatchCount] = place.as_ref().map_or(0, |place| place.count);
        fields[NumberField::BatchPosition] = place.as_ref().map_or(0, |place| place.index + 1);
        let der = place.map_or_else(|| push.envelope.signature().clone(), |place| place.signature);
        let scalars = scalars_from_der(&der);
        fields[StringField::Signature] = scalars.map_or(der, |scalars| Bytes::copy_from_slice(&scalars));

        let flags = [
            (HEAD, push.head),
            (CHUNKS_FOLLOW, push.chunks_follow),
            (NO_BODY, body.is_none()),
            (WHOLE_CERTIFICATE, matches!(push.envelope, Carried::Whole(_))),
            (VERBATIM_SIGNATURE, scalars.is_none()),
        ];
        fields[NumberField::Flags] = flags.iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).sum();

        let mut entry = Self { fields: with_header(fields.clone(), push.envelope.header()), body };
        // The header may have fields of a later version, another encoding, or the root of a body that is not
        // in the push.
        if entry.restore_header().as_ref() != Ok(push.envelope.signed()) {
            fields[StringField::VerbatimHeader] = push.envelope.signed().clone();
            entry.fields = fields;
        }
        (entry, proof.unwrap_or_default())
    }

    pub(super) fn write(&self, previous: &Self, sections: &mut SectionWriter) {
        self.fields.write_changes(&previous.fields.predict_next(), sections);
        sections.write_bytes(Section::Text, self.body.as_deref().unwrap_or_default());
    }

    /// Reads the entry after this one.
    pub(super) fn read_next(&self, sections: &mut SectionReader) -> Result<Self, FrameError> {
        let mut fields = self.fields.predict_next();
        fields.read_changes(sections)?;
        for (name, field, max) in [
            ("packed_pushes.flags", NumberField::Flags, 2 * VERBATIM_SIGNATURE - 1),
            ("packed_pushes.body_bytes", NumberField::BodyBytes, PUSH_BODY_BYTES_MAX as u64),
            ("packed_pushes.batch_count", NumberField::BatchCount, HEADERS_PER_SIGNATURE_MAX as u64),
            ("packed_pushes.batch_position", NumberField::BatchPosition, fields[NumberField::BatchCount]),
            ("packed_pushes.rows", NumberField::Rows, u32::MAX.into()),
            ("packed_pushes.hops", NumberField::Hops, u32::MAX.into()),
        ] {
            value_at_most(name, fields[field], max)?;
        }
        let has_body = fields[NumberField::Flags] & NO_BODY == 0;
        let body =
            has_body.then(|| sections.read_bytes(Section::Text, fields[NumberField::BodyBytes] as usize));
        Ok(Self { fields, body: body.transpose()? })
    }

    pub(super) fn again_unix_ms(&self) -> u64 {
        self.fields[NumberField::Again]
    }

    /// `None` unless the push has a batch signature.
    pub(super) fn batch_place(&self) -> Option<BatchPlace> {
        Some(BatchPlace {
            index: self.fields[NumberField::BatchPosition].checked_sub(1)?,
            count: self.fields[NumberField::BatchCount],
            signature: self.fields[StringField::Signature].clone(),
        })
    }

    /// The bytes that the origin has signed.
    pub(super) fn restore_header(&self) -> Result<Bytes, FrameError> {
        let fields = &self.fields;
        if !fields[StringField::VerbatimHeader].is_empty() {
            return Ok(fields[StringField::VerbatimHeader].clone());
        }
        let body = self.body.as_ref().ok_or_else(|| FrameError::missing("packed_pushes.verbatim_header"))?;
        let mut header = v1::TransactionHeader {
            network: fields.text(StringField::Network)?,
            origin: fields[StringField::Origin].clone(),
            incarnation: fields[NumberField::Incarnation],
            sequence: fields[NumberField::Sequence],
            register: fields.text(StringField::Register)?,
            published_unix_ms: fields[NumberField::Published],
            body_bytes: body.len() as u64,
            body_root: Bytes::copy_from_slice(tree::leaf(body).as_bytes()),
            register_sequence: fields[NumberField::RegisterSequence],
            private_id: fields[StringField::PrivateId].clone(),
            private_name: String::new(),
            idempotency_hash: fields[StringField::IdempotencyHash].clone(),
            serving_peers: fields.text(StringField::ServingPeers)?,
            headers: fields[StringField::Headers].clone(),
            submitted_unix_ms: fields[NumberField::Submitted],
        };
        if !header.private_id.is_empty() {
            header.private_name = std::mem::replace(&mut header.register, PRIVATE_LABEL.to_owned());
        }
        at_most("envelope.header", header.encoded_len(), HEADER_BYTES_MAX)?;
        Ok(header.encode_to_vec().into())
    }

    /// The Push frame. `signature` is the part of the signature field before the DER.
    pub(super) fn into_frame(self, header: Bytes, mut signature: Vec<u8>) -> Result<v1::Frame, FrameError> {
        let Self { fields, body } = self;
        let has_flag = |flag| fields[NumberField::Flags] & flag != 0;
        if has_flag(VERBATIM_SIGNATURE) {
            signature.extend_from_slice(&fields[StringField::Signature]);
        } else {
            signature.extend(der_from_scalars(&exactly(
                "packed_pushes.signature",
                &fields[StringField::Signature],
            )?));
        }
        let mut envelope = v1::Envelope {
            header,
            signature: signature.into(),
            body,
            again_unix_ms: fields[NumberField::Again],
            ..v1::Envelope::default()
        };
        if has_flag(WHOLE_CERTIFICATE) {
            envelope.certificate = fields[StringField::Certificate].clone();
        } else {
            envelope.certificate_sha256 = fields[StringField::CertificateDigest].clone();
        }
        let sites = list("packed_pushes.onward_sites", &fields[StringField::OnwardSites], SITES_MAX)?;
        let push = v1::Push {
            envelope: Some(envelope),
            rows: fields[NumberField::Rows] as u32,
            head: has_flag(HEAD),
            hops: fields[NumberField::Hops] as u32,
            chunks_follow: has_flag(CHUNKS_FOLLOW),
            onward_sites: sites.into_iter().map(u32::from_be_bytes).collect(),
        };
        Ok(v1::Frame {
            sequence: fields[NumberField::FrameSequence],
            ack: fields[NumberField::Ack],
            ack_bits: fields[NumberField::AckBits],
            body: Some(v1::frame::Body::Push(push)),
        })
    }
}

/// Sets the fields from which the receiver builds the header.
fn with_header(mut fields: Fields, header: &Header) -> Fields {
    let copy = Bytes::copy_from_slice;
    let key = header.shared_key.as_ref();
    fields[NumberField::Incarnation] = header.incarnation;
    fields[NumberField::Sequence] = header.sequence;
    fields[NumberField::RegisterSequence] = header.register_sequence;
    fields[NumberField::Published] = header.published.as_unix_ms();
    fields[NumberField::Submitted] = key.and_then(|key| key.submitted).map_or(0, WallTime::as_unix_ms);
    fields[StringField::Network] = copy(header.network.as_bytes());
    fields[StringField::Origin] = copy(header.origin.as_bytes());
    fields[StringField::Register] = copy(header.register.as_bytes());
    fields[StringField::PrivateId] = id_bytes(header.private.as_slice());
    fields[StringField::IdempotencyHash] = key.map_or_default(|key| copy(&key.hash));
    fields[StringField::ServingPeers] = key.map_or_default(|key| copy(key.peers.as_bytes()));
    fields[StringField::Headers] = copy(header.headers.encoded().as_bytes());
    fields[StringField::VerbatimHeader] = Bytes::new();
    fields
}
