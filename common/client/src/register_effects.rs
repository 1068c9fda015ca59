//! Shows the effect of a change of a private register before it is made, and asks if the change looks like a
//! mistake.

use std::time::Duration;

use sorcha_cli::confirm::{ConfirmArgs, Decision, Effect, can_ask};
use sorcha_cli::{Console, Failure};
use sorcha_problems::wording::count;
use sorcha_proto::v1::preview_register_change_request::Change;
use sorcha_proto::v1::{GetRegisterRequest, PreviewRegisterChangeRequest, RegisterChangePreview};
use sorcha_text::{format_duration, is_doubtful_shortening};
use tonic::{Code, Response};

use crate::client::Client;
use crate::name_hints::{complete_member_names, doubt_unknown_peers, is_private};
use crate::register_removals::announce_removal;

/// Peers that an effect names. Guess: a line or two.
const NAMES_MAX: usize = 5;

/// Whether [`ConfirmArgs::confirm`] shows an effect that has no doubts. If not, a command need not work the
/// effect out.
pub(crate) fn shows_effect(flags: ConfirmArgs, console: &Console<'_>) -> bool {
    flags.dry_run || console.err_width.is_some()
}

/// Shows the effect and asks, and writes into `change` what the user has agreed to.
pub(crate) async fn confirm_change(
    client: &Client,
    change: &mut Change,
    flags: ConfirmArgs,
    console: &mut Console<'_>,
) -> Result<Decision, Failure> {
    let removals = match change {
        Change::Remove(request) => announce_removal(client, request, console).await?,
        _ => Vec::new(),
    };
    // A guessed member would get the history at once, so a name is completed only if the user is asked about
    // it.
    let mut doubts = if can_ask(console) && !flags.yes {
        complete_member_names(client, list_added_peers(change)).await
    } else {
        Vec::new()
    };
    let previewed = match request_preview(client, change).await {
        Ok(Some(preview)) => Ok((preview, true)),
        Ok(None) => estimate(client, change).await.map(|preview| (preview, false)),
        Err(failure) => Err(failure),
    };
    let (preview, is_exact) = match previewed {
        Ok(previewed) => previewed,
        // The change itself may wait for a register that this peer is still fetching.
        Err(failure) if !shows_effect(flags, console) => {
            if let Change::Add(request) = change
                && !matches!(failure, Failure::TimedOut(_))
                && is_private(client, &request.name).await
            {
                let action = format!("add {} to register {}", join_names(&request.peers), request.name);
                let unknown = doubt_unknown_peers(client, &request.peers).await?;
                return flags.confirm(console, &Effect::new(action).with_doubts(unknown));
            }
            return flags.confirm_if_known(console, Err(failure));
        }
        Err(failure) => return Err(failure),
    };
    doubts.extend(doubt_unknown_peers(client, &preview.added_members).await?);
    // A real run gets these warnings once the change is made.
    if flags.dry_run {
        for warning in &preview.warnings {
            console.warn(warning);
        }
    }
    let action = describe(change, &preview, is_exact, &removals);
    doubts.extend(preview.doubts);
    let is_doubtful = !doubts.is_empty();
    let decision = flags.confirm(console, &Effect::new(action).with_doubts(doubts))?;
    if let Change::Retention(request) = change {
        request.confirmed |= is_doubtful && decision == Decision::Proceed;
    }
    Ok(decision)
}

/// The peers that get a role, as they were typed.
fn list_added_peers(change: &mut Change) -> Vec<&mut String> {
    match change {
        Change::Create(request) => {
            request.members.iter_mut().chain(&mut request.writers).chain(&mut request.owners).collect()
        }
        Change::Add(request) => request.peers.iter_mut().collect(),
        Change::Remove(_) | Change::Retention(_) | Change::Recover(_) => Vec::new(),
    }
}

/// `None` if the peer's version has no previews.
async fn request_preview(client: &Client, change: &Change) -> Result<Option<RegisterChangePreview>, Failure> {
    let request = PreviewRegisterChangeRequest { change: Some(change.clone()) };
    let call = async {
        match client.node().preview_register_change(request).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
            answer => answer.map(|response| response.map(Some)),
        }
    };
    client.answer(call).await
}

/// The preview at a peer up to 0.3.0. It has the peers as they were typed, and an upper bound of the lost
/// transactions.
async fn estimate(client: &Client, change: &mut Change) -> Result<RegisterChangePreview, Failure> {
    let added_members = list_added_peers(change).into_iter().map(|peer| peer.clone()).collect();
    let name = match change {
        Change::Create(request) => {
            let name = request.name.clone();
            return Ok(RegisterChangePreview { name, added_members, ..RegisterChangePreview::default() });
        }
        Change::Add(request) => request.name.clone(),
        Change::Remove(request) => request.name.clone(),
        Change::Retention(request) => request.name.clone(),
        Change::Recover(request) => request.name.clone(),
    };
    let register = client.answer(client.node().get_register(GetRegisterRequest { name })).await?;
    let mut preview = RegisterChangePreview {
        name: register.name,
        transactions: register.transactions,
        members: register.members.len() as u32,
        added_members,
        ..RegisterChangePreview::default()
    };
    let present_ms = (register.retention_age_ms > 0).then_some(register.retention_age_ms);
    if let Change::Retention(request) = change
        && (1..present_ms.unwrap_or(u64::MAX)).contains(&request.age_ms)
    {
        preview.lost_transactions = preview.transactions;
        if preview.transactions > 0 && is_doubtful_shortening(present_ms, request.age_ms) {
            preview.doubts.push(
                "this retention is probably a mistake, and the peer's version applies it at once".to_owned(),
            );
        }
    }
    Ok(preview)
}

/// Completes "This would …". The counts are this peer's, and other members may hold more.
fn describe(change: &Change, preview: &RegisterChangePreview, is_exact: bool, removals: &[String]) -> String {
    let name = &preview.name;
    let added = join_names(&preview.added_members);
    let lost = count(preview.lost_transactions, "transaction");
    match change {
        Change::Create(_) if added.is_empty() => format!("create the private register {name}"),
        Change::Create(_) => format!("create the private register {name} for {added}"),
        Change::Add(request) if added.is_empty() => {
            format!(
                "add no member to register {name}, and change at most the roles of {}",
                join_names(&request.peers)
            )
        }
        Change::Add(_) => format!(
            "give {added} access to all past and future transactions of register {name}, of which this peer holds {}",
            preview.transactions
        ),
        Change::Remove(_) if removals.is_empty() => format!("remove no further role in register {name}"),
        Change::Remove(_) => format!("remove {} from register {name}", join_names(removals)),
        Change::Retention(request) if request.age_ms == 0 => {
            format!("keep the transactions of register {name} for ever")
        }
        Change::Retention(request) => format!(
            "delete {}{lost} of register {name} at this peer, and make its {} delete every transaction that is older than {}",
            if is_exact { "" } else { "up to " },
            count(preview.members.into(), "member"),
            format_duration(Duration::from_millis(request.age_ms))
        ),
        Change::Recover(request) if request.owner.is_empty() => {
            format!("claim register {name} for this peer as its only owner")
        }
        Change::Recover(request) if preview.lost_transactions > 0 => {
            format!("replace register {name} by that of {}, and hide {lost} at this peer", request.owner)
        }
        Change::Recover(request) => format!("let {} decide who reads register {name}", request.owner),
    }
}

/// The first names, and the number of the others.
pub(crate) fn join_names(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
