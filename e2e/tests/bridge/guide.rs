//! Runs the commands of docs/guides/sorcha.md. Processes stand in for the containers of the Compose file, with its commands and variables.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::{ports, wait};

use crate::installation::{Installation, Storage};
use crate::{REGISTER, SOON};

const GUIDE: &str = include_str!("../../../docs/guides/sorcha.md");
const COMPOSE: &str = include_str!("../../../peer/bridge/compose.yaml");
/// Where the container of the peer keeps its files.
const STATE: &str = "/var/lib/sorcha";

/// A machine with a Sorcha installation.
struct Machine {
    directory: tempfile::TempDir,
    installation: Installation,
    /// Of the peer: other peers, local API, metrics.
    peer_ports: [u16; 3],
    /// Of the bridge: HTTP and gRPC.
    bridge_ports: [u16; 2],
    /// The file `.env`.
    variables: Vec<(String, String)>,
    running: Vec<Child>,
}

impl Machine {
    fn new() -> anyhow::Result<Self> {
        let [http, grpc, _] = ports::free_ports()?;
        let validator = SocketAddr::from(([127, 0, 0, 1], http));
        Ok(Self {
            directory: tempfile::Builder::new().prefix("sorcha-guide-").tempdir()?,
            installation: Installation::start(Storage::MongoDb, Some(validator))?,
            peer_ports: ports::free_ports()?,
            bridge_ports: [http, grpc],
            variables: Vec::new(),
            running: Vec::new(),
        })
    }

    /// Does what a line of the guide would do on this machine. `invitation`: in place of the one that is printed there.
    fn type_line(&mut self, line: &str, invitation: &str) -> anyhow::Result<Option<ProgramOutput>> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            ["export", "COMPOSE_FILE=docker-compose.yml:sorcha-bridge.yaml"] => Ok(None),
            ["echo", setting, ">>", ".env"] => {
                let (name, value) = setting.trim_matches('\'').split_once('=').context("a variable")?;
                self.variables.push((name.to_owned(), value.to_owned()));
                Ok(None)
            }
            ["docker", "compose", "run", "--rm", "sorcha-peer", args @ ..]
            | ["docker", "compose", "exec", "sorcha-peer", "/sorcha-peer", args @ ..] => self
                .container("sorcha-peer", args, invitation)?
                .output()
                .map(|output| Some(ProgramOutput::from(output)))
                .map_err(Into::into),
            ["docker", "compose", "exec", "peer-service", "/sorcha-bridge", args @ ..] => {
                let address = format!("127.0.0.1:{}", self.bridge_ports[0]);
                let mut command = self.container("peer-service", args, invitation)?;
                Ok(Some(programs::run(command.args(["--address", &address, "--output", "json"]))?))
            }
            ["docker", "compose", "up", "--detach"] => {
                for service in ["peer-service", "sorcha-peer"] {
                    let args = compose(&format!("/services/{service}/command"))?;
                    let args: Vec<&str> =
                        args.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
                    let log = std::fs::File::create(self.directory.path().join(format!("{service}.log")))?;
                    let mut command = self.container(service, &args, invitation)?;
                    self.running
                        .push(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
                }
                Ok(None)
            }
            _ => anyhow::bail!("the test does not know how to do this: {line}"),
        }
    }

    /// A program as its container would run it, but on ports of this test.
    fn container(&self, service: &str, args: &[&str], invitation: &str) -> anyhow::Result<Command> {
        let program = if service == "peer-service" { "sorcha-bridge" } else { service };
        let image = compose(&format!("/services/{service}/image"))?;
        ensure!(
            image.as_str().is_some_and(|image| image.contains(program)),
            "{service} has the image {image}"
        );
        let state = self.directory.path().display().to_string();
        let [peer, api, admin] = self.peer_ports.map(|port| format!("127.0.0.1:{port}"));
        let args = args.iter().map(|arg| match *arg {
            "edinburgh.example.org:7450" => peer.clone(),
            arg if arg.starts_with("sorcha-invite-1.") => invitation.to_owned(),
            arg => arg.replace(STATE, &state),
        });
        let mut command = programs::command(program);
        command.args(args);
        if command.get_args().next().is_some_and(|verb| verb == "init" || verb == "join") {
            command.args(["--state", &state]);
        }
        if program == "sorcha-peer" {
            command.envs([
                ("SORCHA_LISTEN_PEER", &peer),
                ("SORCHA_LISTEN_API", &api),
                ("SORCHA_LISTEN_ADMIN", &admin),
            ]);
            return Ok(command);
        }
        for (name, value) in compose("/services/peer-service/environment")?.as_object().into_iter().flatten()
        {
            let variable =
                self.variables.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
            // `${NAME:-default}`
            let default = value.as_str().and_then(|text| text.split_once(":-")?.1.strip_suffix('}'));
            command.env(name, variable.or(default).unwrap_or_default());
        }
        let services = format!("http://{}", self.installation.address);
        let [http, grpc] = self.bridge_ports.map(|port| format!("127.0.0.1:{port}"));
        let settings = [
            ("PEER_API", &api),
            ("LISTEN_HTTP", &http),
            ("LISTEN_GRPC", &grpc),
            ("SERVICES_REGISTER", &services),
            ("SERVICES_TENANT", &services),
            ("SERVICES_VALIDATOR", &services),
        ];
        command.envs(settings.map(|(name, value)| (format!("SORCHA_BRIDGE_{name}"), value)));
        Ok(command)
    }

    fn logs(&self) -> String {
        let read = |name| std::fs::read_to_string(self.directory.path().join(name)).unwrap_or_default();
        read("sorcha-peer.log") + &read("peer-service.log")
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        for process in &mut self.running {
            drop((process.kill(), process.wait()));
        }
    }
}

/// A value of the Compose file.
fn compose(pointer: &str) -> anyhow::Result<Value> {
    // Tags of Compose itself.
    let text = COMPOSE.replace("!override", "").replace("!reset", "");
    let file: Value = serde_saphyr::from_str(&text)?;
    file.pointer(pointer).cloned().with_context(|| format!("{pointer} is in the Compose file"))
}

/// The commands below a heading.
fn commands(heading: &str) -> Vec<&'static str> {
    let section = GUIDE.split("\n## ").find(|section| section.starts_with(heading)).unwrap_or_default();
    section.lines().filter_map(|line| line.strip_prefix("    ")).collect()
}

#[test]
fn the_commands_of_the_guide_connect_two_installations() -> anyhow::Result<()> {
    let (mut first, mut second) = (Machine::new()?, Machine::new()?);
    first.installation.create(REGISTER, "Orders");
    first.installation.seal(REGISTER, 20, 2);

    let mut invitation = String::new();
    for line in commands("On the first machine") {
        if line.contains(" invite ") {
            // The peer has just been started.
            let printed = wait::until("the peer invites", SOON, || {
                first.type_line(line, "").ok()?.filter(|output| output.code == Some(0))
            });
            invitation = printed.with_context(|| first.logs())?.text().trim().to_owned();
        } else if let Some(output) = first.type_line(line, "")? {
            output.ok().context(line)?;
        }
    }
    ensure!(invitation.starts_with("sorcha-invite-1."), "{invitation}");

    let lines = commands("On the other machine");
    let (status, lines) = lines.split_last().context("the guide has commands")?;
    for line in lines {
        if let Some(output) = second.type_line(line, &invitation)? {
            output.ok().context(*line)?;
        }
    }
    let current = wait::until("the copy is complete", SOON, || {
        let replicas = second.type_line(status, "").ok()??.json().ok()?;
        (replicas[0]["state"] == "current" && replicas[0]["dockets"] == 20).then_some(())
    });
    current.with_context(|| format!("{}\n{}", first.logs(), second.logs()))?;
    ensure!(first.installation.content(REGISTER) == second.installation.content(REGISTER));
    Ok(())
}
