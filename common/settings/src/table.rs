//! The table of all settings of a peer: key, accepted values, default and meaning. The checks of
//! configuration files, the reference page and fields of the operator's manifest are derived from it.

use crate::value::{Range, ValueKind};
use crate::{ENVIRONMENT, HOST_NAME, NONE, REQUIRED, SettingDefinition};

/// A setting from which no field of the manifest is generated: either the manifest has no such field, or it
/// defines the field itself.
pub(crate) const fn of_file(
    key: &'static str,
    kind: ValueKind,
    default: &'static str,
    meaning: &'static str,
) -> SettingDefinition {
    SettingDefinition { key, manifest_field: None, kind, default, meaning }
}

/// A setting that is also the manifest's field `spec.<key>`.
const fn shared(
    key: &'static str,
    kind: ValueKind,
    default: &'static str,
    meaning: &'static str,
) -> SettingDefinition {
    SettingDefinition { key, manifest_field: Some(key), kind, default, meaning }
}

pub(crate) const fn duration(min: &'static str, max: &'static str) -> ValueKind {
    ValueKind::Duration(Range::new(min, max))
}

const fn bytes(min: &'static str, max: &'static str) -> ValueKind {
    ValueKind::Bytes(Range::new(min, max))
}

const fn integer(min: u32, max: u32, unit: &'static str) -> ValueKind {
    ValueKind::Integer { min, max, unit }
}

/// All settings, in the order of the configuration file and its reference. Defaults without a source are
/// guesses.
pub const SETTINGS: &[SettingDefinition] = &[
    of_file("configVersion", integer(1, 1, "versions"), "1", "Version of the configuration file format."),
    of_file("networkId", ValueKind::Label, REQUIRED, "Id of the network that the peer belongs to."),
    of_file(
        "trustDomain",
        ValueKind::TrustDomain,
        REQUIRED,
        "Trust domain of the certificate authority that issues the peer's certificate.",
    ),
    of_file(
        "name",
        ValueKind::PeerName,
        HOST_NAME,
        "Name of the peer. It is the last part of the peer's identity, `spiffe://<trustDomain>/<networkId>/<name>`. The peer's \
         certificate must contain exactly this URI.",
    ),
    shared(
        "site",
        ValueKind::Text,
        "",
        "Name of the peer's location, such as `edinburgh`. Each transaction is sent to a site only once, and then spreads \
         within the site. Peers in the same site should therefore be close together and able to connect to each other.",
    ),
    of_file(
        "zone",
        ValueKind::Text,
        "",
        "Availability zone of the peer within its site, such as `eu-west-2a`. A submission with `ack=zone` waits for a copy in \
         another zone. On Kubernetes, the value comes from the pod's `topology.kubernetes.io/zone` label.",
    ),
    of_file(
        "listen.peer",
        ValueKind::Socket,
        "[::]:7450",
        "Address on which the peer accepts TLS connections from other peers. Port 0 selects any free port.",
    ),
    of_file(
        "listen.api",
        ValueKind::LocalSocket,
        "127.0.0.1:7451",
        "Address of the local API (gRPC and REST), for programs on this machine. It must be a loopback address or a Unix \
         socket, unless you set `listen.tokenFile`.",
    ),
    of_file(
        "listen.admin",
        ValueKind::Socket,
        "127.0.0.1:7452",
        "Address for metrics, health checks and the dashboard. In a pod, use `[::]:7452` so that Prometheus and the kubelet can connect.",
    ),
    of_file(
        "listen.tokenFile",
        ValueKind::Path,
        NONE,
        "File that contains the admin token (at most 4096 bytes). Clients on other machines must send this token to use the \
         dashboard or the local API. Clients on this machine do not need it. The dashboard and the local API use plain HTTP, so \
         put a TLS proxy in front of them on an untrusted network. The peer rereads the file for each request.",
    ),
    of_file(
        "listen.applicationsFile",
        ValueKind::Path,
        NONE,
        "YAML file that lists the applications allowed to use the local API. Each entry specifies an application's token and the \
         registers that the application may read and write. With this setting, even clients on this machine must send a token. \
         The admin token in `listen.tokenFile` gives full access. The peer reloads the file when it changes \
         (docs/operating/access.md).",
    ),
    of_file(
        "listen.applications",
        ValueKind::Socket,
        NONE,
        "Address of the port for applications, such as `[::]:7453`. This port serves gRPC and REST over TLS, so applications can \
         use it from other machines. Every client must send the token of an application listed in `listen.applicationsDirectory`. \
         Administrative operations are not available on this port.",
    ),
    of_file(
        "listen.applicationsDirectory",
        ValueKind::Path,
        NONE,
        "Directory with the files for `listen.applications`. `tls.crt` and `tls.key` are the port's certificate and key. \
         `applications.yaml` lists the applications and the peers that serve them. Changes take effect within a second \
         (docs/guides/failover.md).",
    ),
    of_file(
        "listen.ipv6",
        ValueKind::Boolean,
        "false",
        "Whether the address `0.0.0.0` also accepts IPv6 connections, if the machine supports IPv6. Applies to `listen.peer`, \
         `listen.admin` and `listen.applications`.",
    ),
    of_file(
        "listen.gateways",
        ValueKind::Networks,
        "",
        "IP addresses of gateways or load balancers that forward connections to this peer. Many clients share such an address, \
         so IP bans do not apply to it. If too many connections arrive from such an address, the peer queues them instead of \
         refusing them (docs/operating/gateway.md).",
    ),
    of_file(
        "advertise",
        ValueKind::Addresses,
        "",
        "Addresses that other peers should use to reach this peer, in order of preference. If the list is empty, the peer \
         advertises `listen.peer`. If `listen.peer` is a wildcard address such as `[::]`, the peer detects its own address (see \
         `nat.detect`). You can extend a non-empty list without a restart: put one address per line in the file \
         `<name>.addresses`, next to the configuration file.",
    ),
    of_file(
        "bootstrap.addresses",
        ValueKind::AddressesOrServices,
        "",
        "Peers to contact first in order to discover the network. Each entry is a `host:port`, or a DNS SRV name such as \
         `_sorcha._tcp.example.org`. The peer resolves the names on every attempt and skips its own address. You do not need to \
         raise `limits.linksMax` on the listed peers, because connections that are no longer needed are closed.",
    ),
    // docs/internals/discovery.md.
    shared(
        "discovery.refreshInterval",
        duration("1s", "24h"),
        "15m",
        "How often a peer exchanges its list of known peers with a randomly chosen peer. If an exchange brings new information, \
         the next one follows within seconds.",
    ),
    // Guess: a dead link is noticed in 15 s, and idle links cost a few bytes per second.
    shared(
        "discovery.heartbeatInterval",
        duration("100ms", "10m"),
        "5s",
        "How long a connected peer may be silent before it is pinged. To save traffic, most idle connections use nine times this \
         interval, up to 45s. At least one connection to each peer keeps the normal interval, so a failed peer is detected in \
         about three intervals.",
    ),
    // Guess: longer than a restart of a container.
    shared(
        "discovery.forgetAfter",
        duration("1s", "24h"),
        "60s",
        "How long a peer may be unreachable before the other peers drop it from their lists of known peers. Must be at least \
         twice `discovery.heartbeatInterval`.",
    ),
    of_file(
        "discovery.lan",
        ValueKind::Boolean,
        "true",
        "Whether to link to peers on the same LAN over their local addresses. To find them, the peer broadcasts a small \
         encrypted message to UDP port 7449. In a Kubernetes pod, the default is `false`.",
    ),
    of_file(
        "nat.detect",
        ValueKind::Boolean,
        "true",
        "Whether to detect this peer's address automatically. Applies only if `advertise` is empty and `listen.peer` is a \
         wildcard address. The peer advertises a detected address only after another peer has connected to that address. With \
         `false`, the peer advertises no address and uses only outgoing connections.",
    ),
    of_file(
        "nat.stunServers",
        ValueKind::Addresses,
        "",
        "STUN servers (RFC 8489) used to detect which kind of NAT this peer is behind. `sorcha-peer status` shows the result. \
         If the list is empty, the peer asks other peers instead.",
    ),
    of_file(
        "nat.answerStun",
        ValueKind::Boolean,
        "true",
        "Whether to answer STUN requests from other peers. STUN uses UDP, with the same port number as `listen.peer`.",
    ),
    of_file(
        "nat.portMapping",
        ValueKind::Boolean,
        "false",
        "Whether to ask the router to forward the `listen.peer` port to this machine while the peer runs. Uses PCP, NAT-PMP or UPnP.",
    ),
    of_file(
        "nat.holePunching",
        ValueKind::Boolean,
        "true",
        "Whether a peer behind a NAT opens direct links to other peers behind NATs. A peer that uses a proxy, or whose \
         `links.rungs` lacks `stream`, never opens such links.",
    ),
    of_file(
        "tls.directory",
        ValueKind::Path,
        "/var/lib/sorcha/tls",
        "Directory with the peer's certificate (`tls.crt`), its key (`tls.key`) and the root certificates that it trusts \
         (`ca.crt`), all in PEM format. If `tls.crt` and `tls.key` are both missing, the peer reads `<name>.crt` and \
         `<name>.key`. The peer reloads changed files within 2 seconds. Bans and revocations are kept separately, in the file \
         `denied` next to the configuration file, which the peer also reloads (docs/operating/remove-access.md).",
    ),
    of_file(
        "tls.enrolment",
        ValueKind::Path,
        NONE,
        "Directory in which the operator provides the files that the peer needs to request a certificate. The file `enrolment` \
         names the issuing server, and `token` authenticates the peer. `ca.crt` and `retired.crt` contain the trusted root \
         certificates. The peer generates its own key, saves the certificate in `tls.directory` and renews it automatically. You \
         do not need this setting if you use `sorcha-peer enrol`.",
    ),
    of_file(
        "state.directory",
        ValueKind::Path,
        "/var/lib/sorcha",
        "Directory for the peer's data. Transactions are kept in its `store` subdirectory.",
    ),
    of_file(
        "state.durable",
        ValueKind::Boolean,
        "true",
        "Set this to `false` if `state.directory` is on temporary storage, such as a tmpfs or an emptyDir. Submissions then \
         always wait until another peer has stored the transaction. Copies on this peer do not count towards the `ack` level \
         of any submission.",
    ),
    SettingDefinition {
        manifest_field: Some("limits.cacheBytesMax"),
        ..shared(
            "state.cacheBytesMax",
            bytes("1Mi", "64Gi"),
            "32Mi",
            "Maximum memory used to cache the indices of the transaction store.",
        )
    },
    shared(
        "retention.age",
        duration("1m", "87600h"),
        NONE,
        "Maximum age of a transaction in an open register, measured from its publication. The peer deletes older transactions \
         and no longer accepts them from other peers. Each private register has its own retention age.",
    ),
    shared(
        "retention.bytes",
        bytes("1Mi", "1Pi"),
        NONE,
        "Maximum disk space for the transactions in open registers, including their indices. Above this limit, the peer deletes \
         the oldest transactions. Make the volume at least 1.5 times this size. Private registers and idempotency keys need space \
         too, but do not count towards the limit. Retention never deletes a transaction until another peer has confirmed storing \
         it.",
    ),
    shared(
        "retention.idempotencyKeys",
        duration("1m", "8760h"),
        "24h",
        "How long the peer remembers idempotency keys. During this time, a repeated submission with the same key returns the \
         original transaction. Choose a value longer than your applications' retry period.",
    ),
    of_file(
        "backup.to",
        ValueKind::BackupLocation,
        NONE,
        "Bucket or directory to which the running peer writes its backup. A failing backup shows in the status, and never stops \
         the peer (docs/operating/backup.md).",
    ),
    of_file(
        "backup.keyFile",
        ValueKind::Path,
        NONE,
        "File with the backup's encryption keys, from `sorcha-peer backup key`. Without a key, anyone who can read the backup can \
         read all bodies. The peer rereads the file before each run.",
    ),
    of_file(
        "backup.credentials",
        ValueKind::Path,
        NONE,
        "Directory with one file for each variable of the bucket, such as `AWS_ACCESS_KEY_ID`. The peer rereads the files before \
         each run.",
    ),
    of_file("backup.every", duration("1s", "1d"), "1m", "Interval between backup runs."),
    // The two lower limits refuse a number of days that lacks its unit.
    of_file(
        "backup.retention",
        duration("1d", "3650d"),
        NONE,
        "How long the backup keeps a transaction after the peer has deleted it. With `none`, the backup keeps everything.",
    ),
    of_file(
        "backup.erasureDelay",
        duration("10m", "365d"),
        "7d",
        "How long an erased body stays in the backup, so that you can undo a mistaken erasure.",
    ),
    of_file(
        "registers.hold",
        ValueKind::RegisterLabels { allows_all: true },
        "*",
        "Open (non-private) registers that this peer receives and stores. Use `*` for all and `[]` for none. The peer refuses \
         submissions and subscriptions for any other open register. This setting does not affect private registers.",
    ),
    of_file(
        "registers.open",
        ValueKind::RegisterLabels { allows_all: false },
        "",
        "Names of registers that are intentionally open. List an open register here if its name looks like that of a private \
         register, such as `example.org/news`. Otherwise, the peer may treat the name as a mistyped private register and refuse \
         the submission.",
    ),
    of_file(
        "registers.onlyListed",
        ValueKind::Boolean,
        "false",
        "Accept submissions only to private registers and to the open registers in `registers.open`.",
    ),
    of_file(
        "registers.declaredBy",
        ValueKind::Choice(&["any", "operator"]),
        "any",
        "Who may create and change private registers. With `any`, peers can do so with `sorcha-peer register`. With \
         `operator`, only the operator can.",
    ),
    shared(
        "links.compression",
        ValueKind::Choice(&["lz4", "none"]),
        "lz4",
        "Compression of transaction bodies in transit. If both peers use `lz4`, bodies of 1000 bytes or more are compressed \
         when that saves at least 10%. On slow or distant links, bodies of any size are compressed with deflate instead, several \
         at a time. Use `none` if message sizes must not reveal how compressible your data is. This setting \
         does not affect stored data.",
    ),
    shared(
        "links.climbAfter",
        duration("1s", "1h"),
        "45s",
        "When a proxy or firewall blocks gRPC streams, a peer falls back to another transport (see `links.rungs`). This setting \
         is how long the peer waits before it tries a better transport again. The delay doubles after each failed attempt, up to \
         20 times this value.",
    ),
    shared(
        "links.rungs",
        ValueKind::Choices(&["stream", "exchange", "rest"]),
        "stream, exchange, rest",
        "Transports allowed for incoming and outgoing connections between peers: `stream` (gRPC streams), `exchange` (unary gRPC \
         calls) and `rest` (HTTP/1.1 requests). Only `rest` works through a proxy or ingress that terminates TLS. If you omit \
         `rest`, the peer requires a TLS client certificate on every connection from another peer.",
    ),
    shared(
        "links.uploadMax",
        bytes("16Ki", "10Gi"),
        NONE,
        "Maximum total upload rate to other peers, in bytes per second. At the limit, transactions spread more slowly, but none are lost. \
         Links that `discovery.lan` opens within a LAN are exempt.",
    ),
    shared(
        "links.downloadMax",
        bytes("16Ki", "10Gi"),
        NONE,
        "Maximum total download rate from other peers, in bytes per second. Links that `discovery.lan` opens within a LAN are exempt.",
    ),
    of_file(
        "proxy.url",
        ValueKind::Proxy,
        ENVIRONMENT,
        "HTTP CONNECT proxy for connections to other peers, as `http://host:port`. With `environment`, the peer follows the \
         variables `HTTPS_PROXY` and `NO_PROXY`, in upper or lower case. With `none`, it uses no proxy. Connections to this \
         machine always bypass the proxy.",
    ),
    of_file(
        "proxy.except",
        ValueKind::Hosts,
        "",
        "Hosts that bypass the proxy. `example.org` matches that domain and its subdomains, and `.example.org` matches only \
         the subdomains. Write IP addresses as `192.0.2.7`, `10.0.0.0/8` or `192.168.*`. Any of these may include a port. \
         `<local>` matches names without a dot, and `*` matches every host. If `proxy.url` is `environment`, the hosts in \
         `NO_PROXY` also bypass the proxy. An invalid entry is an error in this setting, but only a warning in `NO_PROXY`.",
    ),
    of_file(
        "proxy.credentialsDirectory",
        ValueKind::Path,
        NONE,
        "Directory that contains the proxy credentials in the files `username` and `password`. You can mount a Secret of type \
         `kubernetes.io/basic-auth` here. The peer rereads the files for each connection.",
    ),
    shared(
        "limits.bodyBytesMax",
        bytes("1Ki", "256Mi"),
        "64Mi",
        "Maximum size of a transaction body that applications may submit to this peer.",
    ),
    shared(
        "limits.linksMax",
        integer(1, 65_536, "links"),
        "1024",
        "Maximum number of connections to other peers.",
    ),
    shared(
        "limits.submitBytesMax",
        bytes("1Mi", "4Gi"),
        "256Mi",
        "Maximum total size of all submissions in progress. Above this limit, the peer refuses new submissions and tells the \
         client when to retry. A single submission may be as large as `limits.bodyBytesMax`, even if that exceeds this limit.",
    ),
    shared(
        "limits.submissionsMax",
        integer(1, 1_000_000, "submissions"),
        "4096",
        "Maximum number of submissions in progress. Above this limit, the peer refuses new submissions and tells the client when to retry.",
    ),
    shared(
        "log.level",
        ValueKind::LogFilter,
        "info",
        "Log level: `off`, `error`, `warn`, `info`, `debug` or `trace`. To set levels per module, use a filter such as \
         `info,sorcha_peer::store=debug`.",
    ),
    shared(
        "log.format",
        ValueKind::Choice(&["text", "json"]),
        "text",
        "Format of the log, which is written to standard error: human-readable `text`, or `json`.",
    ),
    shared(
        "traces.collector",
        ValueKind::Collector,
        NONE,
        "URL of an OpenTelemetry collector, as `http://host:port`. The peer sends transaction traces there by OTLP over HTTP. \
         The default port is 4318 (docs/operating/monitoring.md).",
    ),
    shared(
        "traces.oneIn",
        integer(1, 1_000_000, "transactions"),
        "100",
        "Sampling rate for traces. With a value of 100, the peer traces one in every 100 transactions. Peers with the same value \
         trace the same transactions.",
    ),
    shared(
        "shutdown.deadline",
        duration("1s", "10m"),
        "10s",
        "Maximum time that the peer takes to shut down after SIGTERM or SIGINT.",
    ),
];
