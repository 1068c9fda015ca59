//! A peer outside the cluster joins with a join token, and rejoins after weeks without contact with the
//! operator.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::node::address_of;
use sorcha_e2e::peer_program::PeerProgram;
use sorcha_e2e::process::{Log, Process};
use sorcha_e2e::{figure, plain, programs};

use crate::enrolment::{authority, bring_authority, ended, enrolled, files, join_token, rotate};
use sorcha_e2e::space::{SOON, Space, on_newest_server};

/// A peer on a machine of its own.
struct Laptop {
    directory: PathBuf,
    address: String,
    process: Option<Process>,
}

impl Laptop {
    fn new(space: &Space<'_>) -> anyhow::Result<Self> {
        let directory = files(space, "laptop-1");
        std::fs::create_dir_all(&directory)?;
        let address = address_of(&space.name, "laptop-1").to_string();
        let first = address_of(&space.name, "a-peers-0");
        let config = json!({
            "configVersion": 1, "networkId": "a", "trustDomain": "sorcha.local", "name": "laptop-1",
            "listen": {
                "peer": format!("{address}:7450"), "api": format!("{address}:7451"), "admin": format!("{address}:7452"),
                "tokenFile": "none",
            },
            "bootstrap": { "addresses": [format!("{first}:7450")] },
            "tls": { "directory": directory.join("tls") }, "state": { "directory": directory.join("state") },
        });
        std::fs::write(directory.join("peer.yaml"), config.to_string())?;
        Ok(Self { directory, address, process: None })
    }

    fn config(&self) -> String {
        self.directory.join("peer.yaml").to_string_lossy().into_owned()
    }

    fn start(&mut self) -> anyhow::Result<()> {
        self.kill();
        let mut command = PeerProgram::current().command();
        command.args(["run", "--config", &self.config()]);
        self.process = Some(Process::spawn(&mut command, &Log::Combined(self.directory.join("log")))?);
        Ok(())
    }

    fn kill(&mut self) {
        self.process = None;
    }

    fn await_linked(&self, to: u64) -> anyhow::Result<()> {
        let process = self.process.as_ref().context("the laptop runs")?;
        process.await_ready("the laptop is linked to all", SOON, || {
            let (code, body) = plain::ask(&format!("{}:7451", self.address), "/v1/status")?;
            let status: Value = serde_json::from_str(&body).ok().filter(|_| code == 200)?;
            (status["peersLinked"] == to).then_some(())
        })
    }
}

#[test]
fn peers_from_outside_join_and_come_back_after_weeks() -> anyhow::Result<()> {
    on_newest_server("peers_from_outside_join_and_come_back_after_weeks", |space| {
        bring_authority(space)?;
        let operator = enrolled(space)?;
        let mut laptop = Laptop::new(space)?;
        let token = join_token(space, "laptop-1", "10m")?;
        let server = format!("127.0.0.1:{}", operator.enrolment());
        let enrol = ["enrol", "--server", &server, "--token", &token, "--config", &laptop.config()];
        programs::peer(&enrol)?.ok()?;
        let again = programs::peer(&enrol)?;
        ensure!(again.code == Some(4) && again.err.contains("was used at"), "{again:?}");
        laptop.start()?;
        laptop.await_linked(3)?;

        let old = authority(space, "old")?;
        for (number, days_ago) in [(1, 7), (2, 45)] {
            // Simulate an absence of `days_ago` days: restore the certificate and roots of that time, then
            // rotate the root.
            laptop.kill();
            let away = ended(&old, "laptop-1", days_ago - 30)?;
            for file in ["tls.crt", "tls.key", "ca.crt"] {
                let at = laptop.directory.join("tls").join(file);
                std::fs::remove_file(&at)?;
                std::fs::copy(away.join(file), at)?;
            }
            rotate(space, number)?;
            space.await_held("secrets", "a-ca", |held| {
                let annotations = &held["metadata"]["annotations"];
                let is_rotated = annotations["sorcha.org/rotated-for"] == json!(number.to_string());
                is_rotated
                    && held["data"]["retired.crt"].is_string()
                    && held["data"]["previous.crt"].is_null()
                    && held["data"]["next.crt"].is_null()
            })?;
            let began = Instant::now();
            laptop.start()?;
            laptop.await_linked(3).with_context(|| format!("{days_ago} days: {}", operator.log_tail()))?;
            figure(&format!(
                "away for {days_ago} days and {number} roots: linked after {:.1} s",
                began.elapsed().as_secs_f32()
            ))?;
        }
        Ok(())
    })
}
