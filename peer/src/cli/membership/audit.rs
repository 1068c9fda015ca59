//! The command `audit`: lists what this peer holds of machines that were removed or replaced. All of it is
//! valid, and carries the name that the machine had, so only the key in its certificate tells it from what
//! the rightful machine of that name has signed.

use clap::Args;
use jiff::Timestamp;
use serde::Serialize;
use sorcha_cli::{Cell, Console, Failure, Format, escape, text};
use sorcha_client::Client;
use sorcha_peer_core::presence::name_of;
use sorcha_peer_wire::batch_envelopes;
use sorcha_proto::erasure;
use sorcha_proto::v1::read_records_request::Kind;
use sorcha_proto::v1::{DescribeSourceRequest, ReadRecordsRequest, ReadTransactionsRequest, RegisterInfo};
use sorcha_roster::{FormerMachine, Roster};

use super::{ConfigArgs, running_peer};

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct AuditArgs {
    /// List only transactions that this peer has stored since this time, for example the time of a theft
    #[arg(long, value_name = "TIME")]
    since: String,
    /// Maximum number of transactions to list, oldest first
    #[arg(long, value_name = "COUNT", default_value_t = 100_000)]
    limit: usize,
    #[command(flatten)]
    pub(in crate::cli) config: ConfigArgs,
}

/// A transaction that a former machine has published or erased.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AuditedTransaction {
    pub(super) id: String,
    pub(super) register: String,
    pub(super) signed_as: String,
    machine: &'static str,
    /// By the signer's clock.
    dated_unix_ms: u64,
}

/// A grant or removal of a role. The history of a register names its signer, but not the signer's machine.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct AuditedChange {
    register: String,
    peer: String,
    change: String,
    signed_as: String,
    dated_unix_ms: u64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct AuditReport {
    /// Also counts the transactions beyond the limit.
    transaction_count: usize,
    transactions: Vec<AuditedTransaction>,
    erased: Vec<AuditedTransaction>,
    role_changes: Vec<AuditedChange>,
}

/// Reads the value of `--since`, and warns if it is in the future.
pub(super) fn parse_since(text: &str, console: &mut Console<'_>) -> Result<Timestamp, Failure> {
    let invalid = |error: &dyn std::fmt::Display| Failure::Usage(format!("--since: {error}"));
    let unix_ms = sorcha_text::parse_time(text).map_err(|error| invalid(&error))?;
    let since = Timestamp::from_millisecond(unix_ms).map_err(|error| invalid(&error))?;
    if since > Timestamp::now() {
        // A reader that has closed the output must not prevent a removal.
        let _ = writeln!(
            console.err,
            "Warning: --since {since:.0} is in the future, so it matches nothing: check the date and its time zone."
        );
    }
    Ok(since)
}

pub(in crate::cli) async fn audit(
    args: &AuditArgs,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let since = parse_since(&args.since, console)?;
    let membership = args.config.membership()?;
    let roster = membership.files.roster()?;
    let client = running_peer::connect(&membership.config).await?;
    let (transaction_count, transactions) =
        find_transactions(&client, since, args.limit, |certificate| roster.former_machine(certificate))
            .await?;
    let registers = running_peer::read_registers(&client).await?;
    warn_of_pending_removals(&registers, console)?;
    let erased = find_erased(&client, &roster).await?;
    let role_changes = find_role_changes(registers, since);
    let report = AuditReport { transaction_count, transactions, erased, role_changes };
    if format == Format::Table {
        print_report(&report, since, console)
    } else {
        console.value(format, &report)
    }
}

fn warn_of_pending_removals(registers: &[RegisterInfo], console: &mut Console<'_>) -> Result<(), Failure> {
    for RegisterInfo { name, pending_removals, .. } in registers {
        for pending in pending_removals.iter().filter(|it| !it.awaited_members.is_empty()) {
            let awaited: Vec<&str> = pending.awaited_members.iter().map(|uri| name_of(uri)).collect();
            let warning = format!(
                "Warning: further transactions of {} in {name} may still arrive from {}: repeat this command afterwards.",
                name_of(&pending.writer),
                awaited.join(", ")
            );
            writeln!(console.err, "{}", escape::text(&warning))?;
        }
    }
    Ok(())
}

fn print_report(report: &AuditReport, since: Timestamp, console: &mut Console<'_>) -> Result<(), Failure> {
    let AuditReport { transaction_count, transactions, erased, role_changes } = report;
    writeln!(
        console.out,
        "Transactions of removed or replaced machines, stored here since {since:.0}: {transaction_count}"
    )?;
    print_transactions(transactions, console)?;
    if transactions.len() < *transaction_count {
        writeln!(console.err, "Add --limit {transaction_count} to list all of them.")?;
    }
    writeln!(console.out, "\nBodies that such machines have erased, at any time: {}", erased.len())?;
    print_transactions(erased, console)?;
    writeln!(
        console.out,
        "\nChanges of roles in private registers since then, by any machine: {}",
        role_changes.len()
    )?;
    if role_changes.is_empty() {
        return Ok(());
    }
    let row = |it: &AuditedChange| {
        [&it.register, &it.peer, &it.change, &it.signed_as, &text::second(it.dated_unix_ms)]
            .map(Cell::new)
            .into()
    };
    console.table(&["REGISTER", "PEER", "CHANGE", "SIGNED AS", "DATED"], role_changes.iter().map(row))
}

fn print_transactions(transactions: &[AuditedTransaction], console: &mut Console<'_>) -> Result<(), Failure> {
    if transactions.is_empty() {
        return Ok(());
    }
    let row = |it: &AuditedTransaction| {
        [it.id.as_str(), &it.register, &it.signed_as, &text::second(it.dated_unix_ms), it.machine]
            .map(Cell::new)
            .into()
    };
    console.table(&["ID", "REGISTER", "SIGNED AS", "DATED", "MACHINE"], transactions.iter().map(row))
}

const fn describe(machine: FormerMachine) -> &'static str {
    match machine {
        FormerMachine::Removed => "removed",
        FormerMachine::Replaced => "replaced",
        FormerMachine::OfRemovedIssuer => "admitted by a removed issuer",
    }
}

/// Counts the transactions for whose certificate `find_signer` answers, and returns the first `limit`.
/// `since` applies to the time at which the peer has stored them, because a thief chooses their dates.
pub(super) async fn find_transactions(
    client: &Client,
    since: Timestamp,
    limit: usize,
    find_signer: impl Fn(&[u8]) -> Option<(String, FormerMachine)>,
) -> Result<(usize, Vec<AuditedTransaction>), Failure> {
    let until = client.answer(client.backup().describe(DescribeSourceRequest::default())).await?.head;
    let mut after = 0;
    let mut count = 0;
    let mut found = Vec::new();
    while after < until {
        let request = ReadTransactionsRequest {
            after,
            until,
            headers_only: true,
            stored_since_unix_ms: to_unix_ms(since),
        };
        let batch = client.answer(client.backup().read_transactions(request)).await?;
        let signers: Vec<_> = batch.certificates.iter().map(|certificate| find_signer(certificate)).collect();
        for (batched, envelope) in
            batch.transactions.iter().zip(batch_envelopes(&batch).map_err(Failure::failed)?)
        {
            let Some(Some((name, machine))) = signers.get(batched.certificate as usize) else { continue };
            count += 1;
            if found.len() < limit {
                found.push(AuditedTransaction {
                    id: envelope.id().to_string(),
                    register: envelope.header().register.clone(),
                    signed_as: name.clone(),
                    machine: describe(*machine),
                    dated_unix_ms: envelope.header().published.as_unix_ms(),
                });
            }
        }
        after = batch.until;
    }
    Ok((count, found))
}

async fn find_erased(client: &Client, roster: &Roster) -> Result<Vec<AuditedTransaction>, Failure> {
    let mut page = String::new();
    let mut found = Vec::new();
    loop {
        let request = ReadRecordsRequest { kind: Kind::Erasures.into(), page };
        let records = client.answer(client.backup().read_records(request)).await?;
        for signed in &records.erasures {
            let signed = erasure::from_proto(signed).map_err(Failure::failed)?;
            let Some((name, machine)) = roster.former_machine(&signed.certificate) else { continue };
            found.extend(signed.erasure.ids.iter().map(|id| AuditedTransaction {
                id: hex::encode(id),
                register: signed.erasure.name.clone(),
                signed_as: name.clone(),
                machine: describe(machine),
                dated_unix_ms: signed.erasure.issued_unix_ms,
            }));
        }
        if records.next.is_empty() {
            return Ok(found);
        }
        page = records.next;
    }
}

fn find_role_changes(registers: Vec<RegisterInfo>, since: Timestamp) -> Vec<AuditedChange> {
    let mut found = Vec::new();
    for register in registers {
        let changes = register.history.into_iter().skip_while(|change| change.at_unix_ms < to_unix_ms(since));
        found.extend(changes.map(|change| AuditedChange {
            register: register.name.clone(),
            change: format!("{} {}", change.role, change.action),
            signed_as: name_of(&change.by).to_owned(),
            dated_unix_ms: change.at_unix_ms,
            peer: change.peer,
        }));
    }
    found
}

fn to_unix_ms(time: Timestamp) -> u64 {
    u64::try_from(time.as_millisecond()).unwrap_or(0)
}
