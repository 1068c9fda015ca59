//! Acme's network, which has no operator: `init`, `join`, and a service for each peer.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context as _, Result};
use sorcha_e2e::programs::ProgramOutput;
use sorcha_e2e::worker::Worker;

use super::commands;
use super::layout::Layout;
use super::machine::{Machine, Machines};
use crate::cast::{Firm, Peer};

/// Restarts a peer as its systemd unit does, and reports each exit as the operator does.
const SERVICE: &str = r#"launcher=$1 config=$2 log=$3 events=$4
while :; do
  "$launcher" run --config "$config" >>"$log" 2>&1
  printf '{"event":"exited","peer":"%s","how":"ended with exit code %s"}\n' "$0" $? >>"$events"
  sleep 1
done"#;

pub(super) struct AcmeNetwork {
    layout: Layout,
    services: Mutex<BTreeMap<Peer, Worker>>,
}

impl AcmeNetwork {
    /// Creates the network at the office, lets the other initial peers join, and makes the depot an issuer.
    pub(super) fn start(layout: &Layout, machines: &Machines) -> Result<Self> {
        let network = Self { layout: layout.clone(), services: Mutex::default() };
        let office = machines.get(Peer::Office);
        let depot = machines.get(Peer::Depot);
        let init = ["init", Firm::Acme.name(), "--name", Peer::Office.name()];
        let output = network.create_peer(Peer::Office, office, &init)?.ok()?.text();
        let code = output.lines().find_map(|line| line.strip_prefix("Recovery code: "));
        fs::write(layout.recovery_code(), code.context("`init` has printed no recovery code")?)?;

        for peer in Firm::Acme.peers().filter(|peer| Peer::INITIAL.contains(peer) && *peer != Peer::Office) {
            let invitation = office.manage(&["invite", peer.name()])?.ok()?.text();
            network.join(peer, machines.get(peer), &invitation)?.ok()?;
        }
        depot.await_links(1)?;
        depot.type_line("sudo sorcha-peer promote --code-file -")?.ok()?;
        Ok(network)
    }

    pub(super) fn has_joined(&self, peer: Peer) -> bool {
        self.services().contains_key(&peer)
    }

    pub(super) fn join(&self, peer: Peer, machine: &Machine, invitation: &str) -> Result<ProgramOutput> {
        self.create_peer(peer, machine, &["join", invitation.trim()])
    }

    /// Runs `init` or `join`. If the command succeeds, starts the service and waits until the peer answers.
    fn create_peer(&self, peer: Peer, machine: &Machine, command: &[&str]) -> Result<ProgramOutput> {
        let state = format!("--state={}", machine.state_directory().display());
        let advertise = format!("--advertise={}", machine.line.host.ipv4);
        let mut arguments = [command, &["--no-start", state.as_str()]].concat();
        if !Peer::SHOPS.contains(&peer) {
            arguments.push(&advertise);
        }
        let output = machine.manage(&arguments)?;
        if output.code == Some(0) {
            if machine.is_released() {
                machine.create_token()?;
            }
            let mut service = commands::on_host(&machine.line.host, "sh");
            service.args(["-c", SERVICE, peer.name()]);
            service.args([
                self.layout.launcher(),
                machine.config_file(),
                machine.log_file(),
                self.layout.events(),
            ]);
            self.services().insert(peer, Worker::start(&service)?);
            machine.share_token()?;
            machine.await_links(0)?;
        }
        Ok(output)
    }

    fn services(&self) -> MutexGuard<'_, BTreeMap<Peer, Worker>> {
        self.services.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
