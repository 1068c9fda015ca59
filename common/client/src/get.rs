//! The command `get`: writes the body of one transaction, given by its id, to a file or to standard output.
//! Its headers go to standard error.

use std::io::{BufWriter, ErrorKind, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use sorcha_cli::body::BodyWriter;
use sorcha_cli::{Console, Failure, Format, escape};
use sorcha_proto::v1::{BodyPart, GetTransactionRequest, Transaction};
use tonic::Streaming;

use crate::client::{Client, PeerConnector};
use crate::ids::TypedId;
use crate::{headers, tail, trace};

/// `get`.
#[derive(Debug, Clone, Args)]
#[command(
    after_long_help = "A terminal shows unprintable bytes escaped. A file or a pipe gets the exact body."
)]
pub struct GetArgs {
    /// Id of the transaction, or at least its first 8 digits, as shown by `tail`
    pub id: String,
    /// File to create, or - for standard output. An existing file is not overwritten [default: standard
    /// output]
    pub file: Option<PathBuf>,
    /// Print only the transaction's headers, even if its body is erased. Without this option, headers are
    /// printed on standard error
    #[arg(long, conflicts_with = "file")]
    pub headers: bool,
}

/// `get`.
pub async fn get(
    connector: &impl PeerConnector,
    args: &GetArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let id = TypedId::parse(&args.id)?;
    let client = connector.connect().await?;
    if args.headers {
        return print_headers(&client, &id, connector.output(), console).await;
    }
    let (transaction, source) = locate(&client, &id).await?;
    for line in headers::describe(&transaction) {
        writeln!(console.err, "{line}")?;
    }
    let Some(path) = args.file.as_ref().filter(|path| path.as_os_str() != "-") else {
        let mut body = BodyWriter::new(console);
        copy(client, source, &mut body).await?;
        return body.finish();
    };
    let name = path.display();
    let file = std::fs::File::create_new(path).map_err(|error| {
        Failure::Usage(match error.kind() {
            ErrorKind::AlreadyExists => {
                format!("{name} already exists and was not overwritten: choose another file name")
            }
            _ => format!("{name} cannot be written: {error}"),
        })
    })?;
    let mut file = BufWriter::new(file);
    let written = copy(client, source, &mut file).await.and_then(|()| Ok(file.flush()?));
    if written.is_err() {
        // No incomplete body is left behind.
        let _left = std::fs::remove_file(path);
    }
    written
}

async fn print_headers(
    client: &Client,
    id: &TypedId,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let transaction = client.get_header(id.bytes(client).await?).await?;
    if format != Format::Table {
        return console.value(format, &transaction.headers);
    }
    for line in headers::describe(&transaction) {
        writeln!(console.out, "{line}")?;
    }
    Ok(())
}

/// Where a body is read from.
enum BodySource {
    /// The peer's store, at this position in the order of arrival.
    Position(u64),
    /// The outbox. The transaction has returned there because this peer has lost its right to publish in the
    /// transaction's private register.
    Returned(Box<Streaming<BodyPart>>),
}

async fn locate(client: &Client, id: &TypedId) -> Result<(Transaction, BodySource), Failure> {
    let id = id.bytes(client).await?;
    match trace::read_trace(client, id.clone(), Duration::ZERO).await {
        Ok(trace) if trace.transaction.as_ref().is_some_and(|transaction| transaction.erased) => {
            let register = escape::text(&trace.transaction.unwrap_or_default().register);
            Err(Failure::Refused(format!(
                "its body is erased: `register show {register} --erasures` says why"
            )))
        }
        Ok(trace) => Ok((trace.transaction.unwrap_or_default(), BodySource::Position(trace.position))),
        Err(refusal @ Failure::Refused(_)) => {
            let request = GetTransactionRequest { id: id.clone(), header_only: false };
            let parts =
                client.answer_within(client.timeout(), client.node().get_returned_body(request)).await;
            let source = BodySource::Returned(Box::new(parts.map_err(|_| refusal)?.into_inner()));
            Ok((client.get_header(id).await?, source))
        }
        Err(failure) => Err(failure),
    }
}

async fn copy(client: Client, source: BodySource, to: &mut dyn Write) -> Result<(), Failure> {
    match source {
        BodySource::Position(position) => tail::body(client, position, to).await,
        BodySource::Returned(mut parts) => {
            while let Some(part) = client
                .while_progressing(client.timeout(), parts.message())
                .await?
                .map_err(|status| client.failure(&status))?
            {
                to.write_all(&part.body)?;
            }
            Ok(())
        }
    }
}
