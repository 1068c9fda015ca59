//! Problems with other peers: absences, missing links and bans.

use sorcha_peer_core::ban::Ban;
use sorcha_peer_core::view::TooOldPeer;
use sorcha_peer_node::registers::summarize_names;
use sorcha_problems::wording::{count, sentence, span};
use sorcha_problems::{Code, Command, Problem, Severity};
use sorcha_proto::v1::status::State;

use super::certificates::renewal_step;
use crate::problems::facts::{AwayPeer, Facts};

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    let network = &facts.network;
    let state = facts.status.state();
    // Such a peer is not expected to have links, and cannot tell which peers are running.
    if facts.status.removed || state == State::Draining || !facts.has_valid_certificate() {
        return Vec::new();
    }
    let away = network.away.iter().filter(|peer| !network.banned_by.contains(&peer.uri));
    let away = away.filter(|peer| network.too_old.iter().all(|old| old.uri != peer.uri));
    let mut problems: Vec<Problem> = away.map(|peer| peer_away(facts, peer)).collect();
    problems.extend(network.unlinked_partners.iter().map(|partner| partner_not_linked(facts, partner)));
    // If only one peer or partner is missing, it is probably off. If several are, this peer is probably cut
    // off.
    if !network.too_old.is_empty() {
        problems.extend(network.too_old.iter().map(|peer| too_old(facts, peer)));
    } else if state == State::Offline && (problems.len() != 1 || facts.duplicate.is_some()) {
        problems = vec![no_links(facts)];
    } else if problems.is_empty() {
        problems.extend(few_links(facts));
    }
    problems.extend(banned_by_others(facts));
    problems.extend(network.automatic_bans.iter().map(|ban| banned_here(facts, ban)));
    problems
}

fn peer_away(facts: &Facts, peer: &AwayPeer) -> Problem {
    let name = facts.peer_name(&peer.uri);
    let time = span(facts.now_unix_ms.saturating_sub(peer.since_unix_ms));
    let message = match (peer.since_unix_ms, peer.lacks) {
        (0, _) => format!("{name} is away."),
        (_, 0) => format!("{name} has been away for {time}."),
        (_, lacks) => format!("{name} has been away for {time}, and lacks {}.", count(lacks, "transaction")),
    };
    let own = &facts.status.name;
    let site = facts.network.silent_sites.iter().find(|site| site.contains(&peer.uri));
    let beside = site.into_iter().flatten().filter(|uri| **uri != peer.uri).map(|uri| facts.peer_name(uri));
    let (hint, step) = if facts.network.reaches_only_lan {
        (
            format!("{own} reaches only the peers on its own LAN, so its internet line may be down."),
            format!(
                "Check the router and the line of {own}. If they work, check that {name} is on, and run there:"
            ),
        )
    } else if let Some(others) = summarize_names(beside) {
        (
            format!(
                "It shares its public address with {others}, also away, so their line or power may be down."
            ),
            "Check the router and the line of that site, and run there:".to_owned(),
        )
    } else {
        return Problem::peer_away(name, message).since(peer.since_unix_ms);
    };
    Problem::new(Code::PeerAway, name, format!("{message} {hint}"))
        .with_command(step, Command::peer(["status"]))
        .since(peer.since_unix_ms)
}

fn too_old(facts: &Facts, peer: &TooOldPeer) -> Problem {
    let name = facts.peer_name(&peer.uri);
    Problem::new(Code::PeerTooOld, name, format!("{}.", peer.describe(name))).with_step(format!(
        "Install 0.4.0 on {name} and start it. It then links with newer peers, and can be upgraded further."
    ))
}

fn partner_not_linked(facts: &Facts, partner: &str) -> Problem {
    let message = format!("{} reaches no peer of the partner {partner}.", facts.status.name);
    Problem::new(Code::PartnerNotLinked, partner, message).with_step(
        "Check that the partner's peers run, that their addresses are right, and that each side has the other's root certificate.",
    )
}

fn no_links(facts: &Facts) -> Problem {
    let name = &facts.status.name;
    let waiting = match facts.outbox_open {
        0 => String::new(),
        waiting => format!(", and has the only copy of {}", count(waiting, "transaction")),
    };
    if let Some(address) =
        facts.network.intercepted_address.as_ref().filter(|_| !facts.network.is_certificate_refused)
    {
        let message = format!(
            "{name} is not connected to any other peer{waiting}: a web server answers at {address}, not a peer."
        );
        let step = format!(
            "If the network of {name} has a login page (a captive portal), open it in a browser. Otherwise, see there what the proxy answers:"
        );
        return Problem::new(Code::NoLinks, name, message).with_command(step, Command::peer(["status"]));
    }
    let error = facts.network.dial_error.as_ref().map_or_default(|error| format!(": {error}"));
    let message = sentence(&format!("{name} is not connected to any other peer{waiting}{error}"));
    let problem = Problem::new(Code::NoLinks, name, message);
    if facts.network.is_certificate_refused {
        return problem.with_step(format!(
            "The other peers do not trust the certificate of {name}. It needs a valid one from the CA that they use. {}",
            renewal_step(facts)
        ));
    }
    if facts.status.peers_known == 0 {
        return problem.with_step(format!(
            "Check that the other peers run, and that no firewall blocks them. If bootstrap.addresses is wrong, correct it and restart {name}."
        ));
    }
    let step = format!("Check that the other peers run, and see on {name} why each connection fails:");
    problem.with_command(step, Command::peer(["peers"]))
}

fn few_links(facts: &Facts) -> Option<Problem> {
    let name = &facts.status.name;
    let (fault, step) = if facts.status.state() == State::Degraded {
        ("lacks some of the connections that it needs", "See which connections fail, and why:")
    } else if facts.serves_alone {
        (
            "hears none of the other peers that serve its applications",
            "If a peer has left the network, delete it from failover.peers in applications.yaml. Check that the others there serve \
             applications, and that this command lists them:",
        )
    } else {
        return None;
    };
    Some(
        Problem::new(Code::FewLinks, name, format!("{name} {fault}."))
            .with_command(step, Command::peer(["peers"])),
    )
}

fn banned_by_others(facts: &Facts) -> Option<Problem> {
    let name = &facts.status.name;
    let others = summarize_names(facts.network.banned_by.iter().map(|uri| facts.peer_name(uri)))?;
    let unban = Command::peer(["unban"]).with_name(&facts.status.uri);
    Some(Problem::new(Code::PeerBanned, name, format!("{name} is banned by {others}.")).with_step(format!(
        "See why with `sorcha-peer bans` on {others}. If the ban is a mistake, run `{unban}` there."
    )))
}

fn banned_here(facts: &Facts, ban: &Ban) -> Problem {
    let name = &facts.status.name;
    let banned = facts.peer_name(&ban.name);
    let step =
        format!("Check the version and the machine of {banned}. See on {name} why, and when the ban ends:");
    Problem::new(Code::PeerBanned, banned, format!("{name} has banned {banned} for sending invalid data."))
        .with_severity(Severity::Warning)
        .with_command(step, Command::peer(["bans"]))
        .since(ban.since.as_unix_ms())
}
