//! The settings of `sorcha-bridge`, the program that connects an installation of the Sorcha ledger platform to a peer.

use crate::table::{duration, of_file};
use crate::{NONE, SettingDefinition, ValueKind};

/// All settings, in the order of the configuration file and its reference.
pub(crate) const SETTINGS: &[SettingDefinition] = &[
    of_file(
        "registers",
        ValueKind::RegisterHomes,
        "",
        "Public registers, which every peer can read and submit to, each as `ID=PEER`. `PEER` is the peer beside the installation that seals the register: its name, or its SPIFFE URI. The same list is right for every installation.",
    ),
    of_file(
        "share.with",
        ValueKind::RegisterMembers,
        "",
        "Registers of this installation to share privately, each with a peer that may read it and submit to it.",
    ),
    of_file("share.readers", ValueKind::RegisterMembers, "", "The same, with peers that may only read."),
    of_file(
        "share.advertised",
        ValueKind::Boolean,
        "false",
        "Share publicly every register that Sorcha marks as advertised, except the system register and those that are or were shared privately.",
    ),
    of_file(
        "subscribe",
        ValueKind::RegisterHomes,
        "",
        "Registers to copy, each with its home. Nothing is sent until the home has offered the register.",
    ),
    of_file(
        "organisation",
        ValueKind::Text,
        NONE,
        "Tenant id of the organisation that new copies belong to. `none`: that of the user who subscribes, or else that of the register at its home.",
    ),
    of_file(
        "heartbeat",
        duration("200ms", "10m"),
        "20s",
        "How often a home tells its copies that it works. After two and a half times as long they say `unheard`.",
    ),
    of_file(
        "peer.api",
        ValueKind::ApiAddress,
        "127.0.0.1:7451",
        "Local API of the peer that this bridge uses.",
    ),
    of_file(
        "peer.tokenFile",
        ValueKind::Path,
        NONE,
        "File with the token of that API, if the peer runs on another machine or in another container.",
    ),
    of_file(
        "listen.http",
        ValueKind::Socket,
        "[::]:8080",
        "HTTP for Sorcha's services, in place of their Peer Service; also metrics and the status page.",
    ),
    of_file(
        "listen.grpc",
        ValueKind::Socket,
        "[::]:5000",
        "gRPC for Sorcha's services. Both ports serve both protocols.",
    ),
    of_file(
        "services.register",
        ValueKind::Service,
        "http://register-service:8080",
        "The installation's Register Service.",
    ),
    of_file(
        "services.tenant",
        ValueKind::Service,
        "http://tenant-service:8080",
        "The installation's Tenant Service, which issues tokens.",
    ),
    of_file(
        "services.validator",
        ValueKind::Service,
        "http://validator-service:8080",
        "The installation's Validator Service.",
    ),
    of_file(
        "services.redis",
        ValueKind::Secret,
        NONE,
        "The validator's Redis, as `host:port,password=...` or a `redis://` URL. Without it, workflows at copies of this installation's registers fail.",
    ),
    of_file(
        "services.sealedWithin",
        duration("200ms", "2m"),
        "60s",
        "A copy's transaction that the validator has accepted and not sealed in this time is sent again. Keep it well above the validator's interval, or it may be sealed twice.",
    ),
    of_file("services.clientId", ValueKind::Text, "service-peer", "Client id at the Tenant Service."),
    of_file(
        "services.clientSecret",
        ValueKind::Secret,
        "peer-service-secret",
        "Secret of this client. The default is that of Sorcha's development settings.",
    ),
    of_file("log.level", ValueKind::LogFilter, "info", "How much is logged."),
    of_file("log.format", ValueKind::Choice(&["text", "json"]), "text", "`json` writes an object per line."),
];
