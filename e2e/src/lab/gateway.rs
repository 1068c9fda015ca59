//! Routers between two networks: NAT for IPv4, and a stateful firewall that admits replies and forwarded
//! ports.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::net::{BRIDGE, Host, Net, Prefix, UPLINK};

/// How a NAT chooses external ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ports {
    /// Keeps the host's source port if it is free, for all destinations. This is Linux's default.
    Kept,
    /// One port per destination address.
    PerAddress,
    /// A random port for each connection.
    Random,
}

/// A router. The hosts behind it are on its `lan`.
#[derive(Debug)]
pub struct Gateway {
    /// The gateway as a host of the outer network. It has an interface in both networks.
    pub outside: Host,
    pub lan: Net,
}

impl Net {
    /// Adds a gateway with a new network behind it: 192.168.N.0/24 behind the public network, 10.N.0.0/24 one
    /// level deeper. Only the first level has IPv6, without NAT.
    pub fn gateway(&self, ports: Ports) -> anyhow::Result<Gateway> {
        let outside = self.host()?;
        let number = self.gateways.fetch_add(1, Ordering::Relaxed);
        let prefix = match outside.ipv6 {
            Some(_) if !outside.ipv4.is_private() => Prefix {
                ipv4: Ipv4Addr::new(192, 168, number, 0),
                ipv6: Some(Ipv6Addr::new(0x2001, 0xdb8, number.into(), 0, 0, 0, 0, 0)),
            },
            _ => Prefix { ipv4: Ipv4Addr::new(10, number, 0, 0), ipv6: None },
        };
        if let (Some(behind), Some(via)) = (prefix.ipv6, outside.ipv6) {
            self.router.script(&format!("ip -6 route add {behind}/64 via {via}"))?;
        }
        Gateway::new(outside, ports, prefix)
    }
}

impl Gateway {
    /// Turns a host into the gateway of a new network without IPv6. `network` is the base of a /24, which
    /// other gateways may use too.
    pub fn for_network(outside: Host, ports: Ports, network: Ipv4Addr) -> anyhow::Result<Self> {
        Self::new(outside, ports, Prefix { ipv4: network, ipv6: None })
    }

    fn new(outside: Host, ports: Ports, prefix: Prefix) -> anyhow::Result<Self> {
        let lan = Net::around(outside.namespace.clone(), prefix)?;
        let to = match ports {
            Ports::Kept => "masquerade",
            // The external port is a hash of the destination address and the source port.
            Ports::PerAddress => {
                "meta l4proto { tcp, udp } masquerade to :jhash ip daddr . th sport mod 65536"
            }
            Ports::Random => "masquerade fully-random",
        };
        let rules = format!(
            "table ip lab {{
                chain out {{
                    type nat hook postrouting priority srcnat
                    oifname {UPLINK} {to}
                }}
                chain in {{
                    type nat hook prerouting priority dstnat
                }}
            }}
            table inet firewall {{
                chain forward {{
                    type filter hook forward priority filter; policy drop
                    ct state established,related accept
                    ct status dnat accept
                    iifname {BRIDGE} accept
                }}
            }}"
        );
        outside.script(&format!("nft -f - <<'END'\n{rules}\nEND\n"))?;
        Ok(Self { outside, lan })
    }

    /// Drops packets from outside that match no translation, as home routers do. Otherwise the gateway
    /// answers such a SYN with a reset.
    pub fn drop_unsolicited(&self) -> anyhow::Result<()> {
        self.outside.script(&format!(
            "nft 'add chain inet firewall input {{ type filter hook input priority filter; }}
                  add rule inet firewall input iifname {UPLINK} meta l4proto {{ tcp, udp }} drop'"
        ))
    }

    /// Forgets a TCP connection that has been idle for `timeout`, and drops its later outgoing packets.
    pub fn set_idle_timeout(&self, timeout: Duration) -> anyhow::Result<()> {
        // With `tcp_loose`, any outgoing packet would restore the translation.
        self.outside.script(&format!(
            "cd /proc/sys/net/netfilter; echo {} > nf_conntrack_tcp_timeout_established; echo 0 > nf_conntrack_tcp_loose
             nft insert rule inet firewall forward oifname {UPLINK} ct state invalid drop",
            timeout.as_secs()
        ))
    }

    /// Adds an external address and uses it for all source NAT from now on. miniupnpd rejects documentation
    /// addresses but accepts this one as public. Inside the lab it routes to this gateway.
    pub(super) fn take_address(&self) -> anyhow::Result<Ipv4Addr> {
        let [.., number] = self.outside.ipv4.octets();
        let address = Ipv4Addr::new(198, 97, 38, number);
        self.outside.script(&format!(
            "ip addr add {address}/32 dev {UPLINK}; nft insert rule ip lab out oifname {UPLINK} snat to {address}"
        ))?;
        self.outside.router.script(&format!("ip route add {address}/32 via {}", self.outside.ipv4))?;
        Ok(address)
    }

    /// Adds a static TCP and UDP port forward to a host behind the gateway. `ports` is a port such as `7450`,
    /// or `1024-65535` for all.
    pub fn forward(&self, ports: &str, to: &Host) -> anyhow::Result<()> {
        let to = to.ipv4;
        self.outside.script(&format!(
            "nft add rule ip lab in iifname {UPLINK} meta l4proto '{{ tcp, udp }}' th dport {ports} dnat to {to}"
        ))
    }
}
