//! Reference pages, made from the tables of settings: `docs/reference/configuration.md` and `docs/reference/bridge.md`.

use std::fmt::Write;

use sorcha_settings::{BRIDGE, HOST_NAME, PEER, Program, REQUIRED, SettingDefinition, ValueKind};

/// The whole page. `docs/reference/configuration.md` is exactly this (`cargo xtask generate` writes it).
pub fn reference_markdown() -> String {
    let mut page = String::from(
        "<!-- Generated from common/settings/src/table.rs by `cargo xtask generate`; do not edit. -->\n\
         # Configuration of a peer\n\n\
         `sorcha-peer run` reads one YAML file, `/etc/sorcha/peer.yaml` unless `--config` names another. The operator and\n\
         local mode write it; by hand it needs `networkId`, `trustDomain` and certificates. `sorcha-peer config check FILE`\n\
         names everything that is wrong with a file, line by line.\n\n\
         - Durations are numbers with units, largest first: `15m`, `1h30m`, `90d`, `250ms`. A whole number alone counts seconds.\n\
         - Sizes are Kubernetes quantities: `64Mi`, `1G`, or a plain number of bytes; `64MiB` and `64 MB` are read too.\n\
         - A variable of the environment overrides its key. White space, one pair of quotes and a remark (` # ...`) around its value are\n\
         \x20 ignored, and an empty variable counts as not set.\n\
         - A list may also be one text, in the file and in a variable, with commas, semicolons or white space between its items.\n\
         - Paths are taken as they are: `~` and `$HOME` are not replaced, and get a warning. A relative path begins at the working directory.\n\
         - The file is text in UTF-8 or UTF-16. Manifests, command line and API read all these values in the same way.\n\
         - A running peer ignores a key that it does not know, with a warning; `config check` refuses it.\n\n\
         ```yaml\nconfigVersion: 1\nnetworkId: quickstart\ntrustDomain: example.org\nname: peer-0\n\
         bootstrap:\n  addresses: [peer-1.example.org:7450, \"192.0.2.7:7450\"]\n```\n\n",
    );
    write_table(&PEER, &mut page);
    page
}

/// The settings of a bridge. `docs/reference/bridge.md` is exactly this.
pub fn bridge_reference_markdown() -> String {
    let mut page = String::from(
        "<!-- Generated from common/settings/src/bridge.rs by `cargo xtask generate`; do not edit. -->\n\
         # Configuration of a bridge\n\n\
         `sorcha-bridge` [connects a Sorcha installation](../guides/sorcha.md) to a peer. It reads these settings from its\n\
         environment, and from the YAML file that `--config` names. Values are written as in the\n\
         [configuration of a peer](configuration.md).\n\n\
         ```yaml\nregisters:\n  - 0f6d2c1e8b5a4d3f9e7c6b5a49382716=berlin\nservices:\n  register: http://register-service:8080\n```\n\n",
    );
    write_table(&BRIDGE, &mut page);
    page
}

fn write_table(program: &Program, page: &mut String) {
    page.push_str("| key | takes | default | range | environment | meaning |\n|---|---|---|---|---|---|\n");
    for setting in program.settings {
        let SettingDefinition { key, meaning, .. } = setting;
        let (takes, range) = takes(setting.kind);
        let or_none = if setting.is_optional() { " or `none`" } else { "" };
        let default = match setting.default {
            "" => "empty".to_owned(),
            REQUIRED | HOST_NAME => setting.default.trim_matches(['(', ')']).to_owned(),
            value => format!("`{value}`"),
        };
        let variable = program.variable(setting);
        let _ =
            writeln!(page, "| `{key}` | {takes}{or_none} | {default} | {range} | `{variable}` | {meaning} |");
    }
}

fn takes(kind: ValueKind) -> (&'static str, String) {
    match kind {
        ValueKind::Integer { min, max, .. } => ("whole number", format!("{min} to {max}")),
        ValueKind::Duration(range) => ("duration", range.to_string()),
        ValueKind::Bytes(range) => ("size in bytes", range.to_string()),
        ValueKind::Socket => ("`address:port`", "IP address; port 0-65535".into()),
        ValueKind::LocalSocket => (
            "`address:port` or `unix:/path`",
            "loopback address without `listen.tokenFile`; path up to 107 bytes".into(),
        ),
        ValueKind::Addresses => {
            ("list of `host:port`", "up to 256; DNS name or IP address, port 1-65535".into())
        }
        ValueKind::AddressesOrServices => (
            "list of `host:port` or `_service._tcp.domain`",
            "up to 256; DNS name or IP address, port 1-65535".into(),
        ),
        ValueKind::Hosts => ("list of hosts", "up to 256; name, `.domain`, IP address, network, `*`".into()),
        ValueKind::Networks => {
            ("list of networks", "up to 256; IP address, or network such as `10.0.0.0/8`".into())
        }
        ValueKind::Choices(words) => ("list of words", quoted(words)),
        ValueKind::Proxy => ("URL, `environment` or `none`", "`http://`, without name and password".into()),
        ValueKind::Collector | ValueKind::Service => ("URL", "`http://`".into()),
        ValueKind::ApiAddress => {
            ("`host:port` or `unix:/path`", "DNS name or IP address, port 1-65535".into())
        }
        ValueKind::RegisterHomes => ("list of `ID=PEER`", "up to 64; ids of 32 hexadecimal digits".into()),
        ValueKind::RegisterMembers => ("list of `ID=PEER`", "up to 256; an id may be repeated".into()),
        ValueKind::RegisterLabels { allows_all } => {
            let or_all = if allows_all { "; or `*`" } else { "" };
            ("list of labels", format!("up to 1024, each up to 128 bytes{or_all}"))
        }
        ValueKind::Secret => ("text", "up to 1024 bytes".into()),
        ValueKind::Label => ("text", "DNS label, 1-63 characters".into()),
        ValueKind::TrustDomain => ("text", "1-255 of `a-z 0-9 - . _`".into()),
        ValueKind::PeerName => ("text", "1-253 of `a-z 0-9 - .`".into()),
        ValueKind::Text => ("text", "up to 63 characters".into()),
        ValueKind::Path => ("path", "up to 4096 bytes".into()),
        ValueKind::LogFilter => ("level or filter", "`off` `error` `warn` `info` `debug` `trace`".into()),
        ValueKind::Boolean => ("`true` or `false`", "also `yes` `no` `on` `off` `1` `0`".into()),
        ValueKind::Choice(words) => ("word", quoted(words)),
    }
}

fn quoted(words: &[&str]) -> String {
    words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(" ")
}
