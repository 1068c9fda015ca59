//! The command `backup restore`.

use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::{Console, Failure, Format};
use sorcha_client::PeerConnector;

use super::backup::Backup;
use super::rollback::RollbackPlan;
use super::target::RestoreTarget as _;
use crate::inspect::fingerprint_of;
use crate::options::{LocationArgs, RestoreArgs};
use crate::progress::Progress;

/// How a peer's advice on an unknown root begins. It does not suit a network of `init`, whose peers write
/// that file themselves.
const RETIRED_ADVICE: &str = ": add its root to retired.crt";

/// Restores into the peer that the global options name. Fails unless the restore is complete.
pub(crate) async fn restore(
    connector: &impl PeerConnector,
    location: &LocationArgs,
    args: &RestoreArgs,
    confirm: ConfirmArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let repository = location.open_read_only()?;
    let program = console.program;
    let location = location.to_shell_words();
    let recover = format!("{program} recover {location}");
    let client = connector.connect().await.map_err(|failure| suggest_recovery(failure, &recover))?;
    // A wrong token is reported before the backup is read, which can take minutes.
    client.describe_target().await.map_err(|failure| suggest_recovery(failure, &recover))?;
    let backup = Backup::read(&repository).await?;
    backup.check_skipped_series(args)?;
    backup.check_revocations(&client, args).await?;
    let plan = Box::pin(RollbackPlan::read(&client, &backup, args)).await?;
    if confirm.confirm(console, &plan.describe_effect(&backup))?.is_dry_run() {
        return Ok(());
    }
    let args = &plan.args;
    let members = backup.restore_access(&client, args).await?;

    let remedy = if members.has_roster {
        format!("set this machine up with `{recover} --trust-root FINGERPRINT`")
    } else {
        format!(
            "add what `{program} backup roots {location} --confirm FINGERPRINT` prints to retired.crt at every peer, and wait 5 s"
        )
    };
    let trusted = client.describe_target().await?.roots;
    let roots = backup.roots(args);
    let is_other_network =
        members.has_roster && !roots.is_empty() && roots.iter().all(|root| !trusted.contains(root));
    if is_other_network {
        console.warn("the peer does not trust any root in the backup");
    } else {
        members.notes.iter().for_each(|note| console.warn(note));
        for root in roots.iter().filter(|root| !trusted.contains(root)) {
            writeln!(
                console.err,
                "{program}: warning: the peer does not trust a root in the backup. If {} is yours or a partner's, {remedy}",
                fingerprint_of(root)
            )?;
        }
    }

    let mut progress = Progress::start();
    let mut restored = Box::pin(backup.restore(&client, args, |message| progress.show(&message))).await?;
    drop(progress);
    plan.save(&client, &restored).await?;
    if restored.of_revoked_signers > 0 && !args.revoked_only {
        restored.warnings.push(format!(
            "{} transactions are signed with revoked certificates. Run `{program} backup restore {location} --revoked-only` on every other peer.",
            restored.of_revoked_signers
        ));
    }
    if members.has_roster {
        for refusal in &mut restored.refusals {
            if let Some(start) = refusal.reason.find(RETIRED_ADVICE) {
                refusal.reason.truncate(start);
            }
        }
    }
    restored.print(connector.output(), console)?;
    if is_other_network && restored.damage.is_empty() && !restored.refusals.is_empty() {
        return Err(Failure::Refused(format!(
            "the backup belongs to another network, because each `init` creates a new one. To bring the backed-up network back, run \
             `{recover}` with --replace"
        )));
    }
    if args.include_expired && connector.output() == Format::Table {
        writeln!(console.out, "At every other peer run: {program} backup accept-expired")?;
    }
    restored.check_complete()?;
    plan.check_effect(&restored)?;
    if args.revoked_only { Ok(()) } else { restored.check_selection() }
}

/// Adds the command `recover` to the error that no peer is running.
fn suggest_recovery(failure: Failure, recover: &str) -> Failure {
    match failure {
        Failure::Unreachable(reason) => Failure::Unreachable(format!(
            "{reason}\nIf you have lost all machines of a network that `init` created, run `{recover}` first."
        )),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_peer_suggests_a_recovery() {
        let missing = suggest_recovery(Failure::Unreachable("no peer".to_owned()), "recover /mnt");
        assert!(missing.code() == 3 && missing.to_string().contains("`recover /mnt`"), "{missing}");
        assert_eq!(suggest_recovery(Failure::usage("no token"), "recover /mnt").to_string(), "no token");
    }
}
