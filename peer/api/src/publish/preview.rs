//! Tells a dry run whether the peer would accept the register of a submission.

use crate::context::RequestContext;
use crate::error::ApiError;
use crate::publish::open_rule::find_objection;

/// Fails if the caller may not write to this register, or if a submission would create an open register by
/// mistake.
pub(crate) async fn check_register(context: &RequestContext, register: &str) -> Result<(), ApiError> {
    context.access.check_write(register)?;
    if context.node.store().private_names().founded(register).is_some() {
        return Ok(());
    }
    let objection = find_objection(context, register, &[]).await?;
    objection.map_or(Ok(()), |objection| Err(objection.refuse(context, register)))
}
