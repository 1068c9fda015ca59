//! NATS on the sites of a case: the shop is a leaf node with mutual TLS, and the office's stream sources the
//! shop's. All else is default.

mod client;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use parking_lot::Mutex;
use serde_json::{Value, json};
use sorcha_e2e::lab::Host;
use sorcha_e2e::office::SOON;
use sorcha_e2e::wait;
use sorcha_e2e::worker::Worker;
use tempfile::TempDir;

use crate::arrivals::Arrivals;
use crate::cases::Case;
use crate::options::Options;
use crate::orders::Order;
use crate::sites::Sites;
use crate::system::{Counters, System};
use client::{ADDRESS, Client};

const TLS: &str = r#"cert_file: "tls.crt", key_file: "tls.key", ca_file: "ca.crt""#;
const SUBJECT: &str = "orders";
const DELIVERIES: &str = "got";

pub(crate) struct Nats {
    office: Worker,
    shop: Worker,
    office_host: Host,
    publisher: Mutex<Client>,
    _directory: TempDir,
}

impl Nats {
    pub(crate) fn start(options: &Options, sites: &Sites) -> Result<Self> {
        let directory = TempDir::with_prefix_in("sorcha-line-", &options.directory)?;
        let address = sites.office.ipv4;
        create_certificates(directory.path(), &sites.office)?;
        // The servers run in `directory`. A name that is no file here is left to the PATH.
        let program = options.nats_server.canonicalize().unwrap_or_else(|_| options.nats_server.clone());
        let start = |name: &str, host: &Host, leaf: String| {
            let file = format!("{name}.conf");
            let settings = format!(
                "server_name: {name}\nlisten: \"{ADDRESS}\"\n\
                 jetstream {{domain: {name}, store_dir: {name}}}\nleafnodes {{{leaf}}}\n"
            );
            std::fs::write(directory.path().join(&file), settings)?;
            Worker::start(host.run(Command::new(&program).args(["-c", &file])).current_dir(&directory))
        };
        let office = start("office", &sites.office, format!("port: 7422, tls {{{TLS}, verify: true}}"))?;
        let remotes = format!(r#"remotes: [{{url: "tls://{address}:7422", tls {{{TLS}}}}}]"#);
        let shop = start("shop", &sites.line.shop, remotes)?;
        let publisher = Client::connect(&sites.line.shop, "_INBOX.s").with_context(|| shop.errors())?;
        Ok(Self {
            office,
            shop,
            office_host: sites.office.clone(),
            publisher: Mutex::new(publisher),
            _directory: directory,
        })
    }
}

fn create_certificates(directory: &Path, office: &Host) -> Result<()> {
    let create = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    let script = format!(
        "{create} -subj /CN=ca -keyout ca.key -out ca.crt
         {create} -subj /CN=node -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt \
         -addext subjectAltName=IP:{} -addext basicConstraints=CA:FALSE",
        office.ipv4
    );
    sorcha_e2e::programs::run(Command::new("sh").args(["-ec", &script]).current_dir(directory))?
        .ok()
        .map(drop)
}

/// The first field of an order is its id.
fn find_id(body: &str) -> &str {
    body.split_once(',').map_or(body, |(id, _)| id)
}

impl System for Nats {
    fn subscribe(&self, _case: &Case, arrivals: &Arc<Arrivals>) -> Result<()> {
        let create = |client: &mut Client, kind: &str, settings: Value| {
            client.request(&format!("$JS.API.{kind}.CREATE.ORDERS"), "-", settings.to_string().as_bytes())
        };
        let mut shop = self.publisher.lock();
        let mut office = Client::connect(&self.office_host, "_INBOX.o")?;
        let mut consumer = Client::connect(&self.office_host, DELIVERIES)?;
        wait::until("the leaf node is connected", SOON, || {
            office.request("$JS.shop.API.INFO", "-", &[]).ok()
        })?;
        create(&mut shop, "STREAM", json!({ "name": "ORDERS", "storage": "file", "subjects": [SUBJECT] }))?;
        let source = json!({ "name": "ORDERS", "external": { "api": "$JS.shop.API" } });
        create(&mut office, "STREAM", json!({ "name": "ORDERS", "storage": "file", "sources": [source] }))?;
        let push = json!({ "deliver_subject": DELIVERIES, "ack_policy": "none" });
        create(&mut office, "CONSUMER", json!({ "stream_name": "ORDERS", "config": push }))?;
        let arrivals = Arc::clone(arrivals);
        std::thread::spawn(move || {
            loop {
                match consumer.read_message() {
                    Ok(body) => arrivals.record_order(find_id(&body), false),
                    Err(error) => return arrivals.record_failure(&error),
                }
            }
        });
        Ok(())
    }

    fn submit(&self, _register: &str, order: &Order) -> Result<String> {
        self.publisher.lock().request(SUBJECT, &order.key, &order.body)?;
        Ok(find_id(str::from_utf8(&order.body)?).to_owned())
    }

    fn confirm(&self, _register: &str, _order: &Order, _limit: Duration) -> Result<bool> {
        bail!("a sourced stream does not confirm its copy to the publisher")
    }

    fn read_counters(&self) -> Result<Option<Counters>> {
        Ok(None)
    }

    fn save_state(&self, directory: &Path, _label: &str) -> Result<()> {
        std::fs::write(directory.join("office.log"), self.office.errors())?;
        Ok(std::fs::write(directory.join("shop.log"), self.shop.errors())?)
    }
}
