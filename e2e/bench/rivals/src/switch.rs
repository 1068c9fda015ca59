//! The simulated network: a TUN device that counts packets and returns them when the lines (`lines.rs`) have
//! carried them.
//!
//! One device serves all nodes: routing rules send every packet between their addresses through it, even
//! between two nodes of one process (`namespace.rs`). So every rival's TCP and UDP get the same delay, and
//! the counts cover whole IP packets, including headers, acknowledgements and handshakes. The kernel's
//! receive processing is charged to this process, so its processor time is the network's.

use std::io::{BufRead as _, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tun_rs::{DeviceBuilder, SyncDevice};

use crate::lines::{Conditions, Lines, Packet};
use crate::plan::{SINGLE_SENDER, address};

/// Name of the device.
pub const DEVICE: &str = "rivals0";
/// As on most networks.
const MTU: u16 = 1500;
/// Length of the device's packet queue; the kernel drops any excess. One broadcast of a 48 KiB body would
/// fill the default of 500. Some kernels take no more.
const DEVICE_QUEUE: u32 = 32_767;
/// Maximum packets taken from the queue at a time.
const BATCH: usize = 64;
/// A packet delivered this long after it was due counts as late. A quarter of the default delay.
const LATE: Duration = Duration::from_millis(5);

#[derive(Debug)]
struct Switch {
    lines: Mutex<Lines>,
    /// A packet is due earlier than all others.
    is_due_earlier: Condvar,
    counters: Counters,
}

#[derive(Debug, Default)]
struct Counters {
    bytes: AtomicU64,
    /// Bytes from the address of `SINGLE_SENDER`.
    sender_bytes: AtomicU64,
    count: AtomicU64,
    /// Packets that the kernel did not take back.
    refused: AtomicU64,
    late: AtomicU64,
    /// The greatest lateness since the last query, in us.
    latest: AtomicU64,
}

/// Runs until standard input closes. Answers each input line with the bytes, the single sender's bytes,
/// packets, drops and late packets so far, and the greatest lateness since the last query in us.
pub fn run(conditions: Conditions) -> Result<()> {
    // Raise the priority, so that busy nodes do not slow the network. Threads inherit it; without the
    // privilege, it stays normal.
    let _unprivileged = rustix::process::setpriority_process(None, -20);
    let device = DeviceBuilder::new().name(DEVICE).mtu(MTU).tx_queue_len(DEVICE_QUEUE);
    let device = Arc::new(device.build_sync().context("no TUN device: /dev/net/tun and root are needed")?);
    let lines = Mutex::new(Lines::new(conditions));
    let switch = Arc::new(Switch { lines, is_due_earlier: Condvar::new(), counters: Counters::default() });
    let reading = Arc::clone(&device);
    let reader = Arc::clone(&switch);
    std::thread::spawn(move || reader.read(&reading));
    let deliverer = Arc::clone(&switch);
    std::thread::spawn(move || deliverer.deliver(&device));
    let mut out = std::io::stdout().lock();
    writeln!(out, "ready")?;
    out.flush()?;
    for request in std::io::stdin().lock().lines() {
        request?;
        let Counters { bytes, sender_bytes, count, refused, late, latest } = &switch.counters;
        let [bytes, sender_bytes, count, refused, late] =
            [bytes, sender_bytes, count, refused, late].map(|it| it.load(Ordering::Relaxed));
        let dropped = refused + dropped_by_kernel()? + switch.lock().dropped;
        writeln!(
            out,
            "{bytes} {sender_bytes} {count} {dropped} {late} {}",
            latest.swap(0, Ordering::Relaxed)
        )?;
        out.flush()?;
    }
    Ok(())
}

/// Packets for which the device's queue had no room.
fn dropped_by_kernel() -> Result<u64> {
    let file = format!("/sys/class/net/{DEVICE}/statistics/tx_dropped");
    let text = std::fs::read_to_string(&file).context(file)?;
    Ok(text.trim().parse()?)
}

impl Switch {
    fn read(&self, device: &SyncDevice) {
        let mut buffer = vec![0; usize::from(MTU) + 64];
        while let Ok(length) = device.recv(&mut buffer) {
            let packet = Packet(Box::from(&buffer[..length]));
            let now = Instant::now();
            self.counters.bytes.fetch_add(length as u64, Ordering::Relaxed);
            self.counters.count.fetch_add(1, Ordering::Relaxed);
            if packet.source() == address(SINGLE_SENDER) {
                self.counters.sender_bytes.fetch_add(length as u64, Ordering::Relaxed);
            }
            let mut lines = self.lock();
            let next = lines.next();
            lines.send(packet, now);
            if lines.next() != next {
                self.is_due_earlier.notify_one();
            }
        }
    }

    fn deliver(&self, device: &SyncDevice) {
        loop {
            for (due, packet) in self.await_packets() {
                let late = Instant::now().saturating_duration_since(due);
                self.counters.late.fetch_add(u64::from(late > LATE), Ordering::Relaxed);
                self.counters.latest.fetch_max(late.as_micros() as u64, Ordering::Relaxed);
                if device.send(&packet.0).is_err() {
                    self.counters.refused.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Lines> {
        self.lines.lock().expect("no holder panics")
    }

    /// Waits for packets that have reached their receivers.
    fn await_packets(&self) -> Vec<(Instant, Packet)> {
        let mut lines = self.lock();
        loop {
            let now = Instant::now();
            let packets: Vec<_> = std::iter::from_fn(|| lines.receive(now)).take(BATCH).collect();
            if !packets.is_empty() {
                return packets;
            }
            let wait = lines.next().map_or(Duration::MAX, |next| next - now);
            lines = self.is_due_earlier.wait_timeout(lines, wait).expect("no holder panics").0;
        }
    }
}
