//! The command `submit`: streams a file, standard input or a text to a peer as the body of a new transaction,
//! and prints the id.
//!
//! With `--ack`, the peer answers only once that many other peers have the transaction on disk (its holders),
//! or when `--wait` has passed.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use sorcha_cli::confirm::{ConfirmArgs, Decision, Effect};
use sorcha_cli::progress;
use sorcha_cli::text::duration;
use sorcha_cli::{Console, Failure, Format, escape};
use sorcha_problems::wording::count;
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::{
    CheckLabelsRequest, ListRegistersRequest, RegisterInfo, SubmitEnd, SubmitPart, SubmitResponse,
    SubmitStart,
};
use sorcha_settings::HOLDERS_MAX;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use crate::client::{Client, PeerConnector};
use crate::headers;

/// Bytes read at a time.
const READ_BYTES: usize = 256 * 1024;
/// Bytes sent at a time. The peer waits 30 s for a part, and this one takes 4 s at 32 kbit/s.
const PART_BYTES: usize = 16 * 1024;
/// Parts read and not yet sent.
const PARTS_QUEUED_MAX: usize = 64;

/// `submit`.
#[derive(Debug, Clone, Args)]
pub struct SubmitArgs {
    /// Register to submit to. For a private register, give the full name, such as example.org/orders
    #[arg(long, value_name = "R", default_value = "", allow_hyphen_values = true)]
    pub register: String,
    /// Fail unless the register is private. This prevents a mistyped name from publishing the transaction to
    /// all peers
    #[arg(long)]
    pub private: bool,
    /// Key that makes retries safe. Submitting again with the same key returns the original transaction. By
    /// default, keys are remembered for 24 hours
    #[arg(long, value_name = "KEY", default_value = "", allow_hyphen_values = true)]
    pub idempotency_key: String,
    /// Header that consumers get with the transaction, such as content-type:application/json. Can be
    /// repeated, up to 1 KiB in all. An erasure cannot remove headers, so keep personal data out of them
    #[arg(long = "header", value_name = "NAME:VALUE")]
    pub headers: Vec<String>,
    /// Where the transaction must be stored before the command succeeds. `local` waits only for this peer's
    /// disk. A number also waits for that many other peers. `site` and `zone` also wait for a peer in another
    /// site or zone [default: local]
    #[arg(long, value_name = "LEVEL", value_parser = parse_ack)]
    pub ack: Option<AckLevel>,
    /// How long to wait for the copies that --ack requires. After this time the command exits with code 5,
    /// but the transaction remains accepted
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "30s")]
    pub wait: Duration,
    /// File that contains the transaction's body, or - for standard input
    #[arg(required_unless_present = "text")]
    pub file: Option<PathBuf>,
    /// Text to use as the transaction's body, instead of a file
    #[arg(long, conflicts_with = "file", allow_hyphen_values = true)]
    pub text: Option<String>,
    /// `--dry-run` and `--yes`.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// The other peers that must hold a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AckLevel {
    /// 0 for `local`.
    holders: u32,
    /// `site` or `zone`; empty: any peer counts.
    outside: &'static str,
}

fn parse_ack(text: &str) -> Result<AckLevel, String> {
    let (holders, outside) = match (text, text.parse()) {
        ("local", _) => (0, ""),
        ("site", _) => (1, "site"),
        ("zone", _) => (1, "zone"),
        (_, Ok(holders @ 1..=HOLDERS_MAX)) => (holders, ""),
        _ => {
            return Err(format!(
                "write local, site, zone, or a number of other peers from 1 to {HOLDERS_MAX}"
            ));
        }
    };
    Ok(AckLevel { holders, outside })
}

/// The source of a body.
struct Source {
    reader: Box<dyn AsyncRead + Unpin>,
    /// 0 if unknown.
    bytes: u64,
    name: String,
}

/// `submit`.
pub async fn submit(
    connector: &impl PeerConnector,
    args: &SubmitArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let headers = headers::parse(&args.headers)?;
    let mut source = open(args).await?;
    let client = connector.connect().await?;
    if !headers.is_empty() {
        headers::check_support(&client).await?;
    }
    let doubt = if args.private { None } else { doubt_bare_label(&client, &args.register).await? };
    let has_warned = doubt.is_some();
    if confirm_readers(&client, args, doubt, console).await?.is_dry_run() {
        return Ok(());
    }
    let (parts, queued) = mpsc::channel(PARTS_QUEUED_MAX);
    let wait = connector.timeout().map_or(args.wait, |timeout| timeout.min(args.wait));
    let holders = args.ack.map(|ack| ack.holders);
    let outside = args.ack.map_or("", |ack| ack.outside);
    let start = SubmitStart {
        register: args.register.clone(),
        idempotency_key: args.idempotency_key.clone(),
        body_bytes: source.bytes,
        holders,
        outside: outside.to_owned(),
        wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
        headers,
    };
    // Without `--ack` the peer may wait for holders too, by its own default.
    let patience = client.timeout() + if holders == Some(0) { Duration::ZERO } else { wait };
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
    // A bare label was warned of above, in a way that peers before 0.2.0 support too.
    let is_repeated = |part: &&str| has_warned && part.contains("is an open register");
    let warning =
        submitted.warning.split("; ").filter(|part| !is_repeated(part)).collect::<Vec<_>>().join("; ");
    if !warning.is_empty() {
        console.warn(&warning);
    }
    let id = hex::encode(&submitted.id);
    let key = &args.idempotency_key;
    if let Some(other) = &submitted.other_register {
        return Err(Failure::Refused(escape::text(&format!(
            "nothing was submitted: the key '{key}' belongs to transaction {id} in the register '{other}'; use another key for '{}'",
            args.register
        ))));
    }
    if submitted.other_body {
        console.warn(&format!(
            "the key '{key}' belongs to transaction {id}, which has another body, so this body was not published: give each transaction \
             its own key"
        ));
    }
    if connector.output() == Format::Table {
        writeln!(console.out, "{id}")?;
    } else {
        console.value(connector.output(), &submitted)?;
    }
    console.out.flush()?;
    // Behind a load balancer, the submission may have reached another peer than the check.
    if !args.headers.is_empty() && !submitted.headers_accepted {
        return Err(Failure::Failed(format!("{id} is accepted, but without its headers: upgrade the peer")));
    }
    if !outside.is_empty() && submitted.outside.is_none() {
        let message = format!(
            "{id} is accepted, but this peer cannot tell whether another {outside} holds it: upgrade the peer"
        );
        return Err(Failure::TimedOut(message));
    }
    if !submitted.pending {
        return Ok(());
    }
    let holders = match submitted.holders {
        0 if !outside.is_empty() => {
            format!("no peers of another {outside} (those without the setting `{outside}` never count)")
        }
        0 => "no other peers".to_owned(),
        1 => "only 1 other peer".to_owned(),
        holders => format!("only {holders} other peers"),
    };
    let verb = console.verb(&connector.options(), &format!("holders {id}"));
    Err(Failure::TimedOut(format!(
        "{id} is accepted and durable at this peer, but {holders} hold it so far: replication continues, and {verb} shows its progress"
    )))
}

/// Shows who will be able to read the transaction, in a dry run or if the register is the short name of a
/// private one.
async fn confirm_readers(
    client: &Client,
    args: &SubmitArgs,
    doubt: Option<String>,
    console: &mut Console<'_>,
) -> Result<Decision, Failure> {
    let label = &args.register;
    if doubt.is_none() && !args.confirm.dry_run {
        return Ok(Decision::Proceed);
    }
    let namesakes = match label.split_once('/') {
        Some((_, short_name)) => list_private_registers(client, short_name).await?,
        None => Vec::new(),
    };
    let action = match namesakes.iter().find(|register| register.name == *label) {
        Some(register) => {
            format!(
                "publish 1 transaction to {} of register {label}",
                count(register.members.len() as u64, "member")
            )
        }
        None if args.private => {
            return Err(Failure::Refused(escape::text(&format!(
                "this peer knows no private register '{label}': write the full name that `register list` shows"
            ))));
        }
        None => "publish 1 transaction to all peers, which cannot be undone".to_owned(),
    };
    args.confirm.confirm(console, &Effect::new(action).with_doubts(doubt))
}

/// The warning if `label` is the name of a private register without its trust domain, and is not listed in
/// `registers.open`.
async fn doubt_bare_label(client: &Client, label: &str) -> Result<Option<String>, Failure> {
    let short_name = label.trim_matches(|letter: char| !letter.is_alphanumeric());
    if label.contains('/') {
        return Ok(None);
    }
    let Some(register) = list_private_registers(client, short_name).await?.into_iter().next() else {
        return Ok(None);
    };
    // The peer has no warning about a listed label. It has none either if the caller may not read the label,
    // but then warns in its answer.
    let request = CheckLabelsRequest { registers: vec![label.to_owned()], ..CheckLabelsRequest::default() };
    let checked = client.answer_within(client.timeout(), client.node().check_labels(request)).await;
    if checked.is_ok_and(|answer| answer.into_inner().warnings.is_empty()) {
        return Ok(None);
    }
    Ok(Some(format!(
        "'{label}' is an open register, which every peer can read; for the private one write --register {}",
        register.name
    )))
}

/// The private registers with this name in any trust domain. Only a timeout is an error, because peers of
/// earlier versions do not know the request.
async fn list_private_registers(client: &Client, short_name: &str) -> Result<Vec<RegisterInfo>, Failure> {
    if short_name.is_empty() {
        return Ok(Vec::new());
    }
    let request = ListRegistersRequest { short_name: short_name.to_owned() };
    match client.answer_within(client.timeout(), client.node().list_registers(request)).await {
        Ok(answer) => Ok(answer.into_inner().registers),
        Err(failure @ Failure::TimedOut(_)) => Err(failure),
        Err(_) => Ok(Vec::new()),
    }
}

async fn open(args: &SubmitArgs) -> Result<Source, Failure> {
    if let Some(text) = &args.text {
        let bytes = text.len() as u64;
        let reader = Box::new(std::io::Cursor::new(text.clone().into_bytes()));
        return Ok(Source { reader, bytes, name: "--text".to_owned() });
    }
    let path = args.file.as_deref().unwrap_or(Path::new("-"));
    if path.as_os_str() == "-" {
        let reader = Box::new(tokio::io::stdin());
        return Ok(Source { reader, bytes: 0, name: "standard input".to_owned() });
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
    Ok(Source { reader: Box::new(file), bytes, name: path.display().to_string() })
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
        let read =
            read.map_err(|error| Failure::Failed(format!("{} cannot be read: {error}", source.name)))?;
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
        // The peer has already responded. Wait here, so that the `select!` in `submit` returns that response
        // from `answer`.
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
    let failure = |status: Status| {
        // A peer that lacks the method takes it for an administrative one if the caller is an application.
        let is_unknown = status.code() == Code::Unimplemented
            || status.code() == Code::PermissionDenied && status.message().contains("SubmitPrivateStream");
        if is_private && is_unknown {
            let message = "nothing was submitted: the peer is older than 0.2.0 and cannot promise that a transaction stays private; upgrade it";
            return Failure::Refused(message.to_owned());
        }
        client.failure(&status)
    };
    match answers.map_err(failure)?.into_inner().message().await {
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
