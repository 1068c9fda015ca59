//! `submit --each-line` and `submit --import`: check a whole file, and then submit its lines in order.
//!
//! Nothing is submitted unless every line is good. The idempotency keys depend on the whole file, so a file
//! that was corrected after half of it was submitted would be submitted from its beginning again.
//!
//! With `--idempotency-key`, the keys depend on that key instead. Equal input from a pipe is usually new
//! data, such as another hour with the same sales, so it gets a random key.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use serde::Serialize;
use sorcha_cli::confirm::{Decision, Effect};
use sorcha_cli::runtime::stop_signal;
use sorcha_cli::text::count;
use sorcha_cli::{Console, Failure, Format, escape};
use sorcha_proto::v1::{GetTransactionRequest, ListErasuresRequest, ListRegistersRequest};
use tonic::Code;

use super::args::SubmitArgs;
use super::input::Input;
use super::precheck::Precheck;
use super::readers::{confirm_readers, doubt_new_label};
use super::records::{ExportedTransaction, RecordReader};
use super::second_copy::Samples;
use super::upload::{Upload, UploadCounts, UploadPlan};
use crate::client::{Client, LIST_BYTES_MAX, PeerConnector};
use crate::meter::Meter;
use crate::reconnect::reword;
use crate::register_list::quote_name;

/// What the check has found in a file.
#[derive(Default)]
struct Survey {
    /// The records to submit.
    transactions: u64,
    /// How many of them must go to a private register.
    private: u64,
    /// The lines whose transactions have been erased since the export. A peer keeps at most 750,000 erased
    /// ids for each organisation.
    erased_lines: HashSet<u64>,
    /// The doubt about the first private line that would reach peers outside its original register.
    wider_audience: Option<String>,
    /// Whether a line lacks the id of an exported transaction, so that equal input may be new data.
    has_line_without_id: bool,
    has_several_registers: bool,
    first_register: Option<String>,
    samples: Samples,
    digest: [u8; 32],
}

/// The result in JSON and YAML.
#[derive(Serialize)]
struct Summary {
    /// The lines that are durable at the peer now.
    transactions: u64,
    /// How many of them an earlier attempt had submitted.
    duplicates: u64,
    /// The lines that were left out, because their transactions are erased.
    erased: usize,
}

/// `submit` with `--each-line` or `--import`.
pub(super) async fn submit_lines(
    connector: &impl PeerConnector,
    args: &SubmitArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut input = Input::open(args.file.as_deref().unwrap_or(Path::new("-"))).await?;
    let name = input.name.clone();
    let client = connector.connect().await?;
    let status = client.status().await?;
    let survey = check_file(&client, &mut input, args, console.progress).await;
    let survey =
        survey.map_err(|failure| reword(failure, |cause| format!("{cause}\nNothing was submitted.")))?;
    let erased = survey.erased_lines.len();
    if erased > 0 {
        let transactions = count(erased as u64, "transaction");
        console.warn(&format!(
            "leaving out {transactions} erased since the export: delete {name} when you are done"
        ));
    } else if survey.transactions == 0 {
        console.warn(&format!("{name} is empty"));
    }
    if confirm(&client, args, &survey, console).await?.is_dry_run() {
        return Ok(());
    }

    let needs_key = input.is_pipe() && survey.has_line_without_id && args.idempotency_key.is_none();
    // Each `RandomState` has other keys, which come from the system's entropy.
    let random_key = needs_key.then(|| format!("{:016x}", RandomState::new().hash_one(0_u8)));
    let plan = UploadPlan {
        args,
        run_key: random_key.as_deref().or(args.idempotency_key.as_deref()),
        digest: survey.digest,
        erased_lines: survey.erased_lines,
        // A file with open and private lines needs the ordinary stream. The check has found its private
        // registers, and a peer never treats the name of one as open.
        is_private: survey.private > 0 && survey.private == survey.transactions,
        peer_uri: status.uri,
    };
    let meter = Meter::start(console.progress, "lines submitted", Some(survey.transactions));
    let mut upload = Upload::new(plan, RecordReader::new(&mut input, args)?, meter);
    let stopped = stop_signal()?;
    let result = tokio::select! {
        result = upload.run(connector, client, console) => result,
        () = stopped => Err(Failure::Interrupted("interrupted".to_owned())),
    };
    let UploadCounts { transactions, duplicates, has_resent, has_other_content } = upload.finish();
    if has_other_content {
        return result;
    }
    let advice = match &random_key {
        Some(key) => format!(
            "give the same input to the same command at the same peer, and add --idempotency-key {key}"
        ),
        None => "run the same command at the same peer, and do not change the file".to_owned(),
    };
    result.map_err(|failure| {
        reword(failure, |cause| {
            format!(
                "{cause}\nThe peer {} has confirmed {transactions} of {}. To go on without duplicates, {advice}.",
                escape::text(&status.name),
                count(survey.transactions, "line")
            )
        })
    })?;
    if input.has_changed() || transactions != survey.transactions {
        return Err(Failure::Failed(format!(
            "{name} was changed while {} of it were submitted: check which lines the register has, and submit the others from a new file",
            count(transactions, "line")
        )));
    }
    // With a key of the user's, a repeated run is a retry. A line that was resent may be this run's own.
    if duplicates > 0 && duplicates == transactions && !has_resent && args.idempotency_key.is_none() {
        return Err(Failure::Refused(format!(
            "nothing was submitted, because an earlier run has submitted every line of {name}: if the lines are new, add \
             --idempotency-key with a new value"
        )));
    }
    print_summary(connector.output(), &Summary { transactions, duplicates, erased }, console)
}

fn print_summary(format: Format, summary: &Summary, console: &mut Console<'_>) -> Result<(), Failure> {
    if format != Format::Table {
        return console.value(format, summary);
    }
    let new = count(summary.transactions - summary.duplicates, "transaction");
    if summary.duplicates == 0 {
        return Ok(writeln!(console.out, "submitted {new}")?);
    }
    let duplicates = count(summary.duplicates, "line");
    Ok(writeln!(console.out, "submitted {new}, and skipped {duplicates} that the peer had already")?)
}

/// Reads the whole file, and fails at its first bad line.
async fn check_file(
    client: &Client,
    input: &mut Input,
    args: &SubmitArgs,
    shows_progress: bool,
) -> Result<Survey, Failure> {
    let name = input.name.clone();
    let members = if args.import { list_private_members(client).await? } else { BTreeMap::new() };
    // The private registers whose erasures are not in `erased_ids` yet.
    let mut unread_names: BTreeSet<&String> = members.keys().collect();
    let mut erased_ids = HashSet::new();
    let mut survey = Survey::default();
    let mut precheck = Precheck::default();
    let mut records = RecordReader::new(input, args)?;
    let meter = Meter::start(shows_progress, "lines checked", None);
    while let Some(mut record) = records.next_record()? {
        if let Some(original) = record.exported.as_mut().filter(|original| original.is_private.is_none()) {
            recover_private_mark(client, original, &members).await?;
        }
        let private_original = record.exported.as_ref().filter(|exported| exported.is_private == Some(true));
        let is_private = private_original.is_some() || args.private;
        if args.import && is_private && !members.contains_key(&record.register) {
            return Err(Failure::Refused(escape::text(&format!(
                "{name}: line {} is private, but {} is no private register of this peer: create one, and give its full name with --register",
                record.line,
                quote_name(&record.register)
            ))));
        }
        if let Some(original) = private_original {
            if unread_names.remove(&original.register) {
                erased_ids.extend(list_erased_ids(client, &original.register).await?);
                let doubt = doubt_wider_audience(&members, &original.register, &record.register);
                survey.wider_audience = survey.wider_audience.or(doubt);
            }
            if erased_ids.contains(&original.id) {
                survey.erased_lines.insert(record.line);
                continue;
            }
        }
        precheck.add(client, &record).await?;
        survey.transactions += 1;
        survey.private += u64::from(is_private);
        survey.has_line_without_id |= record.exported.as_ref().is_none_or(|exported| exported.id.is_empty());
        survey.samples.note(&record);
        match &survey.first_register {
            Some(first) => survey.has_several_registers |= *first != record.register,
            None => survey.first_register = Some(record.register),
        }
        meter.set(survey.transactions);
    }
    precheck.flush(client).await?;
    Ok(Survey { digest: records.into_digest(), ..survey })
}

/// Finds out whether a line without the field `private` is private, by its register or else by its id.
async fn recover_private_mark(
    client: &Client,
    original: &mut ExportedTransaction,
    members: &BTreeMap<String, Vec<String>>,
) -> Result<(), Failure> {
    if original.register.is_empty()
        && !members.is_empty()
        && let Some(id) = hex::decode(&original.id).ok().filter(|id| !id.is_empty())
    {
        let request = GetTransactionRequest { id: id.into(), header_only: true };
        match client.answer_within(client.timeout(), client.node().get_transaction(request)).await {
            Ok(held) => original.register = held.into_inner().register,
            // The peer does not hold the original.
            Err(Failure::Refused(_)) => {}
            Err(failure) => return Err(failure),
        }
    }
    original.is_private = Some(members.contains_key(&original.register));
    Ok(())
}

/// The doubt if the private register `target` has members that `original` lacks.
fn doubt_wider_audience(
    members: &BTreeMap<String, Vec<String>>,
    original: &str,
    target: &str,
) -> Option<String> {
    let earlier = members.get(original)?;
    let added = members.get(target)?.iter().find(|member| !earlier.contains(member))?;
    Some(escape::text(&format!(
        "{added} is no member of {original}, and would read its transactions in {target}"
    )))
}

/// The members of each private register that the caller may know of, by its full name.
async fn list_private_members(client: &Client) -> Result<BTreeMap<String, Vec<String>>, Failure> {
    let mut node = client.node().max_decoding_message_size(LIST_BYTES_MAX);
    let listed = client.transfer(node.list_registers(ListRegistersRequest::default())).await?;
    Ok(listed.registers.into_iter().map(|register| (register.name, register.members)).collect())
}

/// The ids of the erased transactions of a private register, as far as the caller may know them.
async fn list_erased_ids(client: &Client, register: &str) -> Result<Vec<String>, Failure> {
    let mut node = client.node().max_decoding_message_size(LIST_BYTES_MAX);
    let listing = node.list_erasures(ListErasuresRequest { name: register.to_owned(), limit: u32::MAX });
    match client.while_progressing(client.timeout(), listing).await? {
        Ok(listed) => {
            Ok(listed.into_inner().erasures.into_iter().flat_map(|erasure| erasure.transactions).collect())
        }
        Err(status) if matches!(status.code(), Code::PermissionDenied | Code::NotFound) => Ok(Vec::new()),
        Err(status) => Err(client.failure(&status)),
    }
}

/// Shows the effect in a dry run, and asks if the command looks like a mistake.
async fn confirm(
    client: &Client,
    args: &SubmitArgs,
    survey: &Survey,
    console: &mut Console<'_>,
) -> Result<Decision, Failure> {
    let Some(register) = &survey.first_register else {
        return args.confirm.confirm(console, &Effect::new("publish nothing"));
    };
    let mut doubts = Vec::from_iter(survey.samples.doubt_second_copy(client).await);
    doubts.extend(survey.wider_audience.clone());
    // Only the submission shows which lines the peer has from an earlier attempt.
    let transactions = format!("up to {}", count(survey.transactions, "transaction"));
    if survey.has_several_registers {
        let action = format!("publish {transactions} to their original registers");
        return args.confirm.confirm(console, &Effect::new(action).with_doubts(doubts));
    }
    // The register of an exported line was not typed.
    let is_typed = !args.import || args.register.is_some();
    if survey.private == 0 && is_typed && doubts.is_empty() {
        doubts.extend(doubt_new_label(client, register).await);
    }
    confirm_readers(client, args, register, &transactions, doubts, console).await
}
