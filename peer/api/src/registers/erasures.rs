//! Erases bodies in a private register, and lists its erasures with the members' confirmations, for the REST
//! and gRPC handlers.

use std::sync::Arc;

use sorcha_peer_core::erasure::{Erasure, MemberErasures, MemberPresence, SignedErasure};
use sorcha_peer_core::register::StoredAs;
use sorcha_peer_core::types::TxId;
use sorcha_peer_node::handle::Admission;
use sorcha_peer_node::registers::{ErasureRequest, prepare_erasure, sign_and_admit_erasure};
use sorcha_proto::{erasure, v1};
use sorcha_registers::{full_name, trust_domain_of};

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::manage::outbox::parse_id;
use crate::store_reads::read_store;
use crate::view::describe_ids;

/// Erasures in a list, unless the caller asks for another number.
pub(crate) const LISTED_DEFAULT: u32 = 100;

/// The full name of a register that a request names.
pub(super) fn parse_name(context: &RequestContext, name: &str) -> Result<String, ApiError> {
    full_name(name, trust_domain_of(&context.node.identity().uri))
        .map_err(|error| ApiError::invalid("name", error.to_string()))
}

/// Answers once the erasure is durable here. If everything was erased before, the answer has no id and no
/// transaction.
pub(crate) async fn erase(
    context: &RequestContext,
    request: v1::EraseRequest,
) -> Result<v1::ErasureInfo, ApiError> {
    let v1::EraseRequest { name, ids, reason, force, check_only, signed } = request;
    let node = &context.node;
    let signed = if let Some(signed) = signed {
        let signed =
            Arc::new(erasure::from_proto(&signed).map_err(|error| ApiError::invalid("signed", error))?);
        node.registers()
            .admit(Admission::Erasure(Arc::clone(&signed)))
            .await?
            .map_err(|why| ApiError::new(ErrorKind::Denied, why))?;
        signed
    } else {
        let ids = ids.iter().map(|id| parse_id("ids", id)).collect::<Result<_, _>>()?;
        let request = ErasureRequest { name: parse_name(context, &name)?, ids, reason, is_forced: force };
        let erasure = prepare_erasure(node, request).await?;
        if check_only || erasure.ids.is_empty() {
            return Ok(v1::ErasureInfo {
                not_held: find_not_held(context, &erasure).await?,
                ..describe_unsigned(&erasure)
            });
        }
        sign_and_admit_erasure(node, erasure).await?
    };
    let erased: Vec<String> = signed.erasure.ids.iter().map(hex::encode).collect();
    context
        .record(
            "register.erased",
            format!("erased {} in register {}", describe_ids(&erased), signed.erasure.name),
        )
        .await;
    let members = node.registers().erasures(signed.erasure.name.clone()).await?.unwrap_or_default().members;
    Ok(v1::ErasureInfo {
        unconfirmed: members.into_iter().map(|member| member.uri).collect(),
        // The erasure is durable, and must not look refused because this hint cannot be read.
        not_held: find_not_held(context, &signed.erasure).await.unwrap_or_default(),
        ..describe(&signed)
    })
}

/// The ids in an erasure of which this peer has no transaction: they may be mistyped.
async fn find_not_held(context: &RequestContext, erasure: &Erasure) -> Result<Vec<String>, ApiError> {
    let ids: Vec<TxId> = erasure.ids.iter().copied().map(TxId::from_bytes).collect();
    let presence = read_store(context.node.store(), move |store| store.presence(&ids)).await?;
    let absent = erasure.ids.iter().zip(presence).filter(|(_, stored)| *stored == StoredAs::Absent);
    Ok(absent.map(|(id, _)| hex::encode(id)).collect())
}

/// The latest `limit` erasures of a register, and how far each member is.
pub(crate) async fn list(context: &RequestContext, name: &str, limit: u32) -> Result<v1::Erasures, ApiError> {
    let name = parse_name(context, name)?;
    context.access.check_read(&name)?;
    let Some(view) = context.node.registers().erasures(name.clone()).await? else {
        let message = format!(
            "this peer knows no private register {name}: `sorcha-peer register list` shows this peer's registers"
        );
        return Err(ApiError::new(ErrorKind::NotFound, message));
    };
    let count = view.erasures.len();
    let with_members = |(index, signed): (usize, &Arc<SignedErasure>)| {
        let unconfirmed = view.members.iter().filter(|member| member.confirmed <= index);
        v1::ErasureInfo {
            unconfirmed: unconfirmed.map(|member| member.uri.clone()).collect(),
            ..describe(signed)
        }
    };
    let member = |member: &MemberErasures| {
        let state = match member.presence {
            _ if member.confirmed == count => "confirmed",
            MemberPresence::Online => "pending",
            MemberPresence::Away => "away",
        };
        v1::ErasureMember {
            uri: member.uri.clone(),
            state: state.to_owned(),
            unconfirmed: (count - member.confirmed) as u64,
        }
    };
    let skipped = count.saturating_sub(if limit == 0 { LISTED_DEFAULT } else { limit } as usize);
    Ok(v1::Erasures {
        register: name,
        count: count as u64,
        erasures: view.erasures.iter().enumerate().skip(skipped).map(with_members).collect(),
        members: view.members.iter().map(member).collect(),
        former_members: view.former_members.clone(),
    })
}

/// An erasure without the state of the members.
pub(crate) fn describe(signed: &SignedErasure) -> v1::ErasureInfo {
    v1::ErasureInfo { id: format!("{:016x}", signed.mark()), ..describe_unsigned(&signed.erasure) }
}

fn describe_unsigned(erasure: &Erasure) -> v1::ErasureInfo {
    v1::ErasureInfo {
        register: erasure.name.clone(),
        signer: erasure.signer.clone(),
        issued_unix_ms: erasure.issued_unix_ms,
        reason: erasure.reason.clone(),
        transactions: erasure.ids.iter().map(hex::encode).collect(),
        ..v1::ErasureInfo::default()
    }
}
