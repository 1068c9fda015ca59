//! The settings of `sorcha-bridge`, the program that connects an installation of the Sorcha ledger platform
//! to a peer.

use crate::table::{duration, of_file};
use crate::{NONE, SettingDefinition, ValueKind};

/// All settings, in the order of the configuration file and its reference.
pub(crate) const SETTINGS: &[SettingDefinition] = &[
    of_file(
        "registers",
        ValueKind::RegisterHomes,
        "",
        "Registers that are shared publicly, so that every peer can read them and submit to them. `ID` is the register's id. \
         `PEER` is the name or SPIFFE URI of the peer at the register's home. You can use the same list in every installation.",
    ),
    of_file(
        "share.with",
        ValueKind::RegisterMembers,
        "",
        "Registers of this installation to share privately. Each entry allows the peer `PEER` to read the register `ID` and submit to it.",
    ),
    of_file(
        "share.readers",
        ValueKind::RegisterMembers,
        "",
        "Registers of this installation to share privately, read-only. Each entry allows the peer `PEER` to read the register `ID`.",
    ),
    of_file(
        "share.advertised",
        ValueKind::Boolean,
        "false",
        "Whether to publicly share every register that Sorcha marks as advertised. This excludes Sorcha's built-in system \
         register and any register that has ever been shared privately.",
    ),
    of_file(
        "subscribe",
        ValueKind::RegisterHomes,
        "",
        "Registers to copy from other installations. `PEER` is the peer at the register's home. Copying starts only after the \
         home has shared the register. Until then, the bridge sends no messages about the register.",
    ),
    of_file(
        "organisation",
        ValueKind::Text,
        NONE,
        "Tenant id of the Sorcha organisation that owns new copies by default. To override it, use `subscribe --organisation`. \
         If a user subscribes through Sorcha, the user's organisation owns the copy. If no organisation is given at all, the copy \
         belongs to the same organisation as the original register.",
    ),
    of_file(
        "heartbeat",
        duration("200ms", "10m"),
        "20s",
        "How often a register's home sends a heartbeat to the copies. A copy that gets no heartbeat for 2.5 intervals reports \
         the state `unheard`.",
    ),
    of_file(
        "peer.api",
        ValueKind::ApiAddress,
        "127.0.0.1:7451",
        "Address of the local API of the peer that this bridge uses.",
    ),
    of_file(
        "peer.tokenFile",
        ValueKind::Path,
        NONE,
        "File that contains the token for `peer.api`. Needed if the peer runs on another machine or in another container.",
    ),
    of_file(
        "state.directory",
        ValueKind::Path,
        "sorcha-bridge-state",
        "Directory for one small file, which tells the bridge which registers are copies while its peer is down. The file needs no \
         backup. If the directory is not writable, the bridge runs with a warning.",
    ),
    of_file(
        "listen.http",
        ValueKind::Socket,
        "[::]:8080",
        "Address for HTTP requests from Sorcha's services, which call the bridge instead of Sorcha's Peer Service. This \
         address also serves metrics and the status page.",
    ),
    of_file(
        "listen.grpc",
        ValueKind::Socket,
        "[::]:5000",
        "Address for gRPC requests from Sorcha's services. Both `listen.grpc` and `listen.http` accept either protocol.",
    ),
    of_file(
        "services.register",
        ValueKind::Service,
        "http://register-service:8080",
        "URL of the installation's Register Service.",
    ),
    of_file(
        "services.tenant",
        ValueKind::Service,
        "http://tenant-service:8080",
        "URL of the installation's Tenant Service, which issues tokens.",
    ),
    of_file(
        "services.validator",
        ValueKind::Service,
        "http://validator-service:8080",
        "URL of the installation's Validator Service.",
    ),
    of_file(
        "services.redis",
        ValueKind::Secret,
        NONE,
        "Connection string for the validator's Redis, as `host:port,password=...` or a `redis://` or `rediss://` URL. TLS, \
         replicas and Sentinel [are supported](../guides/sorcha.md#connect-to-redis), but Redis Cluster is not. Set this if you share \
         registers. The bridge uses Redis to give workflow definitions to the validator. Without this setting, other \
         installations cannot run workflows on their copies.",
    ),
    of_file(
        "services.sealedWithin",
        duration("200ms", "2m"),
        "60s",
        "How long to wait for the validator to seal a transaction that came from another installation. After this time, the \
         bridge sends the transaction to the validator again. Keep the value well above the validator's sealing interval, or a \
         transaction may be sealed twice.",
    ),
    of_file(
        "services.clientId",
        ValueKind::Text,
        "service-peer",
        "Client id that the bridge uses to authenticate to the Tenant Service.",
    ),
    of_file(
        "services.clientSecret",
        ValueKind::Secret,
        "peer-service-secret",
        "Client secret for `services.clientId`. The default matches Sorcha's development settings.",
    ),
    of_file("log.level", ValueKind::LogFilter, "info", "Log level, or a filter that sets levels per module."),
    of_file(
        "log.format",
        ValueKind::Choice(&["text", "json"]),
        "text",
        "Log format. `json` writes one JSON object per line.",
    ),
];
