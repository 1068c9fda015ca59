//! Streams a file, standard input or a text to a peer as the body of one new transaction, and prints the id.
//!
//! With `--ack`, the peer answers only once that many other peers have the transaction on disk, or when
//! `--wait` has passed.

use std::io::IsTerminal as _;
use std::path::Path;

use bytes::Bytes;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use sorcha_cli::{Console, Failure, Format, escape, progress};
use sorcha_content::export_line::{ExportKind, detect_export};
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::{SubmitEnd, SubmitPart, SubmitResponse, SubmitStart};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt, BufReader};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::args::SubmitArgs;
use super::call::{PART_BYTES, answer_timeout, check_copies};
use super::readers::confirm_readers;
use crate::client::{Client, PeerConnector};
use crate::headers;

/// Bytes read at a time.
const READ_BYTES: usize = 256 * 1024;
/// Parts read and not yet sent.
const PARTS_QUEUED_MAX: usize = 64;

struct Source {
    reader: BufReader<Box<dyn AsyncRead + Unpin>>,
    /// 0 if unknown.
    bytes: u64,
    name: String,
    /// Whether the user types the body, and should see any question first.
    is_typed: bool,
    /// Whether the body comes from standard input.
    is_pipe: bool,
}

impl Source {
    fn new(reader: Box<dyn AsyncRead + Unpin>, bytes: u64, name: String) -> Self {
        Self {
            reader: BufReader::with_capacity(READ_BYTES, reader),
            bytes,
            name,
            is_typed: false,
            is_pipe: false,
        }
    }
}

/// `submit` without `--each-line` and `--import`.
pub(super) async fn submit_one(
    connector: &impl PeerConnector,
    args: &SubmitArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let headers = headers::parse(&args.headers)?;
    let mut source = open(args).await?;
    let client = connector.connect().await?;
    let register = args.register_name();
    let doubts = doubt_body(&client, &mut source).await?.into_iter().collect();
    if confirm_readers(&client, args, register, "1 transaction", doubts, console).await?.is_dry_run() {
        return Ok(());
    }
    let (parts, queued) = mpsc::channel(PARTS_QUEUED_MAX);
    let start = SubmitStart {
        register: register.to_owned(),
        idempotency_key: args.key().to_owned(),
        body_bytes: source.bytes,
        headers,
        ..args.to_start(connector.timeout())
    };
    let patience = answer_timeout(&client, &start);
    let bar = hidden_bar(source.bytes);
    let feeding = feed(&client, start, &mut source, parts, &bar, console.progress);
    let answering = answer(&client, args.private, queued);
    tokio::pin!(answering);
    let answered = tokio::select! {
        biased;
        // First, because the peer may refuse before it has read everything.
        answered = &mut answering => answered,
        fed = feeding => match fed {
            Ok(()) => client.while_progressing(patience, answering).await.flatten(),
            Err(failure) => Err(failure),
        },
    };
    bar.finish_and_clear();
    let submitted = answered?;
    if !submitted.warning.is_empty() {
        console.warn(&submitted.warning);
    }
    let id = hex::encode(&submitted.id);
    let key = args.key();
    // A peer before 0.5.0 reports a reused key in a response that looks like a success.
    if submitted.other_body || submitted.other_register.is_some() {
        return Err(Failure::Refused(escape::text(&format!(
            "the idempotency key '{key}' belongs to transaction {id}, which has another body or register: give each transaction its own key"
        ))));
    }
    if connector.output() == Format::Table {
        writeln!(console.out, "{id}")?;
    } else {
        console.value(connector.output(), &submitted)?;
    }
    console.out.flush()?;
    check_copies(&submitted, &id, || {
        let verb = console.verb(&connector.options(), &format!("holders {id}"));
        format!("replication continues, and {verb} shows its progress")
    })
}

async fn open(args: &SubmitArgs) -> Result<Source, Failure> {
    if let Some(text) = &args.text {
        let bytes = text.len() as u64;
        let reader = Box::new(std::io::Cursor::new(text.clone().into_bytes()));
        return Ok(Source::new(reader, bytes, "--text".to_owned()));
    }
    let path = args.file.as_deref().unwrap_or(Path::new("-"));
    if path.as_os_str() == "-" {
        let reader = Box::new(tokio::io::stdin());
        let source = Source::new(reader, 0, "standard input".to_owned());
        return Ok(Source { is_typed: std::io::stdin().is_terminal(), is_pipe: true, ..source });
    }
    let unreadable = |error: std::io::Error| {
        let path = path.display().to_string();
        let advice = if error.kind() == std::io::ErrorKind::NotFound {
            format!(". Name a file, or submit this text itself with --text {}", escape::shell_word(&path))
        } else {
            String::new()
        };
        Failure::Usage(format!("{path} cannot be read: {error}{advice}"))
    };
    let file = tokio::fs::File::open(path).await.map_err(unreadable)?;
    let found = file.metadata().await.map_err(unreadable)?;
    if found.is_dir() {
        return Err(Failure::Usage(format!("{} is a directory: name a file", path.display())));
    }
    let bytes = if found.is_file() { found.len() } else { 0 };
    Ok(Source::new(Box::new(file), bytes, path.display().to_string()))
}

/// The warning if the body is an export, or an empty pipe, whose writer has probably failed. A pipe that
/// stays silent for the client's timeout is not checked.
async fn doubt_body(client: &Client, source: &mut Source) -> Result<Option<String>, Failure> {
    if source.is_typed {
        return Ok(None);
    }
    let name = &source.name;
    let Ok(start) = tokio::time::timeout(client.timeout(), source.reader.fill_buf()).await else {
        return Ok(None);
    };
    let start = start.map_err(|error| describe_read_error(name, &error))?;
    if start.is_empty() && source.is_pipe {
        return Ok(Some(format!("{name} is empty, so the transaction would have no content")));
    }
    Ok(detect_export(start).map(|kind| match kind {
        ExportKind::Private => format!(
            "{name} is an export of a private register, and would become one body that all readers of the target can read: add --import, which keeps its transactions private"
        ),
        ExportKind::Open => format!(
            "{name} is an export, and would become one body, with any private transactions in it: add --import to submit its transactions"
        ),
    }))
}

fn describe_read_error(name: &str, error: &std::io::Error) -> Failure {
    Failure::Failed(format!("{name} cannot be read: {error}"))
}

async fn feed(
    client: &Client,
    start: SubmitStart,
    source: &mut Source,
    parts: mpsc::Sender<SubmitPart>,
    bar: &ProgressBar,
    is_bar_wanted: bool,
) -> Result<(), Failure> {
    send(client, &parts, Part::Start(start)).await?;
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let read = source.reader.read(&mut buffer).await;
        let read = read.map_err(|error| describe_read_error(&source.name, &error))?;
        if read == 0 {
            return send(client, &parts, Part::End(SubmitEnd {})).await;
        }
        for part in buffer[..read].chunks(PART_BYTES) {
            send(client, &parts, Part::Body(Bytes::copy_from_slice(part))).await?;
        }
        bar.inc(read as u64);
        if is_bar_wanted && bar.is_hidden() && bar.elapsed() > progress::AFTER {
            bar.set_draw_target(ProgressDrawTarget::stderr());
        }
    }
}

async fn send(client: &Client, parts: &mpsc::Sender<SubmitPart>, part: Part) -> Result<(), Failure> {
    match client.while_progressing(client.timeout(), parts.send(SubmitPart { part: Some(part) })).await? {
        Ok(()) => Ok(()),
        // The peer has already responded. Wait here, so that the `select!` in `submit_one` returns that
        // response from `answer`.
        Err(_) => std::future::pending().await,
    }
}

async fn answer(
    client: &Client,
    is_private: bool,
    parts: mpsc::Receiver<SubmitPart>,
) -> Result<SubmitResponse, Failure> {
    let mut node = client.node();
    let parts = ReceiverStream::new(parts);
    let answers =
        if is_private { node.submit_private_stream(parts).await } else { node.submit_stream(parts).await };
    match answers.map_err(|status| client.failure(&status))?.into_inner().message().await {
        Ok(Some(answer)) => Ok(answer),
        Ok(None) => Err(Failure::Failed("the peer ended the call without an answer".to_owned())),
        Err(status) => Err(client.failure(&status)),
    }
}

/// A progress bar that is hidden at first; 0 bytes: unknown.
fn hidden_bar(bytes: u64) -> ProgressBar {
    let (length, template) = match bytes {
        0 => (None, "{spinner} {bytes} {bytes_per_sec}"),
        known => (Some(known), "{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}"),
    };
    let style = ProgressStyle::with_template(template).expect("a fixed template");
    ProgressBar::with_draw_target(length, ProgressDrawTarget::hidden()).with_style(style)
}
