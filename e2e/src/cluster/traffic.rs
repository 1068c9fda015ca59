//! Continuous load on a network: one client per peer submits transactions in sequence and records those
//! acknowledged. After a refusal or a timeout, the client goes on to the next transaction.
//!
//! A control client does the same on an undisturbed network of one peer. Its waits measure the delay caused
//! by the clients and the machine, which is not counted against the peers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::{Cluster, ClusterNetwork};

/// Pause between two submissions at one peer. About ten per second leave a small machine enough CPU for the
/// system under test.
const PAUSE: Duration = Duration::from_millis(80);

/// Acknowledged ids with their acknowledgement times, shared by all clients of a network.
type Kept = Arc<Mutex<Vec<(Instant, String)>>>;

/// A running load generator.
pub struct Traffic {
    stop: Arc<AtomicBool>,
    kept: Kept,
    control: ClusterNetwork,
    kept_by_control: Kept,
    threads: Vec<JoinHandle<()>>,
    began: Instant,
}

/// The results of a load run.
#[derive(Debug, Clone)]
pub struct TrafficReport {
    pub ids: Vec<String>,
    pub lasted: Duration,
    /// The longest time without an acknowledgement from any peer, including before the first and after the
    /// last.
    pub longest_gap: Duration,
    /// The longest such time at the control peer.
    pub longest_control: Duration,
    /// Whole seconds in which the control peer acknowledged transactions but no peer under test did.
    pub seconds_without: u64,
}

impl Traffic {
    /// Starts submitting at these peers and continues until stopped.
    pub fn start(network: &ClusterNetwork, pods: &[String]) -> anyhow::Result<Self> {
        Self::start_in(network, pods, &[""])
    }

    /// As [`Self::start`], and each client submits to these registers in turn.
    pub fn start_in(
        network: &ClusterNetwork,
        pods: &[String],
        registers: &'static [&str],
    ) -> anyhow::Result<Self> {
        let control = ClusterNetwork::start(network.cluster, &format!("{}-control", network.name), 1)?;
        let stop = Arc::new(AtomicBool::new(false));
        let kept = Kept::default();
        let kept_by_control = Kept::default();
        let user = |network: &ClusterNetwork, pod: &String, registers: &'static [&str], kept: &Kept| {
            let stop = Arc::clone(&stop);
            let kept = Arc::clone(kept);
            let cluster = network.cluster;
            let namespace = network.namespace.clone();
            let pod = pod.clone();
            std::thread::spawn(move || use_peer(cluster, &namespace, &pod, registers, &stop, &kept))
        };
        let mut threads: Vec<_> = pods.iter().map(|pod| user(network, pod, registers, &kept)).collect();
        threads.extend(control.peers(1).iter().map(|pod| user(&control, pod, &[""], &kept_by_control)));
        Ok(Self { stop, kept, control, kept_by_control, threads, began: Instant::now() })
    }

    /// Number of transactions acknowledged so far.
    pub fn count(&self) -> usize {
        self.kept.lock().expect("no holder panics").len()
    }

    /// Stops the clients and returns the results.
    pub fn stop(self) -> TrafficReport {
        let ended = Instant::now();
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads {
            thread.join().expect("no user panics");
        }
        drop(self.control);
        let take = |kept: &Kept| std::mem::take(&mut *kept.lock().expect("no holder panics"));
        let mut kept = take(&self.kept);
        let control = take(&self.kept_by_control);
        kept.sort_by_key(|(when, _)| *when);
        let waits = waits(self.began, &kept, ended);
        let of_control = self::waits(self.began, &control, ended);
        let longest = |waits: &[Wait]| waits.iter().map(Wait::length).max().unwrap_or_default();
        TrafficReport {
            ids: kept.into_iter().map(|(_, id)| id).collect(),
            lasted: ended - self.began,
            longest_gap: longest(&waits),
            longest_control: longest(&of_control),
            seconds_without: seconds_without(&waits, &of_control),
        }
    }
}

/// The interval between two consecutive acknowledgements.
#[derive(Debug, Clone, Copy)]
struct Wait {
    from: Instant,
    until: Instant,
}

impl Wait {
    fn length(&self) -> Duration {
        self.until - self.from
    }
}

/// The intervals between acknowledgements, including before the first and after the last.
fn waits(began: Instant, kept: &[(Instant, String)], ended: Instant) -> Vec<Wait> {
    let mut times = vec![began];
    times.extend(kept.iter().map(|(when, _)| *when).filter(|when| *when < ended));
    times.push(ended);
    times.windows(2).map(|pair| Wait { from: pair[0], until: pair[1] }).collect()
}

/// Sums the whole seconds of each wait, after subtracting the control's longest overlapping wait.
fn seconds_without(waits: &[Wait], control: &[Wait]) -> u64 {
    let excused = |wait: &Wait| {
        let meanwhile = control.iter().filter(|it| it.from < wait.until && it.until > wait.from);
        meanwhile.map(Wait::length).max().unwrap_or_default()
    };
    waits.iter().map(|wait| wait.length().saturating_sub(excused(wait)).as_secs()).sum()
}

fn use_peer(
    cluster: &Cluster,
    namespace: &str,
    pod: &str,
    registers: &[&str],
    stop: &AtomicBool,
    kept: &Mutex<Vec<(Instant, String)>>,
) {
    for (number, register) in registers.iter().cycle().enumerate() {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let text = format!("{pod} {number}");
        let args = ["submit", "--register", register, "--text", &text, "-o", "json", "--timeout", "2s"];
        let output = cluster.beside_peer(namespace, pod, &args).and_then(super::ProgramOutput::ok);
        let id = output
            .and_then(|output| output.json())
            .ok()
            .and_then(|json| Some(json["id"].as_str()?.to_owned()));
        if let Some(id) = id {
            kept.lock().expect("no holder panics").push((Instant::now(), id));
        }
        std::thread::sleep(PAUSE);
    }
}

impl std::fmt::Display for TrafficReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} acknowledged in {:.0} s, longest gap {:.2} s ({:.2} s at a peer that nothing happened to), {} s without a \
             peer that accepts",
            self.ids.len(),
            self.lasted.as_secs_f64(),
            self.longest_gap.as_secs_f64(),
            self.longest_control.as_secs_f64(),
            self.seconds_without
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_counts_where_the_control_was_served_meanwhile() {
        let began = Instant::now();
        let at = |ms: u64| (began + Duration::from_millis(ms), String::new());
        let ended = at(10_000).0;
        let steady: Vec<_> = (1..100).map(|tenth| at(tenth * 100)).collect();
        let stalled: Vec<_> =
            steady.iter().filter(|it| it.0 < at(2_000).0 || it.0 > at(5_500).0).cloned().collect();
        let seconds = |peers: &[_], control: &[_]| {
            seconds_without(&waits(began, peers, ended), &waits(began, control, ended))
        };
        assert_eq!(seconds(&steady, &steady), 0);
        assert_eq!(seconds(&stalled, &steady), 3, "peers stalled while the control was served");
        assert_eq!(seconds(&stalled, &stalled), 0, "the whole machine stood still");
        assert_eq!(seconds(&[], &steady), 9);
    }
}
