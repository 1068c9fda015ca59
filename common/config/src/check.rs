//! Checks one YAML value against the kind of its setting (`ValueKind`), and converts it to the Rust type that
//! the configuration uses.

use std::any::Any;
use std::net::SocketAddr;
use std::path::PathBuf;

use sorcha_settings::{NONE, Range, SettingDefinition, ValueKind};
use sorcha_text::address::{is_dns_label, is_host_name, is_lower_case_name};
use sorcha_text::{
    IpNetwork, YamlNode, YamlValue, excerpt, parse_boolean, parse_duration, parse_host_port,
    parse_listen_address, parse_log_filter, parse_size,
};

use crate::proxy::{Except, ProxyChoice, parse_collector, parse_service};

/// Items of a list at most.
const ITEMS_MAX: usize = 256;
/// Longest path in bytes (`PATH_MAX` of Linux).
const PATH_BYTES_MAX: usize = 4096;
/// Longest path of a Unix socket in bytes: `sun_path` of unix(7) holds 108 with the zero at its end.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// Registers that one bridge shares at most, and that it copies: each uses one of the peer's 256
/// subscriptions.
pub const BRIDGE_REGISTERS_MAX: usize = 64;
/// Labels of open registers in a list at most: as many as one frame between peers names.
const LABELS_MAX: usize = 1024;
/// Longest label of a register in bytes.
const LABEL_BYTES_MAX: usize = 128;
/// Longest secret in bytes.
const SECRET_BYTES_MAX: usize = 1024;

/// Where the local API listens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApiAddress {
    /// On TCP. Only a loopback address is accepted unless a token is configured.
    Tcp(SocketAddr),
    /// On a Unix socket.
    Unix(PathBuf),
}

impl std::fmt::Display for ApiAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Tcp(address) => write!(f, "{address}"),
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
        }
    }
}

/// An entry `ID=PEER` of the bridge's settings: a register (ledger) of Sorcha, and the peer of its home or of
/// a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterHome {
    /// 32 lower-case hexadecimal digits.
    pub id: String,
    /// Name or SPIFFE URI.
    pub peer: String,
}

/// A value that its setting accepts, as the type that [`crate::Config`] reads; none if the setting is turned
/// off.
pub(crate) struct CheckedValue(pub(crate) Option<Box<dyn Any>>);

impl CheckedValue {
    fn new<T: Any>(value: T) -> Self {
        Self(Some(Box::new(value)))
    }
}

/// Checks a value; the error is a sentence without the key.
pub(crate) fn check(setting: &SettingDefinition, value: &YamlValue) -> Result<CheckedValue, String> {
    let kind = setting.kind;
    if kind.is_list() {
        return check_list(kind, value);
    }
    if let ValueKind::Integer { min, max, .. } = kind {
        return check_integer(value, min, max);
    }
    let takes_numbers = matches!(kind, ValueKind::Bytes(_) | ValueKind::Duration(_));
    match value {
        YamlValue::Text(text) => check_text(setting, text),
        YamlValue::Integer(_) if takes_numbers || kind == ValueKind::Boolean => {
            check_text(setting, &value.to_string())
        }
        YamlValue::Float(_) if takes_numbers => check_text(setting, &value.to_string()),
        YamlValue::Bool(value) if kind == ValueKind::Boolean => Ok(CheckedValue::new(*value)),
        YamlValue::Bool(_) | YamlValue::Integer(_) | YamlValue::Float(_) => {
            Err(value.mismatch("text: put it in quotes"))
        }
        _ => Err(value.mismatch("text")),
    }
}

/// Also accepts `3.0` and `"3"`.
fn check_integer(value: &YamlValue, min: u32, max: u32) -> Result<CheckedValue, String> {
    let number = match value {
        YamlValue::Integer(number) => Some(*number),
        // Beyond 2^53 a float cannot represent every whole number.
        YamlValue::Float(number) if number.fract() == 0.0 && number.abs() < 9e15 => Some(*number as i128),
        YamlValue::Text(text) => text.trim().parse().ok(),
        _ => None,
    };
    let number = number.ok_or_else(|| format!("{value} is not a whole number; write {min} to {max}"))?;
    let in_range = u32::try_from(number).ok().filter(|number| (min..=max).contains(number));
    in_range
        .map(|number| CheckedValue::new(u64::from(number)))
        .ok_or_else(|| format!("{number} is out of range; write {min} to {max}"))
}

fn check_list(kind: ValueKind, value: &YamlValue) -> Result<CheckedValue, String> {
    let items_are = match kind {
        ValueKind::Choices(_) => "words",
        ValueKind::Hosts => "hosts",
        ValueKind::Networks => "addresses and networks",
        ValueKind::RegisterHomes | ValueKind::RegisterMembers => "ID=PEER",
        ValueKind::RegisterLabels { .. } => "register names",
        _ => "host:port",
    };
    let YamlValue::List(items) = value else {
        return Err(value.mismatch(&format!("a list of {items_are}")));
    };
    let max = if matches!(kind, ValueKind::RegisterLabels { .. }) { LABELS_MAX } else { ITEMS_MAX };
    if items.len() > max {
        return Err(format!("the list has {} items, but at most {max} are allowed", items.len()));
    }
    let texts = items.iter().map(|YamlNode { value, .. }| match value {
        YamlValue::Text(text) => Ok(text.as_str()),
        other => Err(other.mismatch("text: put it in quotes")),
    });
    match kind {
        ValueKind::Choices(words) if items.is_empty() => {
            Err(format!("the list is empty: use some of {}, or remove the key", words.join(", ")))
        }
        ValueKind::Choices(words) => {
            let mut chosen = Vec::new();
            for text in texts {
                let word = word_of(words, text?)?;
                if chosen.contains(&word) {
                    return Err(format!("'{word}' is given twice"));
                }
                chosen.push(word);
            }
            Ok(CheckedValue::new(chosen))
        }
        ValueKind::Hosts => {
            let hosts: Result<Vec<Except>, String> = texts.map(|text| Except::parse(text?)).collect();
            hosts.map(CheckedValue::new)
        }
        ValueKind::Networks => {
            let networks: Result<Vec<IpNetwork>, String> = texts
                .map(|text| text?.trim().parse::<IpNetwork>().map_err(|error| error.to_string()))
                .collect();
            networks.map(CheckedValue::new)
        }
        ValueKind::RegisterLabels { allows_all } => {
            let labels: Result<Vec<String>, String> =
                texts.map(|text| register_label(text?, allows_all, items.len())).collect();
            labels.map(CheckedValue::new)
        }
        ValueKind::RegisterMembers => {
            let members: Result<Vec<RegisterHome>, String> = texts.map(|text| register_home(text?)).collect();
            members.map(CheckedValue::new)
        }
        ValueKind::RegisterHomes => {
            let mut homes: Vec<RegisterHome> = Vec::new();
            for text in texts {
                let home = register_home(text?)?;
                if homes.iter().any(|other| other.id == home.id) {
                    return Err(format!("register {} is given twice: remove one of them", home.id));
                }
                homes.push(home);
            }
            if homes.len() > BRIDGE_REGISTERS_MAX {
                return Err(format!(
                    "{} registers are listed, but a bridge can share at most {BRIDGE_REGISTERS_MAX}",
                    homes.len()
                ));
            }
            Ok(CheckedValue::new(homes))
        }
        _ => {
            let read = if kind == ValueKind::AddressesOrServices { address_or_service } else { address };
            let addresses: Result<Vec<String>, String> = texts.map(|text| read(text?)).collect();
            addresses.map(CheckedValue::new)
        }
    }
}

/// Matches a word without regard to case.
fn word_of(words: &[&str], text: &str) -> Result<String, String> {
    let word = words.iter().find(|word| word.eq_ignore_ascii_case(text.trim()));
    word.map(|word| (*word).to_owned())
        .ok_or_else(|| format!("'{}' is not one of {}", excerpt(text), words.join(", ")))
}

fn check_text(setting: &SettingDefinition, text: &str) -> Result<CheckedValue, String> {
    let shown = excerpt(text);
    if setting.is_optional() && text.trim().eq_ignore_ascii_case(NONE) {
        return Ok(CheckedValue(None));
    }
    let in_range = |value: CheckedValue, range: Range, number: u64| {
        let or_none = if setting.is_optional() { ", or none" } else { "" };
        let refusal = || format!("'{shown}' is out of range; write {range}{or_none}");
        range.contains(number).then_some(value).ok_or_else(refusal)
    };
    let text_if = |is_right: bool, refusal: &str| {
        is_right.then(|| CheckedValue::new(text.to_owned())).ok_or_else(|| format!("'{shown}' {refusal}"))
    };
    match setting.kind {
        ValueKind::Duration(range) => {
            let duration = parse_duration(text)?;
            let milliseconds = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
            in_range(CheckedValue::new(duration), range, milliseconds)
        }
        ValueKind::Bytes(range) => {
            let bytes = parse_size(text)?;
            in_range(CheckedValue::new(bytes), range, bytes)
        }
        ValueKind::Socket => Ok(CheckedValue::new(parse_listen_address(text)?)),
        ValueKind::LocalSocket => local_socket(text).map(CheckedValue::new),
        ValueKind::Label => text_if(
            is_dns_label(text),
            "is not a network id: use a DNS label, 1-63 characters of a-z 0-9 -, beginning and ending with a letter or digit",
        ),
        ValueKind::PeerName => text_if(
            text.len() <= 253 && is_lower_case_name(text, "-."),
            "is not a peer name: use 1-253 characters of a-z 0-9 - ., beginning and ending with a letter or digit",
        ),
        ValueKind::TrustDomain => text_if(
            (1..=255).contains(&text.len())
                && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_')),
            "is not a trust domain: use 1-255 characters of a-z 0-9 - . _, such as example.org",
        ),
        ValueKind::Text => text_if(
            text.chars().count() <= 63 && !text.chars().any(char::is_control),
            "is too long or holds control characters: use at most 63 characters",
        ),
        ValueKind::Path => {
            let is_path = !text.is_empty() && !text.contains('\0') && text.len() <= PATH_BYTES_MAX;
            is_path
                .then(|| CheckedValue::new(PathBuf::from(text)))
                .ok_or_else(|| format!("'{shown}' is not a path"))
        }
        // The backup writer reports a location that it cannot use, so that the peer still starts.
        ValueKind::BackupLocation => text_if(
            !text.is_empty() && !text.contains(char::is_control) && text.len() <= PATH_BYTES_MAX,
            "is not a location: write s3://BUCKET/PREFIX, or a directory",
        ),
        ValueKind::Proxy => ProxyChoice::parse(text).map(CheckedValue::new),
        ValueKind::Collector => parse_collector(text).map(CheckedValue::new),
        ValueKind::Service => parse_service(text).map(CheckedValue::new),
        ValueKind::ApiAddress => {
            let address: sorcha_text::api_address::ApiAddress = text
                .parse()
                .map_err(|error: sorcha_text::api_address::ParseApiAddressError| error.to_string())?;
            Ok(CheckedValue::new(address))
        }
        ValueKind::Secret => {
            let is_secret =
                !text.is_empty() && text.len() <= SECRET_BYTES_MAX && !text.contains(char::is_control);
            is_secret.then(|| CheckedValue::new(text.to_owned())).ok_or_else(|| {
                format!("it is not a valid secret: write one line of at most {SECRET_BYTES_MAX} bytes")
            })
        }
        ValueKind::LogFilter => Ok(CheckedValue::new(parse_log_filter(text)?)),
        ValueKind::Boolean => Ok(CheckedValue::new(parse_boolean(text)?)),
        ValueKind::Choice(words) => word_of(words, text).map(CheckedValue::new),
        ValueKind::Integer { .. }
        | ValueKind::Addresses
        | ValueKind::AddressesOrServices
        | ValueKind::Hosts
        | ValueKind::Networks
        | ValueKind::Choices(_)
        | ValueKind::RegisterLabels { .. }
        | ValueKind::RegisterMembers
        | ValueKind::RegisterHomes => unreachable!("`check` handles numbers and lists"),
    }
}

/// Checks one label of an open register. `count`: the length of its list, because `*` must be the only item.
fn register_label(text: &str, allows_all: bool, count: usize) -> Result<String, String> {
    let shown = excerpt(text);
    match text {
        "*" if allows_all && count == 1 => Ok(text.to_owned()),
        "*" if allows_all => {
            Err("'*' stands for all registers: remove it, or the other register names".to_owned())
        }
        _ if text.contains('*') => Err(format!("'{shown}' is a pattern: list each register by its name")),
        _ if text.len() > LABEL_BYTES_MAX || text.contains(char::is_control) => Err(format!(
            "'{shown}' is not a valid register name: use at most {LABEL_BYTES_MAX} bytes without control characters"
        )),
        _ => Ok(text.to_owned()),
    }
}

/// `ID=PEER`. The id may be written as a UUID.
fn register_home(text: &str) -> Result<RegisterHome, String> {
    let refusal = || {
        format!(
            "'{}' is not a register with its peer: write ID=PEER, such as 0f6d2c1e8b5a4d3f9e7c6b5a49382716=berlin",
            excerpt(text)
        )
    };
    let (id, peer) = text.split_once('=').ok_or_else(refusal)?;
    let id = id.trim().replace('-', "").to_ascii_lowercase();
    let peer = peer.trim();
    let is_id = id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_peer = !peer.is_empty() && !peer.contains(char::is_whitespace);
    (is_id && is_peer).then(|| RegisterHome { id, peer: peer.to_owned() }).ok_or_else(refusal)
}

fn local_socket(text: &str) -> Result<ApiAddress, String> {
    let path = text.strip_prefix("unix:").or_else(|| text.starts_with('/').then_some(text));
    let Some(path) = path else {
        return Ok(ApiAddress::Tcp(parse_listen_address(text)?));
    };
    // The URL form `unix:///path` has two more slashes.
    let path = path.strip_prefix("//").filter(|rest| rest.starts_with('/')).unwrap_or(path);
    let is_path = path.starts_with('/') && path.len() <= SOCKET_PATH_BYTES_MAX && !path.contains('\0');
    is_path.then(|| ApiAddress::Unix(path.into())).ok_or_else(|| {
        format!(
            "'{}' is not a Unix socket: write unix:/ and an absolute path of at most {SOCKET_PATH_BYTES_MAX} bytes",
            excerpt(text)
        )
    })
}

fn address(text: &str) -> Result<String, String> {
    Ok(parse_host_port(text, None)?.to_string())
}

/// `host:port`, or the name of a service (RFC 2782).
fn address_or_service(text: &str) -> Result<String, String> {
    let text = text.trim();
    if !text.starts_with('_') || text.contains(':') {
        return address(text);
    }
    let refusal = || {
        format!(
            "'{}' is not the name of a service: write _service._tcp.domain, such as _sorcha._tcp.example.org",
            excerpt(text)
        )
    };
    is_service(text).then(|| text.to_owned()).ok_or_else(refusal)
}

/// `_service._tcp.domain`.
fn is_service(text: &str) -> bool {
    let mut labels = text.splitn(3, '.');
    let service = labels.next().and_then(|label| label.strip_prefix('_')).is_some_and(is_host_name);
    service && labels.next() == Some("_tcp") && labels.next().is_some_and(is_host_name)
}
