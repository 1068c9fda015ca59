//! The settings of `sorcha-bridge`, the program that connects an installation of the Sorcha ledger platform to a peer.

use crate::table::of_file;
use crate::{NONE, SettingDefinition, ValueKind};

/// All settings, in the order of the configuration file and its reference.
pub(crate) const SETTINGS: &[SettingDefinition] = &[
    of_file(
        "registers",
        ValueKind::RegisterHomes,
        "",
        "Registers to share, each as `ID=PEER`. `PEER` is the peer beside the installation that seals the register: its name, or its SPIFFE URI. The same list is right for every installation.",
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
