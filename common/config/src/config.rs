//! `Config`, the validated configuration of a peer, and how it is built from the unchecked values of file and
//! environment: each setting is checked alone or gets its default, then the rules between settings are
//! checked.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use sorcha_settings::{PEER, Program, SettingDefinition};
use sorcha_text::environment::{clean_value, split_list, without_comment};
use sorcha_text::{IpNetwork, YamlValue, format_duration};

use crate::Surroundings;
use crate::check::{ApiAddress, CheckedValue, check};
use crate::problem::{Origin, Problem};
use crate::proxy::{self, Credentials, Except, Proxy, ProxyChoice};
use crate::raw_values::{RawValue, RawValues, clean};

/// A validated configuration. The reference page explains each key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// `networkId`.
    pub network_id: String,
    /// `trustDomain`.
    pub trust_domain: String,
    /// `name`.
    pub name: String,
    /// `site`; may be empty.
    pub site: String,
    /// `zone`; may be empty.
    pub zone: String,
    /// `listen.peer`.
    pub listen_peer: SocketAddr,
    /// `listen.api`.
    pub listen_api: ApiAddress,
    /// `listen.admin`.
    pub listen_admin: SocketAddr,
    /// `listen.tokenFile`.
    pub token_file: Option<PathBuf>,
    /// `listen.applicationsFile`.
    pub applications_file: Option<PathBuf>,
    /// `listen.applications`.
    pub listen_applications: Option<SocketAddr>,
    /// `listen.applicationsDirectory`.
    pub applications_directory: Option<PathBuf>,
    /// `listen.gateways`.
    pub gateways: Vec<IpNetwork>,
    /// `advertise`, each `host:port`.
    pub advertise: Vec<String>,
    /// `bootstrap.addresses`, each `host:port` or `_service._tcp.domain`.
    pub bootstrap: Vec<String>,
    /// `discovery.refreshInterval`.
    pub refresh_interval: Duration,
    /// `discovery.heartbeatInterval`.
    pub heartbeat_interval: Duration,
    /// `discovery.forgetAfter`.
    pub forget_after: Duration,
    /// `discovery.lan`.
    pub discovers_lan: bool,
    /// `nat`.
    pub nat: Nat,
    /// `tls.directory`.
    pub tls_directory: PathBuf,
    /// `tls.enrolment`.
    pub tls_enrolment: Option<PathBuf>,
    /// `state.directory`.
    pub state_directory: PathBuf,
    /// `state.durable`.
    pub durable: bool,
    /// `state.cacheBytesMax`.
    pub cache_bytes_max: u64,
    /// `retention.age`.
    pub retention_age: Option<Duration>,
    /// `retention.bytes`.
    pub retention_bytes: Option<u64>,
    /// `retention.idempotencyKeys`.
    pub idempotency_key_age: Duration,
    /// `backup`, if it has a location.
    pub backup: Option<Backup>,
    /// `registers`.
    pub registers: Registers,
    /// `links.compression`.
    pub compression: Compression,
    /// `links.climbAfter`.
    pub climb_after: Duration,
    /// `links.rungs`, best first, one at least.
    pub transports: Vec<LinkTransport>,
    /// `links.uploadMax`, bytes a second.
    pub upload_max: Option<u64>,
    /// `links.downloadMax`, bytes a second.
    pub download_max: Option<u64>,
    /// `proxy`, or the proxy of the environment.
    pub proxy: Option<Proxy>,
    /// `limits.bodyBytesMax`.
    pub body_bytes_max: u64,
    /// `limits.submitBytesMax`.
    pub submit_bytes_max: u64,
    /// `limits.linksMax`.
    pub links_max: usize,
    /// `limits.submissionsMax`.
    pub submissions_max: usize,
    /// `log.level`.
    pub log_level: String,
    /// `log.format`.
    pub log_format: LogFormat,
    /// `traces`, where there is a collector.
    pub traces: Option<Traces>,
    /// `shutdown.deadline`.
    pub shutdown_deadline: Duration,
}

impl Config {
    /// The SPIFFE URI that the peer's certificate must carry.
    pub fn uri(&self) -> String {
        format!("spiffe://{}/{}/{}", self.trust_domain, self.network_id, self.name)
    }
}

/// How a peer handles NATs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nat {
    /// `nat.detect`.
    pub detect: bool,
    /// `nat.stunServers`, each `host:port`.
    pub stun_servers: Vec<String>,
    /// `nat.answerStun`.
    pub answer_stun: bool,
    /// `nat.portMapping`.
    pub port_mapping: bool,
    /// `nat.holePunching`.
    pub hole_punching: bool,
}

/// The backup that a peer writes itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// `backup.to`.
    pub to: String,
    /// `backup.keyFile`.
    pub key_file: Option<PathBuf>,
    /// `backup.credentials`.
    pub credentials: Option<PathBuf>,
    /// `backup.every`.
    pub every: Duration,
    /// `backup.retention`.
    pub retention: Option<Duration>,
    /// `backup.erasureDelay`.
    pub erasure_delay: Duration,
}

/// Which registers (named series of transactions) a peer stores, and whether only the operator may create and
/// change private ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registers {
    /// `registers.hold`: labels of open registers, or only `*` for all.
    pub hold: Vec<String>,
    /// `registers.open`.
    pub open: Vec<String>,
    /// `registers.onlyListed`.
    pub allows_only_listed: bool,
    /// Whether `registers.declaredBy` is `operator`.
    pub is_declared_by_operator: bool,
}

/// How bodies are compressed on links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// With LZ4, if that saves bytes and the remote peer supports it.
    Lz4,
    /// Not at all.
    None,
}

/// The transports of a link, best first: the values of `links.rungs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkTransport {
    /// `stream`.
    Stream,
    /// `exchange`.
    Exchange,
    /// `rest`.
    Rest,
}

/// The collector of traces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Traces {
    /// `traces.collector`, as `host:port`.
    pub collector: String,
    /// `traces.oneIn`.
    pub one_in: u64,
}

/// How log lines are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object per line.
    Json,
}

/// Builds the configuration; none if a value is missing or wrong. What is wrong is added to `problems`.
pub(crate) fn build(
    raw_values: &RawValues,
    surroundings: &Surroundings,
    problems: &mut Vec<Problem>,
    warnings: &mut Vec<Problem>,
) -> Option<Config> {
    if let Some(problem) = newer_version(raw_values) {
        problems.push(problem);
        return None;
    }
    let known = problems.len();
    let mut values = Values::check(&PEER, raw_values, surroundings.host_name.as_deref(), problems);
    let proxy = find_proxy(&mut values, raw_values, &surroundings.environment, problems, warnings);
    if problems.len() > known {
        return None;
    }
    let with_ipv6 = values.take("listen.ipv6");
    let listen = |address: SocketAddr| match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) if with_ipv6 => (Ipv6Addr::UNSPECIFIED, address.port()).into(),
        _ => address,
    };
    let is_compressed = values.take::<String>("links.compression") != "none";
    let logs_json = values.take::<String>("log.format") == "json";
    let words: Vec<String> = values.take("links.rungs");
    let transports = [
        ("stream", LinkTransport::Stream),
        ("exchange", LinkTransport::Exchange),
        ("rest", LinkTransport::Rest),
    ]
    .into_iter();
    let config = Config {
        network_id: values.take("networkId"),
        trust_domain: values.take("trustDomain"),
        name: values.take("name"),
        site: values.take("site"),
        zone: values.take("zone"),
        listen_peer: listen(values.take("listen.peer")),
        listen_api: values.take("listen.api"),
        listen_admin: listen(values.take("listen.admin")),
        token_file: values.take_optional("listen.tokenFile"),
        applications_file: values.take_optional("listen.applicationsFile"),
        listen_applications: values.take_optional("listen.applications").map(listen),
        applications_directory: values.take_optional("listen.applicationsDirectory"),
        gateways: values.take("listen.gateways"),
        advertise: values.take("advertise"),
        bootstrap: values.take("bootstrap.addresses"),
        refresh_interval: values.take("discovery.refreshInterval"),
        heartbeat_interval: values.take("discovery.heartbeatInterval"),
        forget_after: values.take("discovery.forgetAfter"),
        discovers_lan: values.take("discovery.lan"),
        nat: Nat {
            detect: values.take("nat.detect"),
            stun_servers: values.take("nat.stunServers"),
            answer_stun: values.take("nat.answerStun"),
            port_mapping: values.take("nat.portMapping"),
            hole_punching: values.take("nat.holePunching"),
        },
        tls_directory: values.take("tls.directory"),
        tls_enrolment: values.take_optional("tls.enrolment"),
        state_directory: values.take("state.directory"),
        durable: values.take("state.durable"),
        cache_bytes_max: values.take("state.cacheBytesMax"),
        retention_age: values.take_optional("retention.age"),
        retention_bytes: values.take_optional("retention.bytes"),
        idempotency_key_age: values.take("retention.idempotencyKeys"),
        backup: values.take_optional("backup.to").map(|to| Backup {
            to,
            key_file: values.take_optional("backup.keyFile"),
            credentials: values.take_optional("backup.credentials"),
            every: values.take("backup.every"),
            retention: values.take_optional("backup.retention"),
            erasure_delay: values.take("backup.erasureDelay"),
        }),
        registers: Registers {
            hold: values.take("registers.hold"),
            open: values.take("registers.open"),
            allows_only_listed: values.take("registers.onlyListed"),
            is_declared_by_operator: values.take::<String>("registers.declaredBy") == "operator",
        },
        compression: if is_compressed { Compression::Lz4 } else { Compression::None },
        climb_after: values.take("links.climbAfter"),
        transports: transports
            .filter(|(word, _)| words.iter().any(|it| it == word))
            .map(|(_, transport)| transport)
            .collect(),
        upload_max: values.take_optional("links.uploadMax"),
        download_max: values.take_optional("links.downloadMax"),
        proxy,
        body_bytes_max: values.take("limits.bodyBytesMax"),
        submit_bytes_max: values.take("limits.submitBytesMax"),
        links_max: values.take::<u64>("limits.linksMax") as usize,
        submissions_max: values.take::<u64>("limits.submissionsMax") as usize,
        log_level: values.take("log.level"),
        log_format: if logs_json { LogFormat::Json } else { LogFormat::Text },
        traces: values
            .take_optional("traces.collector")
            .map(|collector| Traces { collector, one_in: values.take("traces.oneIn") }),
        shutdown_deadline: values.take("shutdown.deadline"),
    };
    let of_several = check_together(&config).into_iter();
    problems.extend(of_several.map(|(key, message)| Problem::new(key, origin(raw_values, key), message)));
    warnings.extend(find_backup_without_location(raw_values));
    Some(config)
}

/// Other settings of the backup suggest that the administrator expects one. `backup.to: none` turns it off on
/// purpose.
fn find_backup_without_location(raw_values: &RawValues) -> Option<Problem> {
    if raw_values.contains_key("backup.to") {
        return None;
    }
    let (key, raw) = raw_values.iter().find(|(key, _)| key.starts_with("backup."))?;
    let message = "no backup is written, because backup.to is missing: set it to a bucket or a directory";
    Some(Problem::new(key, raw.origin.clone(), message.to_owned()))
}

/// The checked values by key. A setting with an invalid value has no entry.
pub struct Values(BTreeMap<&'static str, CheckedValue>);

impl Values {
    /// Checks every setting of a program.
    pub(crate) fn check(
        program: &Program,
        raw_values: &RawValues,
        host_name: Option<&str>,
        problems: &mut Vec<Problem>,
    ) -> Self {
        let mut values = BTreeMap::new();
        for setting in program.settings {
            match read(program, setting, raw_values, host_name) {
                Ok(value) => _ = values.insert(setting.key, value),
                Err(problem) => problems.push(problem),
            }
        }
        Self(values)
    }

    /// Takes the value of a setting.
    ///
    /// # Panics
    /// If the setting does not exist or has another type, or if it was taken before: keys and types are
    /// constants in the code.
    pub fn take<T: 'static>(&mut self, key: &str) -> T {
        self.take_optional(key).expect("the table has each key, and each is read once")
    }

    /// Takes the value of a setting; none if it is turned off. Panics like [`Values::take`].
    pub fn take_optional<T: 'static>(&mut self, key: &str) -> Option<T> {
        let value = self.0.remove(key)?.0?.downcast();
        Some(*value.expect("the table of settings gives this one another type"))
    }
}

fn newer_version(raw_values: &RawValues) -> Option<Problem> {
    let RawValue { value: YamlValue::Integer(version), origin } = raw_values.get("configVersion")? else {
        return None;
    };
    let newest = crate::CONFIG_VERSION;
    let message = format!(
        "{version} is newer than this program reads (up to {newest}): update sorcha-peer, or write the file for version {newest}"
    );
    (*version > i128::from(newest)).then(|| Problem::new("configVersion", origin.clone(), message))
}

/// The value of a setting, or its default.
fn read(
    program: &Program,
    setting: &SettingDefinition,
    raw_values: &RawValues,
    host_name: Option<&str>,
) -> Result<CheckedValue, Problem> {
    if let Some(RawValue { value, origin }) = raw_values.get(setting.key) {
        return check(setting, value).map_err(|message| Problem::new(setting.key, origin.clone(), message));
    }
    let host_name = host_name.unwrap_or_default().to_ascii_lowercase();
    let default = if setting.key == "name" { host_name.as_str() } else { setting.default };
    check(setting, &clean(setting.kind, &YamlValue::Text(default.to_owned()))).map_err(|_| {
        let message = if setting.key == "name" {
            format!(
                "it is missing, and the host name '{host_name}' is not a peer name: set it, or SORCHA_NAME"
            )
        } else {
            format!("it is missing: set it, or {}", program.variable(setting))
        };
        Problem::new(setting.key, Origin::Nowhere, message)
    })
}

/// The proxy of the file, or that of `HTTPS_PROXY` if `proxy.url` is `environment`.
fn find_proxy(
    values: &mut Values,
    raw_values: &RawValues,
    environment: &BTreeMap<String, String>,
    problems: &mut Vec<Problem>,
    warnings: &mut Vec<Problem>,
) -> Option<Proxy> {
    // A missing value was wrong, and is in `problems` already.
    let choice: ProxyChoice = values.take_optional("proxy.url")?;
    let mut except: Vec<Except> = values.take_optional("proxy.except")?;
    let (address, credentials, origin) = match choice {
        ProxyChoice::None => return None,
        ProxyChoice::At(address) => (address, Credentials::None, origin(raw_values, "proxy.url")),
        ProxyChoice::Environment => {
            let (variable, url) = first_of(environment, proxy::HTTPS_VARIABLES)?;
            let origin = Origin::Environment(variable.to_owned());
            let (address, credentials) = match proxy::parse_url(url) {
                Ok(read) => read,
                Err(message) => {
                    let message = format!("{message}. To dial without a proxy, set proxy.url to none");
                    problems.push(Problem::new("proxy.url", origin, message));
                    return None;
                }
            };
            if let Some((variable, list)) = first_of(environment, proxy::EXCEPT_VARIABLES) {
                except.extend(exceptions_of_environment(variable, list, warnings));
            }
            (address, credentials, origin)
        }
    };
    let directory = values.take_optional("proxy.credentialsDirectory");
    let credentials = directory.map_or(credentials, Credentials::Directory);
    Some(Proxy { address, credentials, except, origin })
}

/// The valid entries of `NO_PROXY`. Other entries are only warnings, because other programs support other
/// forms.
fn exceptions_of_environment(variable: &str, list: &str, warnings: &mut Vec<Problem>) -> Vec<Except> {
    // Java separates entries by bars.
    let items = list.split('|').flat_map(split_list);
    let read = items.filter_map(|item| {
        let warn = |message| {
            let origin = Origin::Environment(variable.to_owned());
            warnings.push(Problem::new("proxy.except", origin, format!("{message}. It is ignored")));
        };
        Except::parse(item).map_err(warn).ok()
    });
    read.collect()
}

/// The first of two variables that is set.
fn first_of<'a>(
    environment: &'a BTreeMap<String, String>,
    names: [&'static str; 2],
) -> Option<(&'static str, &'a str)> {
    let text = |name| {
        environment.get(name).map(|text| clean_value(without_comment(text))).filter(|text| !text.is_empty())
    };
    names.into_iter().find_map(|name| Some((name, text(name)?)))
}

/// Checks rules between settings. Returns the key to change and the reason.
fn check_together(config: &Config) -> Vec<(&'static str, String)> {
    let mut found = Vec::new();
    if config.forget_after < config.heartbeat_interval * 2 {
        let message = format!(
            "{} is less than twice discovery.heartbeatInterval ({}): a peer would be forgotten before it can answer",
            format_duration(config.forget_after),
            format_duration(config.heartbeat_interval)
        );
        found.push(("discovery.forgetAfter", message));
    }
    let mut listening = vec![("listen.peer", config.listen_peer)];
    if let ApiAddress::Tcp(api) = config.listen_api {
        listening.push(("listen.api", api));
        if !api.ip().is_loopback() && config.token_file.is_none() && config.applications_file.is_none() {
            let message = format!(
                "'{api}' would open the local API to other machines without a token: use 127.0.0.1:{}, or unix:/path, or set listen.tokenFile",
                api.port()
            );
            found.push(("listen.api", message));
        }
    }
    listening.push(("listen.admin", config.listen_admin));
    if let Some(address) = config.listen_applications {
        listening.push(("listen.applications", address));
        if config.applications_directory.is_none() {
            let message = format!(
                "'{address}' needs a certificate and a list of applications: set listen.applicationsDirectory"
            );
            found.push(("listen.applications", message));
        }
    }
    for (index, (key, address)) in listening.iter().enumerate() {
        if let Some((other, _)) = listening[..index].iter().find(|(_, other)| collide(*address, *other)) {
            found.push((key, format!("'{address}' is used by {other} already: give each its own port")));
        }
    }
    found
}

fn collide(one: SocketAddr, other: SocketAddr) -> bool {
    let same_address = one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() != 0 && one.port() == other.port() && same_address
}

fn origin(raw_values: &RawValues, key: &str) -> Origin {
    raw_values.get(key).map_or(Origin::Nowhere, |value| value.origin.clone())
}
