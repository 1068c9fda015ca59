//! Long lines between sites. Many kernels lack netem, so two threads delay the packets.
//!
//! Each site has an interface [`LINE`] to a namespace that forwards nothing. One thread reads every packet
//! that arrives there, and the other sends it on when it is due. Only TCP and UDP over IPv4 pass.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::net::sockopt::{self, Timeout};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, eth, ipproto};

use super::namespace::{Namespace, ip};
use super::net::{Host, UPLINK};
use crate::programs;

/// The interface of a site.
pub const LINE: &str = "line";
/// The longest wait for a packet, after which the thread looks whether it is to stop.
const IDLE: Duration = Duration::from_millis(100);
const RECEIVE_BUFFER_BYTES: usize = 8 << 20;
/// Between the two threads (a guess). Further packets wait in the receive buffer.
const QUEUED_PACKETS_MAX: usize = 1024;
const PROTOCOL_TCP: u8 = 6;
const PROTOCOL_UDP: u8 = 17;

/// Lines between numbered sites. Dropping them removes the sites' interfaces.
#[derive(Debug)]
pub struct Lines {
    switch: Arc<Namespace>,
    state: Arc<State>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct State {
    cut: Mutex<BTreeSet<usize>>,
    is_stopped: AtomicBool,
}

impl Lines {
    /// Creates lines without sites. `delays` gives the delay from one site to another.
    pub fn start(delays: impl Fn(usize, usize) -> Duration + Send + 'static) -> anyhow::Result<Self> {
        let switch = Arc::new(Namespace::new()?);
        switch.script("echo 0 > /proc/sys/net/ipv4/ip_forward")?;
        let (arriving, leaving) = switch.enter(|| {
            let arriving = rustix::net::socket(AddressFamily::PACKET, SocketType::DGRAM, Some(eth::IP))?;
            sockopt::set_socket_recv_buffer_size_force(&arriving, RECEIVE_BUFFER_BYTES)?;
            anyhow::Ok((
                arriving,
                rustix::net::socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::RAW))?,
            ))
        })??;
        let state = Arc::<State>::default();
        let shared = Arc::clone(&state);
        let thread = std::thread::spawn(move || carry(&arriving, &leaving, delays, &shared));
        Ok(Self { switch, state, thread: Some(thread) })
    }

    /// The public address of a site, in 192.0.2.0/24 (RFC 5737).
    pub fn address(site: usize) -> Ipv4Addr {
        Ipv4Addr::new(192, 0, 2, 4 * site as u8 + 2)
    }

    /// Connects the network namespace of this file as a site.
    pub fn connect(&self, site: usize, namespace: &Path) -> anyhow::Result<()> {
        self.attach(site, namespace, LINE, "192.0.2.0/24")
    }

    /// Creates a site that is one host, with no other interface than its line.
    pub fn host(&self, site: usize) -> anyhow::Result<Host> {
        let namespace = Arc::new(Namespace::new()?);
        self.attach(site, &namespace.file(), UPLINK, "default")?;
        Ok(Host { namespace, router: Arc::clone(&self.switch), ipv4: Self::address(site), ipv6: None })
    }

    fn attach(&self, site: usize, namespace: &Path, interface: &str, route: &str) -> anyhow::Result<()> {
        let port = format!("site{site}");
        let address = Self::address(site);
        let router = Ipv4Addr::from_bits(address.to_bits() - 1);
        let there = namespace.to_string_lossy();
        ip(&[
            "link",
            "add",
            &port,
            "netns",
            self.switch.name(),
            "type",
            "veth",
            "peer",
            "name",
            interface,
            "netns",
            &there,
        ])?;
        self.switch.script(&format!("ip addr add {router}/30 dev {port}; ip link set {port} up"))?;
        // A raw socket sends no packet above the MTU, so the site must not leave segmentation to the device.
        let script = format!(
            "ip link set {interface} gso_max_segs 1 up; ip addr add {address}/30 dev {interface}; ip route add {route} via {router}"
        );
        programs::run(command_in(namespace, "sh").args(["-ec", &script]))?.ok().map(drop)
    }

    /// Drops all packets from and to a site, or carries them again.
    pub fn set_cut(&self, site: usize, is_cut: bool) {
        let mut cut = self.state.cut.lock().unwrap_or_else(PoisonError::into_inner);
        if is_cut {
            cut.insert(site)
        } else {
            cut.remove(&site)
        };
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        self.state.is_stopped.store(true, Ordering::Relaxed);
        drop(self.thread.take().map(JoinHandle::join));
    }
}

/// A command that runs in the network namespace of this file.
pub fn command_in(namespace: &Path, program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", namespace.display())).arg("--").arg(program);
    command
}

/// Sending has a thread of its own, because a socket's timeout counts the kernel's ticks, and would add
/// several milliseconds.
fn carry(arriving: &OwnedFd, leaving: &OwnedFd, delays: impl Fn(usize, usize) -> Duration, state: &State) {
    sockopt::set_socket_timeout(arriving, Timeout::Recv, Some(IDLE)).expect("the timeout is not zero");
    std::thread::scope(|scope| {
        let (queue, queued) = sync_channel(QUEUED_PACKETS_MAX);
        scope.spawn(move || send_when_due(&queued, leaving));
        let mut buffer = vec![0; 1 << 16];
        while !state.is_stopped.load(Ordering::Relaxed) {
            let Ok((length, _)) = rustix::net::recv(arriving, &mut buffer[..], RecvFlags::empty()) else {
                continue;
            };
            let mut packet = buffer[..length].to_vec();
            let from = usize::from(buffer[15] / 4);
            let to = usize::from(buffer[19] / 4);
            let cut = state.cut.lock().unwrap_or_else(PoisonError::into_inner);
            if matches!(buffer[9], PROTOCOL_TCP | PROTOCOL_UDP) && !cut.contains(&from) && !cut.contains(&to)
            {
                complete_checksum(&mut packet);
                let _lost = queue.send((Instant::now() + delays(from, to), packet));
            }
        }
    });
}

fn send_when_due(queued: &Receiver<(Instant, Vec<u8>)>, leaving: &OwnedFd) {
    let mut in_flight = BTreeMap::<(Instant, u64), Vec<u8>>::new();
    for number in 0.. {
        while let Some(due) = in_flight.first_entry().filter(|next| next.key().0 <= Instant::now()) {
            let packet = due.remove();
            let to = SocketAddrV4::new(Ipv4Addr::new(packet[16], packet[17], packet[18], packet[19]), 0);
            let _lost = rustix::net::sendto(leaving, &packet, SendFlags::empty(), &to);
        }
        let wait =
            in_flight.keys().next().map_or(IDLE, |(due, _)| due.saturating_duration_since(Instant::now()));
        match queued.recv_timeout(wait) {
            Ok((due, packet)) => drop(in_flight.insert((due, number), packet)),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// The sender has left the TCP checksum (RFC 9293, 3.1) to its device, and a veth computes none.
fn complete_checksum(packet: &mut [u8]) {
    let (header, segment) = packet.split_at_mut(usize::from(packet[0] & 0xf) * 4);
    if header[9] == PROTOCOL_UDP {
        // Zero means that the datagram has no checksum (RFC 768).
        segment[6..8].fill(0);
        return;
    }
    segment[16..18].fill(0);
    let mut sum =
        sum_words(&header[12..20]) + sum_words(segment) + u128::from(PROTOCOL_TCP) + segment.len() as u128;
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    segment[16..18].copy_from_slice(&(!(sum as u16)).to_be_bytes());
}

/// Words of 64 bits fold to the same checksum as words of 16 (RFC 1071, 2), and are much quicker in an
/// unoptimised build.
fn sum_words(bytes: &[u8]) -> u128 {
    let (words, rest) = bytes.as_chunks::<8>();
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    words.iter().chain([&last]).map(|word| u128::from(u64::from_be_bytes(*word))).sum()
}
