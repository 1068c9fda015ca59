//! Declares the settings of `sorcha-bridge`, the program that connects an installation of the Sorcha ledger
//! platform to a peer. They are in the order of the configuration file and its reference, and each field's
//! doc comment is the description that users read.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use sorcha_text::api_address::ApiAddress;

use crate::parser::{
    boolean, choice, duration, log_filter, path, peer_api, register_homes, register_members, secret,
    service_url, short_text, socket,
};
use crate::section::{Nested, optional, required, section, with_default};
use crate::types::{LogFormat, RegisterHome};

section! {
    /// The configuration of a bridge.
    pub struct Config {
        sharing: Sharing = Nested,
        /// How often a register's home sends a heartbeat to the copies. A copy that gets no heartbeat for 2.5
        /// intervals reports the state `unheard`.
        heartbeat: Duration = with_default("heartbeat", duration("200ms", "10m"), "20s"),
        peer: BridgePeer = Nested,
        state: BridgeState = Nested,
        listen: BridgeListen = Nested,
        services: Services = Nested,
        log: BridgeLog = Nested,
    }
}

section! {
    /// The registers that the settings share and copy.
    pub struct Sharing {
        /// Registers that are shared publicly, so that every peer can read them and submit to them. `ID` is
        /// the register's id. `PEER` is the name or SPIFFE URI of the peer at the register's home. You can
        /// use the same list in every installation.
        public: Vec<RegisterHome> = with_default("registers", register_homes(), ""),
        /// Registers of this installation to share privately. Each entry allows the peer `PEER` to read the
        /// register `ID` and submit to it.
        writers: Vec<RegisterHome> = with_default("share.with", register_members(), ""),
        /// Registers of this installation to share privately, read-only. Each entry allows the peer `PEER` to
        /// read the register `ID`.
        readers: Vec<RegisterHome> = with_default("share.readers", register_members(), ""),
        /// Whether to publicly share every register that Sorcha marks as advertised. This excludes Sorcha's
        /// built-in system register and any register that has ever been shared privately.
        is_advertised_shared: bool = with_default("share.advertised", boolean(), "false"),
        /// Registers to copy from other installations. `PEER` is the peer at the register's home. Copying
        /// starts only after the home has shared the register. Until then, the bridge sends no messages about
        /// the register.
        subscriptions: Vec<RegisterHome> = with_default("subscribe", register_homes(), ""),
        /// Tenant id of the Sorcha organisation that owns new copies by default. To override it, use
        /// `subscribe --organisation`. If a user subscribes through Sorcha, the user's organisation owns the
        /// copy. If no organisation is given at all, the copy belongs to the same organisation as the
        /// original register.
        organisation: Option<String> = optional("organisation", short_text()),
    }
}

impl Sharing {
    /// Each register that is shared privately, once for each member.
    pub fn members(&self) -> impl Iterator<Item = &RegisterHome> {
        self.writers.iter().chain(&self.readers)
    }

    /// Whether a setting names this register, so that no command changes its home.
    pub fn lists(&self, id: &str) -> bool {
        self.members().chain(&self.public).chain(&self.subscriptions).any(|listed| listed.id == id)
    }
}

section! {
    /// How the bridge reaches its peer.
    pub struct BridgePeer {
        /// Address of the local API of the peer that this bridge uses.
        api: ApiAddress = with_default("peer.api", peer_api(), "127.0.0.1:7451"),
        /// File that contains the token for `peer.api`. Without it, the bridge uses
        /// `/var/lib/sorcha/admin.token` if it may read that file and `peer.api` is the default address.
        token_file: Option<PathBuf> = optional("peer.tokenFile", path()),
    }
}

section! {
    /// Where the bridge keeps its state.
    pub struct BridgeState {
        /// Directory for one small file, which tells the bridge which registers are copies while its peer is
        /// down. The file needs no backup. If the directory is not writable, the bridge runs with a warning.
        directory: PathBuf = with_default("state.directory", path(), "sorcha-bridge-state"),
    }
}

section! {
    /// The ports of the bridge.
    pub struct BridgeListen {
        /// Address for HTTP requests from Sorcha's services, which call the bridge instead of Sorcha's Peer
        /// Service. This address also serves metrics and the status page.
        http: SocketAddr = with_default("listen.http", socket(), "[::]:8080"),
        /// Address for gRPC requests from Sorcha's services. Both `listen.grpc` and `listen.http` accept
        /// either protocol.
        grpc: SocketAddr = with_default("listen.grpc", socket(), "[::]:5000"),
    }
}

section! {
    /// The services of the Sorcha installation beside the bridge.
    pub struct Services {
        /// URL of the installation's Register Service.
        register: String = with_default("services.register", service_url(), "http://register-service:8080"),
        /// URL of the installation's Tenant Service, which issues tokens.
        tenant: String = with_default("services.tenant", service_url(), "http://tenant-service:8080"),
        /// URL of the installation's Validator Service.
        validator: String =
            with_default("services.validator", service_url(), "http://validator-service:8080"),
        /// Connection string for the validator's Redis, as `host:port,password=...` or a `redis://` or
        /// `rediss://` URL. TLS, replicas and Sentinel [are supported](../guides/sorcha.md#connect-to-redis),
        /// but Redis Cluster is not. Set this if you share registers. The bridge uses Redis to give workflow
        /// definitions to the validator. Without this setting, other installations cannot run workflows on
        /// their copies.
        redis: Option<String> = optional("services.redis", secret()),
        /// How long to wait for the validator to seal a transaction that came from another installation.
        /// After this time, the bridge sends the transaction to the validator again. Keep the value well
        /// above the validator's sealing interval, or a transaction may be sealed twice.
        sealed_within: Duration = with_default("services.sealedWithin", duration("200ms", "2m"), "60s"),
        /// Client id that the bridge uses to authenticate to the Tenant Service.
        client_id: String = with_default("services.clientId", short_text(), "service-peer"),
        /// Client secret for `services.clientId`. It is also the password for the bridge's commands and
        /// status page. The bridge refuses the secret of Sorcha's development settings:
        /// [replace it](../guides/sorcha.md#before-you-begin).
        client_secret: String = required("services.clientSecret", secret()),
    }
}

section! {
    /// The log of the bridge.
    pub struct BridgeLog {
        /// Log level, or a filter that sets levels per module.
        level: String = with_default("log.level", log_filter(), "info"),
        /// Log format. `json` writes one JSON object per line.
        format: LogFormat =
            with_default("log.format", choice(&["text", "json"], [LogFormat::Text, LogFormat::Json]), "text"),
    }
}
