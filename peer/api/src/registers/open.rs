//! Creates an open register at this peer, so that `publish/open_rule.rs` lets submissions to it through.
//! Other peers learn of the register with its first transaction.

use std::sync::Arc;

use sorcha_peer_core::types::bounds::REGISTER_BYTES_MAX;
use sorcha_peer_node::handle::LabelError;
use sorcha_text::excerpt;

use super::label_warnings::list_full_names;
use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};

/// Creates the open register `name`, or all that match it if it has a `*`. Succeeds if it exists already.
pub(crate) async fn create(context: &RequestContext, name: String) -> Result<(), ApiError> {
    let shown = excerpt(&name);
    if name.len() > REGISTER_BYTES_MAX || name.contains(char::is_control) {
        let message = format!(
            "'{shown}' is not a valid register name: use at most {REGISTER_BYTES_MAX} bytes without control characters"
        );
        return Err(ApiError::invalid("name", message));
    }
    if name.starts_with('*') {
        let message = format!(
            "'{shown}' would match mistyped names too: begin the pattern with text, as in 'sensors/*'"
        );
        return Err(ApiError::invalid("name", message));
    }
    let registers = context.node.registers();
    if registers.is_listed_as_open(&name) {
        return Ok(());
    }
    if let Some(obstacle) = find_obstacle(context, &name) {
        let message = format!("'{shown}' {obstacle}: choose another name, or list it in registers.open");
        return Err(ApiError::new(ErrorKind::Conflict, message).with_field("name"));
    }
    let labels = Arc::clone(&registers.settings().own_labels);
    let saved = tokio::task::spawn_blocking(move || labels.create(&name)).await;
    saved.map_err(|_| ApiError::draining())?.map_err(|error| {
        let kind = match error {
            LabelError::Full => ErrorKind::Conflict,
            LabelError::Unsaved(_) => ErrorKind::Unavailable,
        };
        ApiError::new(kind, error.to_string())
    })?;
    context.record("register.changed", format!("open register '{shown}': created it")).await;
    Ok(())
}

/// Why submissions to this name would be refused even after its creation.
fn find_obstacle(context: &RequestContext, name: &str) -> Option<String> {
    let registers = context.node.registers();
    if registers.settings().configured.only_listed {
        return Some("is not listed, and this peer has registers.onlyListed".to_owned());
    }
    if registers.is_private_name(name) {
        return Some("begins with a trust domain, like a private register".to_owned());
    }
    let namesake = list_full_names(context, name).into_iter().next().filter(|_| !name.contains('*'))?;
    Some(format!("is the short name of the private register {namesake}"))
}
