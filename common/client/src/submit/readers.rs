//! Tells the user of `submit` who will be able to read the transactions, because a transaction that has gone
//! to all peers cannot be recalled.

use sorcha_cli::confirm::{Decision, Effect};
use sorcha_cli::text::count;
use sorcha_cli::{Console, Failure, escape};
use sorcha_proto::v1::{CheckLabelsRequest, ListRegistersRequest, RegisterInfo};

use super::args::SubmitArgs;
use crate::client::Client;
use crate::name_hints::{list_open_briefly, suggest_private};
use crate::register_list::quote_name;
use crate::tail_warnings::suggest_register;

/// Shows who will be able to read the transactions in the register `label`, in a dry run or if there are
/// doubts. `transactions` says how many they are, in words.
pub(super) async fn confirm_readers(
    client: &Client,
    args: &SubmitArgs,
    label: &str,
    transactions: &str,
    doubts: Vec<String>,
    console: &mut Console<'_>,
) -> Result<Decision, Failure> {
    if doubts.is_empty() && !args.confirm.dry_run {
        return Ok(Decision::Proceed);
    }
    let namesakes = match label.split_once('/') {
        Some((_, short_name)) => list_private_registers(client, short_name).await?,
        None => Vec::new(),
    };
    let action = match namesakes.iter().find(|register| register.name == label) {
        Some(register) => {
            format!(
                "publish {transactions} to {} of register {label}",
                count(register.members.len() as u64, "member")
            )
        }
        None if args.private => {
            let advice = suggest_private(client, label).await.map_or_else(
                || "write the full name that `register list` shows".to_owned(),
                |meant| format!("did you mean {meant}?"),
            );
            let label = escape::text(label);
            return Err(Failure::Refused(format!("this peer knows no private register '{label}': {advice}")));
        }
        None => {
            let request =
                CheckLabelsRequest { submit_to: Some(label.to_owned()), ..CheckLabelsRequest::default() };
            client.answer(client.node().check_labels(request)).await?;
            format!(
                "publish {transactions} to all peers, in the open register {}, which cannot be undone",
                quote_name(label)
            )
        }
    };
    args.confirm.confirm(console, &Effect::new(action).with_doubts(doubts))
}

/// The warning if the transactions would begin a new open register, although the peer has one that was
/// probably meant.
pub(super) async fn doubt_new_label(client: &Client, label: &str) -> Option<String> {
    let listed = list_open_briefly(client, "").await.filter(|listed| !listed.incomplete)?;
    let names = listed.open_registers.iter().map(|register| register.name.as_str());
    if label.contains('/') || listed.open_registers.is_empty() || names.clone().any(|name| name == label) {
        return None;
    }
    if label.is_empty() {
        return Some("the lines go to the register without a name: for another, add --register".to_owned());
    }
    let meant = suggest_register(label, names).filter(|name| !is_sibling(label, name))?;
    Some(format!("register {} is new: did you mean {}?", quote_name(label), quote_name(meant)))
}

/// Whether a new name continues a family of names instead of mistyping one: `orders-test` beside `orders`,
/// `sales-us` beside `sales-eu`, or `till2` beside `till1`.
fn is_sibling(new: &str, existing: &str) -> bool {
    find_stem(new) == existing || find_stem(new) != new && find_stem(new) == find_stem(existing)
}

/// A name without its last part, or without the number at its end.
fn find_stem(name: &str) -> &str {
    let without_number = || name.trim_end_matches(|letter: char| letter.is_ascii_digit());
    name.rsplit_once(['-', '.', '_']).map_or_else(without_number, |(stem, _)| stem)
}

/// The private registers with this name in any trust domain.
async fn list_private_registers(client: &Client, short_name: &str) -> Result<Vec<RegisterInfo>, Failure> {
    if short_name.is_empty() {
        return Ok(Vec::new());
    }
    let request = ListRegistersRequest { short_name: short_name.to_owned() };
    let listed = client.answer_within(client.timeout(), client.node().list_registers(request)).await?;
    Ok(listed.into_inner().registers)
}
