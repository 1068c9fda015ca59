//! Problems of the peer's process and machine: a drain, a second process, the clock, the load and the
//! configuration.

use sorcha_problems::wording::{count, sentence, span};
use sorcha_problems::{Code, Command, OwnerView, Problem, Program};
use sorcha_proto::v1::status::State;

use crate::problems::facts::{Facts, OtherSpelling};

/// As in the alert `SorchaPeerClockFarOff`.
const CLOCK_FAR_OFF_MS: u64 = 240_000;
/// As in the alert `SorchaPeerStoreSlow`.
const SLOW_COMMIT_MS: u64 = 250;
/// As in the alert `SorchaPeerFilesNearlyOut`.
const OPEN_FILES_PERCENT_MAX: u64 = 80;

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    let found = [drained(facts), duplicate_identity(facts), overloaded(facts), faulty_config(facts)];
    let misspelt = facts.network.other_spellings.iter().map(|spelling| misspelt_location(facts, spelling));
    found.into_iter().flatten().chain(misspelt).chain(wrong_clocks(facts)).collect()
}

/// The problem of a peer whose facts cannot be gathered, because its main loop does not answer.
pub(crate) fn peer_stuck(name: &str) -> Problem {
    Problem::new(Code::PeerStuck, name, format!("The main loop of {name} does not respond.")).with_step(
        "Check that the peer gets processor time. If it does, save its log for a bug report, and restart it.",
    )
}

fn drained(facts: &Facts) -> Option<Problem> {
    let name = &facts.status.name;
    (facts.status.state() == State::Draining).then(|| {
        let step = format!("Unless you are taking it out of service, run on {name}:");
        Problem::new(Code::PeerDrained, name, format!("{name} was told to drain, and refuses submissions."))
            .with_command(step, Command::peer(["resume"]))
    })
}

fn duplicate_identity(facts: &Facts) -> Option<Problem> {
    let name = &facts.status.name;
    let places = &facts.duplicate.as_ref()?.fact;
    Some(
        Problem::new(Code::DuplicateIdentity, name, sentence(&format!("{name} has found that {places}")))
            .with_step("Stop one of the two processes and keep its state directory. Then restart the other."),
    )
}

fn overloaded(facts: &Facts) -> Option<Problem> {
    let name = &facts.status.name;
    let load = facts.load;
    let (message, step) = if load.mean_commit_ms > SLOW_COMMIT_MS {
        (
            format!("A write to the disk of {name} takes {} ms on average.", load.mean_commit_ms),
            "Check what else uses that disk, or move the peer to a faster one.",
        )
    } else if load.open_files_percent > OPEN_FILES_PERCENT_MAX {
        (
            format!(
                "{name} uses {}% of the files and connections that it may open.",
                load.open_files_percent
            ),
            "Look for an application that leaks connections, or raise the limit (LimitNOFILE) and restart the peer.",
        )
    } else if load.has_refused_as_busy {
        (
            format!("{name} keeps refusing submissions because it is busy."),
            "Spread the submissions across more peers, or raise limits.submissionsMax and restart the peer.",
        )
    } else {
        return None;
    };
    Some(Problem::new(Code::PeerOverloaded, name, message).with_step(step))
}

fn faulty_config(facts: &Facts) -> Option<Problem> {
    let name = &facts.status.name;
    // A peer cannot load files that revoke it.
    if let Some(error) = facts.reload_error.as_ref().filter(|_| !facts.status.removed) {
        let message =
            format!("{name} cannot load its certificate files, and still uses the old ones: {error}");
        let problem = Problem::new(Code::ConfigFaulty, name, sentence(&message));
        return Some(problem.with_step("Correct the files. The peer loads them without a restart."));
    }
    let warnings = &facts.config_warnings;
    let first = warnings.iter().find(|warning| warning.refuses_applications).or(warnings.first())?;
    let amount = match warnings.len() {
        1 => "a fault".to_owned(),
        faults => format!("{}, the first of which is", count(faults as u64, "fault")),
    };
    let message = sentence(&format!("The configuration of {name} has {amount}: {}", first.text));
    Some(
        Problem::new(Code::ConfigFaulty, name, message)
            .with_step("Correct it. If you change the configuration file itself, restart the peer.")
            .error_if(first.refuses_applications)
            .private_if(facts.has_private_registers() || first.is_private)
            .for_owners(OwnerView::code_for_any()),
    )
}

/// The subject is the same at all peers of the location, so that the network's list shows one problem.
fn misspelt_location(facts: &Facts, spelling: &OtherSpelling) -> Problem {
    let OtherSpelling { setting, plain, own, other, peer_uri } = spelling;
    let message = format!(
        "{} has the {setting} '{own}' and {} has '{other}', so ack={setting} counts them as two {setting}s.",
        facts.status.name,
        facts.peer_name(peer_uri)
    );
    Problem::new(Code::ConfigFaulty, format!("{setting}-{plain}"), message)
        .with_step(format!("If they are in one place, spell `{setting}` the same for both, and restart the peer that you changed."))
        // This peer may know the other one only as a member of a private register.
        .private_if(facts.has_private_registers())
}

fn synchronise_clock() -> Command {
    Command::new(Program::Other, ["sudo", "timedatectl", "set-ntp", "true"])
}

fn wrong_clocks(facts: &Facts) -> Vec<Problem> {
    let status = &facts.status;
    let name = &facts.status.name;
    let problem = |peer: &str, message: String, place: &str| {
        Problem::new(Code::ClockWrong, peer, message)
            .with_command(format!("Turn on time synchronisation on {place}:"), synchronise_clock())
    };
    if !status.clock_fault.is_empty() {
        let offset_ms = status.clock_offset_ms.unsigned_abs();
        let side = if status.clock_offset_ms < 0 { "behind" } else { "ahead of" };
        let (others, place) = match status.clock_peers {
            1 => ("that of the other peer", "both machines"),
            _ => ("those of the other peers", "its machine"),
        };
        let message = format!("The clock of {name} is {} {side} {others}.", span(offset_ms));
        return vec![problem(name, message, place).error_if(offset_ms > CLOCK_FAR_OFF_MS)];
    }
    if facts.network.differing_clocks.is_empty() && status.held_back > 0 {
        let message = format!("{name} holds back transactions that are dated more than 5 minutes ahead.");
        let step = "They arrive 5 minutes before their dates, even if their publisher's clock has been corrected. \
                    To prevent more of them, turn on time synchronisation on all machines:";
        let held_back = Problem::new(Code::ClockWrong, name, message).with_command(step, synchronise_clock());
        return vec![held_back.private_if(facts.has_private_registers())];
    }
    let peers = facts.network.differing_clocks.iter().map(|uri| facts.peer_name(uri));
    peers
        .map(|peer| problem(peer, format!("The clock of {peer} differs from that of {name}."), peer))
        .collect()
}
