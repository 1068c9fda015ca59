//! Foresees which steps a run would skip, so that a seed wastes few of them.

use super::step::{Action, Mishap, Step};
use super::timeline::TimedStep;
use crate::cast::Peer;

/// Whether a step applies at its time, if all the other steps succeed.
pub(super) fn applies(TimedStep { second, step }: TimedStep, others: &[TimedStep]) -> bool {
    let begun = || others.iter().filter(|other| other.second <= second);
    let mishaps = || {
        begun().filter_map(|other| match other.step {
            Step::Mishap { mishap, seconds } if second <= other.second + seconds => Some(mishap),
            _ => None,
        })
    };
    let lasts = |wanted: Mishap| mishaps().any(|mishap| mishap == wanted);
    let is_off = |peer: Peer| {
        [Mishap::Kill { peer }, Mishap::Stop { peer }, Mishap::LostDisk { peer }].into_iter().any(lasts)
    };
    let runs = |peer: Peer| !is_off(peer) && !lasts(Mishap::Freeze { peer });
    let is_present = |wanted: Peer| {
        let mut changes = begun().filter_map(|other| match other.step {
            Step::Action(action) | Step::Twice(action) => match action {
                Action::Remove { peer, .. } if peer == wanted => Some(false),
                Action::Readmit { peer, .. } if peer == wanted => Some(true),
                _ => None,
            },
            Step::Mishap { .. } => None,
        });
        changes.next_back().unwrap_or(true)
    };
    match step {
        Step::Mishap { mishap, .. } => match mishap {
            _ if mishaps().any(|other| mishap.conflicts_with(other)) => false,
            Mishap::Freeze { peer } | Mishap::RestoredDisk { peer } => runs(peer),
            Mishap::ReadErrors { peer } | Mishap::WrongClock { peer, .. } => !is_off(peer),
            _ => true,
        },
        Step::Twice(_) if !Peer::ISSUERS.into_iter().all(|issuer| runs(issuer) && is_present(issuer)) => {
            false
        }
        Step::Action(action) | Step::Twice(action) => match action {
            Action::Remove { at, peer } | Action::Ban { at, peer, .. } | Action::Grant { at, peer, .. } => {
                runs(at) && is_present(at) && is_present(peer)
            }
            Action::Invite { at, .. }
            | Action::Revoke { at, .. }
            | Action::Erase { at, .. }
            | Action::Slip { at, .. }
            | Action::DryRun { at, .. }
            | Action::Restore { peer: at }
            | Action::FollowAdvice { peer: at } => runs(at) && is_present(at),
            Action::Upgrade { peer } => runs(peer),
            _ => true,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_is_off_can_be_removed_but_cannot_remove_another() {
        let kill = Step::Mishap { mishap: Mishap::Kill { peer: Peer::Depot }, seconds: 10 };
        let applies_at =
            |second, step| applies(TimedStep { second, step }, &[TimedStep { second: 0, step: kill }]);
        let remove = |at, peer| Step::Action(Action::Remove { at, peer });
        assert!(applies_at(5, remove(Peer::Office, Peer::Depot)));
        assert!(!applies_at(5, remove(Peer::Depot, Peer::Shop1)));
        assert!(!applies_at(5, kill));
        assert!(applies_at(11, kill));
    }
}
