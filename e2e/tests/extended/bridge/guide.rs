//! Runs the commands of docs/guides/sorcha.md. Processes stand in for the containers of the Compose file,
//! with its commands and variables.

use std::process::Command;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::Value;
use sorcha_e2e::client::{items, text};
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::{ports, store_files, wait};

use crate::bridge::installation::Installation;
use crate::bridge::installation::blueprint::blueprint;
use crate::bridge::installation::compose::bridge_file;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::submission::valid;
use crate::bridge::installation::tenant::CLIENT_SECRET;
use crate::bridge::process::Service;
use crate::bridge::program::{Bridge, ask_with_secret};
use crate::bridge::{REGISTER, SOON};

const GUIDE: &str = include_str!("../../../../docs/guides/sorcha.md");
/// Where the volumes of the Compose file are mounted.
const STATE: &str = "/var/lib/sorcha";
const SOCKETS: &str = "/run/sorcha";
/// In the register's name, its blueprint and its payloads.
const MARKER: &str = "Confidential-7f3a9c1d";

struct Machine {
    bridge: Bridge,
    peer: Service,
    installation: Installation,
    directory: tempfile::TempDir,
    /// The peer's ports for other peers and for metrics.
    peer_ports: [String; 2],
    /// In place of the one that the guide prints.
    invitation: String,
}

impl Machine {
    fn new(invitation: &str) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("sorcha-guide-").tempdir()?;
        let installation = Installation::start()?;
        let [peer, admin, _] = ports::free_ports()?.map(|port| format!("127.0.0.1:{port}"));
        let mut machine = Self {
            bridge: Bridge::prepare(&directory.path().join("bridge.log"), "", &installation),
            peer: Service::new(&directory.path().join("peer.log")),
            installation,
            directory,
            peer_ports: [peer, admin],
            invitation: invitation.to_owned(),
        };
        std::fs::create_dir(machine.localize(SOCKETS))?;
        // Only what the Compose file sets counts, with the default times.
        let redis = machine.bridge.settings.remove("SERVICES_REDIS").context("it is set")?;
        machine
            .bridge
            .settings
            .retain(|name, _| !["HEARTBEAT", "SERVICES_SEALED_WITHIN"].contains(&name.as_str()));
        for (name, value) in machine.environment("peer-service")? {
            let name = name.strip_prefix("SORCHA_BRIDGE_").context("a variable of the bridge")?;
            let value = match name {
                "SERVICES_REDIS" => redis.as_str(),
                // The guide writes it to `.env`.
                "SERVICES_CLIENT_SECRET" => CLIENT_SECRET,
                _ => value.as_str(),
            };
            machine.bridge.set(name, value);
        }
        Ok(machine)
    }

    /// Replaces the paths of the containers with this machine's.
    fn localize(&self, text: &str) -> String {
        let directory = self.directory.path().display();
        text.replace(STATE, &format!("{directory}/state")).replace(SOCKETS, &format!("{directory}/sockets"))
    }

    /// The variables of a service, with the defaults of `${NAME:-default}`, which may be nested.
    fn environment(&self, service: &str) -> anyhow::Result<Vec<(String, String)>> {
        let variables = compose(&format!("/services/{service}/environment"))?;
        let resolve = |(name, value): (&String, &Value)| {
            let default = text(value).rsplit_once(":-").map(|(_, default)| default.trim_end_matches('}'));
            (name.clone(), self.localize(default.unwrap_or(text(value))))
        };
        Ok(variables.as_object().into_iter().flatten().map(resolve).collect())
    }

    /// Does what a line of the guide would do on this machine.
    fn type_line(&mut self, line: &str) -> anyhow::Result<Option<ProgramOutput>> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            ["export", "COMPOSE_FILE=docker-compose.yml:sorcha-bridge.yaml"] => Ok(None),
            ["docker", "compose", "run", "--rm", "sorcha-peer", args @ ..]
            | ["docker", "compose", "exec", "sorcha-peer", "/sorcha-peer", args @ ..] => {
                programs::run(&mut self.peer_command(args)?).map(Some)
            }
            ["docker", "compose", "exec", "peer-service", "/sorcha-bridge", args @ ..] => {
                let variables =
                    self.bridge.settings.iter().map(|(name, value)| (format!("SORCHA_BRIDGE_{name}"), value));
                programs::run(self.bridge.command(args).envs(variables)).map(Some)
            }
            ["docker", "compose", "up", "--detach"] => {
                // Neither waits for the other.
                self.bridge.start()?;
                self.start_peer().map(|()| None)
            }
            _ => anyhow::bail!("the test does not know how to do this: {line}"),
        }
    }

    /// Types the commands below a heading, and returns the output of the last. As a user would, it repeats
    /// one that comes too early.
    fn follow(&mut self, heading: &str) -> anyhow::Result<String> {
        let mut printed = String::new();
        for line in commands(heading)? {
            printed = self.type_until_ok(line)?;
        }
        Ok(printed)
    }

    fn type_until_ok(&mut self, line: &str) -> anyhow::Result<String> {
        let mut last = None;
        let may_be_early = [" invite ", " share ", " subscribe "].iter().any(|verb| line.contains(verb));
        wait::until(line, SOON, || {
            let output = self.type_line(line).and_then(|output| output.map(ProgramOutput::ok).transpose());
            (last.insert(output).is_ok() || !may_be_early).then_some(())
        })
        .with_context(|| format!("{last:?}"))?;
        let output = last.context("it was typed")?.with_context(|| line.to_owned())?;
        Ok(output.map_or_default(|output| output.text()))
    }

    fn start_peer(&mut self) -> anyhow::Result<()> {
        let args = compose("/services/sorcha-peer/command")?;
        let mut command = self.peer_command(&items(&args).iter().map(text).collect::<Vec<_>>())?;
        self.peer.spawn(&mut command)
    }

    /// `sorcha-peer` as its container would run it, but on ports of this test.
    fn peer_command(&self, args: &[&str]) -> anyhow::Result<Command> {
        let [peer, admin] = &self.peer_ports;
        let mut command = programs::command("sorcha-peer");
        command.args(args.iter().map(|arg| match *arg {
            "edinburgh.example.org:7450" => peer.clone(),
            arg if arg.starts_with("sorcha-invite-1.") => self.invitation.clone(),
            arg => self.localize(arg),
        }));
        if matches!(args, ["init" | "join", ..]) {
            command.args(["--state", &self.localize(STATE)]);
        }
        command.envs(self.environment("sorcha-peer")?);
        command.envs([("SORCHA_LISTEN_PEER", peer), ("SORCHA_LISTEN_ADMIN", admin)]);
        Ok(command)
    }

    /// Invites a machine, which joins.
    fn admit(&mut self, name: &str) -> anyhow::Result<Self> {
        let invite = commands("On the first machine")?.pop().context("the last command invites")?;
        let mut other = Self::new(self.type_until_ok(&invite.replace("berlin", name))?.trim())?;
        ensure!(other.invitation.starts_with("sorcha-invite-1."), "{}", other.invitation);
        other.follow("On each other machine")?;
        Ok(other)
    }

    fn await_copy_of(&self, home: &Self) -> anyhow::Result<()> {
        let height = home.installation.registers.height(REGISTER);
        self.bridge.await_register(REGISTER, "the copy is complete", |register| {
            register["state"] == "current" && register["dockets"] == height
        })?;
        ensure!(
            self.installation.registers.content(REGISTER) == home.installation.registers.content(REGISTER)
        );
        Ok(())
    }

    /// The files and answers of this machine that contain the marker, as text or in base64.
    fn find_marker(&self) -> anyhow::Result<Vec<String>> {
        let files = store_files::read_files(self.directory.path())?;
        let mut places: Vec<(String, Vec<u8>)> =
            files.into_iter().map(|(path, content)| (path.display().to_string(), content)).collect();
        let routes = ["/bridge/registers", "/bridge/available", "/metrics", "/api/peers"];
        let of_registers =
            ["available", "subscriptions", "cache"].map(|route| format!("/api/registers/{route}"));
        for path in routes.into_iter().chain(of_registers.iter().map(String::as_str)) {
            let (_, answer) = ask_with_secret(&self.bridge.http, path)
                .filter(|(code, _)| *code == 200)
                .context(path.to_owned())?;
            places.push((path.to_owned(), answer.into()));
        }
        let socket = &self.bridge.settings["PEER_API"];
        for args in [
            &["tail", "--from", "earliest", "--no-follow"][..],
            &["register", "list"],
            &["status"],
            &["peers"],
        ] {
            let output = programs::run(
                programs::command("sorcha-peer").args(["--api", socket, "-o", "json"]).args(args),
            )?
            .ok()?;
            places.push((args.join(" "), output.out));
        }
        places.push((
            "the Register Service".to_owned(),
            self.installation.registers.with_store(|store| format!("{store:?}")).into(),
        ));

        // Base64 encodes three bytes at a time, so a text has three forms.
        let shifted = (0..3).map(|shift| &MARKER[shift..shift + 15]);
        let forms: Vec<String> = shifted
            .flat_map(|part| [part.to_owned(), STANDARD.encode(part), URL_SAFE_NO_PAD.encode(part)])
            .collect();
        places.retain(|(_, content)| {
            let content = String::from_utf8_lossy(content);
            forms.iter().any(|form| content.contains(form))
        });
        Ok(places.into_iter().map(|(place, _)| place).collect())
    }
}

/// A value of the Compose file.
fn compose(pointer: &str) -> anyhow::Result<Value> {
    bridge_file()?.pointer(pointer).cloned().with_context(|| format!("{pointer} is in the Compose file"))
}

/// The commands below a heading.
fn commands(heading: &str) -> anyhow::Result<Vec<&'static str>> {
    let section =
        GUIDE.split("\n## ").find(|section| section.starts_with(heading)).context(heading.to_owned())?;
    Ok(section.lines().filter_map(|line| line.strip_prefix("    ")).collect())
}

/// The first machine, with the register.
fn start_home() -> anyhow::Result<Machine> {
    let mut home = Machine::new("")?;
    home.installation.registers.create(REGISTER, MARKER);
    home.installation.validator.seal(REGISTER, 20, 2);
    let lines = commands("On the first machine")?;
    lines[..lines.len() - 1].iter().try_for_each(|line| home.type_until_ok(line).map(drop))?;
    Ok(home)
}

#[test]
fn three_installations_work_in_a_private_register_and_an_outsider_learns_nothing() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut home = start_home()?;
    let [mut berlin, mut auditor, mut outsider] =
        [home.admit("berlin")?, home.admit("auditor")?, home.admit("outsider")?];
    home.follow("Share a register")?;
    for member in [&mut berlin, &mut auditor] {
        ensure!(member.follow("Subscribe")?.contains(REGISTER));
        member.await_copy_of(&home)?;
    }

    let service = &berlin.installation.blueprints;
    let mut instance = service.start_instance(REGISTER, &blueprint(MARKER))?;
    (1..=10).try_for_each(|action| {
        service.execute(&mut instance, MARKER).with_context(|| format!("action {action}"))
    })?;
    let answer = auditor.installation.blueprints.try_submit(&valid(REGISTER))?;
    ensure!(answer.code == 403, "{answer:?}");
    auditor.await_copy_of(&home)?;
    ensure!(home.installation.registers.height(REGISTER) == 31);

    for line in commands("Subscribe")? {
        let output = outsider.type_line(line)?.context("a command")?;
        ensure!(output.code == Some(if line.contains(" subscribe ") { 4 } else { 0 }), "{line}: {output:?}");
        ensure!(!format!("{}{}", output.text(), output.err).contains(MARKER), "{line}: {output:?}");
    }
    // The search finds the marker where it belongs, and the outsider is in the network.
    let found = auditor.find_marker()?;
    ensure!(
        found.iter().any(|place| place.contains("/store/"))
            && found.iter().any(|place| place == "/bridge/available"),
        "{found:?}"
    );
    outsider.bridge.await_answer("/api/peers/connected", |answer| answer["connectedPeerCount"] == 3)?;
    let found = outsider.find_marker()?;
    ensure!(found.is_empty(), "the outsider has the marker in {found:?}");
    Ok(())
}

#[test]
fn the_compose_file_uses_the_secret_that_sorchas_installer_generates_and_has_no_default() -> anyhow::Result<()>
{
    let secret = compose("/services/peer-service/environment/SORCHA_BRIDGE_SERVICES_CLIENT_SECRET")?;
    ensure!(text(&secret).ends_with("${PEER_SERVICE_SECRET:-}}"), "{secret}");
    Ok(())
}

#[test]
fn either_container_of_the_compose_file_restarts_alone() -> anyhow::Result<()> {
    for (service, program) in [("peer-service", "sorcha-bridge"), ("sorcha-peer", "sorcha-peer")] {
        let container = compose(&format!("/services/{service}"))?;
        ensure!(text(&container["image"]).contains(program), "{container}");
        ensure!(
            ["network_mode", "pid", "ipc"].iter().all(|key| container[key].is_null()),
            "{service} lives in another container"
        );
        ensure!(
            items(&container["volumes"]).contains(&format!("sorcha-peer-socket:{SOCKETS}").into()),
            "{container}"
        );
    }
    ensure!(compose("/services/peer-service/command")? == serde_json::json!(["run"]));

    skip_without_redis!();
    let mut home = start_home()?;
    let mut berlin = home.admit("berlin")?;
    home.type_until_ok(&format!(
        "docker compose exec peer-service /sorcha-bridge share {REGISTER} --with berlin"
    ))?;
    berlin.follow("Subscribe")?;
    for restarted in 0..4 {
        berlin.await_copy_of(&home)?;
        let machine = if restarted < 2 { &mut home } else { &mut berlin };
        if restarted % 2 == 0 { machine.bridge.start() } else { machine.start_peer() }?;
        // As .NET's clients repeat a request after 503.
        let body = valid(REGISTER);
        let registers = &berlin.installation.registers;
        let id = wait::until("the submission is accepted", SOON, || {
            berlin.installation.blueprints.submit(&body).ok()
        })?;
        wait::until("it is sealed", SOON, || (registers.times_sealed(REGISTER, &id) == 1).then_some(()))
            .with_context(|| format!("after restart {restarted}: {}", berlin.bridge.register(REGISTER)))?;
    }
    Ok(())
}
