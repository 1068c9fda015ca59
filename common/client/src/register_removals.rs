//! What `register remove` says before it acts, and what `register show` prints about removed writers.

use sorcha_cli::{Cell, Console, Failure, escape, text};
use sorcha_proto::v1::{
    GetRegisterRequest, RegisterInfo, RemoveFromRegisterRequest, RemovedWriterTransaction,
};
use sorcha_registers::wildcard;

use crate::client::Client;

/// Transactions of each list that a table shows. JSON has them all.
const ROWS_MAX: usize = 50;

/// Prints which transactions a request puts at risk. Returns the peers that it removes, each with the roles
/// that end.
pub(crate) async fn announce_removal(
    client: &Client,
    request: &RemoveFromRegisterRequest,
    console: &mut Console<'_>,
) -> Result<Vec<String>, Failure> {
    let lookup = GetRegisterRequest { name: request.name.clone() };
    let register = client.answer(client.node().get_register(lookup)).await?;
    let status = client.status().await?;
    let (removals, risks) = describe_removal(&register, request, &status.uri);
    for sentence in risks {
        writeln!(console.err, "{}", escape::text(&sentence))?;
    }
    Ok(removals)
}

/// The removed peers with their roles, and the risks. `own`: the URI of the peer that gets the request.
fn describe_removal(
    register: &RegisterInfo,
    request: &RemoveFromRegisterRequest,
    own: &str,
) -> (Vec<String>, Vec<String>) {
    if !register.owners.iter().any(|owner| owner == own) {
        return (Vec::new(), Vec::new());
    }
    let named = find_named(register, &request.peers, own);
    let takes = |role: &str| request.role == "member" || request.role == role;
    let absent = register.members.iter().filter(|uri| *uri != own && !register.linked.contains(uri));
    let mut removals = Vec::new();
    let mut sentences = Vec::new();
    for peer in &named {
        let holders =
            [("member", &register.members), ("writer", &register.writers), ("owner", &register.owners)];
        let ended = holders.into_iter().filter(|(role, holders)| takes(role) && holders.contains(peer));
        let ended: Vec<&str> = ended.map(|(role, _)| role).collect();
        if !ended.is_empty() {
            removals.push(format!("{peer} ({})", ended.join(", ")));
        }
        if ended.contains(&"owner") && *peer != own && !register.linked.contains(peer) {
            sentences.push(format!(
                "If {peer} has added peers while it was away, they lose their roles, and transactions that they have published, or that \
                 only they have confirmed, may become void."
            ));
        }
        if ended.contains(&"writer") && *peer != own && !register.linked.contains(peer) {
            sentences
                .push(format!("{peer} is away. Transactions that it has not sent yet will reach no member."));
        }
        let uninformed: Vec<&str> =
            absent.clone().filter(|uri| !named.contains(uri)).map(String::as_str).collect();
        if ended.contains(&"member") && !uninformed.is_empty() {
            sentences.push(format!(
                "{peer} can still get new transactions from the members that are away, until they hear of this: {}.",
                uninformed.join(", ")
            ));
        }
        let awaited: Vec<&String> = match register.pending_removals.iter().find(|it| it.writer == **peer) {
            Some(pending) => pending.awaited_members.iter().chain(&pending.awaited_former_members).collect(),
            None => absent.clone().filter(|uri| uri != peer && ended.contains(&"writer")).collect(),
        };
        if request.force && takes("writer") && !awaited.is_empty() {
            let awaited = awaited.into_iter().cloned().collect::<Vec<_>>().join(", ");
            sentences.push(format!(
                "--force voids the transactions of {peer} that are stored only at {awaited}, even if they were confirmed."
            ));
            if register.history.iter().any(|change| change.peer == **peer && change.role == "owner") {
                sentences.push(format!("--force also voids the transactions of writers that {peer} has added without this peer's knowledge."));
            }
        }
        let waiting = register.pending_removals.iter().filter(|it| it.awaited_members.contains(peer));
        sentences.extend(waiting.filter(|_| request.role == "member").map(|pending| {
            format!(
                "Transactions of the removed writer {} that only {peer} holds will reach no member, unless you add {peer} again.",
                pending.writer
            )
        }));
    }
    (removals, sentences)
}

/// The present and former members that these names or patterns stand for. A short name means a peer of the
/// own trust domain if there is one, and otherwise a partner's.
fn find_named<'a>(register: &'a RegisterInfo, given: &[String], own: &str) -> Vec<&'a String> {
    let prefix = own.rsplit_once('/').map_or("", |(prefix, _)| prefix);
    let matching = |pattern: String| -> Vec<&String> {
        let peers = register.history.iter().map(|entry| &entry.peer);
        peers.filter(|uri| wildcard::matches_any(std::slice::from_ref(&pattern), uri)).collect()
    };
    let mut named = Vec::new();
    for given in given.iter().map(|given| given.trim().to_ascii_lowercase()) {
        let mut found =
            matching(if given.contains('/') { given.clone() } else { format!("{prefix}/{given}") });
        if found.is_empty() && !given.contains('*') {
            found = matching(format!("*/{given}"));
        }
        named.append(&mut found);
    }
    named.sort_unstable();
    named.dedup();
    named
}

/// Prints the removals that wait for former members, and the lists of transactions of removed writers.
pub(crate) fn print_removals(console: &mut Console<'_>, register: &RegisterInfo) -> Result<(), Failure> {
    for pending in register.pending_removals.iter().filter(|it| !it.awaited_former_members.is_empty()) {
        let writer = &pending.writer;
        let former = pending.awaited_former_members.join(", ");
        let note = format!(
            "Former members may hold further transactions of {writer}, which arrive only if you add them again: {former}"
        );
        writeln!(console.out, "\n{}", escape::text(&note))?;
    }
    let void =
        "Void transactions at this peer. They can be read only if their writer is added again with --writer:";
    print_transactions(console, void, &register.void_transactions)?;
    let late = "Valid transactions that this peer stored after their writer was removed. Check them if the writer was stolen:";
    print_transactions(console, late, &register.stored_after_removal)?;
    if register.lists_truncated {
        writeln!(console.out, "The peer has further such transactions, and lists only the newest.")?;
    }
    Ok(())
}

fn print_transactions(
    console: &mut Console<'_>,
    heading: &str,
    transactions: &[RemovedWriterTransaction],
) -> Result<(), Failure> {
    if transactions.is_empty() {
        return Ok(());
    }
    let row = |transaction: &RemovedWriterTransaction| {
        let stored = text::time(transaction.stored_unix_ms);
        vec![Cell::new(&transaction.id), Cell::new(&transaction.writer), Cell::new(stored)]
    };
    writeln!(console.out, "\n{heading}")?;
    console.table(&["TRANSACTION", "WRITER", "STORED"], transactions.iter().take(ROWS_MAX).map(row))?;
    if transactions.len() > ROWS_MAX {
        writeln!(console.out, "and {} more, which -o json lists", transactions.len() - ROWS_MAX)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use sorcha_proto::v1::RegisterHistoryEntry;

    use super::*;

    #[test]
    fn a_removal_names_the_absent_members_that_go_on_sending() {
        let members = ["office", "berlin", "paris"].map(|name| format!("spiffe://acme/acme/{name}"));
        let [office, berlin, paris] = members.clone();
        let mut register = RegisterInfo {
            members: members.into(),
            owners: vec![office.clone()],
            history: vec![RegisterHistoryEntry { peer: paris.clone(), ..Default::default() }],
            ..Default::default()
        };
        let request =
            RemoveFromRegisterRequest { peers: vec![paris], role: "member".into(), ..Default::default() };
        let (_, risks) = describe_removal(&register, &request, &office);
        assert!(risks.concat().ends_with(&format!("until they hear of this: {berlin}.")), "{risks:?}");
        register.linked.push(berlin);
        assert_eq!(describe_removal(&register, &request, &office).1, [""; 0]);
    }
}
