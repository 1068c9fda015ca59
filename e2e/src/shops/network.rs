//! Builds the lines, routers and peers of a network of shops, with `init`, `invite` and `join`.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::anyhow;

use crate::files::last_lines;
use crate::lab::{Gateway, Host, Lab, Lines, Ports};
use crate::office::Office;
use crate::peer_program::PeerProgram;
use crate::programs;

/// The LAN of every shop. Its hosts get the addresses from 192.168.1.2 on.
const SHOP_LAN: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 0);
/// The network between a provider's NAT and the routers of its customers (RFC 6598).
const PROVIDER_NETWORK: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 0);
/// How much of the end of each log a failure shows.
const LOG_LINES_MAX: usize = 200;

/// How a NAT treats TCP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Nat {
    /// Preserves ports and drops an early SYN, as a home router does.
    Dropping,
    /// Preserves ports and answers an early SYN with a reset, as bare masquerading does.
    Resetting,
    /// Gives each connection a random port, and drops an early SYN.
    Random,
}

impl Nat {
    /// Turns a host into the router of a shop.
    pub fn install_for_shop(self, host: Host) -> anyhow::Result<Gateway> {
        self.install(host, SHOP_LAN)
    }

    /// Turns a host into a provider's NAT, behind which several routers share one public address.
    pub fn install_for_provider(self, host: Host) -> anyhow::Result<Gateway> {
        self.install(host, PROVIDER_NETWORK)
    }

    fn install(self, host: Host, network: Ipv4Addr) -> anyhow::Result<Gateway> {
        let ports = if self == Self::Random { Ports::Random } else { Ports::Kept };
        let gateway = Gateway::for_network(host, ports, network)?;
        if self != Self::Resetting {
            gateway.drop_unsolicited()?;
        }
        Ok(gateway)
    }
}

/// The conditions of a network.
#[derive(Debug, Clone)]
pub struct Setup {
    pub program: PathBuf,
    /// The one-way delay between any two public addresses.
    pub delay: Duration,
    /// Settings of the peers, as environment variables.
    pub environment: Vec<(&'static str, String)>,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            program: programs::directory().join("sorcha-peer"),
            delay: Duration::ZERO,
            // No router here maps ports, and the requests would count as traffic at rest.
            environment: vec![
                ("SORCHA_NAT_PORT_MAPPING", "false".to_owned()),
                ("SORCHA_LISTEN_TOKEN_FILE", "none".to_owned()),
            ],
        }
    }
}

impl Setup {
    /// A copy with another delay.
    #[must_use]
    pub fn with_delay_ms(&self, delay_ms: u64) -> Self {
        Self { delay: Duration::from_millis(delay_ms), ..self.clone() }
    }

    /// A copy with another program.
    #[must_use]
    pub fn with_program(&self, program: &Path) -> Self {
        Self { program: program.to_owned(), ..self.clone() }
    }

    /// A copy with a further setting.
    #[must_use]
    pub fn with_setting(&self, variable: &'static str, value: &str) -> Self {
        let mut setup = self.clone();
        setup.environment.push((variable, value.to_owned()));
        setup
    }

    /// Starts the first peer of a new network, which advertises `address`.
    pub fn init(&self, network: &str, host: Host, address: Ipv4Addr) -> anyhow::Result<Office> {
        self.start("office", host, &["init", network, "--name", "office", &format!("--advertise={address}")])
    }

    /// Types `init` or `join` on a new machine.
    pub fn start(&self, name: &str, host: Host, arguments: &[&str]) -> anyhow::Result<Office> {
        let mut machine = Office::prepare(&PeerProgram::at(&self.program), name, host)?;
        machine.environment.clone_from(&self.environment);
        machine.install(arguments)?;
        Ok(machine)
    }
}

/// The hosts with public addresses.
struct Internet {
    lab: Lab,
    /// `None` without a delay. The kernel then delivers a packet before its sender continues, so two SYNs
    /// hardly ever cross.
    lines: Option<Lines>,
    sites: usize,
}

impl Internet {
    fn new(delay: Duration) -> anyhow::Result<Self> {
        let lines = if delay.is_zero() { None } else { Some(Lines::start(move |_, _| delay)?) };
        Ok(Self { lab: Lab::new()?, lines, sites: 0 })
    }

    fn add_host(&mut self) -> anyhow::Result<Host> {
        self.sites += 1;
        match &self.lines {
            Some(lines) => lines.host(self.sites),
            None => self.lab.public.host(),
        }
    }
}

/// The network `acme`. The host of each peer [counts](Host::read_counters) what it sends.
pub struct ShopNetwork {
    /// The peers behind NATs, in the order in which they joined.
    pub tills: Vec<Office>,
    /// The only peer that can be dialled.
    pub office: Office,
    /// The router of each shop.
    pub routers: Vec<Gateway>,
    /// Gives the program and the settings of the tills that join next.
    pub setup: Setup,
    internet: Internet,
}

impl ShopNetwork {
    /// Starts the head office, and runs a scenario. If the scenario fails, the error
    /// [describes](Self::describe) the network.
    pub fn run<T>(setup: &Setup, scenario: impl FnOnce(&mut Self) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let mut internet = Internet::new(setup.delay)?;
        let host = internet.add_host()?;
        let address = host.ipv4;
        host.start_counters(address)?;
        let office = setup.init("acme", host, address)?;
        let mut network =
            Self { tills: Vec::new(), office, routers: Vec::new(), setup: setup.clone(), internet };
        scenario(&mut network).map_err(|error| anyhow!("{error:#}\n{}", network.describe()))
    }

    /// Adds a host with a public address.
    pub fn add_public_host(&mut self) -> anyhow::Result<Host> {
        self.internet.add_host()
    }

    /// Adds a shop whose router has a public address, and starts its tills.
    pub fn add_shop(&mut self, nat: Nat, tills: &[&str]) -> anyhow::Result<()> {
        let router = nat.install_for_shop(self.add_public_host()?)?;
        self.add_shop_behind(router, tills)
    }

    /// Adds a shop whose router is behind a provider's NAT of the same kind, and starts its tills.
    pub fn add_shop_behind_two_nats(&mut self, nat: Nat, tills: &[&str]) -> anyhow::Result<()> {
        let provider = nat.install_for_provider(self.add_public_host()?)?;
        self.add_shop_behind(nat.install_for_shop(provider.lan.host()?)?, tills)
    }

    fn add_shop_behind(&mut self, router: Gateway, tills: &[&str]) -> anyhow::Result<()> {
        for name in tills {
            self.add_till(name, router.lan.host()?)?;
        }
        self.routers.push(router);
        Ok(())
    }

    /// Invites a machine, which joins.
    pub fn add_till(&mut self, name: &str, host: Host) -> anyhow::Result<()> {
        host.start_counters(self.office.host.ipv4)?;
        let till = self.setup.start(name, host, &["join", &self.office.invite(name)?])?;
        self.tills.push(till);
        Ok(())
    }

    /// The head office, and then the tills.
    pub fn machines(&self) -> impl Iterator<Item = &Office> {
        std::iter::once(&self.office).chain(&self.tills)
    }

    /// The output of `peers` and the end of the log, of each machine.
    pub fn describe(&self) -> String {
        self.machines().map(describe_machine).collect()
    }
}

fn describe_machine(machine: &Office) -> String {
    let peers =
        machine.cli(&["peers"]).map_or_else(|error| error.to_string(), |output| output.text() + &output.err);
    let end = last_lines(&machine.output("err"), LOG_LINES_MAX);
    format!("\n--- {} ---\n{peers}\n{end}\n", machine.name)
}
