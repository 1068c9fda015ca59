//! Erases transactions, and reads which members have confirmed that.

use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::Value;
use sorcha_e2e::client::{items, text};

use super::manifest;
use super::terminal::{Terminal, read_peers};
use crate::cast::{Peer, Register};
use crate::journal::Event;

/// The latest transactions from which an erasure chooses.
const CANDIDATES: usize = 30;
/// An erasure takes this many of the latest transactions, and as many parked ones.
const CHOSEN: usize = 3;

/// Erases a few transactions, unless the peer has none.
pub(super) fn erase(terminal: Terminal<'_>, at: Peer, register: Register, pick: u64) -> Result<()> {
    let name = register.full_name();
    let latest = terminal.get(at, &format!("/v1/transactions?latest={CANDIDATES}&register={name}"));
    let parked = list_parked(terminal, at, &name);
    let ids: BTreeSet<String> =
        choose_ids(items(&latest["transactions"]), pick).chain(choose_ids(&parked, pick)).collect();
    if ids.is_empty() {
        terminal.journal.record(Event::Note(format!("{at} has no transaction of {name} to erase")));
        return Ok(());
    }
    let mut words = vec![format!("sorcha-peer register erase {name} --reason chaos")];
    if register == manifest::REGISTER {
        words.push(format!("--ca '{}'", terminal.world.bank_ca_directory().display()));
    }
    words.extend(ids.iter().cloned());
    terminal.journal.record(Event::ErasureRequested { ids });
    terminal.run(at, &words.join(" ")).map(drop)
}

fn choose_ids(transactions: &[Value], pick: u64) -> impl Iterator<Item = String> {
    let first = pick as usize % transactions.len().max(1);
    transactions
        .iter()
        .cycle()
        .skip(first)
        .take(CHOSEN)
        .map(|transaction| text(&transaction["id"]).to_owned())
}

/// The transactions of a register that any cursor of the firm has parked, and that `at` can erase because it
/// holds them.
fn list_parked(terminal: Terminal<'_>, at: Peer, register: &str) -> Vec<Value> {
    let mut parked = Vec::new();
    for peer in at.firm().peers() {
        let cursors = terminal.get(peer, "/v1/cursors");
        for cursor in items(&cursors["cursors"]).iter().filter(|cursor| cursor["parked"] != 0) {
            let list = terminal
                .get(peer, &format!("/v1/cursors/{}/parked", text(&cursor["name"]).replace('/', "%2F")));
            parked
                .extend(items(&list["parked"]).iter().filter(|entry| entry["register"] == register).cloned());
        }
    }
    parked.retain(|entry| {
        let header = terminal.get(at, &format!("/v1/transactions/{}", text(&entry["id"])));
        !header.is_null() && header["erased"] != true
    });
    parked
}

/// Whether a peer has confirmed all erasures that it knows.
pub(super) fn has_confirmed_all(terminal: Terminal<'_>, peer: Peer) -> bool {
    list_erasures(terminal, peer).iter().all(|erasure| is_confirmed(erasure, peer))
}

/// Records what a peer reports as gone from its own disk. The report of another member may be older than this
/// peer's disk.
pub(super) fn record_confirmations(terminal: Terminal<'_>, peer: Peer) {
    let erasures = list_erasures(terminal, peer);
    let confirmed = erasures.iter().filter(|erasure| is_confirmed(erasure, peer));
    let ids: BTreeSet<String> =
        confirmed.flat_map(|erasure| items(&erasure["transactions"])).map(|id| text(id).to_owned()).collect();
    if !ids.is_empty() {
        terminal.journal.record(Event::ErasureConfirmed { ids, peers: BTreeSet::from([peer.to_string()]) });
    }
}

fn is_confirmed(erasure: &Value, peer: Peer) -> bool {
    !read_peers(&erasure["unconfirmed"]).contains(&peer)
}

/// The latest erasures in the registers that a peer is a member of.
fn list_erasures(terminal: Terminal<'_>, peer: Peer) -> Vec<Value> {
    let mut erasures = Vec::new();
    for register in Register::PRIVATE.into_iter().filter(|register| register.firm() == Some(peer.firm())) {
        let list = terminal.get(peer, &format!("/v1/registers/{}/erasures?limit=100", register.full_name()));
        if items(&list["members"]).iter().any(|member| Peer::named(text(&member["uri"])) == Some(peer)) {
            erasures.extend_from_slice(items(&list["erasures"]));
        }
    }
    erasures
}
