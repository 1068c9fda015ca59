//! Runs the commands and clients of docs/guides/applications.md against real peers.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};
use sorcha_e2e::apiserver::built;
use sorcha_e2e::client::SOON;
use sorcha_e2e::files::repository;
use sorcha_e2e::network::Network;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{needs, programs, require, skip, wait};

fn guides(name: &str) -> PathBuf {
    repository("docs/guides").join(name)
}

fn is_there(program: &str) -> bool {
    Command::new(program).arg("--version").output().is_ok()
}

/// A client that runs until it is dropped. A child that outlived it would consume the transactions that the
/// next client waits for.
struct Follower(Worker);

impl Follower {
    /// The transaction ids printed so far: the first word of each line.
    fn ids(&self) -> Vec<String> {
        self.0.output().lines().filter_map(|line| line.split(' ').next().map(str::to_owned)).collect()
    }

    fn await_ids(&self, wanted: &[String]) -> anyhow::Result<()> {
        wait::until("the client has everything", SOON, || {
            let ids = self.ids();
            wanted.iter().all(|id| ids.contains(id)).then_some(())
        })
        .with_context(|| format!("{} of {}", self.ids().len(), wanted.len()))
    }
}

/// Clients that each send 16 MiB to the URL in their last argument, 20 times, and print each response's
/// status.
const SENDERS: [(&str, &[&str]); 4] = [
    ("python3", &["-c", "
import sys, urllib.error, urllib.request
for _ in range(20):
    try: urllib.request.urlopen(urllib.request.Request(sys.argv[1], data=b'x' * (16 << 20), method='POST'))
    except urllib.error.HTTPError as error: print(error.code)
"]),
    ("python3", &["-c", "
import http.client, sys, urllib.parse
url = urllib.parse.urlsplit(sys.argv[1])
peer = http.client.HTTPConnection(url.netloc)
for _ in range(20):
    peer.request('POST', f'{url.path}?{url.query}', b'x' * (16 << 20))
    answer = peer.getresponse()
    answer.read()
    print(answer.status)
"]),
    ("node", &["-e", "
const http = require('http');
const body = Buffer.alloc(16 << 20);
const ask = (left) => left && http.request(process.argv[1], { method: 'POST' }, (answer) => {
  console.log(answer.statusCode);
  answer.resume().on('end', () => ask(left - 1));
}).end(body);
ask(20);
"]),
    ("sh", &["-c", "
for _ in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20; do
    head -c 16777216 /dev/zero | curl --silent --output /dev/null --write-out '%{http_code}\\n' --header Expect: --data-binary @- \"$0\"
done
"]),
];

#[test]
fn early_refusals_reach_clients_as_people_write_them() -> anyhow::Result<()> {
    let alice = Solo::prepare("alice")?;
    alice.configure("limits: {bodyBytesMax: 1Mi}\n")?;
    let _running = alice.start()?;
    let mut missing = Vec::new();
    for (program, arguments) in SENDERS {
        let needed = if program == "sh" { "curl" } else { program };
        if !is_there(needed) {
            missing.push(needed);
            continue;
        }
        for (path, code) in
            [("/v1/transactions", "413"), ("/v1/transactions?ack=bogus", "400"), ("/v1/nowhere", "404")]
        {
            let mut sender = Command::new(program);
            sender.args(arguments).arg(format!("http://{}{path}", alice.api()));
            let output =
                programs::run(&mut sender)?.ok().with_context(|| format!("{program}: {path}"))?.text();
            let codes: Vec<&str> = output.split_whitespace().collect();
            ensure!(codes == [code; 20], "{program} {arguments:?}: {path}: {codes:?}");
        }
    }
    if !missing.is_empty() {
        skip!(format!("missing: {}", missing.join(", ")));
    }
    Ok(())
}

#[test]
fn the_client_in_shell_takes_registers_of_any_name() -> anyhow::Result<()> {
    require!(needs::program("jq"));
    require!(needs::program("curl"));
    let alice = Solo::launch("alice")?;
    let long = "ü".repeat(64);
    for (at, register) in ["orders", "Orders", "my orders", "a+b", "a&b=c", "café", "100%", long.as_str()]
        .into_iter()
        .enumerate()
    {
        let output = alice.cli(&["submit", "--register", register, "--text", register])?.ok()?;
        let id = output.text().trim().to_owned();
        let inbox = alice.config_file().with_file_name(format!("inbox-{at}"));
        let mut follow = Command::new("sh");
        follow.arg(guides("clients/follow.sh")).arg(register).arg(&inbox).env("SORCHA_PEER", alice.api());
        let follower = Follower(Worker::start(&follow)?);
        follower.await_ids(std::slice::from_ref(&id)).context(register.to_owned())?;
        ensure!(follower.ids() == [id.clone()], "{register}: {:?}", follower.ids());
        ensure!(std::fs::read_to_string(inbox.join(&id))? == register, "the body is whole");
    }
    let mut follow = Command::new("sh");
    follow.arg(guides("clients/follow.sh")).arg("orders").arg(alice.config_file().with_file_name("inbox"));
    follow.env("SORCHA_PEER", alice.api()).env("SORCHA_CURSOR", "Not A Name");
    let refused = programs::run(&mut follow)?;
    ensure!(
        refused.code == Some(1) && refused.err.contains("is not a name"),
        "{:?}: {}",
        refused.code,
        refused.err
    );
    Ok(())
}

#[test]
fn the_client_in_shell_writes_each_body_once() -> anyhow::Result<()> {
    require!(needs::program("jq"));
    require!(needs::program("curl"));
    let network = Network::start("shell", 2)?;
    network.await_linked(2)?;
    let inbox = network.path().join("inbox");
    let there = network.endpoint("-1")?.api;
    let mut ids = Vec::new();
    for (round, text) in ["one", "two"].into_iter().enumerate() {
        let mut follow = Command::new("sh");
        follow.arg(guides("clients/follow.sh")).arg("orders").arg(&inbox).env("SORCHA_PEER", &there);
        let follower = Follower(Worker::start(&follow)?);
        let output = network.cli("peers-0", &["submit", "--register", "orders", "--text", text])?.ok()?;
        ids.push(output.text().trim().to_owned());
        follower.await_ids(&ids[round..])?;
        ensure!(follower.ids().len() == 1, "it goes on where it was: {:?}", follower.ids());
        ensure!(std::fs::read_to_string(inbox.join(&ids[round]))? == text, "the body is whole");
    }
    Ok(())
}

#[test]
fn the_client_in_shell_sends_its_token_and_stops_at_a_gap() -> anyhow::Result<()> {
    require!(needs::program("jq"));
    require!(needs::program("curl"));
    let alice = Solo::prepare("alice")?;
    let token = alice.path().join("token");
    std::fs::write(&token, "secret\n")?;
    let follow = |cursor: &str| {
        let mut follow = Command::new("sh");
        follow.arg(guides("clients/follow.sh")).arg("orders").arg(alice.path().join("inbox"));
        follow.env("SORCHA_PEER", alice.api()).env("SORCHA_TOKEN_FILE", &token).env("SORCHA_CURSOR", cursor);
        follow
    };
    let running = alice.start()?;
    let id = alice.cli(&["submit", "--register", "orders", "--text", "one"])?.ok()?.text().trim().to_owned();
    // A position that the peer has never issued gives a gap.
    let url = format!("http://{}/v1/subscribe?cursor=late&register=orders&from=1", alice.api());
    programs::run(Command::new("curl").args(["--max-time", "2", &url]))?;
    running.stop()?;
    alice.set_token_file(Some(&token))?;
    let _running = alice.spawn()?;

    Follower(Worker::start(&follow("early"))?).await_ids(std::slice::from_ref(&id))?;
    let stopped = programs::run(&mut follow("late"))?;
    ensure!(
        stopped.code == Some(1) && stopped.out.is_empty() && stopped.err.contains("SKIP_MISSED"),
        "{stopped:?}"
    );
    Follower(Worker::start(follow("late").env("SKIP_MISSED", "1"))?).await_ids(&[id])
}

#[test]
fn the_commands_of_the_guide_work_as_documented() -> anyhow::Result<()> {
    let grpcurl = built("grpcurl").filter(|directory| directory.join("grpcurl").is_file());
    require!(needs::program("curl"));
    let network = Network::start("guide", 1)?;
    let api = network.endpoint("-0")?.api;
    let mut path = grpcurl.clone().unwrap_or_default().into_os_string();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap_or_default());
    let guide = std::fs::read_to_string(guides("applications.md"))?;
    let commands = guide.lines().filter_map(|line| line.strip_prefix("    "));
    let mut ran = 0;
    let mut output = String::new();
    for command in commands.filter(|line| line.starts_with("curl") || line.starts_with("grpcurl")) {
        if command.starts_with("grpcurl") && grpcurl.is_none() {
            continue;
        }
        // On a busy machine, a subscription may take more than 2 s to deliver its first transaction.
        let command = command.replace("127.0.0.1:7451", &api).replace("-max-time 2 ", "-max-time 10 ");
        let mut shell = Command::new("sh");
        let answer = programs::run(shell.args(["-c", &command]).env("PATH", &path))?;
        output.push_str(&answer.ok().with_context(|| command.clone())?.text());
        ran += 1;
    }
    ensure!(
        ran >= 2 && output.contains("event: transaction") && output.contains("YSBmaXJzdCBvcmRlcg=="),
        "{output}"
    );
    if grpcurl.is_none() {
        skip!("the part with grpcurl: run `cargo xtask assets`");
    }
    ensure!(ran == 5 && output.contains("YSBzZWNvbmQgb3JkZXI="), "{output}");
    Ok(())
}
