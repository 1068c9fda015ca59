//! Declares all settings of a peer, in the order of the configuration file and its reference.
//!
//! To add a setting, add a field to its section and run `cargo xtask generate`. The field's doc comment is
//! the description that users read. Defaults without a source are guesses.

#![allow(clippy::struct_field_names, reason = "the fields are named after the keys of the file")]

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use sorcha_text::IpNetwork;

use crate::definition::{ENVIRONMENT, NONE, OWN_TOKEN};
use crate::parser::{
    addresses, addresses_or_services, backup_location, boolean, bytes, choice, choices, collector_url,
    duration, hosts, integer, local_socket, log_filter, network_id, networks, node_name, path, peer_name,
    proxy_url, register_labels, register_labels_or_all, short_text, socket, trust_domain,
};
use crate::proxy::{Except, Proxy, ProxyChoice};
use crate::section::{Derived, Nested, host_name_by_default, optional, required, section, with_default};
use crate::types::{ApiAddress, Compression, DeclaredBy, LogFormat, TransportKind};

/// The default of `tls.directory`, which survives a reboot.
pub const TLS_DIRECTORY_DEFAULT: &str = "/var/lib/sorcha/tls";

section! {
    /// The configuration of a peer. `sorcha-config` loads it, and checks the rules between settings.
    pub struct Config {
        /// Version of the configuration file format.
        config_version: usize = with_default("configVersion", integer(1, 1, "versions"), "1"),
        /// Id of the network that the peer belongs to.
        network_id: String = required("networkId", network_id()),
        /// Trust domain of the certificate authority that issues the peer's certificate.
        trust_domain: String = required("trustDomain", trust_domain()),
        /// Name of the peer. It is the last part of the peer's identity,
        /// `spiffe://<trustDomain>/<networkId>/<name>`. The peer's certificate must contain exactly this URI.
        name: String = host_name_by_default("name", peer_name()),
        /// Name of the peer's location, such as `edinburgh`. Each transaction is sent to a site only once,
        /// and then spreads within the site. Peers in the same site should therefore be close together and
        /// able to connect to each other.
        site: String = with_default("site", short_text(), "").in_manifest(),
        /// Availability zone of the peer within its site, such as `eu-west-2a`. A submission with `ack=zone`
        /// waits for a copy in another zone. On Kubernetes, the value comes from the pod's
        /// `topology.kubernetes.io/zone` label.
        zone: String = with_default("zone", short_text(), ""),
        /// Name of the machine that the peer runs on, if several peers may share one. If the peers of a site
        /// name several nodes, a submission with `ack=1` or more waits for a copy on another node. On
        /// Kubernetes, the operator sets the name of the pod's node.
        node: String = with_default("node", node_name(), ""),
        listen: ListenSection = Nested,
        /// Addresses that other peers should use to reach this peer, in order of preference. If the list is
        /// empty, the peer advertises `listen.peer`. If `listen.peer` is a wildcard address such as `[::]`,
        /// the peer detects its own address (see `nat.detect`). You can extend a non-empty list without a
        /// restart: put one address per line in the file `<name>.addresses`, next to the configuration file.
        advertise: Vec<String> = with_default("advertise", addresses(), ""),
        bootstrap: BootstrapSection = Nested,
        discovery: DiscoverySection = Nested,
        nat: NatSection = Nested,
        tls: TlsSection = Nested,
        state: StateSection = Nested,
        retention: RetentionSection = Nested,
        backup: BackupSection = Nested,
        registers: RegistersSection = Nested,
        links: LinksSection = Nested,
        proxy_settings: ProxySection = Nested,
        /// The proxy to dial through. It follows from `proxy_settings` and the environment.
        proxy: Option<Proxy> = Derived,
        limits: LimitsSection = Nested,
        log: LogSection = Nested,
        traces: TracesSection = Nested,
        shutdown: ShutdownSection = Nested,
    }
}

impl Config {
    /// The SPIFFE URI that the peer's certificate must carry.
    pub fn uri(&self) -> String {
        format!("spiffe://{}/{}/{}", self.trust_domain, self.network_id, self.name)
    }

    /// Where the peer creates its admin token, unless `listen.tokenFile` says otherwise.
    pub fn default_token_file(&self) -> PathBuf {
        self.state.directory.join("admin.token")
    }
}

section! {
    /// The ports of a peer, and who may use them.
    pub struct ListenSection {
        /// Address on which the peer accepts TLS connections from other peers. Port 0 selects any free port.
        peer: SocketAddr = with_default("listen.peer", socket(), "[::]:7450"),
        /// Address of the local API (gRPC and REST), for programs on this machine. With
        /// `listen.tokenFile: none`, it must be a loopback address or a Unix socket.
        api: ApiAddress = with_default("listen.api", local_socket(), "127.0.0.1:7451"),
        /// Address for metrics, health checks and the dashboard. In a pod, use `[::]:7452` so that Prometheus
        /// and the kubelet can connect.
        admin: SocketAddr = with_default("listen.admin", socket(), "127.0.0.1:7452"),
        /// File that contains the admin token (at most 4096 bytes), which gives all rights on the local API
        /// and the dashboard. Every caller needs this token or that of an application. The peer creates the
        /// default file, and notices a change within a second. `none`, the default in a pod, gives all rights
        /// to every program on the machine (docs/operating/access.md).
        token_file: Option<PathBuf> = with_default("listen.tokenFile", path().or_none(), OWN_TOKEN).with_pod_default(NONE),
        /// YAML file that lists the applications allowed to use the local API. Each entry specifies an
        /// application's token and the registers that the application may read and write. With this setting,
        /// every caller needs a token, also in a pod. The peer reloads the file when it changes
        /// (docs/operating/access.md).
        applications_file: Option<PathBuf> = optional("listen.applicationsFile", path()),
        /// Address of the port for applications, such as `[::]:7453`. This port serves gRPC and REST over
        /// TLS, so applications can use it from other machines. Every client must send the token of an
        /// application listed in `listen.applicationsDirectory`. Administrative operations are not available
        /// on this port.
        applications: Option<SocketAddr> = optional("listen.applications", socket()),
        /// Directory with the files for `listen.applications`. `tls.crt` and `tls.key` are the port's
        /// certificate and key. `applications.yaml` lists the applications and the peers that serve them.
        /// Changes take effect within a second (docs/guides/failover.md).
        applications_directory: Option<PathBuf> = optional("listen.applicationsDirectory", path()),
        /// Whether the address `0.0.0.0` also accepts IPv6 connections, if the machine supports IPv6. Applies
        /// to `listen.peer`, `listen.admin` and `listen.applications`.
        ipv6: bool = with_default("listen.ipv6", boolean(), "false"),
        /// IP addresses of gateways or load balancers that forward connections to this peer. Many clients
        /// share such an address, so IP bans do not apply to it. If too many connections arrive from such an
        /// address, the peer queues them instead of refusing them (docs/operating/gateway.md).
        gateways: Vec<IpNetwork> = with_default("listen.gateways", networks(), ""),
    }
}

section! {
    /// How a peer finds its network.
    pub struct BootstrapSection {
        /// Peers to contact first in order to discover the network. Each entry is a `host:port`, or a DNS SRV
        /// name such as `_sorcha._tcp.example.org`. The peer resolves the names on every attempt and skips
        /// its own address. You do not need to raise `limits.linksMax` on the listed peers, because
        /// connections that are no longer needed are closed.
        addresses: Vec<String> = with_default("bootstrap.addresses", addresses_or_services(), ""),
    }
}

section! {
    /// How peers find one another and notice failures.
    #[derive(Copy)]
    pub struct DiscoverySection {
        // docs/internals/discovery.md.
        /// How often a peer exchanges its list of known peers with a randomly chosen peer. If an exchange
        /// brings new information, the next one follows within seconds.
        refresh_interval: Duration =
            with_default("discovery.refreshInterval", duration("1s", "24h"), "15m").in_manifest(),
        // Guess: a dead link is noticed in 15 s, and idle links cost a few bytes per second.
        /// How long a connected peer may be silent before it is pinged. To save traffic, most idle
        /// connections use nine times this interval, up to 45s. At least one connection to each peer keeps
        /// the normal interval, so a failed peer is detected in about three intervals.
        heartbeat_interval: Duration =
            with_default("discovery.heartbeatInterval", duration("100ms", "10m"), "5s").in_manifest(),
        // Guess: longer than a restart of a container.
        /// How long a peer may be unreachable before the other peers drop it from their lists of known peers.
        /// Must be at least twice `discovery.heartbeatInterval`.
        forget_after: Duration =
            with_default("discovery.forgetAfter", duration("1s", "24h"), "60s").in_manifest(),
        /// Whether to link to peers on the same LAN over their local addresses. To find them, the peer
        /// broadcasts a small encrypted message to UDP port 7449. In a Kubernetes pod, the default is
        /// `false`.
        lan: bool = with_default("discovery.lan", boolean(), "true").with_pod_default("false"),
    }
}

section! {
    /// How a peer handles NATs.
    pub struct NatSection {
        /// Whether to detect this peer's address automatically. Applies only if `advertise` is empty and
        /// `listen.peer` is a wildcard address. The peer advertises a detected address only after another
        /// peer has connected to that address. With `false`, the peer advertises no address and uses only
        /// outgoing connections.
        detect: bool = with_default("nat.detect", boolean(), "true"),
        /// STUN servers (RFC 8489) used to detect which kind of NAT this peer is behind. `sorcha-peer status`
        /// shows the result. If the list is empty, the peer asks other peers instead.
        stun_servers: Vec<String> = with_default("nat.stunServers", addresses(), ""),
        /// Whether to answer STUN requests from other peers. STUN uses UDP, with the same port number as
        /// `listen.peer`.
        answer_stun: bool = with_default("nat.answerStun", boolean(), "true"),
        /// Whether to ask the router to forward the `listen.peer` port to this machine while the peer runs.
        /// Uses PCP, NAT-PMP or UPnP.
        port_mapping: bool = with_default("nat.portMapping", boolean(), "false"),
        /// Whether a peer behind a NAT opens direct links to other peers behind NATs. A peer that uses a
        /// proxy, or whose `links.rungs` lacks `stream`, never opens such links.
        hole_punching: bool = with_default("nat.holePunching", boolean(), "true"),
    }
}

section! {
    /// Where a peer has its certificates.
    pub struct TlsSection {
        /// Directory with the peer's certificate (`tls.crt`), its key (`tls.key`) and the root certificates
        /// that it trusts (`ca.crt`), all in PEM format. If `tls.crt` and `tls.key` are both missing, the
        /// peer reads `<name>.crt` and `<name>.key`. The peer reloads changed files within 2 seconds. Bans
        /// and revocations are kept separately, in the file `denied` next to the configuration file, which
        /// the peer also reloads (docs/operating/remove-access.md).
        directory: PathBuf = with_default("tls.directory", path(), TLS_DIRECTORY_DEFAULT),
        /// Directory in which the operator provides the files that the peer needs to request a certificate.
        /// The file `enrolment` names the issuing server, and `token` authenticates the peer. `ca.crt` and
        /// `retired.crt` contain the trusted root certificates. The peer generates its own key, saves the
        /// certificate in `tls.directory` and renews it automatically. You do not need this setting if you
        /// use `sorcha-peer enrol`.
        enrolment: Option<PathBuf> = optional("tls.enrolment", path()),
    }
}

section! {
    /// Where and how a peer stores its data.
    pub struct StateSection {
        /// Directory for the peer's data. Transactions are kept in its `store` subdirectory.
        directory: PathBuf = with_default("state.directory", path(), "/var/lib/sorcha"),
        /// Set this to `false` if `state.directory` is on temporary storage, such as a tmpfs or an emptyDir.
        /// Submissions then always wait until another peer has stored the transaction. Copies on this peer do
        /// not count towards the `ack` level of any submission.
        durable: bool = with_default("state.durable", boolean(), "true"),
        /// Maximum memory used to cache the indices of the transaction store.
        cache_bytes_max: u64 = with_default("state.cacheBytesMax", bytes("1Mi", "64Gi"), "32Mi")
            .in_manifest_as("limits.cacheBytesMax"),
    }
}

section! {
    /// How long a peer keeps transactions.
    #[derive(Copy)]
    pub struct RetentionSection {
        /// Maximum age of a transaction in an open register, measured from its publication. The peer deletes
        /// older transactions and no longer accepts them from other peers. Each private register has its own
        /// retention age.
        age: Option<Duration> = optional("retention.age", duration("1m", "87600h")).in_manifest(),
        /// Maximum disk space for the transactions in open registers, including their indices. Above this
        /// limit, the peer deletes the oldest transactions. Make the volume at least 1.5 times this size.
        /// Private registers and idempotency keys need space too, but do not count towards the limit.
        /// Retention never deletes a transaction until another peer has confirmed storing it.
        bytes: Option<u64> = optional("retention.bytes", bytes("1Mi", "1Pi")).in_manifest(),
        /// Maximum age of a transaction in a private register at this peer, if the register keeps it for
        /// longer. The peer fetches no older transactions. It deletes one only after a member that keeps the
        /// whole register has confirmed storing it.
        private_age: Option<Duration> =
            optional("retention.privateAge", duration("1m", "87600h")).in_manifest(),
        /// How long the peer remembers idempotency keys. During this time, a repeated submission with the
        /// same key returns the original transaction. Choose a value longer than your applications' retry
        /// period.
        idempotency_keys: Duration =
            with_default("retention.idempotencyKeys", duration("1m", "8760h"), "24h").in_manifest(),
    }
}

section! {
    /// The backup that a peer writes itself, if `to` is set.
    pub struct BackupSection {
        /// Bucket or directory to which the running peer writes its backup. A failing backup shows in the
        /// status, and never stops the peer (docs/operating/backup.md).
        to: Option<String> = optional("backup.to", backup_location()),
        /// File with the backup's encryption keys, from `sorcha-peer backup key`. The peer rereads the file
        /// before each run. It begins a new backup only if you set this. With an explicit `none`, anyone who
        /// can read the backup can read all bodies.
        key_file: Option<PathBuf> = optional("backup.keyFile", path()),
        /// Whether `backup.keyFile` is given as `none`, as opposed to missing.
        is_key_waived: bool = Derived,
        /// Directory with one file for each variable of the bucket, such as `AWS_ACCESS_KEY_ID`. The peer
        /// rereads the files before each run.
        credentials: Option<PathBuf> = optional("backup.credentials", path()),
        /// Interval between backup runs.
        every: Duration = with_default("backup.every", duration("1s", "1d"), "1m"),
        // The two lower limits refuse a number of days that lacks its unit.
        /// How long the backup keeps a transaction after the peer has deleted it. With `none`, the backup
        /// keeps everything.
        retention: Option<Duration> = optional("backup.retention", duration("1d", "3650d")),
        /// How long an erased body stays in the backup, so that you can undo a mistaken erasure.
        erasure_delay: Duration = with_default("backup.erasureDelay", duration("10m", "365d"), "7d"),
    }
}

section! {
    /// Which registers (named series of transactions) a peer stores and accepts.
    pub struct RegistersSection {
        /// Open (non-private) registers that this peer receives and stores. Use `*` for all and `[]` for
        /// none. The peer refuses submissions and subscriptions for any other open register. This setting
        /// does not affect private registers.
        hold: Vec<String> = with_default("registers.hold", register_labels_or_all(), "*"),
        /// Open registers that this peer always accepts submissions to. You must list an open register that
        /// has the short name of a private register, or whose name begins with a trust domain, such as
        /// `example.org/news`.
        open: Vec<String> = with_default("registers.open", register_labels(), ""),
        /// Accept submissions only to private registers and to the open registers in `registers.open`.
        only_listed: bool = with_default("registers.onlyListed", boolean(), "false"),
        /// Who may create and change private registers. With `any`, peers can do so with `sorcha-peer
        /// register`. With `operator`, only the operator can.
        declared_by: DeclaredBy = with_default(
            "registers.declaredBy",
            choice(&["any", "operator"], [DeclaredBy::Any, DeclaredBy::Operator]),
            "any",
        ),
    }
}

impl RegistersSection {
    /// Whether the peer holds only some of the open registers.
    pub fn is_partial(&self) -> bool {
        self.hold.iter().all(|label| label != "*")
    }
}

section! {
    /// The connections between peers (links).
    pub struct LinksSection {
        /// Compression of transaction bodies in transit. If both peers use `lz4`, bodies of 1000 bytes or
        /// more are compressed when that saves at least 10%. On slow or distant links, bodies of any size are
        /// compressed with deflate instead, several at a time. Use `none` if message sizes must not reveal
        /// how compressible your data is. This setting does not affect stored data.
        compression: Compression = with_default(
            "links.compression",
            choice(&["lz4", "none"], [Compression::Lz4, Compression::None]),
            "lz4",
        )
        .in_manifest(),
        /// When a proxy or firewall blocks gRPC streams, a peer falls back to another transport (see
        /// `links.rungs`). This setting is how long the peer waits before it tries a better transport again.
        /// The delay doubles after each failed attempt, up to 20 times this value.
        climb_after: Duration = with_default("links.climbAfter", duration("1s", "1h"), "45s").in_manifest(),
        /// Transports allowed for incoming and outgoing connections between peers: `stream` (gRPC streams),
        /// `exchange` (unary gRPC calls) and `rest` (HTTP/1.1 requests). Only `rest` works through a proxy or
        /// ingress that terminates TLS. If you omit `rest`, the peer requires a TLS client certificate on
        /// every connection from another peer.
        rungs: Vec<TransportKind> = with_default(
            "links.rungs",
            choices(
                &["stream", "exchange", "rest"],
                [TransportKind::Stream, TransportKind::Exchange, TransportKind::Rest],
            ),
            "stream, exchange, rest",
        )
        .in_manifest(),
        /// Maximum total upload rate to other peers, in bytes per second. At the limit, transactions spread
        /// more slowly, but none are lost. Links that `discovery.lan` opens within a LAN are exempt.
        upload_max: Option<u64> = optional("links.uploadMax", bytes("16Ki", "10Gi")).in_manifest(),
        /// Maximum total download rate from other peers, in bytes per second. Links that `discovery.lan`
        /// opens within a LAN are exempt.
        download_max: Option<u64> = optional("links.downloadMax", bytes("16Ki", "10Gi")).in_manifest(),
    }
}

section! {
    /// The proxy as it is configured. [`Config::proxy`] is the result.
    pub struct ProxySection {
        /// HTTP CONNECT proxy for connections to other peers, as `http://host:port`. With `environment`, the
        /// peer follows the variables `HTTPS_PROXY` and `NO_PROXY`, in upper or lower case. With `none`, it
        /// uses no proxy. Connections to this machine always bypass the proxy.
        url: ProxyChoice = with_default("proxy.url", proxy_url(), ENVIRONMENT),
        /// Hosts that bypass the proxy. `example.org` matches that domain and its subdomains, and
        /// `.example.org` matches only the subdomains. Write IP addresses as `192.0.2.7`, `10.0.0.0/8` or
        /// `192.168.*`. Any of these may include a port. `<local>` matches names without a dot, and `*`
        /// matches every host. If `proxy.url` is `environment`, the hosts in `NO_PROXY` also bypass the
        /// proxy. An invalid entry is an error in this setting, but only a warning in `NO_PROXY`.
        except: Vec<Except> = with_default("proxy.except", hosts(), ""),
        /// Directory that contains the proxy credentials in the files `username` and `password`. You can
        /// mount a Secret of type `kubernetes.io/basic-auth` here. The peer rereads the files for each
        /// connection.
        credentials_directory: Option<PathBuf> = optional("proxy.credentialsDirectory", path()),
    }
}

section! {
    /// Limits on links and submissions.
    #[derive(Copy)]
    pub struct LimitsSection {
        /// Maximum size of a transaction body that applications may submit to this peer.
        body_bytes_max: u64 =
            with_default("limits.bodyBytesMax", bytes("1Ki", "256Mi"), "64Mi").in_manifest(),
        /// Maximum number of connections to other peers.
        links_max: usize = with_default("limits.linksMax", integer(1, 65_536, "links"), "1024").in_manifest(),
        /// Maximum total size of all submissions in progress. Above this limit, the peer refuses new
        /// submissions and tells the client when to retry. A single submission may be as large as
        /// `limits.bodyBytesMax`, even if that exceeds this limit.
        submit_bytes_max: u64 =
            with_default("limits.submitBytesMax", bytes("1Mi", "4Gi"), "256Mi").in_manifest(),
        /// Maximum number of submissions in progress. Above this limit, the peer refuses new submissions and
        /// tells the client when to retry.
        submissions_max: usize =
            with_default("limits.submissionsMax", integer(1, 1_000_000, "submissions"), "4096").in_manifest(),
    }
}

section! {
    /// The log of a peer.
    pub struct LogSection {
        /// Log level: `off`, `error`, `warn`, `info`, `debug` or `trace`. To set levels per module, use a
        /// filter such as `info,sorcha_peer::store=debug`.
        level: String = with_default("log.level", log_filter(), "info").in_manifest(),
        /// Format of the log, which is written to standard error: human-readable `text`, or `json`.
        format: LogFormat = with_default(
            "log.format",
            choice(&["text", "json"], [LogFormat::Text, LogFormat::Json]),
            "text",
        )
        .in_manifest(),
    }
}

section! {
    /// The traces that a peer exports, if `collector` is set.
    pub struct TracesSection {
        /// URL of an OpenTelemetry collector, as `http://host:port`. The peer sends transaction traces there
        /// by OTLP over HTTP. The default port is 4318 (docs/operating/monitoring.md).
        collector: Option<String> = optional("traces.collector", collector_url()).in_manifest(),
        /// Sampling rate for traces. With a value of 100, the peer traces one in every 100 transactions.
        /// Peers with the same value trace the same transactions.
        one_in: usize =
            with_default("traces.oneIn", integer(1, 1_000_000, "transactions"), "100").in_manifest(),
    }
}

section! {
    /// How a peer stops.
    pub struct ShutdownSection {
        /// Maximum time that the peer takes to shut down after SIGTERM or SIGINT.
        deadline: Duration = with_default("shutdown.deadline", duration("1s", "10m"), "10s").in_manifest(),
    }
}
