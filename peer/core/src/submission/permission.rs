//! Decides whether a submitted transaction goes to an open register (any peer may hold it) or a private one (members only), and whether
//! this peer may publish there.

use sorcha_registers::trust_domain_of;

use crate::context::Context;
use crate::event::{Submit, SubmitRefused};
use crate::register::RegisterId;

/// Whether a label is meant as the name of a private register. Case and blanks are ignored here, so that a transaction with a mistyped name
/// is refused instead of published to all peers.
fn looks_private(label: &str, ctx: &Context) -> bool {
    if !label.contains('/') || ctx.config.open_labels.iter().any(|open| open == label) {
        return false;
    }
    let name = label.trim().to_ascii_lowercase();
    let domain = trust_domain_of(&name).trim();
    domain == trust_domain_of(&ctx.uri)
        || ctx.config.trust_domains.iter().any(|trusted| trusted == domain)
        || ctx.registers.named(&name).is_some()
}

/// Checks that this peer may publish the submission. Returns the id of its register if that is private.
pub(super) fn check(submit: &Submit, ctx: &Context) -> Result<Option<RegisterId>, SubmitRefused> {
    let register = || submit.register.clone();
    let Some((id, private)) = ctx.registers.named(&submit.register) else {
        return if looks_private(&submit.register, ctx) {
            Err(SubmitRefused::Undeclared { register: register() })
        } else if ctx.config.holds.contains(&submit.register) {
            Ok(None)
        } else {
            Err(SubmitRefused::NotHeld { register: register() })
        };
    };
    if !private.is_writer(&ctx.me) {
        return Err(SubmitRefused::NotAWriter { register: register() });
    }
    let (wanted, others) = (submit.holders_wanted, private.members.len() - 1);
    if wanted as usize > others {
        return Err(SubmitRefused::TooFewHolders { register: register(), wanted, others });
    }
    Ok(Some(id))
}
