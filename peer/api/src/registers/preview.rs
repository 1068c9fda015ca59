//! Works out what a change of a private register would do, for `--dry-run` and for the question on a
//! terminal.

use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::RegisterView;
use sorcha_peer_node::handle::{NodeHandle, count_published_before};
use sorcha_peer_node::registers::{
    RegisterChange, RegisterEditor, RegisterError, find_offer, resolve_short_names,
};
use sorcha_peer_system::clock::wall_now;
use sorcha_problems::wording::{count, span};
use sorcha_proto::v1;
use sorcha_registers::{Declaration, Role};
use sorcha_text::is_doubtful_shortening;

use super::history::list_history;
use super::removals::returning_writer_warning;
use super::warnings::has_full_member;
use crate::error::ApiError;
use crate::store_reads::read_store;

/// Fails as the change itself would, apart from the checks that wait for other members.
pub(super) async fn describe_change(
    node: &NodeHandle,
    name: &str,
    mut change: RegisterChange,
) -> Result<v1::RegisterChangePreview, ApiError> {
    let name_warnings = resolve_short_names(node, name, &mut change).await?;
    let (present, next) = RegisterEditor::new(node).preview(name, &change).await?;
    let mut preview = compare(node, &present, &next).await?;
    preview.doubts.extend(name_warnings.doubts);
    preview.warnings.extend(name_warnings.unknown_peers);
    let view = node.registers().find(present.name.clone()).await?;
    if let Some(view) = &view
        && has_full_member(&present, view)
        && !has_full_member(&next, view)
    {
        let doubt =
            "no member would keep the whole register, because all that remain have retention.privateAge";
        preview.doubts.push(doubt.to_owned());
    }
    if matches!(change, RegisterChange::Add { is_writer: true, .. }) {
        preview.warnings.extend(returning_writer_warning(&list_history(&next), next.number));
    }
    if let Some(age_ms) = next.retention.age_ms.filter(|_| next.retention != present.retention) {
        let id = present.id();
        let before_unix_ms = wall_now().as_unix_ms().saturating_sub(age_ms);
        preview.lost_transactions =
            read_store(node.store(), move |store| count_published_before(store, Some(id), before_unix_ms))
                .await?;
        let is_shorter = present.retention.age_ms.is_none_or(|present_ms| age_ms < present_ms);
        let own = PeerId::of_uri(&node.identity().uri);
        if is_shorter && view.is_some_and(|view| view.keeping_less.contains(&own)) {
            let doubt = "this peer keeps only a part of the register (retention.privateAge), so other members may delete \
                         older transactions that it cannot count";
            preview.doubts.push(doubt.to_owned());
        }
    }
    preview.doubts.extend(doubt_retention(&present, &next));
    Ok(preview)
}

/// The doubt about a retention that is shortened to an unusual value. gRPC carries no unit, so the value
/// decides.
pub(super) fn doubt_retention(present: &Declaration, next: &Declaration) -> Option<String> {
    let age_ms = next.retention.age_ms?;
    is_doubtful_shortening(present.retention.age_ms, age_ms)
        .then(|| format!("a retention of {} is probably a mistake, and cannot be undone", span(age_ms)))
}

/// For a claim, and for the consent to a claim or to another register of the same name.
pub(super) async fn describe_recovery(
    node: &NodeHandle,
    view: &RegisterView,
    request: &v1::RecoverRegisterRequest,
) -> Result<v1::RegisterChangePreview, ApiError> {
    let present = &view.declaration;
    if request.owner.is_empty() {
        let claim = view.for_claim.recovered(&node.identity().uri, wall_now().as_unix_ms());
        return compare(node, present, &claim.map_err(RegisterError::from)?).await;
    }
    let offer = find_offer(view, &request.owner)?;
    let next = offer.as_ref().map_or(present, |offer| &offer.declaration);
    let mut preview = compare(node, present, next).await?;
    if next.id() != view.id && preview.transactions > 0 {
        preview.lost_transactions = preview.transactions;
        preview.doubts.push(format!(
            "{} has another register of this name, and {} of this peer's register cannot be read afterwards",
            next.signer,
            count(preview.transactions, "transaction")
        ));
    }
    Ok(preview)
}

async fn compare(
    node: &NodeHandle,
    present: &Declaration,
    next: &Declaration,
) -> Result<v1::RegisterChangePreview, ApiError> {
    let id = present.id();
    let counts = read_store(node.store(), move |store| store.count_private(&[id])).await?;
    let added = next.with_role(Role::Member).filter(|uri| !present.has(uri, Role::Member));
    Ok(v1::RegisterChangePreview {
        name: present.name.clone(),
        transactions: counts.iter().sum(),
        members: next.with_role(Role::Member).count() as u32,
        added_members: added.map(str::to_owned).collect(),
        ..v1::RegisterChangePreview::default()
    })
}
