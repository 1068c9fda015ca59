//! Warns a reader whose open label may be meant as the name of a private register, or as a pattern. A warning
//! names only private registers that the caller may read or write.

use sorcha_cli::text;
use sorcha_peer_core::label::{Spelling, has_private_form};
use sorcha_proto::v1::SubscribeOpen;
use sorcha_registers::wildcard::matches_pattern;
use sorcha_text::{excerpt, nearest};

use crate::context::RequestContext;

/// The warning for a subscription with a `*` in a register's name.
pub(crate) fn for_subscription(context: &RequestContext, open: &SubscribeOpen) -> Option<String> {
    open.registers.iter().find_map(|label| for_literal_star(context, label))
}

/// The warning for a subscription with a short or mistyped name of one of this peer's private registers.
pub(crate) fn for_worker(context: &RequestContext, open: &SubscribeOpen) -> Option<String> {
    open.registers.iter().find_map(|label| {
        let is_known = context.node.store().private_names().founded(label).is_some()
            || context.node.registers().is_listed_as_open(label);
        let meant = if is_known { None } else { find_near_name(context, label) }?;
        Some(describe_unknown(label, &format!("did you mean {meant}?")))
    })
}

/// The warning for a reader of a private register that this peer has left, or was removed from.
pub(crate) async fn for_former_member(context: &RequestContext, label: &str) -> Option<String> {
    let view = context.node.registers().find(label.to_owned()).await.ok()??;
    (!view.is_member).then(|| {
        format!("this peer is no member of {label} now, and gets no new transactions: read at a member")
    })
}

fn for_literal_star(context: &RequestContext, label: &str) -> Option<String> {
    (label.contains('*') && !context.node.registers().is_listed_as_open(label)).then(|| {
        format!(
            "'{}' is read as the name of one register: to match several, give it as a pattern (--register-pattern, or registerPattern in the API)",
            excerpt(label)
        )
    })
}

/// The warning for a pattern that seems to be meant for private registers, and matches none.
pub(crate) fn for_pattern(context: &RequestContext, pattern: &str) -> Option<String> {
    let mut names = context.node.store().private_names().list();
    names.retain(|name| context.access.may_know(name));
    if names.iter().any(|name| matches_pattern(pattern, name)) {
        return None;
    }
    let shown = excerpt(pattern);
    if context.node.registers().is_private_pattern(pattern) {
        return Some(format!(
            "no private register of this peer matches '{shown}' yet: check the pattern, and that this peer is a member"
        ));
    }
    let meant = names.iter().find_map(|name| correct_domain(pattern, name))?;
    Some(format!("'{shown}' matches no private register: did you mean '{}'?", excerpt(&meant)))
}

/// The pattern that matches a private register's `name` once its missing or mistyped trust domain is
/// corrected.
fn correct_domain(pattern: &str, name: &str) -> Option<String> {
    let (domain, short_name) = name.split_once('/')?;
    let is_mistyped = |written: &str| nearest(written, [(domain, ())]).is_some();
    let short_pattern = match pattern.split_once('/') {
        Some((written, rest)) => is_mistyped(written).then_some(rest)?,
        None => pattern.strip_prefix(domain).and_then(|rest| rest.strip_prefix('.')).unwrap_or(pattern),
    };
    matches_pattern(short_pattern, short_name).then(|| format!("{domain}/{short_pattern}"))
}

/// The warning for a reader that would wait in vain for the transactions of a private register, or of the
/// registers that a pattern would match.
pub(crate) fn for_reader(context: &RequestContext, label: &str) -> Option<String> {
    if label.contains('*') {
        return for_literal_star(context, label);
    }
    let node = &context.node;
    let names = context.node.store().private_names();
    if names.founded(label).is_some() || node.registers().is_listed_as_open(label) {
        return None;
    }
    let is_own = node.registers().settings().own_labels.contains(label);
    let advice = match find_near_name(context, label) {
        Some(name) => format!("did you mean {name}?"),
        None if !is_own && (has_private_form(label) || node.registers().is_private_name(label)) => {
            "check the name, and that this peer is a member".to_owned()
        }
        None => return None,
    };
    Some(describe_unknown(label, &advice))
}

fn find_near_name(context: &RequestContext, label: &str) -> Option<String> {
    find_full_name(context, label).or_else(|| {
        let spelling = Spelling::of(label);
        let mut names = context.node.store().private_names().list().into_iter();
        names.find(|name| spelling.is_near(name) && context.access.may_know(name))
    })
}

fn describe_unknown(label: &str, advice: &str) -> String {
    let shown = excerpt(label);
    format!("this peer knows no private register '{shown}', so only open transactions are read: {advice}")
}

/// Whether a label is probably a mistyped full name of a private register, whatever the caller may know.
pub(crate) fn resembles_private_name(context: &RequestContext, label: &str) -> bool {
    let spelling = Spelling::of(label);
    context.node.store().private_names().list().iter().any(|name| spelling.is_near(name))
}

/// The private register that the caller may know of, and that a refused name probably means.
pub(crate) fn suggest_private_name(context: &RequestContext, label: &str) -> Option<String> {
    let mut names = context.node.store().private_names().list();
    names.retain(|name| context.access.may_know(name));
    let spelling = Spelling::of(label);
    let near = names.iter().map(String::as_str).find(|name| *name != label && spelling.is_near(name));
    near.or_else(|| text::suggest_private_name(label, &names)).map(str::to_owned)
}

/// The private register that the caller may know of, and whose name without its trust domain is this label.
pub(crate) fn find_full_name(context: &RequestContext, label: &str) -> Option<String> {
    list_full_names(context, label).into_iter().find(|name| context.access.may_know(name))
}

/// As [`find_full_name`], whatever the caller may know.
pub(crate) fn list_full_names(context: &RequestContext, label: &str) -> Vec<String> {
    let short = label.trim_matches(|c: char| !c.is_alphanumeric()).to_ascii_lowercase();
    context.node.store().private_names().with_short_name(&short)
}
