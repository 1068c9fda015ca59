//! Collects what the planner needs to know of this machine to assign ports to peers: the ports that peers got
//! earlier, and those that other programs use or have reserved. Also finds removed peers that still have to
//! hand over their transactions.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};

use sorcha_config::ConfigFile;
use sorcha_operator_plan::names::PORT_PEER;
use sorcha_operator_plan::processes::{ObservedMachine, PORTS_STRIDE, Ports, declares_registers};

use super::port_reservation::PortReservations;
use super::state::{PeerFolder, StateDirectory};

/// Further port ranges that are checked, as other networks may use the first ones. A guess.
const SPARE_PLACES: u16 = 64;
/// Maximum size of a configuration file to read. A peer's file has a few KiB.
const CONFIG_BYTES_MAX: u64 = 1024 * 1024;

/// Reads the state directory, and tries to bind every port that a network of this size may get, except its
/// `own` and those of other networks.
pub(super) fn observe(
    state: &StateDirectory,
    peers: usize,
    own: &BTreeSet<u16>,
    reservations: &PortReservations,
) -> ObservedMachine {
    let configs = read_configs(state);
    let has_declared_registers = configs.iter().any(|(_, config)| declares_registers(config));
    let ports_assigned: Vec<(String, Ports)> =
        configs.into_iter().filter_map(|(name, config)| Some((name, ports_of(&config)?))).collect();
    let places = u16::try_from(peers).unwrap_or(u16::MAX).saturating_add(SPARE_PLACES);
    let last = PORT_PEER.saturating_add(places.saturating_mul(PORTS_STRIDE));
    let earlier = ports_assigned.iter().flat_map(|(_, ports)| ports.all());
    let candidates: BTreeSet<u16> = (PORT_PEER..=last).chain(earlier).collect();
    let is_unavailable = |port: &u16| !own.contains(port) && reservations.is_unavailable(*port, is_taken);
    let ports_taken = candidates.into_iter().filter(is_unavailable).collect();
    let is_leaving = |name: &String| PeerFolder(&state.root().join(name)).is_leaving();
    let leaving = ports_assigned.iter().map(|(name, _)| name.clone()).filter(is_leaving).collect();
    ObservedMachine {
        state_directory: state.root().to_owned(),
        ports_assigned,
        ports_taken,
        leaving,
        has_declared_registers,
    }
}

pub(super) fn is_taken(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_err()
}

/// Every `peer.yaml`, including those of removed peers, which get their ports again when they return.
fn read_configs(state: &StateDirectory) -> Vec<(String, ConfigFile)> {
    let mut found: Vec<(String, ConfigFile)> = fs::read_dir(state.root())
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            let path = PeerFolder(&entry.path()).config();
            if fs::metadata(&path).ok()?.len() > CONFIG_BYTES_MAX {
                return None;
            }
            let config: ConfigFile = serde_saphyr::from_str(&fs::read_to_string(path).ok()?).ok()?;
            Some((name, config))
        })
        .collect();
    found.sort_by(|a, b| a.0.cmp(&b.0));
    found
}

fn ports_of(config: &ConfigFile) -> Option<Ports> {
    let port = |key| config.text(key)?.rsplit_once(':')?.1.parse().ok();
    Some(Ports { peer: port("listen.peer")?, api: port("listen.api")?, admin: port("listen.admin")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_given_earlier_are_read_back_and_held_ones_are_taken() {
        let base = tempfile::tempdir().expect("a temporary directory");
        let state = StateDirectory::open(base.path(), "quickstart").expect("opened");
        let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
        let held = listener.local_addr().expect("an address").port();
        let folder = state.root().join("quickstart-peers-3");
        state::make(&folder, held);
        fs::create_dir(state.root().join("ca")).expect("made");

        let observe = |own| observe(&state, 1, &own, &PortReservations::default());
        let observed = observe(BTreeSet::new());
        let ports = Ports { peer: held, api: 7451, admin: 7452 };
        assert_eq!(observed.ports_assigned, [("quickstart-peers-3".to_owned(), ports)]);
        assert!(observed.ports_taken.contains(&held));
        assert!(!observe(BTreeSet::from([held])).ports_taken.contains(&held));
        drop(listener);
        assert!(!observe(BTreeSet::new()).ports_taken.contains(&held));
    }

    mod state {
        use std::fs;
        use std::path::Path;

        pub(super) fn make(folder: &Path, peer: u16) {
            fs::create_dir(folder).expect("made");
            let listen = format!(
                "listen:\n  peer: 127.0.0.1:{peer}\n  api: 127.0.0.1:7451\n  admin: 127.0.0.1:7452\n"
            );
            fs::write(folder.join("peer.yaml"), listen).expect("written");
        }
    }
}
