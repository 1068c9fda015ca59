//! Converts the frames and fields about registers to protobuf and back, for `encode.rs` and `decode.rs`.
//!
//! Peers find differing declarations by exchanging `RegisterDigest` and `RegisterList`, and send them in
//! `RegisterDeclarations`.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::message::Message;
use sorcha_peer_core::register::{OpenRegisters, RegisterId, Scope, SignedDeclaration};
use sorcha_peer_core::types::bounds::{REGISTER_SUMS_MAX, REGISTERS_PER_FRAME_MAX};
use sorcha_proto::{declaration, v1};

use crate::error::FrameError;
use crate::fields::{at_most, exactly, list};

/// The value of `register` in the header of a private transaction; the real name is in `private_name`.
/// Versions without private registers refuse this value.
pub(crate) const PRIVATE_LABEL: &str = "\0";

pub(crate) fn id_bytes(ids: &[RegisterId]) -> Bytes {
    ids.iter().flat_map(|id| id.0).collect()
}

fn read_ids(field: &'static str, bytes: &[u8]) -> Result<Vec<RegisterId>, FrameError> {
    Ok(list(field, bytes, REGISTERS_PER_FRAME_MAX)?.into_iter().map(RegisterId).collect())
}

/// The open registers that the sender of a Hello holds.
pub(crate) fn read_holds(hello: &v1::Hello) -> Result<OpenRegisters, FrameError> {
    let Some(chosen) = &hello.chosen else { return Ok(OpenRegisters::All) };
    Ok(OpenRegisters::chosen(read_ids("hello.chosen.ids", &chosen.ids)?))
}

pub(crate) fn scope(scope: Scope) -> v1::sync::Scope {
    match scope {
        Scope::Open => v1::sync::Scope::Open,
        Scope::Chosen => v1::sync::Scope::Chosen,
        Scope::Private => v1::sync::Scope::Private,
    }
}

pub(crate) fn read_scope(number: i32) -> Result<Scope, FrameError> {
    let found =
        [Scope::Open, Scope::Chosen, Scope::Private].into_iter().find(|one| scope(*one) as i32 == number);
    found.ok_or_else(|| {
        FrameError::invalid("sync.scope", number, "this peer's Hello offers the scopes 0 to 2")
    })
}

pub(crate) fn read_digest(v1::RegisterDigest { sums }: v1::RegisterDigest) -> Result<Message, FrameError> {
    if !sums.len().is_power_of_two() || sums.len() > REGISTER_SUMS_MAX {
        let rule = "their number is a power of two up to 256";
        return Err(FrameError::invalid("register_digest.sums", format!("{} sums", sums.len()), rule));
    }
    Ok(Message::RegisterDigest { sums })
}

pub(crate) fn entry_bytes(entries: &[(RegisterId, u64)]) -> Bytes {
    entries.iter().flat_map(|(id, digest)| id.0.into_iter().chain(digest.to_be_bytes())).collect()
}

pub(crate) fn read_list(proto: &v1::RegisterList) -> Result<Message, FrameError> {
    let first = RegisterId(exactly("register_list.first", &proto.first)?);
    let last = RegisterId(exactly("register_list.last", &proto.last)?);
    let entry = |bytes: [u8; 24]| {
        let id = bytes.first_chunk().expect("24 bytes");
        let digest = bytes.last_chunk().expect("24 bytes");
        (RegisterId(*id), u64::from_be_bytes(*digest))
    };
    let entries = list("register_list.entries", &proto.entries, REGISTERS_PER_FRAME_MAX)?;
    Ok(Message::RegisterList { ids: first..=last, entries: entries.into_iter().map(entry).collect() })
}

pub(crate) fn read_signed(
    declarations: &[v1::SignedDeclaration],
) -> Result<Vec<Arc<SignedDeclaration>>, FrameError> {
    declarations
        .iter()
        .map(|signed| declaration::from_proto(signed).map(Arc::new).map_err(FrameError))
        .collect()
}

pub(crate) fn read_declarations(proto: &v1::RegisterDeclarations) -> Result<Message, FrameError> {
    Ok(Message::RegisterDeclarations {
        declarations: read_signed(&proto.declarations)?,
        wanted: read_ids("register_declarations.wanted", &proto.wanted)?,
        refused: read_ids("register_declarations.refused", &proto.refused)?,
    })
}

pub(crate) fn reports_to_proto(reports: &[(RegisterId, Bytes)]) -> v1::RemovalReports {
    let entry = |(id, removals): &(RegisterId, Bytes)| v1::RegisterRemovals {
        register: id_bytes(&[*id]),
        removals: removals.clone(),
    };
    v1::RemovalReports { registers: reports.iter().map(entry).collect() }
}

pub(crate) fn read_reports(proto: v1::RemovalReports) -> Result<Message, FrameError> {
    at_most("removal_reports.registers", proto.registers.len(), REGISTERS_PER_FRAME_MAX)?;
    let entry = |v1::RegisterRemovals { register, removals }| {
        Ok((RegisterId(exactly("removal_reports.register", &register)?), removals))
    };
    proto.registers.into_iter().map(entry).collect::<Result<_, _>>().map(Message::RemovalReports)
}
