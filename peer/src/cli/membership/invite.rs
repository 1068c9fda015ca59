//! The command `invite`: prints an invitation, one line with which one machine can `join` a network without an operator. It runs only on a
//! peer that issues certificates, and stores the invitation there, so that the running peer can admit the new member.

use std::time::Duration;

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use sorcha_cli::text::duration;
use sorcha_cli::{Console, Failure};
use sorcha_pki::SpiffeId;
use sorcha_roster::Invitation;

use super::{ConfigArgs, addresses};

/// Longest validity, to limit the harm of a leaked invitation.
const VALIDITY_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// `invite`.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct InviteArgs {
    /// Name of the new peer, such as berlin
    name: String,
    /// How long the invitation is valid, at most 30 days
    #[arg(long = "for", value_name = "TIME", value_parser = duration, default_value = "24h")]
    validity: Duration,
    /// Address at which the new peer reaches this one; can be repeated [default: those that the running peer knows]
    #[arg(long, value_name = "HOST:PORT", value_parser = addresses::parse)]
    address: Vec<String>,
    #[command(flatten)]
    config: ConfigArgs,
}

pub(in crate::cli) async fn invite(args: &InviteArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    if args.validity.is_zero() || args.validity > VALIDITY_MAX {
        return Err(Failure::Usage("--for: write a time of at most 30 days, such as 24h".to_owned()));
    }
    let membership = args.config.membership()?;
    membership.issuer()?;
    let (config, files) = (&membership.config, &membership.files);
    let name = args.name.to_ascii_lowercase();
    let uri = SpiffeId::new(&config.trust_domain, &config.network_id, &name);
    let uri = uri.map_err(Failure::usage)?;
    if name == config.name {
        return Err(Failure::Refused(format!("{name} is this peer itself: choose another name")));
    }
    let addresses =
        if args.address.is_empty() { addresses::of_peer(config).await? } else { args.address.clone() };
    let roster = files.roster()?;
    let expires = Timestamp::now() + SignedDuration::try_from(args.validity).unwrap_or_default();
    let created = Invitation::create(uri, *roster.network_key(), addresses, expires);
    let (invitation, issued) =
        created.ok_or_else(|| Failure::Failed("the system has no entropy".to_owned()))?;
    files.delete_old_invitations(Timestamp::now());
    files.write_invitation(&invitation.id, &issued)?;
    writeln!(console.out, "{}", invitation.to_text())?;
    let replaced = match roster.member(&name) {
        Some(member) if member.certificate.is_some() => format!(" It takes the place of the present {name}."),
        _ => String::new(),
    };
    writeln!(
        console.err,
        "Type `sudo sorcha-peer join` and this line on the new machine. It admits one machine as {name}, until {expires:.0}.{replaced}"
    )?;
    Ok(())
}
