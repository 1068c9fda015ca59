//! Plans a network for local mode: the peers' ports, folders and configuration files.
//!
//! A peer's file does not depend on the number of peers (beyond the first three of a pool), so that scaling
//! restarts no other peer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use sorcha_config::ConfigFile;

pub use crate::coverage::Notice;
use crate::model::network::Validated;
use crate::{coverage, names, partners, peer_config};

/// Preferred distance between the ports of two peers.
pub const PORTS_STRIDE: u16 = 20;

/// Why there is no plan.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// No three ports in a row are free.
    #[error(
        "spec.replicas: no ports are left for peer {peer}: each peer needs three consecutive ports, starting at 7450, \
         7470 and so on up to 65535. Lower spec.replicas, or stop what holds the ports."
    )]
    NoPorts { peer: String },
    /// The path is not UTF-8, so no configuration file can hold it.
    #[error("the state directory {0:?} is not text (UTF-8): choose another one.")]
    DirectoryNotText(PathBuf),
}

/// The machine, as local mode observed it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedMachine {
    /// Directory of the network's state: one folder per peer, CA, `endpoints.json`.
    pub state_directory: PathBuf,
    /// Ports given to peers earlier, kept while the peer lives: (peer name, ports).
    pub ports_assigned: Vec<(String, Ports)>,
    /// Ports that other programs use.
    pub ports_taken: Vec<u16>,
    /// Names of removed peers that have not yet passed their transactions to the peers that stay.
    pub leaving: Vec<String>,
    /// An earlier plan had private registers. The setting `registers.declaredBy` then stays, so that removing
    /// the last register restarts no peer.
    pub has_declared_registers: bool,
}

/// Ports of one peer on 127.0.0.1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ports {
    /// TLS, for peers; 7450 + 20 * i by preference.
    pub peer: u16,
    /// Local API; 7451 + 20 * i.
    pub api: u16,
    /// Metrics and health; 7452 + 20 * i.
    pub admin: u16,
}

/// Everything that local mode runs. What is the same for all peers comes from the manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessPlan {
    /// In order of pool, then ordinal.
    pub peers: Vec<PeerProcess>,
    /// Removed peers, which run until they have handed over their transactions.
    pub leaving: Vec<PeerProcess>,
    /// Fields of the manifest that local mode ignores.
    pub notices: Vec<Notice>,
}

/// One peer process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerProcess {
    /// `<network>-<pool>-<ordinal>`.
    pub name: String,
    pub pool: String,
    /// Within its pool, from 0.
    pub ordinal: u32,
    pub uri: String,
    /// Its folder: `peer.yaml`, `tls/`, `state/`, `peer.log`.
    pub directory: PathBuf,
    pub ports: Ports,
    pub config: ConfigFile,
    /// `spec.bootstrap.addresses`. The configuration has them after the addresses of the network's own first
    /// peers.
    pub bootstrap: Vec<String>,

    /// The file `partners` beside its configuration.
    pub partners: String,
}

impl Ports {
    /// Three consecutive ports starting at `first`; `None` if they would exceed 65535.
    fn block(first: u16) -> Option<Self> {
        Some(Self { peer: first, api: first.checked_add(1)?, admin: first.checked_add(2)? })
    }

    /// All three.
    pub fn all(self) -> [u16; 3] {
        [self.peer, self.api, self.admin]
    }
}

/// Whether a peer's configuration is that of a network whose registers the operator declares.
pub fn declares_registers(config: &ConfigFile) -> bool {
    config.get(peer_config::DECLARED_BY).is_some()
}

/// Plans every process of a network: names, ports, folders and complete configuration files.
pub fn plan_processes(network: &Validated, machine: &ObservedMachine) -> Result<ProcessPlan, PlanError> {
    let wanted: Vec<(&str, u32)> = network.wanted_peers().collect();
    let stays: BTreeSet<(&str, u32)> = wanted.iter().copied().collect();
    let leaving = machine.leaving.iter().filter_map(|name| member(&network.name, name));
    let members: Vec<(&str, u32)> =
        wanted.iter().copied().chain(leaving.filter(|it| !stays.contains(it))).collect();
    let given = ports(network, &members, machine)?;
    let shared = peer_config::shared(network);
    let is_declaring = machine.has_declared_registers || !network.spec.registers.is_empty();

    let all_seeds: Vec<(&str, u32)> =
        wanted.iter().copied().filter(|(_, ordinal)| *ordinal < peer_config::SEEDS).collect();
    let peers = members.iter().map(|&(pool, ordinal)| {
        let name = names::peer(&network.name, pool, ordinal);
        let ports = given[&(pool, ordinal)];
        let seeds = peer_config::seeds(pool).into_iter();
        let seeds = seeds.filter(|seed| stays.contains(seed)).filter_map(|seed| given.get(&seed));
        let seeds = seeds.map(|ports| address(ports.peer));
        let other_seeds = all_seeds.iter().filter(|(other, _)| *other != pool);
        let other_seeds: Vec<String> = other_seeds.map(|seed| address(given[seed].peer)).collect();
        let directory = machine.state_directory.join(&name);
        let config = peer_config::with_registers(shared.clone(), network.pool(pool), is_declaring)
            .with("name", name.as_str())
            .with("listen.peer", address(ports.peer))
            .with("listen.api", address(ports.api))
            .with("listen.admin", address(ports.admin))
            .with("listen.tokenFile", "none")
            .with("advertise", vec![address(ports.peer)])
            .with("bootstrap.addresses", peer_config::bootstrap(seeds, network))
            .with("tls.directory", text(&directory.join("tls"))?)
            .with("state.directory", text(&directory.join("state"))?);
        Ok(PeerProcess {
            uri: network.peer_uri(&name),
            name,
            pool: pool.to_owned(),
            ordinal,
            directory,
            ports,
            config,
            bootstrap: network.spec.bootstrap.addresses.clone(),
            partners: partners::file_text(network, &other_seeds),
        })
    });
    let mut peers = peers.collect::<Result<Vec<_>, _>>()?;
    let leaving = peers.split_off(wanted.len());
    Ok(ProcessPlan { peers, leaving, notices: coverage::notices(&network.spec) })
}

/// Pool and ordinal of a peer of this network, by its name.
fn member<'a>(network: &str, name: &'a str) -> Option<(&'a str, u32)> {
    let (pool, ordinal) = name.strip_prefix(network)?.strip_prefix('-')?.rsplit_once('-')?;
    Some((pool, ordinal.parse().ok()?))
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn text(path: &Path) -> Result<String, PlanError> {
    path.to_str().map(str::to_owned).ok_or_else(|| PlanError::DirectoryNotText(path.to_owned()))
}

/// The ports of each member: those that it already has, else the first free block from the preferred one on.
fn ports<'a>(
    network: &Validated,
    members: &[(&'a str, u32)],
    machine: &ObservedMachine,
) -> Result<BTreeMap<(&'a str, u32), Ports>, PlanError> {
    let mut assigned: BTreeMap<&str, Ports> = BTreeMap::new();
    let mut used: BTreeSet<u16> = machine.ports_taken.iter().copied().collect();
    for (name, ports) in &machine.ports_assigned {
        // A record whose ports are in use is ignored.
        if ports.all().iter().all(|port| !used.contains(port)) {
            used.extend(ports.all());
            assigned.insert(name, *ports);
        }
    }
    let mut planned = BTreeMap::new();
    for (index, &(pool, ordinal)) in (0..).zip(members) {
        let name = names::peer(&network.name, pool, ordinal);
        let ports = match assigned.get(name.as_str()) {
            Some(ports) => *ports,
            None => free_block(index, &used).ok_or(PlanError::NoPorts { peer: name })?,
        };
        used.extend(ports.all());
        planned.insert((pool, ordinal), ports);
    }
    Ok(planned)
}

fn free_block(index: u32, used: &BTreeSet<u16>) -> Option<Ports> {
    let preferred = u16::try_from(u32::from(names::PORT_PEER) + u32::from(PORTS_STRIDE) * index).ok()?;
    (preferred..=u16::MAX)
        .step_by(PORTS_STRIDE.into())
        .filter_map(Ports::block)
        .find(|ports| ports.all().iter().all(|port| !used.contains(port)))
}
