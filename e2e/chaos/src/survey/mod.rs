//! The survey: records what each peer holds, reports and uses. It changes nothing and judges nothing.

mod api;
mod usage;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use crate::cast::{Firm, Peer, Register};
use crate::journal::{Entry, Event, Journal};
use crate::marker;
use crate::world::{Machine, World};

/// Records the problems, the usage, the member lists and the parked transactions of the running peers. It is
/// cheap enough for every few seconds.
pub(crate) fn sample(world: &World, journal: &Journal) {
    for (peer, machine) in running_peers(world) {
        let began_ms = journal.now_ms();
        if let Some(problems) = note_error(journal, peer, api::list_problems(machine)) {
            journal.record(Event::Problems { peer: peer.to_string(), began_ms, problems });
        }
        if let Some(usage) = measure_usage(peer, machine) {
            journal.record(usage);
        }
    }
    record_parked(world, journal);
    for firm in [Firm::Acme, Firm::Bank] {
        for (register, peers) in list_members(world, firm).unwrap_or_default() {
            journal.record(Event::Members { register, peers });
        }
    }
}

/// For each private register, the peers that another peer takes for members. `None` unless all peers of the
/// firm answer.
fn list_members(world: &World, firm: Firm) -> Option<BTreeMap<String, BTreeSet<String>>> {
    let mut registers = BTreeMap::<String, BTreeSet<String>>::new();
    for peer in world.peers().into_iter().filter(|peer| peer.firm() == firm) {
        let machine = Some(world.machine(peer)).filter(|machine| machine.is_running())?;
        for register in api::list_registers(machine).ok()? {
            let others =
                register.members.iter().filter_map(|uri| Peer::named(uri)).filter(|member| *member != peer);
            registers.entry(register.name).or_default().extend(others.map(|member| member.to_string()));
        }
    }
    Some(registers)
}

/// Records for each consumer the transactions that any running peer lists as parked.
pub(crate) fn record_parked(world: &World, journal: &Journal) {
    let mut consumers = BTreeMap::<String, BTreeSet<String>>::new();
    for (peer, machine) in running_peers(world) {
        for (consumer, ids) in note_error(journal, peer, api::list_parked(machine)).unwrap_or_default() {
            consumers.entry(consumer).or_default().extend(ids);
        }
    }
    for (consumer, ids) in consumers {
        journal.record(Event::Parked { consumer, ids });
    }
}

/// The number of running peers that do not answer, or are still catching up.
pub(crate) fn count_lagging(world: &World) -> usize {
    running_peers(world).filter(|(_, machine)| !api::is_caught_up(machine)).count()
}

/// Records a sample, all that the running peers hold, and the markers and panics on every machine.
pub(crate) fn full(world: &World, journal: &Journal) -> Result<()> {
    sample(world, journal);
    for holdings in list_holdings(world, journal) {
        journal.record(holdings);
    }
    // A peer that has left its network still has its files.
    for peer in Peer::ALL {
        record_markers(journal, peer, world.machine(peer))?;
        record_first_panic(journal, peer, world.machine(peer));
    }
    Ok(())
}

fn running_peers(world: &World) -> impl Iterator<Item = (Peer, &Machine)> {
    world
        .peers()
        .into_iter()
        .map(move |peer| (peer, world.machine(peer)))
        .filter(|(_, machine)| machine.is_running())
}

/// A mishap can strike a peer at any moment, so a missing answer is no failure of the harness.
fn note_error<T>(journal: &Journal, peer: Peer, answer: Result<T>) -> Option<T> {
    answer.inspect_err(|error| journal.record(Event::Note(format!("cannot survey {peer}: {error:#}")))).ok()
}

fn measure_usage(peer: Peer, machine: &Machine) -> Option<Event> {
    let pid = machine.pid()?;
    Some(Event::Usage {
        peer: peer.to_string(),
        memory_bytes: usage::measure_memory(pid)?,
        descriptors: usage::count_descriptors(pid)?,
        disk_bytes: usage::measure_disk(&machine.state_directory()),
    })
}

/// All that the running peers hold, as an event for each peer and register.
pub(crate) fn list_holdings(world: &World, journal: &Journal) -> Vec<Event> {
    let mut events = Vec::new();
    for (peer, machine) in running_peers(world) {
        let Some(mut registers) = note_error(journal, peer, api::list_holdings(machine)) else { continue };
        for register in Register::ALL {
            registers.entry(register.full_name()).or_default();
        }
        for (register, api::Holdings { with_body, erased, void }) in registers {
            events.push(Event::Holdings { peer: peer.to_string(), register, ids: with_body, erased, void });
        }
    }
    events
}

fn record_markers(journal: &Journal, peer: Peer, machine: &Machine) -> Result<()> {
    for (place, path) in [("state directory", machine.state_directory()), ("log", machine.log_file())] {
        if path.exists() {
            let began_ms = journal.now_ms();
            let orders = marker::search(&path)?;
            journal.record(Event::Markers {
                peer: peer.to_string(),
                place: place.to_owned(),
                began_ms,
                orders,
            });
        }
    }
    Ok(())
}

/// A peer that exits is restarted, so only its log shows that it has panicked.
fn record_first_panic(journal: &Journal, peer: Peer, machine: &Machine) {
    let log = std::fs::read(machine.log_file()).unwrap_or_default();
    let log = String::from_utf8_lossy(&log);
    let Some(start) = log.find("panicked at") else { return };
    // The line with the place is followed by the message.
    let panic = log[start..].lines().take(2).collect::<Vec<_>>().join(" ");
    let is_same =
        |entry: &Entry| matches!(&entry.event, Event::PeerCrashed { output, .. } if *output == panic);
    if !journal.inspect(|entries| entries.iter().any(is_same)) {
        journal.record(Event::PeerCrashed { peer: peer.to_string(), output: panic });
    }
}
