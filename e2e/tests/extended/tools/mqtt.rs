//! One site's Mosquitto reaches another's through Bento and two peers, with the manual's configuration.

use std::net::{Ipv4Addr, TcpStream};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{SOON, get};
use sorcha_e2e::files::read_source;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::process::Process;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{apiserver, needs, ports, programs, require, wait};

use crate::bridge::line::{Forwarder, Line};

const TOPIC: &str = "sensors/Kühlraum 1/temperature";
const TOKEN: &str = "the-token-of-bento-at-the-shop-0123456789";
/// Where Debian puts the broker, which is not on every user's PATH.
const MOSQUITTO: &str = "/usr/sbin/mosquitto";

/// A broker on loopback.
struct Broker {
    port: String,
    process: Worker,
}

impl Broker {
    fn start(folder: &Path) -> anyhow::Result<Self> {
        let port = ports::free_port(Ipv4Addr::LOCALHOST)?.to_string();
        let file = folder.join("mosquitto.conf");
        std::fs::write(
            &file,
            format!("listener {port} 127.0.0.1\nallow_anonymous true\nlog_type subscribe\n"),
        )?;
        let process = Worker::start(Command::new(MOSQUITTO).arg("-c").arg(file))?;
        wait::until("the broker listens", SOON, || TcpStream::connect(format!("127.0.0.1:{port}")).ok())?;
        Ok(Self { port, process })
    }

    fn client(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.args(["-h", "127.0.0.1", "-p", &self.port, "-q", "1"]);
        command
    }

    fn await_subscriber(&self) -> anyhow::Result<()> {
        wait::until("a client subscribes", SOON, || self.process.errors().contains("sensors/#").then_some(()))
    }

    fn publish(&self, numbers: Range<u32>) -> anyhow::Result<()> {
        for number in numbers {
            programs::run(self.client("mosquitto_pub").args(["-t", TOPIC, "-m", &number.to_string()]))?
                .ok()?;
        }
        Ok(())
    }
}

/// The manual, with the addresses of one site in place of its examples.
fn read_manual(peer: &Solo, broker: &Broker, bento_port: u16) -> anyhow::Result<String> {
    Ok(read_source("docs/guides/tools.md")?
        .replace("127.0.0.1:7451", &peer.api())
        .replace("127.0.0.1:1883", &format!("127.0.0.1:{}", broker.port))
        .replace("127.0.0.1:4196", &format!("127.0.0.1:{bento_port}")))
}

/// Runs Bento with the file of this name in the manual.
fn start_bento(bento: &Path, manual: &str, name: &str, folder: &Path) -> anyhow::Result<Worker> {
    let block = manual.split("```").find_map(|block| block.strip_prefix(&format!("yaml\n# {name}\n")));
    std::fs::write(folder.join(name), block.with_context(|| format!("the manual has no {name}"))?)?;
    Worker::start(Command::new(bento).args(["-c", name]).env("SORCHA_TOKEN", TOKEN).current_dir(folder))
}

fn find_programs() -> Result<PathBuf, String> {
    needs::program("mosquitto_pub")?;
    let bento =
        apiserver::built("bento/bento").filter(|bento| bento.is_file() && Path::new(MOSQUITTO).is_file());
    bento.ok_or_else(|| "Bento or Mosquitto is missing: run `cargo xtask test --install=tools`".to_owned())
}

/// Starts two peers that reach each other only through their lines. The first one requires tokens.
fn start_peers(sites: [&Solo; 2], lines: &[Arc<Line>]) -> anyhow::Result<(Vec<Forwarder>, Vec<Process>)> {
    let start = |(index, site): (usize, &&Solo)| Forwarder::start(lines.to_vec(), index, site.peer_address());
    let forwarders = sites.iter().enumerate().map(start).collect::<anyhow::Result<Vec<_>>>()?;
    for (index, site) in sites.iter().enumerate() {
        let own = &forwarders[index].address;
        let other = &forwarders[1 - index].address;
        site.configure(&format!(
            "bootstrap: {{addresses: ['{other}']}}\nadvertise: ['{own}']\nproxy: {{url: none}}\n"
        ))?;
    }
    sites[0].require_tokens()?;
    let applications = format!("applications: [{{name: mqtt, token: {TOKEN}, write: [sensors]}}]");
    std::fs::write(sites[0].path().join("applications.yaml"), applications)?;
    std::fs::write(sites[0].path().join("admin.token"), TOKEN.replace("bento", "the-administrator"))?;
    Ok((forwarders, sites.into_iter().map(Solo::start).collect::<anyhow::Result<_>>()?))
}

#[test]
fn every_mqtt_message_reaches_the_other_site_although_the_line_is_cut() -> anyhow::Result<()> {
    let bento = require!(find_programs());
    let shop = Solo::prepare("shop")?;
    let office = shop.beside("office")?;
    let lines: [Arc<Line>; 2] = Default::default();
    let cut = |is_cut: bool| {
        for line in &lines {
            line.is_cut.store(is_cut, Ordering::Relaxed);
        }
    };
    let _running = start_peers([&shop, &office], &lines)?;
    let admin_token = format!("--token-file={}/admin.token", shop.path().display());
    shop.cli(&[&admin_token, "register", "create-open", "sensors"])?.ok()?;
    let shop_broker = Broker::start(shop.path())?;
    let office_broker = Broker::start(office.path())?;
    let bento_port = ports::free_port(Ipv4Addr::LOCALHOST)?;
    let shop_manual = read_manual(&shop, &shop_broker, bento_port)?;
    let office_manual = read_manual(&office, &office_broker, bento_port)?;
    let bento_in = start_bento(&bento, &shop_manual, "mqtt-in.yaml", shop.path())?;
    let bento_out = start_bento(&bento, &office_manual, "mqtt-out.yaml", office.path())?;
    let command = office_manual.lines().find_map(|line| line.strip_prefix("    sorcha-peer consume mqtt "));
    let arguments = command.context("the manual has no worker for MQTT")?.split(' ');
    let mut consume = programs::command("sorcha-peer");
    let worker = Worker::start(consume.args(["--api", &office.api(), "consume", "mqtt"]).args(arguments))?;
    let subscriber = Worker::start(office_broker.client("mosquitto_sub").args(["-v", "-t", "sensors/#"]))?;
    let logs =
        || [&bento_in, &bento_out, &worker].map(|program| program.output() + &program.errors()).concat();
    shop_broker.await_subscriber().with_context(logs)?;
    office_broker.await_subscriber()?;
    let await_messages = |count: u32| {
        let expected: Vec<String> = (0..count).map(|number| format!("{TOPIC} {number}")).collect();
        let is_complete = |output: &String| output.lines().eq(expected.iter().map(String::as_str));
        wait::for_answer("the office's messages", SOON, || Ok(subscriber.output()), is_complete)
            .with_context(logs)
    };

    shop_broker.publish(0..20)?;
    await_messages(20)?;
    cut(true);
    shop_broker.publish(20..80)?;
    let read_status = || shop.cli(&[&admin_token, "status", "--output=json"])?.ok()?.json();
    wait::for_answer("the shop's transactions", SOON, read_status, |status| status["transactions"] == 80)?;
    ensure!(get(&office, "/v1/status")?["transactions"] == 20, "the line is not cut");
    cut(false);
    shop_broker.publish(80..100)?;
    await_messages(100).map(drop)
}
