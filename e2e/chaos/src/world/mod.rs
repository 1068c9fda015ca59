//! The machines and networks of a run, and the mishaps that strike them.
//!
//! The office, the depot, the bank's host and a workstation have public addresses in a lab, and each shop is
//! behind its own NAT, unless the history gives two of them one LAN. The peers of both firms start through
//! `launch.sh`, so every mishap works alike with and without the operator.

mod acme;
mod backup;
mod bank;
mod commands;
mod disk;
mod events;
mod layout;
mod line;
mod machine;
mod mishaps;
mod supervised;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;
use sorcha_e2e::client::SOON;
use sorcha_e2e::clock::Clock;
use sorcha_e2e::lab::{Gateway, Host, Lab};
use sorcha_e2e::plain::Connection;
use sorcha_e2e::process::{Log, Process};
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::released::Release;
use sorcha_e2e::shops::Nat;

use self::acme::AcmeNetwork;
use self::backup::Backup;
use self::bank::BankNetwork;
use self::commands::peer_program;
pub(crate) use self::disk::TOKEN_FILE;
use self::events::EventWatcher;
use self::layout::Layout;
pub(crate) use self::machine::Machine;
use self::machine::Machines;
use self::mishaps::{Ending, Targets};
use crate::cast::{Firm, Peer, WEEK};
use crate::history::step::Mishap;
use crate::history::timeline::History;
use crate::journal::{Event, Journal};

/// The name under which a firm's applications use the port for applications.
pub(crate) const APPLICATION: &str = "app";
/// The links of a peer that is ready: a shop has one to each issuer, and a peer of the bank has one to each
/// other peer.
const LINKS_MIN: u64 = 2;

/// Both firms, running. Dropping the world ends all its processes.
pub(crate) struct World {
    // Fields are dropped in this order, so the processes end before their disks and hosts are removed.
    _events: EventWatcher,
    backup: Backup,
    acme: AcmeNetwork,
    bank: BankNetwork,
    /// The mishaps that last now: at most one of each kind for each peer.
    active: Mutex<BTreeMap<Mishap, Ending>>,
    machines: Machines,
    /// The router of [`Peer::TILLS`], if they share one.
    shop_router: Option<Host>,
    workstation: Host,
    /// A machine in a lab of its own, because a recovered peer takes over any network that it reaches.
    spare: Host,
    /// The right time of the run, which the operator and the commands on the workstation have.
    clock: Clock,
    layout: Layout,
    journal: Journal,
}

impl World {
    /// Starts both networks and the backup writer, as the history needs them.
    pub(crate) fn start(folder: &Path, history: &History, journal: &Journal) -> Result<Self> {
        let layout = Layout::create(folder)?;
        let lab = Lab::new()?;
        let events = EventWatcher::start(layout.clone(), journal.clone())?;
        let shop =
            history.shared_lan.then(|| Nat::Dropping.install_for_shop(lab.public.host()?)).transpose()?;
        let machines = create_machines(&lab, shop.as_ref(), &history.archives, &layout, journal)?;
        for &peer in &history.released {
            machines.get(peer).install(&Release::Latest.programs().map_err(anyhow::Error::msg)?.peer)?;
        }
        for firm in Firm::ALL {
            create_application(firm, &layout, &machines)?;
        }
        let clock = Clock::with_library(&layout.library(), &layout.root)?;
        let bank = BankNetwork::start(&layout, &machines.get(Peer::Bank0).line.host, &clock)?;
        let acme = AcmeNetwork::start(&layout, &machines).context("cannot set up Acme's network")?;
        for peer in Peer::INITIAL {
            machines.get(peer).await_links(LINKS_MIN)?;
        }
        Ok(Self {
            _events: events,
            backup: Backup::start(&layout, machines.get(Peer::BACKED_UP))?,
            acme,
            bank,
            active: Mutex::default(),
            machines,
            shop_router: shop.map(|gateway| gateway.outside),
            workstation: lab.public.host()?,
            spare: Lab::new()?.public.host()?,
            clock,
            layout,
            journal: journal.clone(),
        })
    }

    /// Begins a mishap. Returns false if it does not apply now.
    pub(crate) fn begin(&self, mishap: Mishap) -> Result<bool> {
        let mut active = self.active();
        let lacks_peer = mishap.peer().is_some_and(|peer| !self.peers().contains(&peer));
        if lacks_peer || active.keys().any(|other| mishap.conflicts_with(*other)) {
            return Ok(false);
        }
        let ending = self.targets().begin(mishap).with_context(|| format!("cannot begin '{mishap}'"))?;
        let Some(ending) = ending else { return Ok(false) };
        active.insert(mishap, ending);
        Ok(true)
    }

    /// Ends a mishap, unless it has ended already.
    pub(crate) fn end(&self, mishap: Mishap) -> Result<()> {
        let mut active = self.active();
        let Some(ending) = active.remove(&mishap) else { return Ok(()) };
        self.targets().end(mishap, ending).with_context(|| format!("cannot end '{mishap}'"))
    }

    pub(crate) fn mishaps(&self) -> Vec<Mishap> {
        self.active().keys().copied().collect()
    }

    /// Moves all wall clocks forward by a week, except those of the applications. A wrong clock stays as
    /// wrong as it is.
    pub(crate) fn pass_week(&self) -> Result<()> {
        self.journal.record(Event::WeekPassed);
        let mut clocks = self.machines.0.iter().map(|machine| &machine.clock).chain([&self.clock]);
        clocks.try_for_each(|clock| clock.shift(WEEK.as_secs().cast_signed()))
    }

    /// How far the right time of the run is ahead of the machine's clock.
    pub(crate) fn skipped_time(&self) -> Duration {
        Duration::from_secs(self.clock.ahead_seconds().unsigned_abs())
    }

    /// The peers that have joined Acme's network, even if they were removed, and those that the operator
    /// runs.
    pub(crate) fn peers(&self) -> Vec<Peer> {
        Firm::Acme.peers().filter(|peer| self.acme.has_joined(*peer)).chain(self.bank.peers()).collect()
    }

    /// A peer's machine, which exists before the peer joins.
    pub(crate) fn machine(&self, peer: Peer) -> &Machine {
        self.machines.get(peer)
    }

    /// Runs `join` on one of Acme's machines, and starts its peer if the command succeeds.
    pub(crate) fn join(&self, peer: Peer, invitation: &str) -> Result<ProgramOutput> {
        self.acme.join(peer, self.machine(peer), invitation)
    }

    /// The folder in which the operator keeps the bank's CA.
    pub(crate) fn bank_ca_directory(&self) -> PathBuf {
        self.layout.firm(Firm::Bank).join("ca")
    }

    /// The file with the recovery code of Acme's network.
    pub(crate) fn recovery_code_file(&self) -> PathBuf {
        self.layout.recovery_code()
    }

    pub(crate) fn manifest(&self) -> Value {
        self.bank.manifest()
    }

    /// Changes and saves the bank's manifest. The operator applies it soon afterwards.
    pub(crate) fn edit_manifest(&self, edit: impl FnOnce(&mut Value)) -> Result<()> {
        self.bank.edit_manifest(edit)
    }

    /// The `applications.yaml` that all serving peers of a firm read.
    pub(crate) fn applications_file(&self, firm: Firm) -> PathBuf {
        self.layout.applications(firm).join("applications.yaml")
    }

    /// The variables with which a client library fails over between a firm's serving peers.
    pub(crate) fn application_environment(&self, firm: Firm) -> [(&'static str, String); 3] {
        let url = |peer: &Peer| format!("https://{}", self.machine(*peer).line.applications_address());
        let secret = |name: &str| self.layout.application_secrets(firm).join(name).display().to_string();
        [
            ("SORCHA_API", firm.serving_peers().iter().map(url).collect::<Vec<_>>().join(",")),
            ("SORCHA_CA_FILE", secret("ca.crt")),
            ("SORCHA_TOKEN_FILE", secret(&format!("{APPLICATION}.token"))),
        ]
    }

    /// A command on the workstation, which reaches all serving peers and suffers no mishap.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        commands::on_host(&self.workstation, program)
    }

    /// Runs `sorcha-peer` on the workstation. A command that hangs is killed, and has no exit code.
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<ProgramOutput> {
        self.run_on(&self.workstation, arguments)
    }

    /// As [`Self::run`], on the spare machine.
    pub(crate) fn run_on_spare(&self, arguments: &[&str]) -> Result<ProgramOutput> {
        self.run_on(&self.spare, arguments)
    }

    fn run_on(&self, host: &Host, arguments: &[&str]) -> Result<ProgramOutput> {
        let mut command = commands::with_deadline(host, peer_program());
        programs::run(command.envs(self.clock.variables()).args(arguments))
    }

    /// Starts `sorcha-peer` on the spare machine, with its output in `spare.log`.
    pub(crate) fn start_on_spare(&self, arguments: &[&str]) -> Result<Process> {
        let mut command = commands::on_host(&self.spare, peer_program());
        command.envs(self.clock.variables()).env("SORCHA_NAT_PORT_MAPPING", "false");
        Process::spawn(command.args(arguments), &Log::Combined(self.folder().join("spare.log")))
    }

    /// The JSON that an API on the spare machine answers.
    pub(crate) fn get_on_spare(&self, api: &str, token: &str, path: &str) -> Result<Value> {
        let get =
            || Connection::open(api, SOON)?.with_token(token).send("GET", path, "connection: close\r\n", &[]);
        let answer = self.spare.enter(get)??;
        Ok(serde_json::from_str(&answer.body)?)
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.layout.root
    }

    /// The backup of [`Peer::BACKED_UP`].
    pub(crate) fn backup(&self) -> &Backup {
        &self.backup
    }

    fn active(&self) -> MutexGuard<'_, BTreeMap<Mishap, Ending>> {
        self.active.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn targets(&self) -> Targets<'_> {
        Targets {
            machines: &self.machines,
            shop_router: self.shop_router.as_ref(),
            backup: &self.backup,
            journal: &self.journal,
        }
    }
}

/// `shop` is the router that the tills share, if they do.
fn create_machines(
    lab: &Lab,
    shop: Option<&Gateway>,
    archives: &[Peer],
    layout: &Layout,
    journal: &Journal,
) -> Result<Machines> {
    let bank = lab.public.host()?;
    let behind = |nat: Nat| -> Result<Host> { nat.install_for_shop(lab.public.host()?)?.lan.host() };
    let mut machines = Vec::new();
    for peer in Peer::ALL {
        let host = match peer {
            Peer::Office | Peer::Depot => lab.public.host()?,
            Peer::Shop1 | Peer::Shop2 => {
                shop.map_or_else(|| behind(Nat::Dropping), |shop| shop.lan.host())?
            }
            Peer::Shop3 => behind(Nat::Random)?,
            Peer::Bank0 | Peer::Bank1 | Peer::Bank2 | Peer::Bank3 => bank.clone(),
        };
        machines.push(Machine::create(peer, host, archives.contains(&peer), layout, journal)?);
    }
    Ok(Machines(machines))
}

/// Creates the files of a firm's port for applications. Its application may read and write all registers.
fn create_application(firm: Firm, layout: &Layout, machines: &Machines) -> Result<()> {
    let mut command = programs::command_of(&peer_program());
    command.args(["application", "init", "--application", APPLICATION]).arg(layout.applications(firm));
    command.args(["--read=*", "--write=*", "--secrets"]).arg(layout.application_secrets(firm));
    for &peer in firm.serving_peers() {
        command.arg(format!("--serving-peer={peer}={}", machines.get(peer).line.applications_address()));
    }
    programs::run(&mut command)?.ok().map(drop)
}
