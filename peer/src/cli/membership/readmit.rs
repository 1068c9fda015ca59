//! The command `readmit`, which undoes the removal of a member, and says what else there is to do.
//!
//! Only the owners of a private register can give the member its roles again. And the member may have stored
//! removals that a removed issuer has signed, which the other peers accept from it once it is a member again.

use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::text::duration_or_zero;
use sorcha_cli::{Console, Failure, escape};
use sorcha_peer_node::members::MembersError;
use sorcha_pki::SpiffeId;
use sorcha_roster::Roster;
use tokio::time::sleep;

use super::roles::RegisterRoles;
use super::{ConfigArgs, Membership, admin_log, running_peer};

/// For reading all registers (guess).
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// From a new link until the member's roster has arrived. Peers look for new links once a second.
const EXCHANGE_DELAY: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ReadmitArgs {
    /// Name of the removed peer
    name: String,
    /// How long to wait for the readmitted peer to connect. The command waits only if you have ever removed
    /// an issuer (a peer that issues certificates). A thief may have used that issuer to remove other peers.
    /// The command warns you if the readmitted peer reports such removals
    // A peer without links calls the others once a minute.
    #[arg(long, value_name = "TIME", value_parser = duration_or_zero, default_value = "70s")]
    wait: Duration,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    pub(in crate::cli) config: ConfigArgs,
}

/// The command that brings a removed member back.
pub(super) fn undoing_command(roster: &Roster, name: &str) -> &'static str {
    if roster.can_readmit(name) { "readmit" } else { "invite" }
}

pub(in crate::cli) async fn readmit(args: &ReadmitArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let membership = args.config.membership()?;
    let config = &membership.config;
    let name = args.name.to_ascii_lowercase();
    let uri = SpiffeId::new(&config.trust_domain, &config.network_id, &name).map_err(Failure::usage)?;
    let issuer = membership.issuer()?;
    let before = membership.files.roster()?;
    let effect = if before.key_of(&name).is_some() {
        Effect::new(format!("leave {name} a member"))
    } else if issuer.readmit(&mut before.clone(), &uri, Timestamp::now()).map_err(MembersError::from)? {
        Effect::new(format!(
            "let the removed machine {name} connect again and read all open registers, whoever has it now"
        ))
    } else {
        return Err(no_machine(&before, &name));
    };
    if args.confirm.confirm(console, &effect)?.is_dry_run() {
        return Ok(());
    }
    let (roster, is_back) =
        membership.files.change_roster(|roster| Ok(issuer.readmit(roster, &uri, Timestamp::now())?))?;
    if is_back {
        admin_log::record(&config.state.directory, "member.admitted", format!("readmitted {name}"), console);
    }
    match (is_back, roster.key_of(&name)) {
        (true, _) => writeln!(console.out, "{name} is a member again, with the machine that it had.")?,
        (false, Some(_)) => writeln!(console.out, "{name} is a member already.")?,
        (false, None) => return Err(no_machine(&roster, &name)),
    }
    if roster.issuers().any(|it| it.peer == name) && roster.active_issuers().all(|it| it.peer != name) {
        writeln!(console.err, "It issues no certificates until you run `sorcha-peer promote` on {name}.")?;
    }
    if roster.last_removal(&name).is_some() {
        report_lost_roles(&membership, &roster, &uri, console).await?;
    }
    if is_back && roster.issuers().any(|issuer| issuer.is_removed) {
        await_roster_of(&membership, &name, args.wait, console).await?;
    }
    report_doubtful_removals(&membership.files.roster()?, console)
}

fn no_machine(roster: &Roster, name: &str) -> Failure {
    let advice = match roster.member(name) {
        Some(_) => format!("run `sorcha-peer invite {name}`"),
        None => format!(
            "check the name with `sorcha-peer members`; if it is right, run `sorcha-peer invite {name}`"
        ),
    };
    Failure::Usage(format!("no machine is known as {name}: {advice}"))
}

async fn report_lost_roles(
    membership: &Membership,
    roster: &Roster,
    uri: &SpiffeId,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let own = &membership.config.name;
    let name = uri.peer();
    let reading = running_peer::ask_within(&membership.config, READ_TIMEOUT, running_peer::read_registers);
    let registers = match reading.await {
        Ok(registers) => registers,
        Err(error) => {
            return Ok(writeln!(
                console.err,
                "Warning: its roles in private registers have ended, and cannot be listed, because {error}. Repeat this command when \
                 {own} runs."
            )?);
        }
    };
    let steps: Vec<String> = registers
        .iter()
        .flat_map(|register| list_steps(RegisterRoles { register, roster }, uri, own))
        .collect();
    if !steps.is_empty() {
        writeln!(
            console.err,
            "Its roles in private registers have ended. To bring them back, wait until `sorcha-peer members` shows it as connected, and run:"
        )?;
    }
    for step in steps {
        writeln!(console.err, "  {}", escape::text(&step))?;
    }
    Ok(writeln!(
        console.err,
        "For registers that {own} is not a member of, see `sorcha-peer register list` on {name}."
    )?)
}

/// The commands that give a peer its roles in one register again, each with the machine to run it on. `own`:
/// the name of this peer.
fn list_steps(roles: RegisterRoles<'_>, uri: &SpiffeId, own: &str) -> Vec<String> {
    let Some((lost, is_certain)) = roles.lost_by(uri.as_str()) else { return Vec::new() };
    let register = &roles.register.name;
    let name = uri.peer();
    let owners = roles.owners();
    if roles.is_of_operator() {
        return vec![format!(
            "in the manifest: take {name} out of the members of {register}, apply it, and add {name} again"
        )];
    }
    let doubt = if is_certain { "" } else { "    # unless an owner took it out on purpose" };
    let add = |owner: &str| {
        format!("on {owner}: sorcha-peer register add {register} {name}{}{doubt}", lost.options())
    };
    let consent = |member: &str, claimant: &str| {
        format!("on {member}: sorcha-peer register recover {register} --owner {claimant}")
    };
    if let Some(owner) = owners.iter().find(|owner| **owner == own).or(owners.first()) {
        let claimant = roles.claimant_since_removal(uri.as_str());
        return std::iter::once(add(owner)).chain(claimant.map(|claimant| consent(name, claimant))).collect();
    }
    let is_listed_owner = roles.register.owners.iter().any(|owner| owner == uri.as_str());
    let claimant = if is_listed_owner { name } else { own };
    let mut steps = vec![format!("on {claimant}: sorcha-peer register recover {register}")];
    steps.extend(
        roles
            .members()
            .into_iter()
            .filter(|member| *member != claimant)
            .map(|member| consent(member, claimant)),
    );
    if !is_listed_owner {
        steps.extend([add(claimant), consent(name, claimant)]);
    }
    steps
}

/// Waits until the running peer has the roster of a member, or says that it does not.
async fn await_roster_of(
    membership: &Membership,
    name: &str,
    wait: Duration,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    writeln!(
        console.err,
        "{name} may bring removals that a removed issuer has signed. Waiting up to {wait:?} for it to connect."
    )?;
    let connected = running_peer::ask_within(&membership.config, wait, async |client| {
        while !running_peer::is_connected(client, name).await? {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    });
    if connected.await.is_ok() {
        sleep(EXCHANGE_DELAY).await;
        return Ok(());
    }
    Ok(writeln!(
        console.err,
        "Warning: {name} is not connected yet. Such removals apply once it is: repeat this command then to list them."
    )?)
}

fn report_doubtful_removals(roster: &Roster, console: &mut Console<'_>) -> Result<(), Failure> {
    for member in roster.members().filter(|member| member.is_removal_doubtful) {
        // A thief may have chosen the name.
        let name = escape::text(&member.name);
        let by = &member.by;
        let since = member.since;
        writeln!(
            console.err,
            "Warning: {name} is out of the network: the removed issuer {by} removed it at {since:.0}. If a thief did: sorcha-peer {} {name}",
            undoing_command(roster, &member.name)
        )?;
    }
    Ok(())
}
