//! Converts the frames about erasures to protobuf and back, for `encode.rs` and `decode.rs`. See
//! `sorcha_registers::Erasure`.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::erasure::{
    Confirmation, Confirmations, ERASURE_SUMS_MAX, ErasureMessage, ErasureSummary, MARKS_PER_FRAME_MAX,
};
use sorcha_peer_core::message::Message;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::PeerId;
use sorcha_proto::v1::erasure_exchange::Step;
use sorcha_proto::{erasure, v1};

use crate::error::FrameError;
use crate::fields::{at_most, exactly};

fn id_bytes(register: &RegisterId) -> Bytes {
    Bytes::copy_from_slice(&register.0)
}

fn read_id(bytes: &[u8]) -> Result<RegisterId, FrameError> {
    exactly("erasure_exchange.register", bytes).map(RegisterId)
}

/// Confirmations as they travel and are stored.
pub fn confirmations_to_proto(confirmations: &Confirmations) -> v1::ErasureConfirmations {
    let entry = |(peer, Confirmation { version, count, sum }): (PeerId, Confirmation)| {
        v1::ErasureConfirmation { peer: Bytes::copy_from_slice(peer.as_bytes()), version, count, sum }
    };
    let entries = confirmations.entries.iter().copied().map(entry).collect();
    v1::ErasureConfirmations { register: id_bytes(&confirmations.register), entries }
}

/// The reverse of [`confirmations_to_proto`].
pub fn confirmations_from_proto(proto: &v1::ErasureConfirmations) -> Result<Confirmations, FrameError> {
    let entry = |entry: &v1::ErasureConfirmation| {
        let peer = PeerId::from_bytes(exactly("erasure_confirmation.peer", &entry.peer)?);
        Ok((peer, Confirmation { version: entry.version, count: entry.count, sum: entry.sum }))
    };
    let entries = proto.entries.iter().map(entry).collect::<Result<_, FrameError>>()?;
    Ok(Confirmations { register: read_id(&proto.register)?, entries })
}

pub(crate) fn to_proto(message: &ErasureMessage) -> v1::ErasureExchange {
    let summary = |one: &ErasureSummary| v1::ErasureSummary {
        register: id_bytes(&one.register),
        sums: one.sums.clone(),
        confirmations: one.confirmations,
    };
    let step = match message {
        ErasureMessage::Summaries(all) => {
            Step::Summaries(v1::ErasureSummaries { registers: all.iter().map(summary).collect() })
        }
        ErasureMessage::List { register, range, marks } => {
            let first = *range.start();
            let last = *range.end();
            Step::List(v1::ErasureMarks { register: id_bytes(register), marks: marks.clone(), first, last })
        }
        ErasureMessage::Request { register, marks } => Step::Request(v1::ErasureMarks {
            register: id_bytes(register),
            marks: marks.clone(),
            first: 0,
            last: 0,
        }),
        ErasureMessage::Records(all) => Step::Records(v1::ErasureRecords {
            erasures: all.iter().map(|signed| erasure::to_proto(signed)).collect(),
        }),
        ErasureMessage::Confirmations(confirmations) => {
            Step::Confirmations(confirmations_to_proto(confirmations))
        }
    };
    v1::ErasureExchange { step: Some(step) }
}

pub(crate) fn from_proto(proto: v1::ErasureExchange) -> Result<Message, FrameError> {
    let summary = |v1::ErasureSummary { register, sums, confirmations }| {
        if !sums.len().is_power_of_two() || sums.len() > ERASURE_SUMS_MAX {
            let rule = "their number is a power of two up to 256";
            return Err(FrameError::invalid("erasure_summary.sums", format!("{} sums", sums.len()), rule));
        }
        Ok(ErasureSummary { register: read_id(&register)?, sums, confirmations })
    };
    if let Some(Step::List(listed) | Step::Request(listed)) = &proto.step {
        at_most("erasure_marks.marks", listed.marks.len(), MARKS_PER_FRAME_MAX)?;
    }
    Ok(Message::Erasures(match proto.step {
        None => return Ok(Message::Unknown),
        Some(Step::Summaries(all)) => {
            ErasureMessage::Summaries(all.registers.into_iter().map(summary).collect::<Result<_, _>>()?)
        }
        Some(Step::List(v1::ErasureMarks { register, marks, first, last })) => {
            ErasureMessage::List { register: read_id(&register)?, range: first..=last, marks }
        }
        Some(Step::Request(v1::ErasureMarks { register, marks, .. })) => {
            ErasureMessage::Request { register: read_id(&register)?, marks }
        }
        Some(Step::Records(all)) => {
            let decoded = all
                .erasures
                .iter()
                .map(|signed| erasure::from_proto(signed).map(Arc::new).map_err(FrameError));
            ErasureMessage::Records(decoded.collect::<Result<_, _>>()?)
        }
        Some(Step::Confirmations(confirmations)) => {
            ErasureMessage::Confirmations(confirmations_from_proto(&confirmations)?)
        }
    }))
}
