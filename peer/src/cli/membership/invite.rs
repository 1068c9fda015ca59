//! The command `invite`: prints an invitation, one line with which one machine can `join` a network without
//! an operator. It runs only on an issuer, and stores the invitation there, so that the running peer can
//! admit the new member. It also lists and cancels the invitations that this peer has created.

use std::time::Duration;

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::text::{self, long_duration};
use sorcha_cli::{Cell, Console, Failure, Format};
use sorcha_pki::SpiffeId;
use sorcha_roster::{Invitation, IssuedInvitation};

use super::{ConfigArgs, Membership, addresses, admin_log, running_peer};

/// Longest validity, to limit the harm of a leaked invitation.
const VALIDITY_MAX: Duration = Duration::from_secs(30 * 24 * 3600);
/// For asking the running peer whether a member is connected (guess).
const ASK_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct InviteArgs {
    /// Name of the new peer, such as berlin
    #[arg(required_unless_present_any = ["list", "cancel"])]
    name: Option<String>,
    /// List the unused invitations that this peer has created
    #[arg(long, conflicts_with_all = ["name", "cancel", "validity", "address"])]
    pub(in crate::cli) list: bool,
    /// Cancel all unused invitations for this peer name, or the invitation with this id
    #[arg(long, value_name = "NAME|ID", conflicts_with_all = ["name", "validity", "address"])]
    cancel: Option<String>,
    /// How long the invitation is valid, at most 30 days
    #[arg(long = "for", value_name = "TIME", value_parser = long_duration, default_value = "24h")]
    validity: Duration,
    /// Address that the new peer uses to reach this peer; can be repeated [default: this peer's current
    /// addresses]
    #[arg(long, value_name = "HOST:PORT", value_parser = addresses::parse)]
    address: Vec<String>,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    pub(in crate::cli) config: ConfigArgs,
}

/// One line of `invite --list`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ListedInvitation {
    name: String,
    id: String,
    expires_unix_ms: i64,
}

pub(in crate::cli) async fn invite(
    args: &InviteArgs,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if args.validity.is_zero() || args.validity > VALIDITY_MAX {
        return Err(Failure::Usage("--for: write a time of at most 30 days, such as 24h".to_owned()));
    }
    let membership = args.config.membership()?;
    match (&args.name, &args.cancel) {
        (Some(name), _) => create(&membership, &name.to_ascii_lowercase(), args, console).await,
        (None, Some(which)) => cancel(&membership, &which.to_ascii_lowercase(), args.confirm, console),
        (None, None) => list(&membership, format, console),
    }
}

fn open_invitations(membership: &Membership) -> Result<Vec<IssuedInvitation>, Failure> {
    membership.issuer()?;
    Ok(membership.files.open_invitations(&membership.files.roster()?, Timestamp::now()))
}

fn list(membership: &Membership, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    let open = open_invitations(membership)?;
    if format != Format::Table {
        let listed = open.iter().map(|it| ListedInvitation {
            name: it.uri.peer().to_owned(),
            id: hex::encode(it.id),
            expires_unix_ms: it.expires.as_millisecond(),
        });
        return console.value(format, &serde_json::json!({ "invitations": listed.collect::<Vec<_>>() }));
    }
    if open.is_empty() {
        return Ok(writeln!(console.err, "{} has no unused invitation", membership.config.name)?);
    }
    let row = |it: &IssuedInvitation| {
        vec![Cell::new(it.uri.peer()), Cell::new(hex::encode(it.id)), Cell::new(format!("{:.0}", it.expires))]
    };
    console.table(&["NAME", "ID", "VALID UNTIL"], open.iter().map(row))
}

fn cancel(
    membership: &Membership,
    which: &str,
    confirm: ConfirmArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut open = open_invitations(membership)?;
    open.retain(|it| it.uri.peer() == which || hex::encode(it.id) == which);
    if open.is_empty() {
        return Err(Failure::Usage(format!(
            "{} has no unused invitation '{which}': see `sorcha-peer invite --list` on the machine that printed it",
            membership.config.name
        )));
    }
    let effect = Effect::new(format!("cancel {}", text::count(open.len() as u64, "unused invitation")));
    if confirm.confirm(console, &effect)?.is_dry_run() {
        return Ok(());
    }
    let issuer = membership.issuer()?;
    for invitation in &open {
        membership
            .files
            .change_roster(|roster| Ok(issuer.cancel(roster, invitation, Timestamp::now())?))?;
        let id = hex::encode(invitation.id);
        let name = invitation.uri.peer();
        let action = format!("cancelled the invitation {id} for {name}");
        admin_log::record(&membership.config.state.directory, "invitation.cancelled", action, console);
        writeln!(console.out, "The invitation {id} for {name} is cancelled.")?;
    }
    Ok(())
}

async fn create(
    membership: &Membership,
    name: &str,
    args: &InviteArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if let Err(error) = membership.issuer()?.check_clock(Timestamp::now()) {
        writeln!(console.err, "Warning: no machine can join, because {error}.")?;
    }
    let config = &membership.config;
    let files = &membership.files;
    let uri = SpiffeId::new(&config.trust_domain, &config.network_id, name);
    let uri = uri.map_err(Failure::usage)?;
    if name == config.name {
        return Err(Failure::Refused(format!("{name} is this peer itself: choose another name")));
    }
    let given = addresses::without_undialable(&args.address, console)?;
    addresses::warn_of_unknown_names(&given, console).await;
    let addresses = if given.is_empty() { addresses::of_peer(config).await? } else { given };
    let roster = files.roster()?;
    let expires = Timestamp::now() + SignedDuration::try_from(args.validity).unwrap_or_default();
    let action = format!("let one machine join as {name} until {expires:.0}, and read all open registers");
    let effect = if roster.key_of(name).is_some() {
        Effect::new(format!("{action}, in place of the present {name} and with its private registers"))
            .with_doubts([warn_of_displacement(membership, name).await])
    } else {
        Effect::new(action)
    };
    if args.confirm.confirm(console, &effect)?.is_dry_run() {
        return Ok(());
    }
    let created = Invitation::create(uri, &roster, addresses, expires);
    let (invitation, issued) =
        created.ok_or_else(|| Failure::Failed("the system has no entropy".to_owned()))?;
    files.delete_old_invitations(Timestamp::now());
    files.write_invitation(&issued)?;
    let action = format!("invited {name} until {expires:.0}, with the invitation {}", hex::encode(issued.id));
    admin_log::record(&config.state.directory, "invitation.created", action, console);
    writeln!(console.out, "{}", invitation.to_text())?;
    let replaced = match roster.member(name) {
        Some(member) if member.key.is_some() => format!(
            " It takes the place of the present {name}, and gets its private registers. If that machine was stolen, run \
             `sorcha-peer remove {name}` first and invite again, so that the stolen key loses its roles."
        ),
        Some(_) => format!(" It has no role in the private registers of the removed {name}."),
        None => String::new(),
    };
    writeln!(
        console.err,
        "Type `sudo sorcha-peer join` and this line on the new machine. It admits one machine as {name}, until {expires:.0}.{replaced}"
    )?;
    Ok(())
}

/// The warning about the member that an invitation replaces. A member that is away may be merely offline.
async fn warn_of_displacement(membership: &Membership, name: &str) -> String {
    let asked = running_peer::ask_within(&membership.config, ASK_TIMEOUT, async |client| {
        running_peer::is_connected(client, name).await
    });
    let state = match asked.await {
        Ok(false) => "is a member that is away, and may hold transactions that it has not sent",
        Ok(true) => "is connected now",
        Err(_) => "may still be running",
    };
    format!(
        "{name} {state}. The new machine shuts it out, signs under its name, and gets its private registers with all its roles. \
         To take an invitation back: sorcha-peer invite --cancel {name}"
    )
}
