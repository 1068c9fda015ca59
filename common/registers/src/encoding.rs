//! Encodes and decodes a declaration as protobuf.
//!
//! The structs repeat the messages `Declaration` and `RoleChange` of register.proto, so that `peer/core`,
//! which knows no other protobuf, can keep declarations encoded. Each URI is written once, in `uris`; the
//! other fields refer to a URI by its index.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;

use crate::declaration::{Change, Declaration, Finality, Retention, Role, TransactionNumber};

#[derive(prost::Message)]
struct Encoded {
    #[prost(string, tag = "1")]
    network: String,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, repeated, tag = "3")]
    uris: Vec<String>,
    #[prost(uint32, tag = "4")]
    founder: u32,
    #[prost(bytes = "bytes", tag = "5")]
    nonce: Bytes,
    #[prost(uint32, tag = "6")]
    number: u32,
    #[prost(uint32, tag = "7")]
    signer: u32,
    #[prost(uint64, tag = "8")]
    issued_unix_ms: u64,
    #[prost(uint64, tag = "9")]
    retention_age_ms: u64,
    #[prost(uint32, tag = "10")]
    retention_number: u32,
    #[prost(message, repeated, tag = "11")]
    history: Vec<EncodedChange>,
    #[prost(message, repeated, tag = "12")]
    later_terms: Vec<EncodedChange>,
    #[prost(uint32, tag = "13")]
    recoveries: u32,
    #[prost(uint64, tag = "14")]
    expired_before_unix_ms: u64,
    #[prost(message, optional, tag = "15")]
    concurrent_removals: Option<EncodedIds>,
}

#[derive(prost::Message)]
struct EncodedIds {
    #[prost(fixed64, repeated, tag = "1")]
    ids: Vec<u64>,
}

#[derive(prost::Message)]
struct EncodedChange {
    #[prost(uint32, tag = "1")]
    peer: u32,
    #[prost(int32, tag = "2")]
    role: i32,
    #[prost(bool, tag = "3")]
    is_removal: bool,
    #[prost(uint32, tag = "4")]
    by: u32,
    #[prost(uint32, tag = "5")]
    number: u32,
    #[prost(uint64, tag = "6")]
    at_unix_ms: u64,
    #[prost(uint64, tag = "7")]
    last_incarnation: u64,
    #[prost(uint64, tag = "8")]
    last_sequence: u64,
    #[prost(int32, tag = "9")]
    finality: i32,
}

/// Encodes a declaration into the bytes that its owner signs.
pub fn encode(declaration: &Declaration) -> Bytes {
    let Declaration { founder, signer, history, retention, .. } = declaration;
    let named = history.iter().flat_map(|change| [&change.peer, &change.by]).chain([founder, signer]);
    let uris: Vec<&Arc<str>> = named.collect::<BTreeSet<_>>().into_iter().collect();
    let index = |uri: &Arc<str>| uris.partition_point(|other| *other < uri) as u32;
    let change = |change: &Change| {
        let last = change.last_valid.as_deref().copied().unwrap_or_default();
        EncodedChange {
            peer: index(&change.peer),
            role: change.role as i32,
            is_removal: !change.is_grant,
            by: index(&change.by),
            number: change.number,
            at_unix_ms: change.at_unix_ms,
            last_incarnation: last.incarnation,
            last_sequence: last.sequence,
            finality: change.finality as i32,
        }
    };
    // The signed format has the changes after an owner's first removal in `later_terms`.
    let mut history = Vec::new();
    let mut later_terms = Vec::new();
    for changes in declaration.entries() {
        let known = if changes[0].role == Role::Owner { changes.len().min(2) } else { changes.len() };
        history.extend(changes[..known].iter().map(change));
        later_terms.extend(changes[known..].iter().map(change));
    }
    let encoded = Encoded {
        network: declaration.network.clone(),
        name: declaration.name.clone(),
        uris: uris.iter().map(ToString::to_string).collect(),
        founder: index(founder),
        nonce: Bytes::copy_from_slice(&declaration.nonce),
        number: declaration.number,
        signer: index(signer),
        issued_unix_ms: declaration.issued_unix_ms,
        retention_age_ms: retention.age_ms.unwrap_or(0),
        retention_number: retention.number,
        history,
        later_terms,
        recoveries: declaration.recoveries,
        concurrent_removals: declaration.concurrent_removals.clone().map(|ids| EncodedIds { ids }),
        expired_before_unix_ms: declaration.expired_before_unix_ms,
    };
    encoded.encode_to_vec().into()
}

/// Reads a declaration from the bytes that were signed; see [`Declaration::check`] for its rules. The error
/// is a sentence.
pub fn decode(signed: &[u8]) -> Result<Declaration, String> {
    let encoded = Encoded::decode(signed)
        .map_err(|error| format!("the register definition is not a valid protobuf message: {error}"))?;
    let uris: Vec<Arc<str>> = encoded.uris.into_iter().map(Arc::from).collect();
    let uri = |index: u32| {
        let found = uris.get(index as usize).cloned();
        found.ok_or_else(|| {
            format!("the register definition refers to URI {index}, but lists only {}", uris.len())
        })
    };
    let mut history = Vec::with_capacity(encoded.history.len());
    for change in encoded.history.iter().chain(&encoded.later_terms) {
        let role = usize::try_from(change.role).ok().and_then(|role| Role::ALL.get(role));
        let last = TransactionNumber { incarnation: change.last_incarnation, sequence: change.last_sequence };
        history.push(Change {
            peer: uri(change.peer)?,
            role: *role
                .ok_or_else(|| format!("the register definition has the unknown role {}", change.role))?,
            is_grant: !change.is_removal,
            by: uri(change.by)?,
            number: change.number,
            at_unix_ms: change.at_unix_ms,
            last_valid: (last.sequence > 0).then(|| Box::new(last)),
            finality: match change.finality {
                0 => Finality::Unstated,
                1 => Finality::Pending,
                _ => Finality::Final,
            },
        });
    }
    if !encoded.later_terms.is_empty() {
        // Stable, so that the changes of one peer and role keep their order.
        history.sort_by(|one, other| (&one.peer, one.role).cmp(&(&other.peer, other.role)));
    }
    let age_ms = (encoded.retention_age_ms > 0).then_some(encoded.retention_age_ms);
    Ok(Declaration {
        network: encoded.network,
        name: encoded.name,
        founder: uri(encoded.founder)?,
        nonce: encoded.nonce[..]
            .try_into()
            .map_err(|_| "the register definition's nonce is not 16 bytes long")?,
        number: encoded.number,
        signer: uri(encoded.signer)?,
        issued_unix_ms: encoded.issued_unix_ms,
        retention: Retention { age_ms, number: encoded.retention_number },
        expired_before_unix_ms: encoded.expired_before_unix_ms,
        recoveries: encoded.recoveries,
        concurrent_removals: encoded.concurrent_removals.map(|list| list.ids),
        history,
    })
}
