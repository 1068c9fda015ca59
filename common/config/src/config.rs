//! Builds a peer's `Config` from the unchecked values of file and environment. Each setting is checked alone
//! or gets its default, then the proxy is chosen, and then the rules between settings are checked.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use sorcha_settings::proxy::{self, Credentials, Except, Proxy, ProxyChoice};
use sorcha_settings::{ApiAddress, Config, ListenSection, PEER, ProxySection};
use sorcha_text::environment::{clean_value, split_list, without_comment};
use sorcha_text::{YamlValue, format_duration};

use crate::Surroundings;
use crate::problem::{Origin, Problem};
use crate::raw_values::{RawValue, RawValues};
use crate::source::read_section;

/// Variables with the proxy, and with hosts that are dialled directly. The first that is not empty applies.
pub(crate) const HTTPS_VARIABLES: [&str; 2] = ["HTTPS_PROXY", "https_proxy"];
pub(crate) const EXCEPT_VARIABLES: [&str; 2] = ["NO_PROXY", "no_proxy"];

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
    let (mut config, mut invalid) = read_section::<Config>(&PEER, raw_values, surroundings);
    // A refused setting holds its default, which might select a proxy that the user does not want.
    if !invalid.iter().any(|problem| ["proxy.url", "proxy.except"].contains(&problem.key.as_str())) {
        match find_proxy(&config.proxy_settings, raw_values, &surroundings.environment, warnings) {
            Ok(proxy) => config.proxy = proxy,
            Err(problem) => invalid.push(problem),
        }
    }
    if !invalid.is_empty() {
        problems.extend(invalid);
        return None;
    }
    if config.listen.ipv6 {
        widen_to_ipv6(&mut config.listen);
    }
    if !raw_values.contains_key("listen.tokenFile") {
        config.listen.token_file = Some(config.default_token_file());
    }
    let of_several = check_together(&config).into_iter();
    problems.extend(of_several.map(|(key, message)| Problem::new(key, origin(raw_values, key), message)));
    config.backup.is_key_waived =
        config.backup.key_file.is_none() && raw_values.contains_key("backup.keyFile");
    Some(config)
}

/// Replaces `0.0.0.0` by `[::]`, which accepts both IPv4 and IPv6, as `listen.ipv6` asks.
fn widen_to_ipv6(listen: &mut ListenSection) {
    for address in [&mut listen.peer, &mut listen.admin].into_iter().chain(&mut listen.applications) {
        if address.ip() == IpAddr::V4(Ipv4Addr::UNSPECIFIED) {
            address.set_ip(Ipv6Addr::UNSPECIFIED.into());
        }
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

/// The proxy of the file, or that of `HTTPS_PROXY` if `proxy.url` is `environment`.
fn find_proxy(
    settings: &ProxySection,
    raw_values: &RawValues,
    environment: &BTreeMap<String, String>,
    warnings: &mut Vec<Problem>,
) -> Result<Option<Proxy>, Problem> {
    let mut except = settings.except.clone();
    let (address, credentials, origin) = match &settings.url {
        ProxyChoice::None => return Ok(None),
        ProxyChoice::At(address) => (address.clone(), Credentials::None, origin(raw_values, "proxy.url")),
        ProxyChoice::Environment => {
            let Some((variable, url)) = first_of(environment, HTTPS_VARIABLES) else { return Ok(None) };
            let origin = Origin::Environment(variable.to_owned());
            let (address, credentials) = proxy::parse_url(url).map_err(|reason| {
                let message = format!("{reason}. To dial without a proxy, set proxy.url to none");
                Problem::new("proxy.url", origin.clone(), message)
            })?;
            if let Some((variable, list)) = first_of(environment, EXCEPT_VARIABLES) {
                except.extend(exceptions_of_environment(variable, list, warnings));
            }
            (address, credentials, origin)
        }
    };
    let credentials = settings.credentials_directory.clone().map_or(credentials, Credentials::Directory);
    Ok(Some(Proxy { address, credentials, except, origin }))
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
    if config.discovery.forget_after < config.discovery.heartbeat_interval * 2 {
        let message = format!(
            "{} is less than twice discovery.heartbeatInterval ({}): a peer would be forgotten before it can answer",
            format_duration(config.discovery.forget_after),
            format_duration(config.discovery.heartbeat_interval)
        );
        found.push(("discovery.forgetAfter", message));
    }
    let mut listening = vec![("listen.peer", config.listen.peer)];
    if let ApiAddress::Tcp(api) = config.listen.api {
        listening.push(("listen.api", api));
        if !api.ip().is_loopback()
            && config.listen.token_file.is_none()
            && config.listen.applications_file.is_none()
        {
            let message = format!(
                "'{api}' would open the local API to other machines without a token: use 127.0.0.1:{}, or unix:/path, or remove `listen.tokenFile: none`",
                api.port()
            );
            found.push(("listen.api", message));
        }
    }
    listening.push(("listen.admin", config.listen.admin));
    if let Some(address) = config.listen.applications {
        listening.push(("listen.applications", address));
        if config.listen.applications_directory.is_none() {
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
