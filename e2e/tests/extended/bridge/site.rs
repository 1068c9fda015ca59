//! Sites of one network: each has a stand-in installation, a real bridge, a real peer, and a line that can be
//! cut.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::items;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peer_program::PeerProgram;
use sorcha_e2e::{client, peers, wait};

use crate::bridge::installation::tenant::Tokens;
use crate::bridge::installation::{Installation, submission};
use crate::bridge::line::{Forwarder, Line};
use crate::bridge::process::Service;
use crate::bridge::program::Bridge;
use crate::bridge::{REGISTER, SOON};

/// Dropping it ends all its processes, and removes its files.
pub(crate) struct Site {
    pub(crate) name: &'static str,
    pub(crate) bridge: Bridge,
    pub(crate) peer: Peer,
    pub(crate) installation: Installation,
}

pub(crate) struct Peer {
    pub(crate) process: Service,
    pub(crate) program: PeerProgram,
    /// Further lines of the configuration file, for the next start.
    pub(crate) settings: String,
    /// Its files, addresses and command line.
    pub(crate) solo: Solo,
    line: Arc<Line>,
    _forwarder: Forwarder,
}

/// The ways in which a home shares a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sharing {
    /// The setting `registers` at every site.
    Listed,
    /// `share --public` and `subscribe`.
    Public,
    /// `share --with` and `subscribe`.
    Private,
}

impl Peer {
    /// Kills the process if there is one, starts another, and waits until it answers.
    pub(crate) fn start(&mut self) -> anyhow::Result<()> {
        self.solo.configure(&self.settings)?;
        self.process.spawn(self.program.command().args(["run", "--config"]).arg(self.solo.config_file()))?;
        self.line.process.store(self.process.id().unwrap_or_default(), Ordering::Relaxed);
        self.process.await_ready("the peer answers", || self.status()).map(drop)
    }

    pub(crate) fn status(&self) -> Option<Value> {
        client::get(&self.solo, "/v1/status").ok()
    }

    /// Kills the peer and empties its store. It keeps its certificate.
    pub(crate) fn lose_disk(&mut self) -> anyhow::Result<()> {
        self.process.kill();
        Ok(std::fs::remove_dir_all(self.solo.state())?)
    }

    /// Cuts the line to all other peers, or mends it.
    pub(crate) fn set_cut(&self, is_cut: bool) {
        self.line.is_cut.store(is_cut, Ordering::Relaxed);
    }
}

/// Sites whose installations run, and whose peers and bridges are not started.
pub(crate) fn prepare<const N: usize>(names: [&'static str; N]) -> anyhow::Result<[Site; N]> {
    let solos = peers::prepare(&names)?;
    let lines: Vec<Arc<Line>> = names.iter().map(|_| Arc::default()).collect();
    let start_forwarder =
        |(index, solo): (usize, &Solo)| Forwarder::start(lines.clone(), index, solo.peer_address());
    let forwarders = solos.iter().enumerate().map(start_forwarder).collect::<anyhow::Result<Vec<_>>>()?;
    let addresses: Vec<String> = forwarders.iter().map(|forwarder| forwarder.address.clone()).collect();
    let mut sites = Vec::new();
    for (((name, solo), line), forwarder) in names.into_iter().zip(solos).zip(lines).zip(forwarders) {
        let others: Vec<&String> =
            addresses.iter().filter(|address| **address != forwarder.address).collect();
        let settings = format!(
            "bootstrap: {{addresses: {others:?}}}\nadvertise: ['{}']\nproxy: {{url: none}}\n",
            forwarder.address
        );
        let installation = Installation::start()?;
        let log = |program: &str| solo.path().join(format!("{name}-{program}.log"));
        let bridge = Bridge::prepare(&log("bridge"), &solo.api(), &installation);
        let process = Service::new(&log("peer"));
        let program = PeerProgram::current();
        let peer = Peer { process, program, settings, solo, line, _forwarder: forwarder };
        sites.push(Site { name, bridge, peer, installation });
    }
    sites.try_into().ok().context("each name has its site")
}

/// Starts the peers, waits until each is linked to all others, and starts the bridges.
pub(crate) fn launch(sites: &mut [Site]) -> anyhow::Result<()> {
    sites.iter_mut().try_for_each(|site| site.peer.start())?;
    peers::await_linked(sites.iter().map(|site| &site.peer.solo))?;
    sites.iter_mut().try_for_each(|site| site.bridge.start())
}

/// Running sites that share nothing. The first has [`REGISTER`], named "Orders", with three dockets.
pub(crate) fn start<const N: usize>(names: [&'static str; N]) -> anyhow::Result<[Site; N]> {
    let mut sites = prepare(names)?;
    sites[0].create(REGISTER, "Orders", 3);
    launch(&mut sites)?;
    Ok(sites)
}

/// As [`start`], and each other site has a current copy.
pub(crate) fn start_sharing<const N: usize>(
    sharing: Sharing,
    names: [&'static str; N],
) -> anyhow::Result<[Site; N]> {
    let mut sites = prepare(names)?;
    launch_sharing(sharing, &mut sites)?;
    Ok(sites)
}

/// As [`start_sharing`], for sites that a test has prepared.
pub(crate) fn launch_sharing(sharing: Sharing, sites: &mut [Site]) -> anyhow::Result<()> {
    sites[0].create(REGISTER, "Orders", 3);
    if sharing == Sharing::Listed {
        let listed = format!("{REGISTER}={}", sites[0].name);
        for site in &mut *sites {
            site.bridge.set("REGISTERS", &listed);
        }
    }
    launch(sites)?;
    let (home, copies) = sites.split_first().context("there is a home")?;
    let names: Vec<&str> = copies.iter().map(|copy| copy.name).collect();
    match sharing {
        Sharing::Listed => {}
        Sharing::Public => drop(home.bridge.cli(&["share", REGISTER, "--public"])?),
        Sharing::Private => drop(home.bridge.cli(&["share", REGISTER, "--with", &names.join(",")])?),
    }
    if sharing != Sharing::Listed {
        copies.iter().try_for_each(|copy| copy.subscribe(REGISTER))?;
    }
    copies.iter().try_for_each(|copy| copy.await_copy_of(home, REGISTER))
}

impl Site {
    /// From the bridge's next start on, it sends an accepted transaction again after this time.
    pub(crate) fn set_sealed_within(&mut self, time: Duration) {
        self.bridge.set("SERVICES_SEALED_WITHIN", format!("{}ms", time.as_millis()));
        self.installation.validator.expect_repetitions_after(time);
    }

    /// Creates a register of this installation, with so many dockets.
    pub(crate) fn create(&self, id: &str, name: &str, dockets: usize) {
        self.installation.registers.create(id, name);
        self.seal(id, dockets);
    }

    /// Has this installation's validator seal dockets of two new transactions each.
    pub(crate) fn seal(&self, id: &str, dockets: usize) {
        self.installation.validator.seal(id, dockets, 2);
    }

    pub(crate) fn height(&self, id: &str) -> u64 {
        self.installation.registers.height(id)
    }

    pub(crate) fn tokens(&self) -> Tokens {
        self.installation.tenant.tokens()
    }

    pub(crate) fn uri(&self) -> String {
        self.peer.solo.uri()
    }

    /// Waits until `available` lists a register, and returns its entry.
    pub(crate) fn await_offer(&self, id: &str) -> anyhow::Result<Value> {
        let find = |offers: &Value| items(offers).iter().find(|offer| offer["id"] == id).cloned();
        find(&self.bridge.await_answer("/bridge/available", |offers| find(offers).is_some())?)
            .context("it was found")
    }

    /// Waits until a register is offered, and subscribes.
    pub(crate) fn subscribe(&self, id: &str) -> anyhow::Result<()> {
        self.await_offer(id)?;
        self.bridge.cli(&["subscribe", id]).map(drop)
    }

    /// Submits to the bridge as the Blueprint Service does, and returns the id. Fails unless the submission
    /// is accepted.
    pub(crate) fn submit(&self, submission: &Value) -> anyhow::Result<String> {
        self.installation.blueprints.submit(submission)
    }

    /// Waits until a docket of this installation lists a transaction.
    pub(crate) fn await_sealed(&self, id: &str, transaction: &str) -> anyhow::Result<()> {
        wait::until(&format!("{} has {transaction}", self.name), SOON, || {
            (self.installation.registers.times_sealed(id, transaction) > 0).then_some(())
        })
        .with_context(|| format!("{}", self.bridge.register(id)))
    }

    /// Submits a new transaction, and waits for its docket.
    pub(crate) fn submit_and_await(&self, id: &str) -> anyhow::Result<()> {
        self.await_sealed(id, &self.submit(&submission::valid(id))?)
    }

    pub(crate) fn await_height(&self, id: &str, height: u64) -> anyhow::Result<()> {
        wait::until(&format!("{} has {height} dockets", self.name), SOON, || {
            (self.height(id) >= height).then_some(())
        })
        .with_context(|| format!("it has {}: {}", self.height(id), self.bridge.register(id)))
    }

    /// Waits until this site has the other's dockets and its bridge says `current`, and compares the two.
    pub(crate) fn await_copy_of(&self, other: &Self, id: &str) -> anyhow::Result<()> {
        self.await_height(id, other.height(id))?;
        self.bridge.await_register(id, &format!("{} is current", self.name), |register| {
            register["state"] == "current" && register["dockets"] == other.height(id)
        })?;
        self.ensure_equal(other, id)
    }

    /// Fails unless both have the same dockets and transactions, and this site's height was never lowered.
    pub(crate) fn ensure_equal(&self, other: &Self, id: &str) -> anyhow::Result<()> {
        let [here, there] = [self, other].map(|site| site.installation.registers.content(id));
        let counts = [here.len() as u64, self.height(id), there.len() as u64, other.height(id)];
        ensure!(
            counts.iter().all(|count| *count == counts[0]),
            "dockets and heights of {} and {}: {counts:?}",
            self.name,
            other.name
        );
        for (number, (here, there)) in here.iter().zip(&there).enumerate() {
            ensure!(here == there, "docket {number} differs:\n{here}\n{there}");
        }
        ensure!(
            self.installation.registers.with(id, |register| register.has_fallen) == Some(false),
            "the height has fallen"
        );
        Ok(())
    }
}

/// Repeats a check for some time, for what must not happen.
pub(crate) fn ensure_throughout(
    time: Duration,
    mut check: impl FnMut() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let start = Instant::now();
    while start.elapsed() < time {
        check()?;
        std::thread::sleep(Duration::from_millis(50));
    }
    check()
}
