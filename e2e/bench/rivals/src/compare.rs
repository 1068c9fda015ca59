//! Runs one rival with a plan on the simulated network, and measures it.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::child::LineProcess;
use crate::contender::Contender;
use crate::cost::{self, Cores};
use crate::lines::Conditions;
use crate::namespace::Namespace;
use crate::node::{Happened, READY_WITHIN, now_us};
use crate::plan::{Plan, Wishes};
use crate::report::{Figures, Idle, Measured, PhaseCost};

/// How the nodes run.
#[derive(Debug, Clone)]
pub struct Setting {
    /// Processes; nodes are spread evenly.
    pub processes: usize,
    /// The network.
    pub conditions: Conditions,
    /// Time for meshes to form before the run.
    pub settle: Duration,
    /// Duration of the idle measurement, during which no node sends.
    pub idle: Duration,
}

/// The run starts this far in the future, so that every process has received the start time.
const AHEAD: Duration = Duration::from_secs(1);
/// Timeout for a process's response.
const ANSWERS_WITHIN: Duration = Duration::from_secs(30);

/// Processes of one rival.
struct Fleet(Vec<LineProcess>);

/// A snapshot of all counters.
struct Look {
    at: Instant,
    passed: crate::namespace::Passed,
    nodes: Duration,
    network: Duration,
    cores: Cores,
}

/// Runs one rival once and returns its measurements.
pub fn run(contender: Contender, wishes: &Wishes, setting: &Setting, directory: &Path) -> Result<Figures> {
    let directory = directory.join(contender.name());
    std::fs::create_dir_all(&directory)?;
    let plan = Plan::new(wishes, directory.clone());
    contender.prepare(&plan)?;
    let file = directory.join("plan.json");
    std::fs::write(&file, serde_json::to_vec(&plan)?)?;

    let mut namespace = Namespace::new(plan.nodes, setting.conditions)?;
    let mut fleet = Fleet::start(&namespace, contender, plan.nodes, &file, setting)?;
    std::thread::sleep(setting.settle);
    let before = look(&mut namespace, &fleet)?;
    std::thread::sleep(setting.idle);
    let idle = cost(&before, &look(&mut namespace, &fleet)?);
    let links = fleet.links()?;

    let begin = now_us() + AHEAD.as_micros() as u64;
    for process in &mut fleet.0 {
        process.write_line(&format!("go {begin}"))?;
    }
    let mut costs = Vec::new();
    for phase in &plan.phases {
        sleep_until(begin + phase.begins.as_micros() as u64);
        let before = look(&mut namespace, &fleet)?;
        sleep_until(begin + phase.ends.as_micros() as u64);
        costs.push(cost(&before, &look(&mut namespace, &fleet)?));
    }
    let measured = Measured {
        costs,
        memory_bytes: fleet.memory()? / plan.nodes as u64,
        links: links as f64 / plan.nodes as f64,
        idle: Idle::new(&idle, plan.nodes),
    };
    let config = contender.config(&plan)?.replace(&*directory.to_string_lossy(), "…");
    Ok(Figures::new(contender.name(), config, &plan, &measured, &fleet.logs()?))
}

fn look(namespace: &mut Namespace, fleet: &Fleet) -> Result<Look> {
    let switch = namespace.switch_pid().context("the switch runs")?;
    Ok(Look {
        at: Instant::now(),
        passed: namespace.passed()?,
        nodes: cost::cpu(fleet.0.iter().map(LineProcess::pid))?,
        network: cost::cpu([switch])?,
        cores: Cores::now()?,
    })
}

fn cost(before: &Look, after: &Look) -> PhaseCost {
    PhaseCost {
        wall: after.at - before.at,
        passed: after.passed.since(before.passed),
        cpu: after.nodes.saturating_sub(before.nodes),
        network_cpu: after.network.saturating_sub(before.network),
        busy: after.cores.busy_since(before.cores),
    }
}

impl Fleet {
    fn start(
        namespace: &Namespace,
        contender: Contender,
        nodes: usize,
        plan: &Path,
        setting: &Setting,
    ) -> Result<Self> {
        let mut fleet = Self(Vec::new());
        let each = nodes.div_ceil(setting.processes);
        let mut first = 0;
        while first < nodes {
            let count = each.min(nodes - first);
            let mut command = namespace.node_command(first)?;
            command.args(["node", "--contender", contender.name(), "--plan"]).arg(plan);
            command.args(["--first", &first.to_string(), "--count", &count.to_string()]);
            fleet.0.push(LineProcess::start(command, &format!("a process of {}", contender.name()))?);
            first += count;
        }
        let deadline = Instant::now() + READY_WITHIN + ANSWERS_WITHIN;
        for process in &mut fleet.0 {
            let line = process.read_line(deadline.saturating_duration_since(Instant::now()))?;
            ensure!(line.trim() == "ready", "a process of {} says '{line}'", contender.name());
        }
        Ok(fleet)
    }

    /// Resident memory of all processes, bytes.
    fn memory(&self) -> Result<u64> {
        self.0.iter().map(|process| cost::memory(process.pid())).sum()
    }

    fn links(&mut self) -> Result<u64> {
        let mut links = 0;
        for process in &mut self.0 {
            links += process.ask("links", ANSWERS_WITHIN)?.trim().parse::<u64>()?;
        }
        Ok(links)
    }

    /// Collects and merges the logs of all processes.
    fn logs(&mut self) -> Result<Happened> {
        let mut all = Happened::default();
        for process in &mut self.0 {
            let text = process.ask("log", ANSWERS_WITHIN)?;
            let log: Happened = serde_json::from_str(&text).context("the log does not read")?;
            all.sent.extend(log.sent);
            all.got.extend(log.got);
        }
        Ok(all)
    }
}

fn sleep_until(unix_us: u64) {
    std::thread::sleep(Duration::from_micros(unix_us.saturating_sub(now_us())));
}
