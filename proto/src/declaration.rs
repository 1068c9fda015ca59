//! Encodes the declarations of private registers, and decodes and checks those from elsewhere. Peers and the operator use it.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message as _;
use prost::bytes::Bytes;
use sorcha_registers::{
    Change, DECLARATION_BYTES_MAX, Declaration, Retention, Role, SignedDeclaration, TransactionNumber,
};

use crate::v1;

/// Bytes of a signature; ECDSA P-256 in DER takes 72.
const SIGNATURE_BYTES_MAX: usize = 128;
/// Bytes of a certificate in DER, as for transactions.
const CERTIFICATE_BYTES_MAX: usize = 8 * 1024;

/// A declaration as it is signed.
pub fn encode(declaration: &Declaration) -> Bytes {
    let Declaration { founder, signer, history, retention, .. } = declaration;
    let named = history.iter().flat_map(|change| [&change.peer, &change.by]).chain([founder, signer]);
    let uris: Vec<&Arc<str>> = named.collect::<BTreeSet<_>>().into_iter().collect();
    let index = |uri: &Arc<str>| uris.partition_point(|other| *other < uri) as u32;
    let change = |change: &Change| {
        let last = change.last_valid.as_deref().copied().unwrap_or_default();
        v1::RoleChange {
            peer: index(&change.peer),
            role: change.role as i32,
            is_removal: !change.is_grant,
            by: index(&change.by),
            number: change.number,
            at_unix_ms: change.at_unix_ms,
            last_incarnation: last.incarnation,
            last_sequence: last.sequence,
        }
    };
    let encoded = v1::Declaration {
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
        history: history.iter().map(change).collect(),
    };
    encoded.encode_to_vec().into()
}

/// A signed declaration as it travels and is stored.
pub fn to_proto(signed: &SignedDeclaration) -> v1::SignedDeclaration {
    v1::SignedDeclaration {
        declaration: signed.signed.clone(),
        signature: signed.signature.clone(),
        certificate: signed.certificate.clone(),
    }
}

/// Decodes a signed declaration and checks everything but its signature. The error is a sentence.
pub fn from_proto(signed: &v1::SignedDeclaration) -> Result<SignedDeclaration, String> {
    let parts = [
        ("declaration", &signed.declaration, DECLARATION_BYTES_MAX),
        ("declaration's signature", &signed.signature, SIGNATURE_BYTES_MAX),
        ("declaration's certificate", &signed.certificate, CERTIFICATE_BYTES_MAX),
    ];
    if let Some((what, bytes, max)) = parts.iter().find(|(_, bytes, max)| bytes.len() > *max) {
        return Err(format!("a {what} has {} bytes, more than {max}", bytes.len()));
    }
    let declaration = decode(&signed.declaration)?;
    declaration.check()?;
    // Copied, because the fields share the buffer of their whole frame, and a declaration is kept for long.
    let [signed, signature, certificate] = parts.map(|(_, bytes, _)| Bytes::copy_from_slice(bytes));
    Ok(SignedDeclaration { declaration: Arc::new(declaration), signed, signature, certificate })
}

fn decode(signed: &[u8]) -> Result<Declaration, String> {
    let said = v1::Declaration::decode(signed)
        .map_err(|error| format!("a declaration is not a valid protobuf message: {error}"))?;
    let uris: Vec<Arc<str>> = said.uris.into_iter().map(Arc::from).collect();
    let uri = |index: u32| {
        let found = uris.get(index as usize).cloned();
        found.ok_or_else(|| format!("a declaration refers to URI {index}, and lists {}", uris.len()))
    };
    let mut history = Vec::with_capacity(said.history.len());
    for change in &said.history {
        let role = usize::try_from(change.role).ok().and_then(|role| Role::ALL.get(role));
        let last = TransactionNumber { incarnation: change.last_incarnation, sequence: change.last_sequence };
        history.push(Change {
            peer: uri(change.peer)?,
            role: *role.ok_or_else(|| format!("a declaration has the unknown role {}", change.role))?,
            is_grant: !change.is_removal,
            by: uri(change.by)?,
            number: change.number,
            at_unix_ms: change.at_unix_ms,
            last_valid: (last.sequence > 0).then(|| Box::new(last)),
        });
    }
    let age_ms = (said.retention_age_ms > 0).then_some(said.retention_age_ms);
    Ok(Declaration {
        network: said.network,
        name: said.name,
        founder: uri(said.founder)?,
        nonce: said.nonce[..].try_into().map_err(|_| "a declaration's nonce does not have 16 bytes")?,
        number: said.number,
        signer: uri(said.signer)?,
        issued_unix_ms: said.issued_unix_ms,
        retention: Retention { age_ms, number: said.retention_number },
        history,
    })
}
