//! Shows the effect of a change of a private register before it is made, and asks if the change looks like a
//! mistake.

use std::time::Duration;

use sorcha_cli::confirm::{ConfirmArgs, Decision, Effect, can_ask};
use sorcha_cli::{Console, Failure};
use sorcha_problems::wording::count;
use sorcha_proto::v1::preview_register_change_request::Change;
use sorcha_proto::v1::{PreviewRegisterChangeRequest, RegisterChangePreview};
use sorcha_text::format_duration;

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
    let request = PreviewRegisterChangeRequest { change: Some(change.clone()) };
    let preview = match client.answer(client.node().preview_register_change(request)).await {
        Ok(preview) => preview,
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
    let action = describe(change, &preview, &removals);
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

/// Completes "This would …". The counts are this peer's, and other members may hold more.
fn describe(change: &Change, preview: &RegisterChangePreview, removals: &[String]) -> String {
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
            "delete {lost} of register {name} at this peer, and make its {} delete every transaction that is older than {}",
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
