//! Tells a command ahead of its submissions whether the peer would refuse them.
//!
//! The core decides about a real submission. This file repeats those of its checks that a mistake in a file
//! can fail.

use std::collections::HashSet;

use sorcha_peer_core::event::SubmitRefused;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::types::bounds::REGISTER_BYTES_MAX;
use sorcha_proto::v1::SubmitStart;
use sorcha_registers::Role;

use crate::context::RequestContext;
use crate::error::ApiError;
use crate::publish::open_rule::{find_objection, word_refusal};
use crate::publish::pipeline::is_temporary;

/// Submissions that one call checks (`node.proto`).
const PLANNED_MAX: usize = 1_000;

/// The index of the first submission that the peer would refuse for good, and the refusal.
pub(crate) async fn find_refusal(
    context: &RequestContext,
    planned: &[SubmitStart],
) -> Result<Option<(usize, ApiError)>, ApiError> {
    let mut checked_registers = HashSet::new();
    for (index, start) in planned.iter().take(PLANNED_MAX).enumerate() {
        let mut checked = check_content(context, start);
        if checked.is_ok() && checked_registers.insert(&start.register) {
            checked = check_register(context, &start.register).await;
        }
        match checked {
            Ok(()) => {}
            Err(error) if is_temporary(&error) => return Err(error),
            Err(error) => return Ok(Some((index, error))),
        }
    }
    Ok(None)
}

fn check_content(context: &RequestContext, start: &SubmitStart) -> Result<(), ApiError> {
    Headers::new(&start.headers)?;
    let max = context.node.transactions().settings().limits.body_bytes_max;
    if start.body_bytes > max {
        return Err(SubmitRefused::BodyTooLarge { bytes: start.body_bytes, max }.into());
    }
    Ok(())
}

/// Fails if the caller or this peer may not write to this register, or if a submission would create an open
/// register by mistake.
pub(crate) async fn check_register(context: &RequestContext, label: &str) -> Result<(), ApiError> {
    let refuse = |refused| Err(word_refusal(context, refused));
    if label.len() > REGISTER_BYTES_MAX || label.chars().any(char::is_control) {
        return refuse(SubmitRefused::BadRegister { register: label.escape_debug().take(80).collect() });
    }
    context.access.check_write(label)?;
    let register = label.to_owned();
    let registers = context.node.registers();
    if let Some(private) = registers.find(register.clone()).await? {
        let is_writer = private.declaration.has(&context.node.identity().uri, Role::Writer);
        return if is_writer { Ok(()) } else { refuse(SubmitRefused::NotAWriter { register }) };
    }
    if let Some(objection) = find_objection(context, label, &[]).await? {
        return Err(objection.refuse(context, label));
    }
    let configured = &registers.settings().configured;
    if context.access.may_write_only_privately(label) {
        refuse(SubmitRefused::NotPrivate { register })
    } else if configured.only_listed && !registers.is_listed_as_open(label) {
        refuse(SubmitRefused::NotListed { register })
    } else if configured.is_partial() && !configured.hold.contains(&register) {
        refuse(SubmitRefused::NotHeld { register })
    } else {
        Ok(())
    }
}
