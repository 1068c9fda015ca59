//! Malicious peers: each runs the real core (the protocol state machine), and `World` passes its outgoing
//! frames through `Adversary::twist`, which alters, drops or repeats them.
//!
//! This module knows the frame formats and harmful changes to them; it assumes nothing about how other peers
//! react.

use std::sync::Arc;

use bytes::Bytes;
use clap::ValueEnum;
use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use sorcha_peer_core::envelope::{Carried, Envelope, Record, Referring, SignedRecord};
use sorcha_peer_core::message::{Frame, Message, Missing, Push};
use sorcha_peer_core::payload::Payload;
use sorcha_peer_core::types::{Hash, PeerId};

use crate::{random, seal};

/// First byte of an invalid signature, see `seal`.
const FORGED_FIRST_BYTE: u8 = 0x66;
/// Share of the eligible frames that are altered. The unaltered rest keeps the peer linked to its neighbours.
const ALTERED_SHARE: f64 = 0.5;

/// What a malicious peer does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Malice {
    /// Corrupts the signatures of what it relays, and invents transactions of other origins.
    ForgedSignatures,
    /// Alters bodies and chunks.
    WrongBodies,
    /// Announces transactions that do not exist, and offers chunks that it lacks.
    FalseAnnouncements,
    /// Answers no request for transactions, chunks, records or a round of reconciliation.
    Silence,
    /// Relays nothing.
    Withholding,
    /// Sends bytes that are not a frame.
    Garbage,
    /// Sends forged records that say other peers are leaving.
    BogusRecords,
    /// Adds a transaction that was not asked about to its `Holds` answers.
    FalseHolds,
    /// Sends frames twice, and with wrong sequence numbers.
    WrongNumbers,
    /// Refers to certificates that no peer has.
    FalseReferences,
}

impl Malice {
    /// Picks one to three behaviours at random.
    pub fn some(rng: &mut ChaCha8Rng) -> Vec<Self> {
        let count = rng.random_range(1..=3);
        let mut some: Vec<Self> =
            (0..count).filter_map(|_| Self::value_variants().choose(rng).copied()).collect();
        some.sort_unstable();
        some.dedup();
        some
    }
}

/// The behaviour and state of a malicious peer.
#[derive(Debug)]
pub struct Adversary {
    malices: Vec<Malice>,
    rng: ChaCha8Rng,
    /// The last envelope that it relayed for another origin; used to build false messages.
    victim: Option<Arc<Envelope>>,
    record: Option<Arc<SignedRecord>>,
}

impl Adversary {
    /// An adversary with these behaviours.
    pub fn new(malices: Vec<Malice>, rng: ChaCha8Rng) -> Self {
        Self { malices, rng, victim: None, record: None }
    }

    fn does(&mut self, malice: Malice) -> bool {
        self.malices.contains(&malice) && self.rng.random_bool(ALTERED_SHARE)
    }

    /// Returns what peer `me` sends instead of this frame: optional garbage bytes, followed by frames.
    pub(crate) fn twist(&mut self, me: &PeerId, mut frame: Frame) -> (Option<Bytes>, Vec<Frame>) {
        self.remember(me, &frame.message);
        if self.keeps_back(me, &frame.message) {
            return (None, Vec::new());
        }
        match &mut frame.message {
            Message::Push(push) => self.twist_push(push),
            Message::Chunk { data, proof, .. } if self.does(Malice::WrongBodies) => {
                if self.rng.random_bool(0.5) || proof.is_empty() {
                    *data = altered_payload(data, self.rng.random_bool(0.5));
                } else {
                    proof.pop();
                }
            }
            Message::Announce { short_ids, .. } if self.does(Malice::FalseAnnouncements) => {
                short_ids.truncate(900);
                short_ids.extend((0..8).map(|_| self.rng.random::<[u8; 8]>()));
            }
            Message::ChunkOffer { chunks, .. } if self.does(Malice::FalseAnnouncements) => {
                chunks.0 = self.rng.random::<[u8; 4]>().into();
            }
            Message::Holds { ids } if self.does(Malice::FalseHolds) => {
                ids.extend(self.victim.iter().map(|envelope| envelope.id()));
            }
            Message::Records { records, .. } if self.does(Malice::BogusRecords) => {
                records.truncate(8);
                records.extend(self.record.as_ref().map(|record| bogus(record)));
            }
            _ => {}
        }
        let mut garbage = None;
        if self.does(Malice::Garbage) && self.rng.random_bool(0.1) {
            let length = self.rng.random_range(0..200);
            garbage = Some(random::bytes(&mut self.rng, length));
        }
        let mut frames = Vec::new();
        let unnumbered = |message| Frame { sequence: 0, ack: 0, ack_bits: 0, message };
        if self.malices.contains(&Malice::ForgedSignatures) && self.rng.random_bool(0.05) {
            let invented = self.victim.as_ref().map(|victim| invented(victim, self.rng.random()));
            frames.extend(invented.map(|push| unnumbered(push.into())));
        }
        if self.does(Malice::BogusRecords) && self.rng.random_bool(0.05) {
            let lived = |record: &Arc<SignedRecord>| Missing {
                peer: record.peer,
                incarnation: u64::MAX,
                sequence: u64::MAX,
            };
            frames.push(unnumbered(Message::Missed { peers: self.record.iter().map(lived).collect() }));
        }
        if self.does(Malice::WrongNumbers) && self.rng.random_bool(0.2) {
            frames.push(frame.clone());
            if self.rng.random_bool(0.2) {
                frame.sequence = frame.sequence.wrapping_add(self.rng.random_range(0..1 << 40));
                frame.ack = self.rng.random();
                frame.ack_bits = self.rng.random();
            }
        }
        frames.push(frame);
        (garbage, frames)
    }

    fn remember(&mut self, me: &PeerId, message: &Message) {
        match message {
            Message::Push(push) if push.envelope.header().origin != *me => {
                if let Carried::Whole(envelope) = &push.envelope {
                    self.victim = Some(Arc::clone(envelope));
                }
            }
            Message::Records { records, .. } => {
                self.record =
                    records.iter().find(|record| record.peer != *me).cloned().or(self.record.take());
            }
            _ => {}
        }
    }

    fn keeps_back(&mut self, me: &PeerId, message: &Message) -> bool {
        match message {
            Message::Push(push) if push.hops == 0 => self.does(Malice::Silence),
            Message::Push(push) => push.envelope.header().origin != *me && self.does(Malice::Withholding),
            Message::Chunk { .. }
            | Message::Unavailable { .. }
            | Message::Sync(_)
            | Message::Holds { .. }
            | Message::Records { .. } => self.does(Malice::Silence),
            Message::Announce { .. } => self.does(Malice::Withholding),
            _ => false,
        }
    }

    fn twist_push(&mut self, push: &mut Push<Carried>) {
        let refer = |envelope: &Carried, signature, digest| {
            let header = envelope.header().clone();
            let signed = envelope.signed().clone();
            Carried::Referring(Referring::new(header, signed, signature, digest))
        };
        if self.does(Malice::ForgedSignatures) {
            push.envelope = match &push.envelope {
                Carried::Whole(envelope) => forged(envelope).into(),
                Carried::Referring(referring) => {
                    refer(&push.envelope, invalidate(push.envelope.signature()), *referring.digest())
                }
            };
        }
        if self.does(Malice::FalseReferences) {
            let digest = Hash::from_bytes(self.rng.random());
            push.envelope = refer(&push.envelope, push.envelope.signature().clone(), digest);
        }
        if let Some(body) = &push.body
            && self.does(Malice::WrongBodies)
        {
            push.body = Some(altered_payload(body, self.rng.random_bool(0.5)));
        }
    }
}

/// Alters a payload. If it is compressed, alters the compressed bytes: with `cut` they no longer decode, else
/// they decode to another body.
fn altered_payload(payload: &Payload, cut: bool) -> Payload {
    match payload.coded() {
        Some((coding, packed)) if cut => {
            Payload::packed(payload.plain().clone(), coding, packed.slice(..packed.len() - 1))
        }
        Some((coding, packed)) => Payload::packed(payload.plain().clone(), coding, altered(packed)),
        None => altered(payload.plain()).into(),
    }
}

fn altered(data: &Bytes) -> Bytes {
    let mut bytes = data.to_vec();
    match bytes.last_mut() {
        Some(last) => *last ^= 1,
        None => bytes.push(1),
    }
    Bytes::from(bytes)
}

/// The same header with an invalid signature.
fn forged(envelope: &Envelope) -> Arc<Envelope> {
    let header = envelope.header().clone();
    let signed = envelope.signed().clone();
    let signature = invalidate(envelope.signature());
    Arc::new(Envelope::new(header, signed, signature, envelope.certificate().clone()))
}

fn invalidate(signature: &Bytes) -> Bytes {
    let mut signature = signature.to_vec();
    if let Some(first) = signature.first_mut() {
        *first = FORGED_FIRST_BYTE;
    }
    signature.into()
}

/// A transaction that its origin never made.
fn invented(victim: &Envelope, sequence: u32) -> Push {
    let body = Bytes::from_static(b"never said");
    let mut header = victim.header().clone();
    header.sequence = header.sequence.wrapping_add(u64::from(sequence));
    header.body_bytes = body.len() as u64;
    header.body_root = sorcha_peer_core::tree::Body::new(body.clone()).root();
    let envelope = forged(&seal::envelope(header, victim.certificate()));
    Push::plain(envelope, Some(body.into()), 1, 1)
}

/// Forges a record that says another peer is leaving; its signature is invalid.
fn bogus(record: &SignedRecord) -> Arc<SignedRecord> {
    let leaving_record =
        Record { sequence: record.record.sequence + 1, leaving: true, ..record.record.clone() };
    let mut bogus = (*seal::record(leaving_record, &record.certificate)).clone();
    bogus.signature = invalidate(&bogus.signature);
    Arc::new(bogus)
}
