//! Checks, signs and admits an erasure that the administrator of an owner asks for.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_peer_core::types::TxId;
use sorcha_peer_identity::verify::sign_erasure;
use sorcha_peer_store::Store;
use sorcha_registers::{ERASED_IDS_MAX, Erasure, RegisterId, Role, SignedErasure};

use super::change::RegisterError;
use crate::handle::{Admission, NodeHandle};

/// What an administrator asks for.
#[derive(Debug)]
pub struct ErasureRequest {
    /// The register's full name.
    pub name: String,
    pub ids: BTreeSet<TxId>,
    /// For audits.
    pub reason: String,
    /// Also erase ids that this peer does not hold.
    pub is_forced: bool,
}

/// The erasure for a request, without the transactions that are erased already, so it may name none. Its
/// signer is this peer, or the operator for a register of the operator.
pub async fn prepare_erasure(node: &NodeHandle, request: ErasureRequest) -> Result<Erasure, RegisterError> {
    let ErasureRequest { name, ids, reason, is_forced } = request;
    let view = node.registers().find(name.clone()).await?.ok_or_else(|| {
        RegisterError::NotFound(format!(
            "this peer knows no private register {name}, and open registers have no erasure: see `sorcha-peer register list`"
        ))
    })?;
    if let Some(withdrawal) = view.participation.describe_withdrawal(&name) {
        return Err(RegisterError::NotAllowed(withdrawal));
    }
    let declaration = &view.declaration;
    let own = &node.identity().uri;
    if !view.is_member || !declaration.is_of_operator() && !declaration.has(own, Role::Owner) {
        return Err(RegisterError::NotAllowed(format!(
            "this peer is not an owner of register {name}: erase on one of the owners that `register show {name}` lists"
        )));
    }
    let mut erasure = Erasure {
        network: declaration.network.clone(),
        register: view.id,
        signer: if declaration.is_of_operator() { declaration.founder.to_string() } else { own.clone() },
        name,
        issued_unix_ms: node.own_date().await?.as_unix_ms(),
        reason: reason.trim().to_owned(),
        ids: ids.iter().map(|id| *id.as_bytes()).collect(),
    };
    erasure.check().map_err(|error| {
        let advice = if ids.len() > ERASED_IDS_MAX { ": erase them in several steps" } else { "" };
        RegisterError::Invalid(format!("{error}{advice}"))
    })?;
    let store = node.store().clone();
    let register = view.id;
    let selecting = tokio::task::spawn_blocking(move || select_unerased(&store, register, ids, is_forced));
    erasure.ids = selecting.await??;
    Ok(erasure)
}

/// Fails for an id that is probably a mistake.
fn select_unerased(
    store: &Store,
    register: RegisterId,
    ids: BTreeSet<TxId>,
    is_forced: bool,
) -> Result<Vec<[u8; 32]>, RegisterError> {
    let mut selected = Vec::new();
    for id in ids.into_iter().filter(|id| store.erasure_of(register, id).is_none()) {
        let whole = hex::encode(id.as_bytes());
        match store.transaction(&id)?.as_ref().map(|stored| stored.envelope.header()) {
            Some(header) if header.private != Some(register) => {
                let kind = if header.private.is_some() { "private" } else { "open" };
                return Err(RegisterError::Invalid(format!(
                    "transaction {whole} is in the {kind} register '{}', not in this one: nothing was erased",
                    header.register
                )));
            }
            None if !is_forced => {
                return Err(RegisterError::NotFound(format!(
                    "this peer does not hold transaction {whole}, so nothing was erased: check the id, or add --force if only other members \
                     or a backup have it"
                )));
            }
            _ => selected.push(*id.as_bytes()),
        }
    }
    Ok(selected)
}

/// Signs an erasure with this peer's key, and waits until it is durable here.
pub async fn sign_and_admit_erasure(
    node: &NodeHandle,
    erasure: Erasure,
) -> Result<Arc<SignedErasure>, RegisterError> {
    if erasure.signer != node.identity().uri {
        let name = &erasure.name;
        return Err(RegisterError::NotAllowed(format!(
            "only the operator erases in register {name}: use `kubectl sorcha register erase`, or --ca with the folder of a local network's \
             authority"
        )));
    }
    let tls = &node.registers().settings().tls;
    let signed = sign_erasure(&tls.current(), erasure).map_err(RegisterError::Failed)?;
    node.registers()
        .admit(Admission::Erasure(Arc::clone(&signed)))
        .await?
        .map_err(RegisterError::NotAllowed)?;
    Ok(signed)
}
