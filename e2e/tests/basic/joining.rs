//! Sets up the machines of a network without an operator, all on the loopback address.

use std::fs;

use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::ProgramOutput;

/// A machine without a peer. It never asks a router for a port.
pub(crate) fn prepare_machine(name: &str) -> anyhow::Result<Solo> {
    let mut machine = Solo::prepare_in("solo", name)?;
    machine.set_environment(vec![("SORCHA_NAT_PORT_MAPPING".to_owned(), "false".to_owned())]);
    fs::remove_file(machine.config_file())?;
    Ok(machine)
}

/// A file in the machine's directory.
pub(crate) fn path_of(machine: &Solo, file: &str) -> String {
    machine.path().join(file).display().to_string()
}

/// Runs a command that reads or writes the machine's configuration.
pub(crate) fn manage(machine: &Solo, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    machine.cli(&[args, &["--config", &path_of(machine, "peer.yaml")]].concat())
}

/// Runs `init`, `join` or `recover`, and moves the new peer to the machine's ports.
pub(crate) fn set_up(machine: &Solo, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    let state = path_of(machine, "state");
    let peer = machine.peer_address();
    let output = manage(machine, &[args, &["--no-start", "--state", &state, "--advertise", &peer]].concat())?;
    if let Ok(config) = fs::read_to_string(machine.config_file()) {
        let api = machine.api();
        let admin = machine.admin();
        fs::write(
            machine.config_file(),
            format!(
                "{config}\nlisten: {{peer: '{peer}', api: '{api}', admin: '{admin}', tokenFile: none}}\n"
            ),
        )?;
    }
    Ok(output)
}
