//! The network namespace of all nodes. All traffic between their addresses passes through the switch.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use crate::child::LineProcess;
use crate::lines::Conditions;
use crate::plan::{NETWORK, address};
use crate::switch::DEVICE;

/// TCP congestion control: the first of these that the namespace allows, regardless of the system's default.
/// They behave the same for messages that finish within slow start.
const CONGESTION: [&str; 2] = ["cubic", "reno"];

/// Prefix of namespace names. The id of the creating process follows.
const PREFIX: &str = "sorcha-rivals-";
/// With limited lines each node runs as a user of its own, from this id on. Above the ids that distributions
/// assign.
const FIRST_USER: usize = 70_000;
/// Timeout for the switch's response. A machine too busy to meet it cannot produce valid measurements.
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);

/// The namespace and its switch; dropping it removes both.
#[derive(Debug)]
pub struct Namespace {
    name: String,
    switch: Option<LineProcess>,
    /// Every node has a line of its own, so the switch must know the sender of each packet.
    is_limited: bool,
}

/// The switch's traffic counters.
#[derive(Debug, Clone, Copy, Default)]
pub struct Passed {
    /// Bytes of IP packets.
    pub bytes: u64,
    /// Those of them that came from the single sender's address.
    pub sender_bytes: u64,
    /// Packets.
    pub packets: u64,
    /// Packets lost.
    pub dropped: u64,
    /// Packets delivered more than 5 ms after they were due.
    pub late: u64,
    /// The greatest lateness since the previous reading.
    pub latest: Duration,
}

impl Passed {
    /// The difference between two readings.
    pub fn since(self, earlier: Self) -> Self {
        Self {
            bytes: self.bytes - earlier.bytes,
            sender_bytes: self.sender_bytes - earlier.sender_bytes,
            packets: self.packets - earlier.packets,
            dropped: self.dropped - earlier.dropped,
            late: self.late - earlier.late,
            latest: self.latest,
        }
    }
}

impl Namespace {
    /// Creates the namespace with addresses for `nodes` nodes, and starts the switch.
    pub fn new(nodes: usize, conditions: Conditions) -> Result<Self> {
        sweep()?;
        let name = format!("{PREFIX}{}", std::process::id());
        ip(&["netns", "add", &name]).context("no network namespace: root and iproute2 are needed")?;
        let mut namespace = Self { name, switch: None, is_limited: conditions.mbps.is_some() };
        let mut command = namespace.command()?;
        command.args(["switch", "--delay-ms", &conditions.delay.as_millis().to_string()]);
        command.args(conditions.mbps.map(|mbps| format!("--mbps={mbps}")));
        let mut switch = LineProcess::start(command, "the switch")?;
        let line = switch.read_line(ANSWERS_WITHIN)?;
        ensure!(line.trim() == "ready", "the switch says '{line}'");
        namespace.switch = Some(switch);
        namespace.route(nodes)?;
        Ok(namespace)
    }

    /// Routes every packet between nodes out through the switch, and accepts it when it comes back. The rule
    /// that sends locally generated packets to the device takes precedence over the table of local addresses.
    fn route(&self, nodes: usize) -> Result<()> {
        let mut script = String::from("set -e\nip link set lo up\n");
        for node in 0..nodes {
            script += &format!("ip addr add {}/32 dev {DEVICE}\n", address(node));
        }
        script += &format!(
            "ip link set {DEVICE} up\nip route add {NETWORK} dev {DEVICE} table 77\nip rule add pref 10 iif lo lookup 77\n\
             ip rule add pref 20 lookup local\nip rule del pref 0\n\
             for name in all {DEVICE}; do echo 0 > /proc/sys/net/ipv4/conf/$name/rp_filter; echo 1 > /proc/sys/net/ipv4/conf/$name/accept_local; done\n\
             to=/proc/sys/net/ipv4/tcp_congestion_control; {{ echo {first} > $to; }} 2>/dev/null || echo {second} > $to\n",
            first = CONGESTION[0],
            second = CONGESTION[1],
        );
        // The source address of a dialled connection follows from the user that runs the node.
        for node in (0..nodes).filter(|_| self.is_limited) {
            let user = FIRST_USER + node;
            let address = address(node);
            script += &format!(
                "ip route add {NETWORK} dev {DEVICE} src {address} table {user}\n\
                 ip rule add pref 5 iif lo uidrange {user}-{user} lookup {user}\n"
            );
        }
        let output = Command::new("ip").args(["netns", "exec", &self.name, "sh", "-c", &script]).output()?;
        ensure!(output.status.success(), "no routes: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    }

    /// A command that runs this program in the namespace. The caller adds the arguments.
    pub fn command(&self) -> Result<Command> {
        self.command_after(&[])
    }

    /// Like [`Self::command`], for the process whose first node this is.
    pub fn node_command(&self, node: usize) -> Result<Command> {
        if !self.is_limited {
            return self.command();
        }
        let user = format!("--reuid={}", FIRST_USER + node);
        // The program and the node's files belong to root.
        self.command_after(&["setpriv", &user, "--inh-caps=+dac_override", "--ambient-caps=+dac_override"])
    }

    fn command_after(&self, wrapper: &[&str]) -> Result<Command> {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.name]).args(wrapper).arg(std::env::current_exe()?);
        Ok(command)
    }

    /// Reads the switch's counters.
    pub fn passed(&mut self) -> Result<Passed> {
        let switch = self.switch.as_mut().context("the switch has started")?;
        let line = switch.ask("", ANSWERS_WITHIN)?;
        let figures: Vec<u64> = line.split_whitespace().filter_map(|figure| figure.parse().ok()).collect();
        let [bytes, sender_bytes, packets, dropped, late, latest] = figures[..] else {
            bail!("the switch answers '{line}'")
        };
        Ok(Passed { bytes, sender_bytes, packets, dropped, late, latest: Duration::from_micros(latest) })
    }

    /// The process id of the switch.
    pub fn switch_pid(&self) -> Option<u32> {
        self.switch.as_ref().map(LineProcess::pid)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        drop(self.switch.take());
        if let Err(error) = ip(&["netns", "del", &self.name]) {
            eprintln!("namespace {} stays: {error}", self.name);
        }
    }
}

/// Removes namespaces left behind by killed runs.
fn sweep() -> Result<()> {
    let output = Command::new("ip").args(["netns", "list"]).output().context("`ip` does not start")?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    for name in text.lines().filter_map(|line| line.split_whitespace().next()) {
        let Some(pid) = name.strip_prefix(PREFIX) else { continue };
        if !Path::new("/proc").join(pid).exists() {
            ip(&["netns", "del", name])?;
        }
    }
    Ok(())
}

fn ip(args: &[&str]) -> Result<()> {
    let output = Command::new("ip").args(args).output().context("`ip` does not start")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
