//! The commands `outbox export` and `outbox import`, which carry transactions from a peer that cannot reach
//! others to another peer.
//!
//! Each file has one transaction as JSON in its first line, and then the body. The field `envelope` is a
//! `TransactionBatch` without the body, in hexadecimal digits.

use std::io::{Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use sorcha_cli::{Console, Failure, Format, escape, text};
use sorcha_proto::BACKUP_MESSAGE_BYTES_MAX;
use sorcha_proto::v1::{self, ExportTransactionRequest, GetTransactionRequest, ListOutboxRequest};

use crate::client::Client;

/// The extension of the files in an exported directory.
const EXTENSION: &str = "tx";
/// The longest list of the outbox that is read. A peer sends at most 9 MB.
const LIST_BYTES_MAX: usize = 16 << 20;

#[derive(Serialize)]
struct FirstLine {
    #[serde(flatten)]
    transaction: v1::Transaction,
    #[serde(skip_serializing_if = "Option::is_none")]
    envelope: Option<String>,
}

/// What an import reads of the first line.
#[derive(Deserialize)]
struct Exported {
    id: String,
    envelope: Option<String>,
}

#[derive(Serialize)]
struct Imported {
    id: String,
    /// The peer had it already.
    duplicate: bool,
}

pub(crate) async fn export(
    client: &Client,
    id: Bytes,
    path: &Path,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    // Fails with an application's token, and for a transaction of a removed writer.
    let batch = client
        .transfer(client.backup().export_transaction(ExportTransactionRequest { id: id.clone() }))
        .await;
    let request = GetTransactionRequest { id, header_only: batch.is_ok() };
    let transaction = client.transfer(client.node().get_transaction(request)).await?;
    let (body, envelope) = if let Ok(mut batch) = batch {
        let body = batch.transactions.first_mut().and_then(|exported| exported.body.take());
        (body.unwrap_or_default(), Some(hex::encode(batch.encode_to_vec())))
    } else {
        console.warn("the export has no signature, so it can be submitted again but not imported");
        (transaction.body.clone(), None)
    };
    let mut content = serde_json::to_vec(&FirstLine { transaction, envelope }).expect("text and numbers");
    content.push(b'\n');
    content.extend_from_slice(&body);
    if path.as_os_str() == "-" {
        return sorcha_cli::body::print(console, &content);
    }
    let failed =
        |error: std::io::Error| Failure::Failed(format!("{} cannot be written: {error}", path.display()));
    let mut file = std::fs::File::create_new(path).map_err(failed)?;
    file.write_all(&content).and_then(|()| file.sync_all()).map_err(failed)
}

/// The ids in the outbox, as many as the peer lists.
pub(crate) async fn list_outbox_ids(client: &Client) -> Result<v1::Outbox, Failure> {
    let mut node = client.node().max_decoding_message_size(LIST_BYTES_MAX);
    client.transfer(node.list_outbox(ListOutboxRequest { limit: 0, all_ids: true })).await
}

/// Writes a file for each transaction in the outbox. The disk may be failing, so one unreadable transaction
/// does not stop the export.
pub(crate) async fn export_all(
    client: &Client,
    directory: &Path,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let shown = directory.display();
    let failed = |error: std::io::Error| Failure::Failed(format!("{shown} cannot be written: {error}"));
    let outbox = list_outbox_ids(client).await?;
    // The bodies may be private.
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed)?;
    let mut exported = 0;
    for entry in &outbox.entries {
        match export_into(client, &entry.id, directory, console).await {
            Ok(()) => exported += 1,
            Err(failure @ Failure::TimedOut(_)) => return Err(failure),
            Err(failure) => console.warn(&format!("{} is not exported: {failure}", hex::encode(&entry.id))),
        }
    }
    std::fs::File::open(directory).and_then(|directory| directory.sync_all()).map_err(failed)?;
    if exported >= outbox.transactions {
        return Ok(writeln!(console.out, "exported {} to {shown}", text::count(exported, "transaction"))?);
    }
    let advice = if exported < outbox.entries.len() as u64 {
        "see the warnings above"
    } else {
        "the peer lists no more, so copy the rest with `sorcha-peer backup write`"
    };
    Err(Failure::Failed(format!(
        "{shown} has only {exported} of {} transactions: {advice}",
        outbox.transactions
    )))
}

/// Does nothing if the file exists. The names sort in the order in which the transactions were published.
async fn export_into(
    client: &Client,
    id: &Bytes,
    directory: &Path,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let v1::Transaction { incarnation, sequence, .. } = client.get_header(id.clone()).await?;
    let path = directory.join(format!("{incarnation:015}-{sequence:012}-{}.{EXTENSION}", hex::encode(id)));
    if path.exists() {
        return Ok(());
    }
    // An interrupted export must not leave a part of a file under its final name.
    let partial = path.with_extension("partial");
    let _absent = std::fs::remove_file(&partial);
    export(client, id.clone(), &partial, console).await?;
    std::fs::rename(&partial, &path)
        .map_err(|error| Failure::Failed(format!("{} cannot be written: {error}", path.display())))
}

pub(crate) async fn import(
    client: &Client,
    paths: &[PathBuf],
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    for path in paths {
        if path.is_dir() {
            import_directory(client, path, format, console).await?;
        } else {
            import_file(client, path, format, console).await?;
        }
    }
    Ok(())
}

/// A file that is refused, such as an unsigned one, does not hold up the others.
async fn import_directory(
    client: &Client,
    directory: &Path,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let shown = directory.display();
    let mut files: Vec<PathBuf> = std::fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| entry.map(|entry| entry.path())).collect())
        .map_err(|error| Failure::Usage(format!("{shown}: {error}")))?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == EXTENSION));
    files.sort_unstable();
    if files.is_empty() {
        console.warn(&format!("{shown} has no files of `outbox export --all`"));
    }
    let mut refused = 0;
    for file in &files {
        match import_file(client, file, format, console).await {
            Err(Failure::Usage(reason) | Failure::Refused(reason)) => {
                console.warn(&reason);
                refused += 1;
            }
            other => other?,
        }
    }
    if refused == 0 {
        return Ok(());
    }
    Err(Failure::Refused(format!(
        "{refused} of {} files in {shown} are not imported: see the warnings above",
        files.len()
    )))
}

async fn import_file(
    client: &Client,
    path: &Path,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let (id, batch) =
        read_export(path).map_err(|why| Failure::Usage(format!("{}: {why}", path.display())))?;
    let result = client.transfer(client.backup().restore_transactions(batch)).await?;
    if let Some(refusal) = result.refusals.first() {
        return Err(Failure::Refused(format!("{} is refused: {}", path.display(), refusal.reason)));
    }
    if format == Format::Table {
        writeln!(console.out, "{}", escape::text(&id))?;
    } else {
        console.stream_value(format, &Imported { id, duplicate: result.present > 0 })?;
    }
    Ok(())
}

/// The id in an export, and its transaction.
fn read_export(path: &Path) -> Result<(String, v1::TransactionBatch), String> {
    let source: Box<dyn std::io::Read> = if path.as_os_str() == "-" {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(path).map_err(|error| error.to_string())?)
    };
    let mut content = Vec::new();
    source
        .take(BACKUP_MESSAGE_BYTES_MAX as u64)
        .read_to_end(&mut content)
        .map_err(|error| error.to_string())?;
    let not_an_export = || "this file was not written by `outbox export`, or it was modified".to_owned();
    let end = content.iter().position(|byte| *byte == b'\n').ok_or_else(not_an_export)?;
    let Exported { id, envelope } = serde_json::from_slice(&content[..end]).map_err(|_| not_an_export())?;
    let envelope = envelope
        .ok_or("this export has no signature: submit what follows its first line as a new transaction")?;
    let batch = hex::decode(envelope).ok().and_then(|bytes| v1::TransactionBatch::decode(&bytes[..]).ok());
    let mut batch = batch.filter(|batch| batch.transactions.len() == 1).ok_or_else(not_an_export)?;
    batch.transactions[0].body = Some(Bytes::from(content).slice(end + 1..));
    // The file may come from the thief of a key.
    batch.accept_revoked = false;
    Ok((id, batch))
}
