//! The command `register`: creates, changes, lists and shows private registers.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde::Serialize;
use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape, text};
use sorcha_proto::v1::preview_register_change_request::Change;
use sorcha_proto::v1::{
    AddToRegisterRequest, CreateRegisterRequest, GetRegisterRequest, RecoverRegisterRequest,
    RegisterHistoryEntry, RegisterInfo, RemoveFromRegisterRequest, SetRegisterRetentionRequest,
};
use sorcha_text::peer_name;

use crate::client::{Client, PeerConnector};
use crate::erasures::{self, EraseArgs};
use crate::ids::TypedId;
use crate::name_hints::explain_refusal;
use crate::open_registers::{self, CreateOpenArgs};
use crate::participation::{self, ParticipationVerb};
use crate::register_effects::confirm_change;
use crate::register_list::{ListArgs, describe_count, list, retention};
use crate::register_removals::print_removals;

/// The subcommands of `register`.
#[derive(Debug, Subcommand)]
pub enum RegisterVerb {
    /// Create a private register, with this peer as a member and an owner
    Create {
        /// Name of the register, such as orders. This peer's trust domain is added to form the full name,
        /// such as example.org/orders
        name: String,
        /// Peers that store and read the register, given as names, SPIFFE URIs or patterns such as
        /// 'berlin-*'. A pattern does not apply to peers that join later
        #[arg(long, value_name = "PEERS", value_delimiter = ',')]
        members: Vec<String>,
        /// Peers that may publish. They become members, and so read too [default: all members]
        #[arg(long, value_name = "PEERS", value_delimiter = ',')]
        writers: Vec<String>,
        /// Additional owners. An owner may change the register's members, roles and retention
        #[arg(long, value_name = "PEERS", value_delimiter = ',')]
        owners: Vec<String>,
        /// How long members keep transactions, such as 1y. Use `none` to keep them indefinitely
        #[arg(long, value_name = "TIME", value_parser = parse_age, default_value = "none")]
        retention_age: u64,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Create an open register, which every peer can read. This is needed only on a peer that belongs to a
    /// private register
    CreateOpen(CreateOpenArgs),
    /// Add members to a private register. New members receive all its transactions, including earlier ones
    Add {
        /// Name of the register
        name: String,
        /// Peers to add, given as names (see the `peers` command), SPIFFE URIs or patterns
        #[arg(required = true, value_delimiter = ',')]
        peers: Vec<String>,
        /// Also give these peers the writer role, which lets them publish
        #[arg(long)]
        writer: bool,
        /// Also give these peers the owner role, which lets them change the register's members, roles and
        /// retention
        #[arg(long)]
        owner: bool,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Remove members from a private register. They keep the transactions that they already have, but receive
    /// no new ones
    Remove {
        /// Name of the register
        name: String,
        /// Peers to remove, given as names, SPIFFE URIs or patterns
        #[arg(required = true, value_delimiter = ',')]
        peers: Vec<String>,
        /// Remove only the writer role. The peers remain members
        #[arg(long, conflicts_with = "owner")]
        writer: bool,
        /// Remove only the owner role. The peers remain members
        #[arg(long)]
        owner: bool,
        /// Remove a writer without waiting for offline members to report which of its transactions they have.
        /// If only offline members have a transaction from that writer, the transaction becomes invalid
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Change how long the members of a private register keep its transactions
    Set {
        /// Name of the register
        name: String,
        /// How long members keep transactions, such as 30d, 6mo or 1y. Use `none` to keep them indefinitely.
        /// A time that looks like a mistake and deletes transactions needs a confirmation or --yes
        #[arg(long, value_name = "TIME", value_parser = parse_age)]
        retention_age: u64,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Give a private register a new owner. First run this command on the new owner to claim the register.
    /// Then run it with --owner on every other member
    Recover {
        /// Name of the register
        name: String,
        /// Accept PEER as the new owner. If PEER has a different register with the same name, this peer
        /// discards its own register and uses PEER's
        #[arg(long, value_name = "PEER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        owner: Option<String>,
        /// Claim the register even if it still has an owner. The current owner loses its role
        #[arg(long, conflicts_with = "owner")]
        force: bool,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Permanently erase the bodies of transactions on all members of a private register. The headers are
    /// kept
    Erase {
        #[command(flatten)]
        args: EraseArgs,
        /// The `ca` directory in the network's state directory. Needed only for registers managed by
        /// `sorcha-operator local`
        #[arg(long, value_name = "DIR")]
        ca: Option<PathBuf>,
    },
    /// Leaving and rejoining.
    #[command(flatten)]
    Participation(ParticipationVerb),
    /// The subcommands that change nothing.
    #[command(flatten)]
    Read(RegisterReadVerb),
}

/// The subcommands of `register` that change nothing.
#[derive(Debug, Subcommand)]
pub enum RegisterReadVerb {
    /// List the peer's private registers, and its open registers with their sizes
    List(ListArgs),
    /// Show the members of a private register, their roles and the history of changes
    Show(ShowArgs),
}

impl RegisterVerb {
    /// The name of the private register that must exist, as it was typed.
    fn register(&self) -> Option<&str> {
        match self {
            Self::Create { .. } | Self::CreateOpen(_) => None,
            Self::Add { name, .. }
            | Self::Remove { name, .. }
            | Self::Set { name, .. }
            | Self::Recover { name, .. } => Some(name),
            Self::Erase { args, .. } => Some(&args.register),
            Self::Participation(verb) => Some(verb.register()),
            Self::Read(verb) => verb.register(),
        }
    }
}

impl RegisterReadVerb {
    /// The name of the private register that must exist, as it was typed.
    pub fn register(&self) -> Option<&str> {
        match self {
            Self::List(_) => None,
            Self::Show(args) => Some(&args.register),
        }
    }
}

/// `register show`.
#[derive(Debug, Clone, Args)]
pub struct ShowArgs {
    /// Name of the register, such as example.org/orders. You can omit the trust domain if it is the same as
    /// the peer's
    #[arg(value_name = "NAME")]
    pub register: String,
    /// Show who was a member at this time, such as 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "transaction")]
    pub at: Option<u64>,
    /// Show which peers could have read this transaction. The list includes every peer that was a member at
    /// any time after the transaction was published
    #[arg(long, value_name = "ID")]
    pub transaction: Option<String>,
    /// Show the erasures, and which members have confirmed them
    #[arg(long, conflicts_with_all = ["at", "transaction"])]
    pub erasures: bool,
}

/// The answer to `show --at` and `show --transaction`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Readers<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    transaction: Option<String>,
    /// The time that was asked for, or that of the transaction's publication.
    at_unix_ms: u64,
    members: BTreeSet<&'a str>,
}

/// Parses `--retention-age` to milliseconds; 0 for `none`.
fn parse_age(given: &str) -> Result<u64, String> {
    if given.trim().eq_ignore_ascii_case("none") {
        return Ok(0);
    }
    Ok(u64::try_from(text::retention(given)?.as_millis()).unwrap_or(u64::MAX).max(1))
}

fn parse_time(given: &str) -> Result<u64, String> {
    let unix_ms = sorcha_text::parse_time(given).map_err(|error| error.advice().to_owned())?;
    Ok(u64::try_from(unix_ms).unwrap_or(0))
}

/// `register`.
pub async fn register(
    connector: &impl PeerConnector,
    verb: RegisterVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let name = verb.register().map(str::to_owned);
    let result = Box::pin(run(connector, verb, console)).await;
    explain_refusal(connector, name.as_deref(), result, console).await
}

async fn run(
    connector: &impl PeerConnector,
    verb: RegisterVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let is_new = matches!(verb, RegisterVerb::Create { .. });
    let is_claim = matches!(verb, RegisterVerb::Recover { owner: None, .. });
    let (mut change, flags) = match verb {
        RegisterVerb::Read(verb) => return read(connector, &verb, console).await,
        RegisterVerb::Participation(verb) => return participation::run(connector, &verb, console).await,
        RegisterVerb::CreateOpen(args) => {
            open_registers::create(connector, &args).await?;
            return open_registers::print_created(&args, connector.output(), console);
        }
        RegisterVerb::Erase { args, ca } => {
            let authority = async || {
                ca.as_deref().map(sorcha_pki::files::read_authority).transpose().map_err(Failure::usage)
            };
            return erasures::erase(connector, &args, authority, console).await;
        }
        RegisterVerb::Recover { name, owner, force, confirm } => (
            Change::Recover(RecoverRegisterRequest { name, owner: owner.unwrap_or_default(), force }),
            confirm,
        ),
        RegisterVerb::Create { name, members, writers, owners, retention_age, confirm } => {
            let request = CreateRegisterRequest {
                name,
                members,
                writers,
                only_listed_writers: false,
                owners,
                retention_age_ms: retention_age,
            };
            (Change::Create(request), confirm)
        }
        RegisterVerb::Add { name, peers, writer, owner, confirm } => {
            (Change::Add(AddToRegisterRequest { name, peers, writer, owner }), confirm)
        }
        RegisterVerb::Remove { name, peers, writer, owner, force, confirm } => {
            let role = match (writer, owner) {
                (true, _) => "writer",
                (false, true) => "owner",
                (false, false) => "member",
            };
            (Change::Remove(RemoveFromRegisterRequest { name, peers, role: role.to_owned(), force }), confirm)
        }
        RegisterVerb::Set { name, retention_age, confirm } => {
            let request = SetRegisterRetentionRequest { name, age_ms: retention_age, confirmed: confirm.yes };
            (Change::Retention(request), confirm)
        }
    };
    let client = connector.connect().await?;
    if confirm_change(&client, &mut change, flags, console).await?.is_dry_run() {
        return Ok(());
    }
    let register = send_change(&client, change).await?;
    if connector.output() != Format::Table {
        return console.value(connector.output(), &register);
    }
    print_register(console, &register)?;
    if let Some(owner) = register.owners.first().filter(|_| is_claim && register.members.len() > 1) {
        let name = escape::text(&register.name);
        let owner = escape::text(owner);
        writeln!(
            console.out,
            "\nAt every other member run: sorcha-peer register recover {name} --owner {owner}"
        )?;
    }
    if is_new {
        let name = escape::text(&register.name);
        let submit = console.verb(&connector.options(), &format!("submit --private --register {name}"));
        writeln!(console.out, "\nSubmit with the full name: {submit}")?;
    }
    Ok(())
}

async fn send_change(client: &Client, change: Change) -> Result<RegisterInfo, Failure> {
    let mut node = client.node();
    match change {
        Change::Create(request) => client.answer(node.create_register(request)).await,
        Change::Add(request) => client.answer(node.add_to_register(request)).await,
        Change::Remove(request) => client.answer(node.remove_from_register(request)).await,
        Change::Recover(request) => client.answer(node.recover_register(request)).await,
        Change::Retention(request) => client.answer(node.set_register_retention(request)).await,
    }
}

/// `register list` and `register show`.
pub async fn read(
    connector: &impl PeerConnector,
    verb: &RegisterReadVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = &connector.connect().await?;
    let format = connector.output();
    match verb {
        RegisterReadVerb::List(args) => list(client, format, args, console).await,
        RegisterReadVerb::Show(args) if args.erasures => {
            erasures::show(client, &args.register, format, console).await
        }
        RegisterReadVerb::Show(args) => show(client, format, args, console).await,
    }
}

async fn show(
    client: &Client,
    format: Format,
    args: &ShowArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let request = GetRegisterRequest { name: args.register.clone() };
    let register = client.answer(client.node().get_register(request)).await?;
    let name = register.name.as_str();
    let (readers, heading) = if let Some(id) = &args.transaction {
        let found = client.get_header(TypedId::parse(id)?.bytes(client).await?).await?;
        let id = hex::encode(&found.id);
        let at_unix_ms = found.published_unix_ms;
        if !found.private || found.register != name {
            let kind = if found.private { "private" } else { "open" };
            return Err(Failure::Refused(format!(
                "transaction {id} is not of the private register {name}, but of the {kind} register '{}'",
                escape::text(&found.register)
            )));
        }
        let heading = format!(
            "{id} was published at {}. New members get earlier transactions too, so every member of {name} since then could have read it:",
            text::time(at_unix_ms)
        );
        let members = members_between(&register.history, at_unix_ms, u64::MAX);
        (Readers { name, transaction: Some(id), at_unix_ms, members }, heading)
    } else if let Some(at_unix_ms) = args.at {
        let members = members_between(&register.history, at_unix_ms, at_unix_ms);
        let heading = format!("members of {name} at {}:", text::time(at_unix_ms));
        (Readers { name, transaction: None, at_unix_ms, members }, heading)
    } else if format == Format::Table {
        print_register(console, &register)?;
        // Two URIs do not fit side by side on a terminal. A pipe keeps them.
        let own_uri = match console.out_width {
            Some(_) => client.own_uri().await.unwrap_or_default(),
            None => String::new(),
        };
        print_history(console, &register.history, &own_uri)?;
        return print_removals(console, &register);
    } else {
        return console.value(format, &register);
    };
    if format != Format::Table {
        return console.value(format, &readers);
    }
    writeln!(console.out, "{}", escape::text(&heading))?;
    if readers.members.is_empty() {
        writeln!(console.out, "none")?;
    }
    for member in readers.members {
        writeln!(console.out, "{}", escape::text(member))?;
    }
    Ok(())
}

/// The peers that were members at some time from `from` to `to`, both included.
fn members_between(history: &[RegisterHistoryEntry], from: u64, to: u64) -> BTreeSet<&str> {
    let mut members = BTreeSet::new();
    for entry in history.iter().filter(|entry| entry.role == "member") {
        if entry.action == "granted" && entry.at_unix_ms <= to {
            members.insert(entry.peer.as_str());
        } else if entry.action == "removed" && entry.at_unix_ms <= from {
            members.remove(entry.peer.as_str());
        }
    }
    members
}

/// The register as it is now, and its members.
fn print_register(console: &mut Console<'_>, register: &RegisterInfo) -> Result<(), Failure> {
    let behind = if register.caught_up || !register.is_member { "" } else { ", not caught up yet" };
    let mut lines = vec![
        ("register", escape::text(&register.name)),
        ("id", escape::text(&register.id)),
        ("created by", escape::text(&register.founder)),
        ("declaration", register.number.to_string()),
        ("retention", retention(register)),
        ("transactions", format!("{}{behind}", describe_count(register))),
    ];
    lines.extend(
        register.warnings.iter().map(|it| ("warning", console.tone(Tone::Warning, &escape::text(it)))),
    );
    console.fields(14, &lines)?;
    let row = |member: &String| {
        let mark = |peers: &[String]| Cell::new(if peers.contains(member) { "yes" } else { "-" });
        vec![Cell::new(member), mark(&register.writers), mark(&register.owners), mark(&register.linked)]
    };
    writeln!(console.out)?;
    console.table(&["MEMBER", "WRITER", "OWNER", "LINKED"], register.members.iter().map(row))
}

fn print_history(
    console: &mut Console<'_>,
    history: &[RegisterHistoryEntry],
    own_uri: &str,
) -> Result<(), Failure> {
    let row = |entry: &RegisterHistoryEntry| {
        let last = match (entry.last_incarnation, entry.last_sequence) {
            (_, 0) => String::new(),
            (u64::MAX, _) => "all".to_owned(),
            (start, number) => format!("number {number} of start {start}"),
        };
        vec![
            Cell::new(entry.number.to_string()),
            Cell::new(text::time(entry.at_unix_ms)),
            Cell::new(peer_name(&entry.peer, own_uri)),
            Cell::new(format!("{} {}", entry.role, entry.action)),
            Cell::new(peer_name(&entry.by, own_uri)),
            Cell::new(last),
        ]
    };
    writeln!(console.out)?;
    let head = ["DECLARATION", "TIME", "PEER", "CHANGE", "BY", "LAST VALID TRANSACTION"];
    console.table(&head, history.iter().map(row))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_readable_by_all_members_since_its_publication() {
        let entry = |at_unix_ms, peer: &str, role: &str, action: &str| RegisterHistoryEntry {
            at_unix_ms,
            peer: peer.to_owned(),
            role: role.to_owned(),
            action: action.to_owned(),
            ..RegisterHistoryEntry::default()
        };
        let history = [
            entry(10, "a", "member", "granted"),
            entry(10, "b", "member", "granted"),
            entry(15, "a", "writer", "removed"),
            entry(20, "b", "member", "removed"),
            entry(30, "c", "member", "granted"),
            entry(40, "c", "member", "removed"),
        ];
        let members = |from, to| members_between(&history, from, to).into_iter().collect::<String>();
        assert_eq!([5, 10, 20, 35, 40].map(|at| members(at, at)), ["", "ab", "a", "ac", "a"]);
        assert_eq!([15, 25, 45].map(|published| members(published, u64::MAX)), ["abc", "ac", "a"]);
    }
}
