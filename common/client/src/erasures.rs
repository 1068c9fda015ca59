//! The commands `register erase` and `register show --erasures`.

use std::time::Duration;

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape, text};
use sorcha_pki::{Authority, IssueRequest, SigningKey, SpiffeId, certificates_from_pem};
use sorcha_problems::wording::count;
use sorcha_proto::v1::{self, EraseRequest, ErasureInfo, ErasureMember, ListErasuresRequest};
use sorcha_registers::{Declaration, ERASURE_DOMAIN, Erasure};
use sorcha_text::environment::split_list;
use sorcha_text::peer_name;
use tokio::time::Instant;

use crate::client::{Client, PeerConnector};
use crate::count_transactions;
use crate::ids::TypedId;
use crate::register_effects::shows_effect;

/// Longest list of erasures: 100 with 1,000 ids and 250 members each.
const LIST_BYTES_MAX: usize = 32 << 20;
/// Validity of the certificate with which one erasure is signed for the operator. Its key is never stored.
const SIGNING_VALIDITY: SignedDuration = SignedDuration::from_mins(10);
/// How often `--wait` asks the peer.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// `register erase`.
#[derive(Debug, Clone, Args)]
pub struct EraseArgs {
    /// Name of the register, such as example.org/orders. You can omit the trust domain if it is the same as
    /// the peer's
    #[arg(value_name = "NAME")]
    pub register: String,
    /// Ids of up to 1,000 transactions to erase, or at least the first 8 digits of each
    #[arg(required = true, value_name = "ID")]
    pub ids: Vec<String>,
    /// Reason for the erasure, such as a ticket number. Every member keeps the reason permanently, so do not
    /// include personal data
    #[arg(long, value_name = "TEXT")]
    pub reason: String,
    /// Also erase transactions that this peer does not have, for example those that exist only in a backup.
    /// Requires their full ids
    #[arg(long)]
    pub force: bool,
    /// How long to wait for all members to confirm the erasure, such as 2m
    #[arg(long, value_name = "TIME", value_parser = text::duration)]
    pub wait: Option<Duration>,
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// `register erase`. `operator` loads the network's authority, and is called only for a register of the
/// operator.
pub async fn erase(
    connector: &impl PeerConnector,
    args: &EraseArgs,
    operator: impl AsyncFnOnce() -> Result<Option<Authority>, Failure>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let typed: Vec<TypedId> =
        args.ids.iter().flat_map(|ids| split_list(ids)).map(TypedId::parse).collect::<Result<_, _>>()?;
    let client = connector.connect().await?;
    let mut request = EraseRequest {
        name: args.register.clone(),
        reason: args.reason.clone(),
        force: args.force,
        ..EraseRequest::default()
    };
    for id in &typed {
        request.ids.push(id.whole(&client).await?);
    }
    let checked =
        client.answer(client.node().erase(EraseRequest { check_only: true, ..request.clone() })).await?;
    if shows_effect(args.confirm, console) {
        let members = list(&client, &checked.register, 1).await?.members.len();
        let effect = Effect::new(format!(
            "erase the bodies of {} of register {} at {}",
            count_transactions(checked.transactions.len() as u64),
            checked.register,
            count(members as u64, "member")
        ));
        if args.confirm.confirm(console, &effect)?.is_dry_run() {
            return Ok(());
        }
    }
    if checked.signer.ends_with("/operator")
        && !checked.transactions.is_empty()
        && let Some(authority) = operator().await?
    {
        request.signed = Some(
            sign_as_operator(&authority, &checked)
                .map_err(|why| Failure::Failed(format!("the erasure cannot be signed: {why}")))?,
        );
    }
    let erasure = client.answer(client.node().erase(request)).await?;
    let register = escape::text(&erasure.register);
    if connector.output() != Format::Table {
        console.value(connector.output(), &erasure)?;
    } else if erasure.transactions.is_empty() {
        writeln!(console.out, "These transactions of register {register} are erased already.")?;
    } else {
        writeln!(
            console.out,
            "Erasure {} of {} in register {register} is signed.",
            escape::text(&erasure.id),
            count_transactions(erasure.transactions.len() as u64)
        )?;
    }
    for id in &erasure.not_held {
        console.warn(&format!(
            "this peer does not hold transaction {id}: if the id is mistyped, erase the right one too"
        ));
    }
    warn_of_former_members(&list(&client, &erasure.register, 1).await?, console);
    match args.wait {
        Some(wait) => wait_for_members(&client, &erasure.register, wait, connector.output(), console).await,
        None if connector.output() == Format::Table => {
            let show = console.verb(&connector.options(), &format!("register show {register} --erasures"));
            Ok(writeln!(console.out, "See which members have confirmed: {show}")?)
        }
        None => Ok(()),
    }
}

fn warn_of_former_members(found: &v1::Erasures, console: &mut Console<'_>) {
    if !found.former_members.is_empty() {
        console.warn(&format!(
            "former members get no erasure, and keep the bodies that they had: {}; run `sorcha-peer register leave {} --force` there, or \
             delete their disks",
            found.former_members.join(", "),
            found.register
        ));
    }
}

fn sign_as_operator(
    authority: &Authority,
    checked: &ErasureInfo,
) -> Result<v1::SignedErasure, Box<dyn std::error::Error>> {
    let uri: SpiffeId = checked.signer.parse()?;
    let now = Timestamp::from_millisecond(checked.issued_unix_ms.try_into()?)?;
    let erasure = Erasure {
        network: uri.network().to_owned(),
        register: Declaration::founded(uri.network(), &checked.register, &checked.signer, [0; 16]).id(),
        name: checked.register.clone(),
        signer: checked.signer.clone(),
        issued_unix_ms: checked.issued_unix_ms,
        reason: checked.reason.clone(),
        ids: checked.transactions.iter().map(hex::FromHex::from_hex).collect::<Result<_, _>>()?,
    };
    // The time is the peer's. It must not be able to obtain a certificate for another day.
    if now.duration_since(Timestamp::now()).abs() > SIGNING_VALIDITY {
        return Err("the clocks of the peer and of this machine differ by more than ten minutes".into());
    }
    let issued = authority
        .issue(&IssueRequest { not_after: now + SIGNING_VALIDITY, ..IssueRequest::new(uri, now) })?;
    let encoded = erasure.encode();
    let signature =
        SigningKey::from_pem(issued.key_pem.as_bytes())?.sign(&[ERASURE_DOMAIN, &encoded].concat())?;
    let certificate =
        certificates_from_pem(issued.cert_pem.as_bytes())?.into_iter().next().unwrap_or_default();
    Ok(v1::SignedErasure { erasure: encoded, signature: signature.into(), certificate: certificate.into() })
}

async fn list(client: &Client, name: &str, limit: u32) -> Result<v1::Erasures, Failure> {
    let mut node = client.node().max_decoding_message_size(LIST_BYTES_MAX);
    client.answer(node.list_erasures(ListErasuresRequest { name: name.to_owned(), limit })).await
}

async fn wait_for_members(
    client: &Client,
    name: &str,
    wait: Duration,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let own = client.own_uri().await?;
    let end = Instant::now() + wait;
    loop {
        let members = list(client, name, 1).await?.members;
        let open = members.iter().filter(|member| member.state != "confirmed");
        let open: Vec<String> =
            open.map(|member| format!("{} ({})", peer_name(&member.uri, &own), member.state)).collect();
        if open.is_empty() {
            if format == Format::Table {
                writeln!(console.out, "All {} members have confirmed.", members.len())?;
            }
            return Ok(());
        }
        if Instant::now() >= end {
            return Err(Failure::TimedOut(format!(
                "the erasure holds, but these members have not confirmed it yet: {}",
                open.join(", ")
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// `register show --erasures`.
pub(crate) async fn show(
    client: &Client,
    name: &str,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let found = list(client, name, 0).await?;
    if format != Format::Table {
        return console.value(format, &found);
    }
    if found.count == 0 {
        return Ok(writeln!(console.out, "nothing is erased in register {}", escape::text(&found.register))?);
    }
    let member = |member: &ErasureMember| {
        let state = match member.state.as_str() {
            "confirmed" => Cell::toned("confirmed", Tone::Good),
            "pending" => Cell::toned("pending", Tone::Dim),
            "away" => Cell::toned("away: it erases when it is back", Tone::Warning),
            _ => Cell::toned("its version cannot erase: upgrade it", Tone::Bad),
        };
        vec![Cell::new(&member.uri), Cell::new(member.unconfirmed.to_string()), state]
    };
    console.table(&["MEMBER", "UNCONFIRMED", "STATE"], found.members.iter().map(member))?;
    warn_of_former_members(&found, console);
    writeln!(console.out)?;
    let own = client.own_uri().await?;
    let erasure = |erasure: &ErasureInfo| {
        let confirmed = found.members.len().saturating_sub(erasure.unconfirmed.len());
        vec![
            Cell::new(&erasure.id),
            Cell::new(text::second(erasure.issued_unix_ms)),
            Cell::new(peer_name(&erasure.signer, &own)),
            Cell::new(erasure.transactions.len().to_string()),
            Cell::new(format!("{confirmed} of {}", found.members.len())),
            Cell::new(&erasure.reason),
        ]
    };
    console.table(
        &["ERASURE", "SIGNED", "BY", "TRANSACTIONS", "CONFIRMED", "REASON"],
        found.erasures.iter().map(erasure),
    )?;
    match found.count.saturating_sub(found.erasures.len() as u64) {
        0 => Ok(()),
        earlier => Ok(writeln!(
            console.out,
            "and {earlier} earlier ones: GET /v1/registers/{}/erasures?limit=N lists them",
            escape::text(&found.register)
        )?),
    }
}
