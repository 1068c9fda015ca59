//! The command `recover`, which sets up the first machine of a lost network from its backup and its recovery
//! code. `backup restore` then brings the transactions.
//!
//! The backup cannot know of later removals, so the command only lists the members until the administrator
//! confirms them with `--yes`.

use std::path::PathBuf;

use clap::Args;
use jiff::Timestamp;
use sorcha_backup::{BackedUpNetwork, LocationArgs, read_networks};
use sorcha_cli::{Cell, Console, Failure, escape, progress, text};
use sorcha_peer_node::members::{MemberFiles, MembersError};
use sorcha_pki::SpiffeId;
use sorcha_roster::{Member, NetworkKey};
use sorcha_text::parse_fingerprint;

use super::create::{NewPeer, NewPeerArgs};
use super::issuers::{CodeArgs, check_clock};
use super::living_network::{check_lost, confirm_recovery, find_signs_of_life};
use super::lost_network::LostNetwork;
use super::replacement::NewIdentity;

/// Stands in the roster for the unknown holder of a root from `--trust-root`. No peer can have this name.
const UNKNOWN_ISSUER: &str = "an earlier issuer";

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct RecoverArgs {
    #[command(flatten)]
    location: LocationArgs,
    #[command(flatten)]
    code: CodeArgs,
    /// Name of this peer. It takes over the private registers of the lost machine with this name [default:
    /// the peer that was backed up]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Members that must stay out, separated by commas: those that were stolen, or removed after the last
    /// backup
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    remove: Vec<String>,
    /// Accept the old transactions under this root certificate, although the recovery code does not confirm
    /// the root; can be repeated. A backup without a list of members needs this option
    #[arg(long, value_name = "FINGERPRINT", value_parser = parse_fingerprint)]
    trust_root: Vec<String>,
    /// Confirm the members, and set up this machine. Without this option, the command only lists the members
    #[arg(long)]
    yes: bool,
    /// Recover even if a member still answers, or the backup has changed in the last 15 minutes. Issuers that
    /// still run lose their role
    #[arg(long)]
    force: bool,
    /// Check the backup and the recovery code, show the effect, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    peer: NewPeerArgs,
}

/// Recovers a network. Returns the configuration to run, if no service does.
pub(in crate::cli) async fn recover(
    args: &RecoverArgs,
    console: &mut Console<'_>,
) -> Result<Option<PathBuf>, Failure> {
    let (series, problems) =
        progress::shown("reading the backup", Box::pin(read_networks(&args.location))).await?;
    for problem in &problems {
        writeln!(console.err, "Warning: {}", escape::text(problem))?;
    }
    let key = args.code.read_key(console)?;
    let mut lost = LostNetwork::verify(&series, key.public_key())?;
    let name = args.name.as_deref().unwrap_or(lost.uri.peer()).to_ascii_lowercase();
    let uri = SpiffeId::new(lost.uri.trust_domain(), lost.uri.network(), &name).map_err(Failure::usage)?;
    // The state directory may come from an archive, and know of members and removals that the backup lacks.
    if let Ok(local) = args.peer.member_files(&uri)?.roster()
        && local.network_key() == lost.roster.network_key()
    {
        lost.roster.merge_backup(&local).map_err(Failure::failed)?;
    }
    let removed = args.remove.iter().map(|name| name.trim().to_ascii_lowercase()).collect();
    let plan = RecoveryPlan {
        lost,
        has_problems: !problems.is_empty(),
        name: &name,
        removed,
        trusted_roots: &args.trust_root,
    };
    plan.check_options()?;
    plan.print_members(console)?;
    plan.print_unverified_roots(console)?;
    for warning in plan.list_warnings() {
        writeln!(console.err, "Warning: {}", escape::text(&warning))?;
    }
    let new = NewIdentity { uri: &uri, network_key: Some(plan.lost.roster.network_key()) };
    if let Some(loss) = args.peer.describe_loss(new)? {
        console.warn(&loss);
    }
    let signs_of_life = find_signs_of_life(&plan.lost, &args.peer.advertise).await;
    if let Err(refusal) = plan.check_confirmed(args.yes || args.dry_run) {
        for sign in &signs_of_life {
            console.warn(sign);
        }
        return Err(refusal);
    }
    if !args.force && !args.dry_run {
        check_lost(&signs_of_life)?;
    }
    check_clock(&plan.lost.roster, Timestamp::now())?;
    if confirm_recovery(&plan.lost, &name, signs_of_life, args.dry_run, console)?.is_dry_run() {
        return Ok(None);
    }

    let peer = NewPeer::prepare_first(&args.peer, new, console)?;
    plan.write_membership(&peer.files, &key)?;
    peer.write(&uri, &[], console)?;
    peer.record("network.recovered", format!("recovered the network from a backup as {name}"), console);
    for removed in &plan.removed {
        peer.record("member.removed", format!("removed {removed}"), console);
    }
    writeln!(
        console.out,
        "\nRecovered the network {}, with this machine as {name}. Only this machine issues certificates now.",
        uri.network()
    )?;
    peer.report_reach(console).await?;
    if args.peer.no_start {
        peer.start(console)?;
        return print_next_steps(&args.location, console).map(|()| None);
    }
    // Starting the peer may replace this process.
    print_next_steps(&args.location, console)?;
    peer.start(console)
}

/// The peer that a recovery sets up by default, and the fingerprints of the roots that need `--trust-root`.
pub(in crate::cli) fn plan_rehearsal(
    series: &[BackedUpNetwork],
    key: &NetworkKey,
) -> Result<(SpiffeId, Vec<String>), Failure> {
    let lost = LostNetwork::verify(series, key.public_key())?;
    let unverified = lost.unverified_roots().map(|(fingerprint, _)| fingerprint.clone()).collect();
    Ok((lost.uri, unverified))
}

/// Writes the membership of a drill's temporary peer, as a recovery does that removes no member and trusts
/// every root.
pub(in crate::cli) fn rehearse_recovery(
    series: &[BackedUpNetwork],
    key: &NetworkKey,
    files: &MemberFiles,
) -> Result<(), Failure> {
    let lost = LostNetwork::verify(series, key.public_key())?;
    check_clock(&lost.roster, Timestamp::now())?;
    let roots: Vec<String> = lost.roots.keys().cloned().collect();
    let name = files.uri.peer();
    let plan = RecoveryPlan { lost, has_problems: false, name, removed: Vec::new(), trusted_roots: &roots };
    Ok(plan.write_membership(files, key)?)
}

fn print_next_steps(location: &LocationArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let location = location.to_shell_words();
    writeln!(console.out, "\nRestore the transactions next: sorcha-peer backup restore {location}")?;
    writeln!(
        console.out,
        "Private registers return with the backup's members, so repeat each later `sorcha-peer register remove`."
    )?;
    writeln!(console.out, "Then replace each lost machine: sorcha-peer invite NAME")?;
    Ok(writeln!(console.out, "To continue the backup, set backup.to in this peer's configuration file.")?)
}

/// A recovery that is not stored yet.
struct RecoveryPlan<'a> {
    lost: LostNetwork,
    /// Whether the backup has problems or accepted losses.
    has_problems: bool,
    /// The name of this machine.
    name: &'a str,
    /// The names in `--remove`.
    removed: Vec<String>,
    /// The fingerprints in `--trust-root`.
    trusted_roots: &'a [String],
}

impl RecoveryPlan<'_> {
    fn check_options(&self) -> Result<(), Failure> {
        let Self { lost, name, removed, trusted_roots, .. } = self;
        let fault = if removed.iter().any(|removed| removed == name) {
            format!(
                "--remove: leave out {name}, because this machine replaces it, which shuts out the old machine"
            )
        } else if let Some(unknown) = removed.iter().find(|name| lost.roster.member(name).is_none()) {
            format!(
                "--remove: the backup has no member '{unknown}': run the command without --remove and --yes to list the members"
            )
        } else if let Some(unknown) = trusted_roots.iter().find(|root| !lost.roots.contains_key(*root)) {
            format!(
                "--trust-root: the backup has no root {unknown}: `sorcha-peer backup roots` lists its roots"
            )
        } else {
            return Ok(());
        };
        Err(Failure::Usage(fault))
    }

    fn check_confirmed(&self, is_confirmed: bool) -> Result<(), Failure> {
        let advice = if self.lost.roster.issuers().next().is_none() && self.trusted_roots.is_empty() {
            "repeat the command with --yes, and with --trust-root FINGERPRINT for each root that is yours"
        } else if is_confirmed {
            return Ok(());
        } else {
            "repeat the command with --yes, and add --remove NAMES for machines that were stolen, or removed after the backup"
        };
        Err(Failure::Refused(format!("nothing was changed: {advice}")))
    }

    fn print_members(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        let network = self.lost.uri.network();
        let written = text::second(self.lost.written_unix_ms);
        let caveat = if self.has_problems {
            "Later removals are unknown, and earlier ones may be lost."
        } else {
            "Later removals are unknown."
        };
        writeln!(console.out, "The backup of the network {network} last changed at {written}. {caveat}")?;
        if self.lost.roster.members().next().is_none() {
            return Ok(());
        }
        let row = |member: &Member| {
            let outcome = if member.name == self.name {
                "is this machine"
            } else if member.key.is_none() {
                "stays removed"
            } else if self.removed.contains(&member.name) {
                "is removed"
            } else {
                "stays a member"
            };
            vec![Cell::new(&member.name), Cell::new(format!("{:.0}", member.since)), Cell::new(outcome)]
        };
        writeln!(console.out)?;
        console.table(&["NAME", "SINCE", "AFTER THE RECOVERY"], self.lost.roster.members().map(row))
    }

    fn print_unverified_roots(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        if self.lost.unverified_roots().next().is_none() {
            return Ok(());
        }
        writeln!(
            console.out,
            "\nThe recovery code does not confirm these root certificates. Compare them with your records.\n"
        )?;
        let rows = self.lost.unverified_roots().map(|(fingerprint, root)| {
            let since = sorcha_pki::describe(root).map(|it| format!("{:.0}", it.not_before));
            let outcome = if self.trusted_roots.contains(fingerprint) {
                "accepted"
            } else {
                "refused without --trust-root"
            };
            vec![Cell::new(fingerprint), Cell::new(since.unwrap_or_default()), Cell::new(outcome)]
        });
        console.table(&["FINGERPRINT", "SINCE", "OLD TRANSACTIONS"], rows)
    }

    fn list_warnings(&self) -> Vec<String> {
        let Self { lost, name, .. } = self;
        let mut warnings = Vec::new();
        if !lost.has_roster {
            let cause = if self.has_problems {
                "perhaps because of the problems above"
            } else {
                "because the version that wrote it saved none"
            };
            warnings.push(format!(
                "the backup has no list of members, {cause}. It cannot tell whether the recovery code is right, or which machines were \
                 added or removed. Every machine that is not listed above needs a new invitation."
            ));
        } else if self.has_problems {
            warnings.push(
                "the list of members may be older than the time shown, unless the problems above concern only packs. A removed machine \
                 may be listed as a member, and a newer member may be missing. Repair the backup before you confirm, or name every \
                 listed machine that must stay out in --remove."
                    .to_owned(),
            );
        }
        for error in &lost.ignored {
            warnings.push(format!("a list of members in the backup is ignored, because {error}."));
        }
        if *name != lost.uri.peer() && lost.has_roster && lost.roster.member(name).is_none() {
            warnings.push(format!(
                "the backup has no member '{name}': check --name. As a new member, this machine cannot restore any private register."
            ));
        } else if *name != lost.uri.peer() {
            warnings.push(format!(
                "the backup is that of {}. This machine can restore only the private registers that {name} is a member of.",
                lost.uri.peer()
            ));
        }
        if lost.roster.member(name).is_some_and(|member| member.key.is_none()) {
            warnings.push(format!("{name} was removed, and has no roles in private registers. Choose another member with --name."));
        }
        for line in &lost.revocations {
            warnings.push(format!("the file `denied` is not restored. Add this line to it again: {line}"));
        }
        if text::now_unix_ms() < lost.written_unix_ms {
            warnings.push(
                "this machine's clock is behind the backup. Set the clock first, because transactions that are dated after the recovery \
                 may be refused."
                    .to_owned(),
            );
        }
        warnings
    }

    /// Writes this machine's key, its new root and the roster.
    fn write_membership(&self, files: &MemberFiles, key: &NetworkKey) -> Result<(), MembersError> {
        let mut roster = self.lost.roster.clone();
        let now = Timestamp::now();
        // As the root of a removed issuer, a root reaches every later member, and verifies only old
        // transactions.
        for (fingerprint, root) in self.lost.unverified_roots() {
            if self.trusted_roots.contains(fingerprint) {
                roster.set_issuer(key, (UNKNOWN_ISSUER, &root[..]), true, now)?;
            }
        }
        files.back_up_roster(now)?;
        let issuer = files.create_new_issuer(now)?;
        issuer.recover_network(&mut roster, key, (&files.uri, &files.public_key()?), now)?;
        for name in &self.removed {
            issuer.remove(&mut roster, name, now)?;
        }
        files.expect_restore()?;
        files.create_roster(&roster)?;
        files.write_tls(&roster, now)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use sorcha_roster::Roster;

    use super::*;

    fn list_warnings(name: &str, has_problems: bool) -> Vec<String> {
        let lost = LostNetwork {
            uri: "spiffe://acme/acme/office".parse().unwrap(),
            written_unix_ms: 0,
            roster: Roster::new([7; 32]),
            has_roster: true,
            ignored: Vec::new(),
            revocations: BTreeSet::new(),
            roots: BTreeMap::new(),
        };
        RecoveryPlan { lost, has_problems, name, removed: Vec::new(), trusted_roots: &[] }.list_warnings()
    }

    #[test]
    fn a_backup_with_problems_gets_a_warning_about_its_members() {
        assert!(list_warnings("office", false).is_empty());
        assert!(list_warnings("office", true)[0].contains("may be older than the time shown"));
    }

    #[test]
    fn a_name_that_the_backup_lacks_gets_a_warning() {
        assert!(list_warnings("ofice", false)[0].contains("has no member 'ofice'"));
    }
}
