//! The table of all settings of a peer: key, accepted values, default and meaning. The checks of configuration files, the reference page
//! and fields of the operator's manifest are derived from it.

use crate::value::{Range, ValueKind};
use crate::{ENVIRONMENT, HOST_NAME, NONE, REQUIRED, SettingDefinition};

/// A setting from which no field of the manifest is generated: either the manifest has no such field, or it defines the field itself.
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

/// All settings, in the order of the configuration file and its reference. Defaults without a source are guesses.
pub const SETTINGS: &[SettingDefinition] = &[
    of_file("configVersion", integer(1, 1, "versions"), "1", "Version of the file's format."),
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
        "The peer's name, last part of its URI `spiffe://<trustDomain>/<networkId>/<name>`. Its certificate must have exactly this URI.",
    ),
    shared(
        "site",
        ValueKind::Text,
        "",
        "A word for the peer's location, such as `edinburgh`. A transaction crosses to the peers of one site once, so they should be near each other and able to dial each other.",
    ),
    of_file(
        "zone",
        ValueKind::Text,
        "",
        "The part of its site that can fail by itself, such as `eu-west-2a`, for `ack=zone`. On Kubernetes it is the pod's label `topology.kubernetes.io/zone`.",
    ),
    of_file(
        "listen.peer",
        ValueKind::Socket,
        "[::]:7450",
        "TLS port for other peers. Port 0 takes any free port.",
    ),
    of_file(
        "listen.api",
        ValueKind::LocalSocket,
        "127.0.0.1:7451",
        "Local API (gRPC and REST) for programs on this machine: on loopback or on a Unix socket. With `listen.tokenFile` it may listen at other addresses too.",
    ),
    of_file(
        "listen.admin",
        ValueKind::Socket,
        "127.0.0.1:7452",
        "Metrics, health checks and the dashboard. In a pod, where Prometheus and the kubelet connect from outside: `[::]:7452`.",
    ),
    of_file(
        "listen.tokenFile",
        ValueKind::Path,
        NONE,
        "File with a token of at most 4096 bytes. Clients on other machines that send it may use the dashboard and the local API; clients on this machine need none. Both speak plain HTTP: put TLS in front where the network is not trusted. Read again for each request.",
    ),
    of_file(
        "listen.applicationsFile",
        ValueKind::Path,
        NONE,
        "YAML file that lists applications, each with its token and the registers that it may read and write (docs/operating/access.md). Clients on this machine then need a token too: that of an application, or that of `listen.tokenFile`, which may do everything. Read again when it changes.",
    ),
    of_file(
        "listen.applications",
        ValueKind::Socket,
        NONE,
        "TLS port for applications on any machine (gRPC and REST), such as `[::]:7453`. Every caller needs the token of an application in `listen.applicationsDirectory`, and can administer nothing.",
    ),
    of_file(
        "listen.applicationsDirectory",
        ValueKind::Path,
        NONE,
        "Directory for `listen.applications`: `tls.crt` and `tls.key`, the port's certificate and key, and `applications.yaml`, which lists the applications and the peers that serve them (docs/guides/failover.md). Changes count within a second.",
    ),
    of_file(
        "listen.ipv6",
        ValueKind::Boolean,
        "false",
        "Where `listen.peer`, `listen.admin` or `listen.applications` is `0.0.0.0`, listen on IPv6 too if the machine has it, as `[::]` does. Earlier versions, which do not start with `[::]` on a machine without IPv6, ignore this key.",
    ),
    of_file(
        "listen.gateways",
        ValueKind::Networks,
        "",
        "Addresses from which gateways or load balancers pass on the connections of many callers (docs/operating/gateway.md). Bans by address do not apply to these callers, and connections beyond the limits of one address wait in a queue instead of being refused.",
    ),
    of_file(
        "advertise",
        ValueKind::Addresses,
        "",
        "Addresses that other peers are told to dial, best first. Empty: the listening address where that is a specific one, else what `nat.detect` finds. Otherwise the lines of the file `<name>.addresses` beside the configuration file are added; the peer follows its changes.",
    ),
    of_file(
        "bootstrap.addresses",
        ValueKind::AddressesOrServices,
        "",
        "Peers to contact first: `host:port`, or the name of a service such as `_sorcha._tcp.example.org`, whose SRV records give host and port. Resolved again at every attempt; the peer skips its own address. A peer that has the links it needs closes the others, so the peers named here need no room for links to all.",
    ),
    // docs/internals/discovery.md.
    shared(
        "discovery.refreshInterval",
        duration("1s", "24h"),
        "15m",
        "How often at least a peer exchanges membership records with a random other peer. While exchanges bring news, the next one follows within seconds.",
    ),
    // Guess: a dead link is noticed in 15 s, and idle links cost a few bytes per second.
    shared(
        "discovery.heartbeatInterval",
        duration("100ms", "10m"),
        "5s",
        "A linked peer that sends nothing for this long is pinged; on most idle links only after nine times as long, up to 45s. A dead peer is noticed within three intervals.",
    ),
    // Guess: longer than a restart of a container.
    shared(
        "discovery.forgetAfter",
        duration("1s", "24h"),
        "60s",
        "A peer that no other peer could reach for this long is removed from the members. At least twice `discovery.heartbeatInterval`.",
    ),
    of_file(
        "nat.detect",
        ValueKind::Boolean,
        "true",
        "Where neither `advertise` nor a specific `listen.peer` gives an address, find one: other peers dial this peer back, and an address is advertised once such a dial has succeeded. `false`: advertise none, and use only links that this peer dials.",
    ),
    of_file(
        "nat.stunServers",
        ValueKind::Addresses,
        "",
        "STUN servers (RFC 8489) that show which kind of NAT this peer is behind, for `sorcha-peer status`. Empty: other peers are asked.",
    ),
    of_file(
        "nat.answerStun",
        ValueKind::Boolean,
        "true",
        "Answer STUN requests of other peers, by UDP at the number of the peer port.",
    ),
    of_file(
        "nat.portMapping",
        ValueKind::Boolean,
        "false",
        "Ask the router to forward the peer port to this machine, by PCP, NAT-PMP or UPnP, for as long as the peer runs.",
    ),
    of_file(
        "tls.directory",
        ValueKind::Path,
        "/var/lib/sorcha/tls",
        "Directory with PEM files: `tls.crt` and `tls.key`, the peer's certificate and key (or, where neither exists, `<name>.crt` and `<name>.key`), and `ca.crt`, the roots that it trusts. Changes are noticed within 2 s, also those of a file `denied` beside the configuration file (docs/operating/access.md). Where this is not set and only `/run/sorcha/tls` has files, that directory is used.",
    ),
    of_file(
        "tls.enrolment",
        ValueKind::Path,
        NONE,
        "Directory that an operator fills: `enrolment` names the server that issues this peer's certificate, `token` identifies the peer there, `ca.crt` and `retired.crt` are the roots to trust. The peer then creates its own key, and writes and renews the files in `tls.directory`. `none`: the peer does so only where `sorcha-peer enrol` has left a file `enrolment` in `tls.directory`.",
    ),
    of_file(
        "state.directory",
        ValueKind::Path,
        "/var/lib/sorcha",
        "Directory of the peer's state, with the store in its folder `store`.",
    ),
    of_file(
        "state.durable",
        ValueKind::Boolean,
        "true",
        "`false` where the directory is lost with the machine (a tmpfs, an emptyDir): submissions then always wait for other holders, and other peers do not count this peer as a holder.",
    ),
    SettingDefinition {
        manifest_field: Some("limits.cacheBytesMax"),
        ..shared(
            "state.cacheBytesMax",
            bytes("1Mi", "64Gi"),
            "32Mi",
            "Memory for caching the indices of the store.",
        )
    },
    shared(
        "retention.age",
        duration("1m", "87600h"),
        NONE,
        "Transactions published longer ago are removed, and no longer accepted from other peers.",
    ),
    shared(
        "retention.bytes",
        bytes("1Mi", "1Pi"),
        NONE,
        "While the transactions take more space in the store, indices included, the oldest is removed. A transaction that no other peer is known to hold stays, whatever `retention.age` and `retention.bytes` say. The volume needs half as much again.",
    ),
    shared(
        "retention.idempotencyKeys",
        duration("1m", "8760h"),
        "24h",
        "How long a submission with the same idempotency key is answered with the first transaction. Longer than your applications may retry.",
    ),
    of_file(
        "registers.hold",
        ValueKind::RegisterLabels { allows_all: true },
        "*",
        "Open registers that this peer receives and stores; `*`: all, `[]`: none. Submissions and subscriptions for other open registers are refused. It holds the private registers that it is a member of in any case.",
    ),
    of_file(
        "registers.open",
        ValueKind::RegisterLabels { allows_all: false },
        "",
        "Labels of open registers that look like the name of a private one, `<trust domain>/<name>`. Without an entry here, a submission with such a label may be refused, so that a mistake publishes nothing.",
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
        "Who creates and changes private registers: `any` peer, with `sorcha-peer register`, or only the `operator`.",
    ),
    shared(
        "links.compression",
        ValueKind::Choice(&["lz4", "none"]),
        "lz4",
        "How bodies of transactions travel to peers with the same setting. `lz4`: compressed, where a body has 1000 bytes or more and a tenth is saved. `none`: as they are, so that lengths on the wire do not show how well a body compresses. What is stored and read is the same in both cases.",
    ),
    shared(
        "links.climbAfter",
        duration("1s", "1h"),
        "45s",
        "A link that uses `exchange` or `rest`, because something between the peers blocks streams, tries a better transport after this long, then after twice as long each time, up to twenty times as long.",
    ),
    shared(
        "links.rungs",
        ValueKind::Choices(&["stream", "exchange", "rest"]),
        "stream, exchange, rest",
        "Transports that links may use, dialled or accepted: `stream` (gRPC streams), `exchange` (unary gRPC calls), `rest` (calls over HTTP/1.1). Without `rest`, callers without a client certificate are refused, and links cannot pass a proxy or an ingress that ends TLS.",
    ),
    shared(
        "links.uploadMax",
        bytes("16Ki", "10Gi"),
        NONE,
        "Most bytes a second that the peer sends to all other peers together. Transactions then take longer to spread; none is lost.",
    ),
    shared(
        "links.downloadMax",
        bytes("16Ki", "10Gi"),
        NONE,
        "Most bytes a second that the peer reads from all other peers together.",
    ),
    of_file(
        "proxy.url",
        ValueKind::Proxy,
        ENVIRONMENT,
        "HTTP proxy through which other peers are dialled, by CONNECT: `http://host:port`. `environment`: the proxy of HTTPS_PROXY or https_proxy, but not for the hosts in NO_PROXY or no_proxy. `none`: no proxy. Addresses of this machine are always dialled directly.",
    ),
    of_file(
        "proxy.except",
        ValueKind::Hosts,
        "",
        "Hosts that are dialled without the proxy, in addition to NO_PROXY where the proxy comes from the environment: `example.org` (with all names below it), `.example.org` (only the names below it), `192.0.2.7`, `10.0.0.0/8`, `192.168.*`, each with or without a port; `<local>` for names without a dot, `*` for every host. An entry that cannot be read is refused here, and ignored with a warning in NO_PROXY.",
    ),
    of_file(
        "proxy.credentialsDirectory",
        ValueKind::Path,
        NONE,
        "Directory with the files `username` and `password` for the proxy, as a Secret of the type `kubernetes.io/basic-auth` is mounted. Read again for each connection.",
    ),
    shared(
        "limits.bodyBytesMax",
        bytes("1Ki", "256Mi"),
        "64Mi",
        "Maximum length of a body that local applications may submit.",
    ),
    shared("limits.linksMax", integer(1, 65_536, "links"), "1024", "Maximum number of links to other peers."),
    shared(
        "limits.submitBytesMax",
        bytes("1Mi", "4Gi"),
        "256Mi",
        "Maximum size of all bodies that are being submitted at the same time; one of `limits.bodyBytesMax` is always accepted. Further submissions are refused with a time to retry.",
    ),
    shared(
        "limits.submissionsMax",
        integer(1, 1_000_000, "submissions"),
        "4096",
        "Maximum number of submissions in progress. Further ones are refused with a time to retry.",
    ),
    shared(
        "log.level",
        ValueKind::LogFilter,
        "info",
        "`off`, `error`, `warn`, `info`, `debug` or `trace`, or a filter such as `info,sorcha_peer::store=debug`.",
    ),
    shared(
        "log.format",
        ValueKind::Choice(&["text", "json"]),
        "text",
        "Format of log lines on standard error: `text` for people, `json` for programs.",
    ),
    shared(
        "traces.collector",
        ValueKind::Collector,
        NONE,
        "OpenTelemetry collector that receives the way of transactions, by OTLP over HTTP: `http://host:port`, port 4318 where none is written (docs/operating/monitoring.md).",
    ),
    shared(
        "traces.oneIn",
        integer(1, 1_000_000, "transactions"),
        "100",
        "One in this many transactions is traced, the same one by every peer with the same setting.",
    ),
    shared(
        "shutdown.deadline",
        duration("1s", "10m"),
        "10s",
        "Longest time from the signal to the end of the peer.",
    ),
];
