//! The simulated network: a TUN device that counts packets and returns them after a fixed delay.
//!
//! One device serves all nodes: routing rules send every packet between their addresses through it, even between two nodes of one process
//! (`namespace.rs`). So every rival's TCP and UDP get the same delay, and the counts cover whole IP packets, including headers,
//! acknowledgements and handshakes. The kernel's receive processing is charged to this process, so its processor time is the network's.

use std::collections::VecDeque;
use std::io::{BufRead as _, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tun_rs::{DeviceBuilder, SyncDevice};

/// Name of the device.
pub const DEVICE: &str = "rivals0";
/// As on most networks.
const MTU: u16 = 1500;
/// Length of the device's packet queue; the kernel drops any excess. One broadcast of a 48 KiB body would fill the default of 500.
const DEVICE_QUEUE: u32 = 65_536;
/// Maximum bytes in flight. Further packets are dropped and counted.
const QUEUED_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Maximum packets taken from the queue at a time.
const BATCH: usize = 64;
/// A packet delivered this long after it was due counts as late. A quarter of the default delay.
const LATE: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
struct Line {
    packets: Mutex<Packets>,
    arrived: Condvar,
    bytes: AtomicU64,
    count: AtomicU64,
    dropped: AtomicU64,
    late: AtomicU64,
    /// The greatest lateness since the last query, in us.
    latest: AtomicU64,
}

#[derive(Debug, Default)]
struct Packets {
    queue: VecDeque<(Instant, Box<[u8]>)>,
    bytes: usize,
}

/// Runs until standard input closes. Answers each input line with the bytes, packets, drops and late packets so far, and the greatest
/// lateness since the last query in us.
pub fn run(delay: Duration) -> Result<()> {
    // Raise the priority, so that busy nodes do not slow the network. Threads inherit it; without the privilege, it stays normal.
    let _unprivileged = rustix::process::setpriority_process(None, -20);
    let device = DeviceBuilder::new().name(DEVICE).mtu(MTU).tx_queue_len(DEVICE_QUEUE);
    let device = Arc::new(device.build_sync().context("no TUN device: /dev/net/tun and root are needed")?);
    let line = Arc::new(Line::default());
    let (reading, writing) = (Arc::clone(&device), Arc::clone(&line));
    std::thread::spawn(move || read(&reading, &writing, delay));
    let delivering = Arc::clone(&line);
    std::thread::spawn(move || deliver(&device, &delivering));
    let mut out = std::io::stdout().lock();
    writeln!(out, "ready")?;
    out.flush()?;
    for request in std::io::stdin().lock().lines() {
        request?;
        let [bytes, count, dropped, late] =
            [&line.bytes, &line.count, &line.dropped, &line.late].map(|it| it.load(Ordering::Relaxed));
        let latest = line.latest.swap(0, Ordering::Relaxed);
        writeln!(out, "{bytes} {count} {} {late} {latest}", dropped + dropped_by_kernel()?)?;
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

fn read(device: &SyncDevice, line: &Line, delay: Duration) {
    let mut buffer = vec![0; usize::from(MTU) + 64];
    while let Ok(length) = device.recv(&mut buffer) {
        let due = Instant::now() + delay;
        line.bytes.fetch_add(length as u64, Ordering::Relaxed);
        line.count.fetch_add(1, Ordering::Relaxed);
        let mut packets = line.lock();
        if packets.bytes + length > QUEUED_BYTES_MAX {
            line.dropped.fetch_add(1, Ordering::Relaxed);
            continue;
        }
        packets.bytes += length;
        let first = packets.queue.is_empty();
        packets.queue.push_back((due, Box::from(&buffer[..length])));
        drop(packets);
        if first {
            line.arrived.notify_one();
        }
    }
}

fn deliver(device: &SyncDevice, line: &Line) {
    loop {
        for (due, packet) in line.due() {
            let late = Instant::now().saturating_duration_since(due);
            line.late.fetch_add(u64::from(late > LATE), Ordering::Relaxed);
            line.latest.fetch_max(late.as_micros() as u64, Ordering::Relaxed);
            // A packet that the kernel refuses is a lost packet.
            if device.send(&packet).is_err() {
                line.dropped.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

impl Line {
    fn lock(&self) -> MutexGuard<'_, Packets> {
        self.packets.lock().expect("no holder panics")
    }

    /// Waits for packets that are due. All have the same delay, so the queue is ordered by due time.
    fn due(&self) -> Vec<(Instant, Box<[u8]>)> {
        let mut packets = self.lock();
        loop {
            let Some((due, _)) = packets.queue.front() else {
                packets = self.arrived.wait(packets).expect("no holder panics");
                continue;
            };
            let wait = due.saturating_duration_since(Instant::now());
            if wait.is_zero() {
                break;
            }
            drop(packets);
            std::thread::sleep(wait);
            packets = self.lock();
        }
        let now = Instant::now();
        let ready = packets.queue.iter().take(BATCH).take_while(|(due, _)| *due <= now).count();
        let ready: Vec<_> = packets.queue.drain(..ready).collect();
        packets.bytes -= ready.iter().map(|(_, packet)| packet.len()).sum::<usize>();
        ready
    }
}
