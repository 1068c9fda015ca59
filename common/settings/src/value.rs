//! The kinds of values that settings accept, and their ranges. This file describes them, and `parser.rs`
//! checks values against them.

use std::fmt;

use sorcha_text::environment::{clean_value, split_list};
use sorcha_text::{YamlNode, YamlValue, plain_letters};

/// What a setting accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    /// A whole number, both ends included.
    Integer {
        min: u32,
        max: u32,
        /// What is counted, in the plural.
        unit: &'static str,
    },
    Duration(Range),
    /// A size in bytes.
    Bytes(Range),
    /// `address:port` to listen on.
    Socket,
    /// `address:port` to listen on, or `unix:/path`.
    LocalSocket,
    /// A list of `host:port`.
    Addresses,
    /// A list of `host:port` and of service names (RFC 2782).
    AddressesOrServices,
    /// A list of names, domains, addresses and networks.
    Hosts,
    /// A list of IP addresses and networks.
    Networks,
    /// `http://host:port` of a proxy, [`crate::ENVIRONMENT`] or [`crate::NONE`].
    Proxy,
    /// `http://host:port` of an OpenTelemetry collector.
    Collector,
    /// `http://host:port` of a service that the program calls.
    Service,
    /// `host:port` or `unix:/path` of a peer's local API.
    ApiAddress,
    /// A list of `ID=PEER`: for the bridge, each register with the peer beside the Sorcha node that writes
    /// it.
    RegisterHomes,
    /// A list of `ID=PEER` in which an id may be repeated: for the bridge, the peers that a register is
    /// shared with.
    RegisterMembers,
    /// A list of labels of open registers. With `allows_all`, `*` alone stands for all.
    RegisterLabels {
        /// Whether `*` is accepted.
        allows_all: bool,
    },
    /// A DNS label.
    Label,
    TrustDomain,
    PeerName,
    Text,
    /// A text that is never shown.
    Secret,
    /// A path of the file system.
    Path,
    /// `s3://BUCKET/PREFIX` or a directory.
    BackupLocation,
    LogFilter,
    Boolean,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// Some of these words, each once at most.
    Choices(&'static [&'static str]),
}

impl ValueKind {
    /// Whether it accepts a list.
    pub const fn is_list(self) -> bool {
        matches!(
            self,
            Self::Addresses
                | Self::AddressesOrServices
                | Self::Hosts
                | Self::Networks
                | Self::Choices(_)
                | Self::RegisterHomes
                | Self::RegisterMembers
                | Self::RegisterLabels { .. }
        )
    }

    /// Removes white space, quotes and typographic characters, which often come from an env file or a web
    /// page. Splits a text if the setting is a list.
    pub fn clean(self, value: &YamlValue) -> YamlValue {
        let item = |text: &str| YamlValue::Text(clean_value(&plain_letters(text)).to_owned());
        let takes_any_letters =
            matches!(self, Self::Path | Self::BackupLocation | Self::Text | Self::LocalSocket);
        match value {
            YamlValue::Text(text) if self.is_list() => {
                let items = split_list(text).map(|text| YamlNode { line: 0, value: item(text) });
                YamlValue::List(items.collect())
            }
            YamlValue::List(items) if self.is_list() => {
                let clean = |node: &YamlNode| match &node.value {
                    YamlValue::Text(text) => YamlNode { line: node.line, value: item(text) },
                    _ => node.clone(),
                };
                YamlValue::List(items.iter().map(clean).collect())
            }
            YamlValue::Text(text) if takes_any_letters => YamlValue::Text(clean_value(text).to_owned()),
            YamlValue::Text(text) => item(text),
            value => value.clone(),
        }
    }
}

/// The shortest and the longest duration, or the smallest and the largest size, that is accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Range {
    /// As it is written, such as `100ms` or `1Ki`.
    pub min: &'static str,
    /// As it is written.
    pub max: &'static str,
}

impl Range {
    /// From `min` to `max`, both included.
    pub const fn new(min: &'static str, max: &'static str) -> Self {
        Self { min, max }
    }

    /// Whether a number of milliseconds or bytes lies within.
    pub fn contains(self, number_given: u64) -> bool {
        (number(self.min)..=number(self.max)).contains(&number_given)
    }
}

impl fmt::Display for Range {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} to {}", self.min, self.max)
    }
}

/// Converts a duration (`15m`) to milliseconds, or a size (`64Mi`) to bytes. Reads only the few forms in this
/// crate's tables, and panics on others; `sorcha-text` parses user input.
pub(crate) fn number(text: &str) -> u64 {
    let unit = text.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let factor = match unit {
        "" | "ms" => 1,
        "s" => 1000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        "Ti" => 1 << 40,
        "Pi" => 1 << 50,
        _ => panic!("'{text}' has a unit that is not read here"),
    };
    let digits = &text[..text.len() - unit.len()];
    factor * digits.parse::<u64>().unwrap_or_else(|_| panic!("'{text}' is no number with a unit"))
}
