//! The command `backup drill`: restores a backup into a temporary peer, and reports what came back.
//!
//! The peer is set up as after the loss of everything: by the code of `recover` if the backup has a roster,
//! and otherwise under a new certificate authority. A private register of which that peer is no member, or in
//! which its removal as a writer is pending, is restored into a further temporary peer, with the name of
//! another member.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Instant;

use sorcha_cli::runtime::stop_signal;
use sorcha_cli::{Console, Failure, Format, escape, text};
use sorcha_client::Client;
use sorcha_pki::SpiffeId;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_registers::{Declaration, Role, full_name, trust_domain_of};
use sorcha_roster::{NetworkKey, RecoveryCode, Roster};

use super::backup::Backup;
use super::networks::{BackedUpNetwork, list_networks};
use super::outcome::Restored;
use super::selection::merge_registers;
use crate::inspect::fingerprint_of;
use crate::members::restore_members;
use crate::objects::Repository;
use crate::options::{LocationArgs, RestoreArgs};
use crate::progress::Progress;

/// How the temporary peers come to trust the backup's transactions.
pub enum DrillTrust {
    /// A new certificate authority, beside which these roots are retired, as PEM.
    RetiredRoots(String),
    /// `recover` with these series. `key` stands in for the recovery code, and has signed the issuers in
    /// their rosters.
    Recovery { series: Vec<BackedUpNetwork>, key: Box<NetworkKey> },
}

/// Runs the temporary peers of a drill. The program implements it, because only the program can assemble a
/// peer.
pub trait DrillHost {
    /// The peer that `recover` would set up, and the fingerprints of the roots for which it would need
    /// `--trust-root`.
    fn plan_recovery(
        &self,
        series: &[BackedUpNetwork],
        key: &NetworkKey,
    ) -> Result<(SpiffeId, Vec<String>), Failure>;

    /// Starts an empty peer without links, runs `work` with its API, and then stops the peer and deletes its
    /// data.
    fn with_peer<T>(
        &self,
        uri: &SpiffeId,
        trust: &DrillTrust,
        work: impl AsyncFnOnce(Client) -> Result<T, Failure>,
    ) -> impl Future<Output = Result<T, Failure>>;
}

/// Runs a drill. Fails where a restore would.
pub(crate) async fn drill(
    host: &impl DrillHost,
    location: &LocationArgs,
    args: &RestoreArgs,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    Box::pin(rehearse(host, location, args, format, console)).await.map_err(add_conclusion)
}

/// Ends an error with the result of the drill, and keeps its exit code. A drill that was mistyped or
/// interrupted has no result.
fn add_conclusion(mut failure: Failure) -> Failure {
    if let Failure::Failed(reason)
    | Failure::Refused(reason)
    | Failure::Unreachable(reason)
    | Failure::TimedOut(reason) = &mut failure
    {
        reason.push_str("; the drill failed");
    }
    failure
}

async fn rehearse(
    host: &impl DrillHost,
    location: &LocationArgs,
    args: &RestoreArgs,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let repository = location.open_read_only()?;
    let started = Instant::now();
    let backup = Backup::read(&repository).await?;
    backup.check_skipped_series(args)?;
    let sources = backup.sources(args);
    let roots = backup.roots(args);
    let checkpoints = sources.iter().map(|source| &source.checkpoint).filter(|it| !it.uri.is_empty());
    let Some(latest) = checkpoints.max_by_key(|it| it.written_unix_ms) else {
        return Err(Failure::Failed(format!(
            "{repository} has no finished backup run: `backup verify` says what is missing"
        )));
    };
    let trust = choose_trust(&backup, args)?;
    let first = match &trust {
        DrillTrust::RetiredRoots(_) => latest.uri.clone(),
        DrillTrust::Recovery { series, key } => {
            let (uri, unconfirmed) = host.plan_recovery(series, key)?;
            for root in unconfirmed {
                console.warn(&format!(
                    "the drill trusts a root that the recovery code does not confirm: a recovery needs --trust-root {root}"
                ));
            }
            uri.to_string()
        }
    };
    let plan = plan_restores(&first, merge_registers(&sources), args);
    let restored = Box::pin(run_restores(host, &repository, &trust, &plan)).await?;

    restored.print(format, console)?;
    restored.check_complete()?;
    restored.check_selection()?;
    if format == Format::Table {
        for root in &roots {
            writeln!(console.out, "Trusted root: {}", fingerprint_of(root))?;
        }
        writeln!(
            console.out,
            "The drill passed in {}. {} was last written at {}, and the drill has not changed it.",
            text::span(started.elapsed().as_millis() as u64),
            escape::text(&repository.to_string()),
            text::second(latest.written_unix_ms)
        )?;
    }
    Ok(())
}

/// Without the recovery code, the drill takes the network of the latest roster to be the right one, and gives
/// it a new key.
fn choose_trust(backup: &Backup<'_>, args: &RestoreArgs) -> Result<DrillTrust, Failure> {
    let mut series = list_networks(backup, args);
    if series.iter().all(|network| network.roster.is_empty()) {
        let pem = backup.roots(args).iter().map(|root| certificate_to_pem(root)).collect();
        return Ok(DrillTrust::RetiredRoots(pem));
    }
    let code = RecoveryCode::generate().ok_or_else(|| Failure::failed("the system has no entropy"))?;
    let key = Box::new(code.network_key());
    let read_roster = |network: &BackedUpNetwork| Roster::from_bytes(&network.roster).ok();
    let dated = series.iter().filter_map(|network| {
        read_roster(network).map(|roster| (network.written_unix_ms, *roster.network_key()))
    });
    let latest_key = dated.max().map(|(_, network_key)| network_key);
    for network in &mut series {
        if let Some(roster) = read_roster(network).filter(|roster| Some(*roster.network_key()) == latest_key)
        {
            network.roster = roster.copy_for_key(&key).map_err(Failure::failed)?.to_bytes().into();
        }
    }
    Ok(DrillTrust::Recovery { series, key })
}

/// The URI of each temporary peer, with what it restores.
fn plan_restores(
    first: &str,
    registers: BTreeMap<String, Declaration>,
    args: &RestoreArgs,
) -> Vec<(String, RestoreArgs)> {
    let mut plan = vec![(first.to_owned(), args.clone())];
    for (register, declaration) in registers {
        let names_it =
            |name: &String| full_name(name, trust_domain_of(first)).is_ok_and(|full| full == register);
        let is_selected = args.registers.is_empty() || args.registers.iter().any(names_it);
        let members = list_restoring_members(&declaration);
        if !is_selected || members.is_empty() || members.iter().any(|uri| uri == first) {
            continue;
        }
        plan[0].1.registers_elsewhere.insert(register.clone());
        if let Some((_, planned)) = plan.iter_mut().find(|(uri, _)| members.contains(uri)) {
            planned.registers.push(register);
        } else {
            let own = RestoreArgs { registers: vec![register], no_cursors: true, ..args.clone() };
            plan.push((members[0].clone(), own));
        }
    }
    plan
}

/// The members that accept the most of a register. A writer has no say in its own pending removal, so it
/// refuses its last transactions.
fn list_restoring_members(register: &Declaration) -> Vec<String> {
    let members = register.with_role(Role::Member).map(str::to_owned);
    let (removed, others): (Vec<String>, Vec<String>) =
        members.partition(|uri| register.pending_removal(uri).is_some());
    if others.is_empty() { removed } else { others }
}

/// Runs one peer after the other, and sums up their results.
async fn run_restores(
    host: &impl DrillHost,
    repository: &Repository,
    trust: &DrillTrust,
    plan: &[(String, RestoreArgs)],
) -> Result<Restored, Failure> {
    // Before the first peer starts, so that a signal leaves no private data behind.
    let mut signal = pin!(stop_signal()?);
    let mut results = Vec::new();
    for (uri, args) in plan {
        let uri: SpiffeId = uri.parse().map_err(Failure::failed)?;
        let signal = signal.as_mut();
        let work = async move |client: Client| {
            tokio::select! {
                () = signal => Err(Failure::Interrupted("the drill was interrupted".to_owned())),
                restored = Box::pin(restore_into(&client, repository, trust, args)) => restored,
            }
        };
        results.push(host.with_peer(&uri, trust, work).await?);
    }
    Ok(results.into_iter().reduce(add_further_peer).unwrap_or_default())
}

async fn restore_into(
    client: &Client,
    repository: &Repository,
    trust: &DrillTrust,
    args: &RestoreArgs,
) -> Result<Restored, Failure> {
    if let DrillTrust::Recovery { series, .. } = trust {
        let rosters: Vec<_> = series.iter().map(|network| network.roster.clone()).collect();
        restore_members(client, &rosters).await?;
    }
    let mut progress = Progress::start();
    Backup::read(repository).await?.restore(client, args, |message| progress.show(&message)).await
}

/// Every peer reads all packs, so what the first has found out about the backup is not counted again.
fn add_further_peer(mut sum: Restored, further: Restored) -> Restored {
    sum.stored += further.stored;
    sum.present += further.present;
    sum.expired += further.expired;
    sum.void += further.void;
    sum.registers += further.registers;
    sum.erasures += further.erasures;
    let outdated = sum.describe_given_up();
    sum.warnings.retain(|warning| Some(warning) != outdated.as_ref());
    sum.given_up += further.given_up;
    sum.warnings.extend(sum.describe_given_up());
    sum.add_refusals(further.refusals);
    if sum.damage.is_empty() {
        sum.damage = further.damage;
    }
    sum
}

#[cfg(test)]
mod tests {
    use sorcha_registers::{Edit, Roles};

    use super::*;

    #[test]
    fn another_member_restores_a_register_while_the_removal_of_the_backed_up_writer_is_pending() {
        let [office, shop, depot] =
            ["office", "shop", "depot"].map(|name| format!("spiffe://acme/acme/{name}"));
        let mut register = Declaration::founded("acme", "acme/orders", &office, [1; 16]);
        for (is_writer, expected) in [(true, &shop), (false, &depot)] {
            let mut edit = Edit::of(&register);
            edit.members.insert(office.clone(), Roles { is_writer: true, is_owner: true });
            edit.members.insert(depot.clone(), Roles { is_writer: true, is_owner: false });
            edit.members.insert(shop.clone(), Roles { is_writer, is_owner: false });
            register = register.edited(&edit, &office, 1).unwrap();
            for registers in [Vec::new(), vec!["orders".to_owned()]] {
                let args = RestoreArgs { registers, ..RestoreArgs::default() };
                let plan = plan_restores(&shop, [(register.name.clone(), register.clone())].into(), &args);
                assert_eq!(&plan.last().unwrap().0, expected);
            }
        }
    }

    #[test]
    fn one_warning_counts_what_all_temporary_peers_have_given_up() {
        let results = [0, 2, 3].map(|given_up| Restored { given_up, ..Restored::default() });
        let warnings = results.into_iter().reduce(add_further_peer).unwrap().warnings;
        assert!(warnings.len() == 1 && warnings[0].starts_with("5 transactions"), "{warnings:?}");
    }

    #[test]
    fn a_failed_drill_says_so_and_keeps_its_exit_code() {
        let failure = add_conclusion(Failure::Refused("the key is wrong".to_owned()));
        assert!(failure.code() == 4 && failure.to_string().ends_with("the drill failed"), "{failure}");
    }
}
