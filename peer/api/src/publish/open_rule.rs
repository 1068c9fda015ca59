//! Decides whether a submission may go to an open register, which every peer can read.
//!
//! A peer that belongs to a private register creates no open register by a mere submission, because a slip in
//! the name would publish private data for good. The same holds for every machine of a network from `init`
//! that has a private register. No peer does so for a name of the form `partner.example/orders`, because a
//! peer with an empty disk cannot know that the name is private.

use std::sync::Arc;
use std::time::Duration;

use sorcha_content::export_line::{ExportKind, detect_export};
use sorcha_peer_core::event::SubmitRefused;
use sorcha_peer_core::label::has_private_form;
use sorcha_peer_core::view::StatusView;
use sorcha_peer_node::assembly::TEST_REGISTER;
use sorcha_peer_node::members::Inheritance;
use sorcha_peer_store::Publisher;
use sorcha_text::excerpt;
use tokio::time::{Instant, sleep};

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::registers::label_warnings::{
    find_full_name, list_full_names, resembles_private_name, suggest_private_name,
};
use crate::store_reads::read_store;

/// How long a new machine waits for its first link before it refuses a name, and how often it looks. Guess: a
/// dial and a handshake on a slow line.
const FIRST_LINK_WAIT: Duration = Duration::from_secs(3);
const FIRST_LINK_INTERVAL: Duration = Duration::from_millis(50);

/// Why a submission may go only to a private register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Objection {
    /// No open register of this name exists.
    Unknown,
    /// The peer has never published under this name, and may not know its private registers yet.
    Uninformed(Inheritance),
    /// The name is that of a private register without its trust domain.
    ShortName,
    /// The body is an export of a private register.
    PrivateExport,
}

/// The objection to publishing a submission in an open register. The core enforces it, because only the core
/// knows whether the name is private when it signs.
pub(super) async fn find_objection(
    context: &RequestContext,
    label: &str,
    body: &[u8],
) -> Result<Option<Objection>, ApiError> {
    let objection = judge_name(context, label, body).await?;
    if objection != Some(Objection::Uninformed(Inheritance::FromPeers)) {
        return Ok(objection);
    }
    let deadline = Instant::now() + FIRST_LINK_WAIT;
    // A peer that knows no other peer counts as caught up too.
    let is_informed = |status: StatusView| status.caught_up && status.peers_known > 0;
    while !is_informed(context.node.status().await?) && Instant::now() < deadline {
        sleep(FIRST_LINK_INTERVAL).await;
    }
    judge_name(context, label, body).await
}

/// This peer's objection to every new open register; `None` unless it knows of a private register, or may
/// have yet to learn of one. It may ask the main loop, so a submission to a known register must not call it.
async fn object_to_new_registers(context: &RequestContext) -> Result<Option<Objection>, ApiError> {
    if !context.node.store().private_names().is_empty() {
        return Ok(Some(Objection::Unknown));
    }
    // Any member that is away may be the only other one in a private register.
    let has_met_peers = context.inheritance == Some(Inheritance::FromPeers)
        && context.node.status().await?.peers_known > 0
        && context.node.network().members().members.iter().all(|member| member.state != "away");
    let uninformed = context.inheritance.filter(|_| !has_met_peers).map(Objection::Uninformed);
    Ok(uninformed.or(context.has_private_registers.then_some(Objection::Unknown)))
}

async fn judge_name(
    context: &RequestContext,
    label: &str,
    body: &[u8],
) -> Result<Option<Objection>, ApiError> {
    let private_names = context.node.store().private_names();
    if private_names.founded(label).is_some() {
        return Ok(Some(Objection::Unknown));
    }
    let is_guarded =
        !private_names.is_empty() || context.has_private_registers || context.inheritance.is_some();
    if is_guarded
        && detect_export(body) == Some(ExportKind::Private)
        && object_to_new_registers(context).await?.is_some()
    {
        return Ok(Some(Objection::PrivateExport));
    }
    let registers = context.node.registers();
    let settings = registers.settings();
    // With `registers.onlyListed`, the core refuses every name that is not listed.
    if registers.is_listed_as_open(label) || settings.configured.only_listed {
        return Ok(None);
    }
    if has_private_form(label) {
        // Rights name private registers too, and any peer can publish an open transaction under such a name.
        return Ok((!settings.own_labels.contains(label)).then_some(Objection::Unknown));
    }
    // Before the rights, because a right may have the same slip as the submission.
    if !list_full_names(context, label).is_empty() {
        return Ok(Some(Objection::ShortName));
    }
    // A URL with a second `?` puts its further parameters into the name.
    let has_parameter = label.split_once('?').is_some_and(|(_, rest)| rest.contains('='));
    if !is_guarded && !has_parameter || is_named_by_rights(context, label) || is_built_in(label) {
        return Ok(None);
    }
    let is_held = registers.is_partial() && settings.configured.hold.iter().any(|held| held == label);
    if is_held || settings.own_labels.matches(label) {
        return Ok(None);
    }
    let objection = object_to_new_registers(context).await?;
    // One slip anywhere must not make every later one a publication. A machine that may not know its private
    // registers cannot recognise a slip, so it continues only what its predecessor has published.
    let exists = match objection {
        // The register without a name never comes to exist, so each absence of a member would stop its
        // writers.
        Some(Objection::Uninformed(Inheritance::FromPeers))
            if label.is_empty() && !context.has_private_registers =>
        {
            true
        }
        Some(Objection::Uninformed(_)) => find_in_store(context, label, Publisher::ThisPeer).await?,
        _ if label.is_empty() || resembles_private_name(context, label) => false,
        _ => find_in_store(context, label, Publisher::Any).await?,
    };
    Ok(objection.or(has_parameter.then_some(Objection::Unknown)).filter(|_| !exists))
}

/// Whether the caller's `write` rights spell out this name.
fn is_named_by_rights(context: &RequestContext, label: &str) -> bool {
    let mut rights = context.access.application().into_iter().flat_map(|application| &application.write);
    !label.contains('*') && rights.any(|right| right == label)
}

/// Whether the operator's test or `sorcha-bridge` publishes under this name (docs/internals/bridge.md).
fn is_built_in(label: &str) -> bool {
    let Some(rest) = label.strip_prefix("sorcha/") else { return label == TEST_REGISTER };
    match rest.split_once('/') {
        Some((_, topic)) => matches!(topic, "dockets" | "outcomes" | "submissions" | "requests"),
        None => matches!(rest, "notes" | "heartbeats"),
    }
}

/// Whether the store has or had a transaction of this open register. Saves the name if so, because the store
/// remembers only so many registers whose transactions have expired.
async fn find_in_store(
    context: &RequestContext,
    label: &str,
    publisher: Publisher,
) -> Result<bool, ApiError> {
    let labels = Arc::clone(&context.node.registers().settings().own_labels);
    let label = label.to_owned();
    let search = read_store(context.node.store(), move |store| {
        let is_found = store.has_open_register(&label, publisher)?;
        if is_found && !label.is_empty() {
            labels.remember(&label);
        }
        Ok(is_found)
    });
    search.await
}

impl Objection {
    /// The refusal of a submission whose register has turned out not to be private. It names only private
    /// registers that the caller may know of.
    pub(super) fn refuse(self, context: &RequestContext, label: &str) -> ApiError {
        let shown = excerpt(label);
        let message = match self {
            Self::PrivateExport => format!(
                "the body is an export of a private register, and every peer can read register '{shown}': publish the export with `sorcha-peer submit --import`"
            ),
            _ if context.node.registers().is_private_name(label) => {
                return word_refusal(context, SubmitRefused::Undeclared { register: label.to_owned() });
            }
            Self::ShortName => match find_full_name(context, label) {
                Some(name) => format!(
                    "'{shown}' would be an open register, which every peer can read: submit to the private register {name}. If you meant an open register, list it in registers.open"
                ),
                None => format!(
                    "'{shown}' would be an open register, which every peer can read: if you meant that, list it in registers.open"
                ),
            },
            Self::Unknown => describe_unknown(context, label, "check the name."),
            Self::Uninformed(Inheritance::FromBackup) => {
                describe_unknown(context, label, "run `sorcha-peer backup restore` first.")
            }
            Self::Uninformed(Inheritance::FromPeers) => format!(
                "this new machine must first reach all other members: '{shown}' may mean a private register that it has not heard of. To publish to every peer, run {}",
                advise_creation(label)
            ),
        };
        ApiError::new(ErrorKind::Conflict, message).with_field("register")
    }
}

/// The error for a refusal of the core. One about an unknown name suggests a similar private register.
pub(super) fn word_refusal(context: &RequestContext, refused: SubmitRefused) -> ApiError {
    let meant = match &refused {
        SubmitRefused::Undeclared { register }
        | SubmitRefused::NotPrivate { register }
        | SubmitRefused::NotListed { register } => suggest_private_name(context, register),
        _ => None,
    };
    let mut error = ApiError::from(refused);
    if let Some(name) = meant {
        error.message = format!("{}. Did you mean {name}?", error.message);
    }
    error
}

/// The core has checked the length and the characters of `label`.
fn describe_unknown(context: &RequestContext, label: &str, usual_advice: &str) -> String {
    if label.is_empty() {
        return "the register is missing: name a register in the submission".to_owned();
    }
    let advice = match suggest_private_name(context, label) {
        Some(name) => format!("did you mean {name}?"),
        None => usual_advice.to_owned(),
    };
    format!(
        "this peer knows no register '{label}': {advice} To create an open register, which every peer can read, run {}",
        advise_creation(label)
    )
}

fn advise_creation(label: &str) -> String {
    format!("`sorcha-peer register create-open '{}'`", label.replace('\'', r"'\''"))
}
