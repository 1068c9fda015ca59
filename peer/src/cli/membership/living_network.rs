//! Keeps `recover` from taking over a network that is not lost. As soon as the recovered machine reaches such
//! a network, it retires all issuers and replaces the machine whose name it has taken.

use std::time::Duration;

use sorcha_cli::confirm::{ConfirmArgs, Decision, Effect};
use sorcha_cli::{Console, Failure, text};
use sorcha_peer_node::members::read_remote_key;

use super::lost_network::LostNetwork;
use crate::cli::config_file::{is_undialable, proxy_of_environment};

/// A backup that has changed within this time probably still has a writer. Guess: replacing all machines
/// takes longer.
const RECENT_MS: u64 = 15 * 60_000;
/// How long an address may take to answer (guess).
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Describes each sign that the network still runs. A backup has no addresses, so only those in
/// `--advertise` can be tried.
pub(super) async fn find_signs_of_life(lost: &LostNetwork, advertise: &[String]) -> Vec<String> {
    let proxy = proxy_of_environment(&lost.uri).ok().flatten();
    let mut signs = Vec::new();
    for address in advertise.iter().filter(|address| !is_undialable(address)) {
        let calling = Box::pin(read_remote_key(proxy.as_ref(), address));
        let key = tokio::time::timeout(CALL_TIMEOUT, calling).await.ok().flatten();
        if let Some(member) = key.and_then(|key| lost.roster.member_with_key(&key)) {
            signs.push(format!("{} still answers at {address}, so the network is not lost", member.name));
        }
    }
    let age_ms = text::now_unix_ms().saturating_sub(lost.written_unix_ms);
    if age_ms < RECENT_MS {
        signs.push(format!(
            "{} wrote to the backup {} ago, and may still be running",
            lost.uri.peer(),
            text::span(age_ms)
        ));
    }
    signs
}

/// The refusal of a recovery without `--force`, if there are signs of life.
pub(super) fn check_lost(signs_of_life: &[String]) -> Result<(), Failure> {
    if signs_of_life.is_empty() {
        return Ok(());
    }
    Err(Failure::Refused(format!(
        "nothing was changed, because {}. To practise, use `sorcha-peer backup drill`. To replace one machine, use `sorcha-peer invite` \
         on an issuer. If no issuer of yours is left, add --force",
        signs_of_life.join("; ")
    )))
}

/// Shows the effect of recovering as `name`. The user has given `--yes` or `--dry-run`.
pub(super) fn confirm_recovery(
    lost: &LostNetwork,
    name: &str,
    signs_of_life: Vec<String>,
    dry_run: bool,
    console: &mut Console<'_>,
) -> Result<Decision, Failure> {
    let issuers: Vec<&str> = lost.roster.active_issuers().map(|issuer| issuer.peer.as_str()).collect();
    let retired =
        if issuers.is_empty() { String::new() } else { format!(" instead of {}", issuers.join(" and ")) };
    let effect = Effect::new(format!(
        "make this machine the only issuer of {}{retired}, and shut out any other machine named {name}",
        lost.uri.network()
    ));
    ConfirmArgs { dry_run, yes: true }.confirm(console, &effect.with_doubts(signs_of_life))
}
