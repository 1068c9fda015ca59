//! The commands `outbox export` and `outbox import`, which carry one transaction from a peer that cannot reach others to another peer.
//!
//! The file has the transaction as JSON in its first line, and then the body. The field `envelope` is a `TransactionBatch` without the
//! body, in hexadecimal digits.

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use sorcha_cli::{Console, Failure, Format, escape};
use sorcha_proto::BACKUP_MESSAGE_BYTES_MAX;
use sorcha_proto::v1::{self, ExportTransactionRequest, GetTransactionRequest};

use crate::client::Client;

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
    // Fails at a peer of version 0.1.0, with an application's token, and for a transaction of a removed writer.
    let batch = client
        .transfer(client.backup().export_transaction(ExportTransactionRequest { id: id.clone() }))
        .await;
    let request = GetTransactionRequest { id, header_only: batch.is_ok() };
    let transaction = client.transfer(client.node().get_transaction(request)).await?;
    let (body, envelope) = if let Ok(mut batch) = batch {
        let body = batch.transactions.first_mut().and_then(|exported| exported.body.take());
        (body.unwrap_or_default(), Some(hex::encode(batch.encode_to_vec())))
    } else {
        writeln!(
            console.err,
            "{}: warning: the export has no signature, so it can be submitted again but not imported",
            console.program
        )?;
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

pub(crate) async fn import(
    client: &Client,
    files: &[PathBuf],
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    for path in files {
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
