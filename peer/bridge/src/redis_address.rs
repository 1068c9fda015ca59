//! Parses the setting `services.redis`: a URL, or a connection string of .NET's client StackExchange.Redis,
//! as Sorcha's `ConnectionStrings__Redis` has it. The setting may contain a password, so no error repeats it.

use std::collections::HashMap;

use redis::{ConnectionAddr, ConnectionInfo, IntoConnectionInfo as _, RedisConnectionInfo};

const FORMS: &str = "write host:port, or a redis:// or rediss:// URL";

/// Where to find the primary Redis server.
#[derive(Debug, Clone)]
pub(crate) struct RedisAddress {
    /// The primary and its replicas in any order, or Sentinels. Never empty; the length of the setting limits
    /// their number.
    pub(crate) servers: Vec<ConnectionInfo>,
    /// If it is set, the servers are Sentinels that know the primary under this name.
    pub(crate) service_name: Option<String>,
}

impl RedisAddress {
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let is_url = text.split_once("://").is_some_and(|(scheme, _)| !scheme.contains('='));
        if is_url { Self::parse_url(text.trim()) } else { Self::parse_connection_string(text) }
    }

    fn parse_url(text: &str) -> Result<Self, &'static str> {
        let server = text.into_connection_info().map_err(|_| FORMS)?;
        if matches!(server.addr(), ConnectionAddr::TcpTls { insecure: true, .. }) {
            return Err(
                "the bridge always verifies the certificate: remove #insecure, and set SSL_CERT_FILE to the file of your CA",
            );
        }
        Ok(Self { servers: vec![server], service_name: None })
    }

    /// Ignores the options that only tune .NET's client, such as `abortConnect`.
    fn parse_connection_string(text: &str) -> Result<Self, &'static str> {
        let mut options = HashMap::new();
        let mut endpoints = Vec::new();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            if let Some((name, value)) = part.split_once('=') {
                options.insert(name.trim().to_ascii_lowercase(), value.trim());
            } else {
                endpoints.push(part);
            }
        }
        let option = |name: &str| options.get(name).copied().filter(|value| !value.is_empty());

        let mut settings = RedisConnectionInfo::default();
        if let Some(user) = option("user") {
            settings = settings.set_username(user);
        }
        if let Some(password) = option("password") {
            settings = settings.set_password(password);
        }
        if let Some(database) = option("defaultdatabase") {
            settings = settings.set_db(database.parse().map_err(|_| "the database must be a number")?);
        }

        let service_name = option("servicename").map(str::to_owned);
        let uses_tls = option("ssl").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let servers: Vec<ConnectionInfo> = endpoints
            .into_iter()
            .filter_map(|endpoint| parse_endpoint(endpoint, uses_tls, service_name.is_some()))
            .map(|server| server.set_redis_settings(settings.clone()))
            .collect();
        if servers.is_empty() {
            return Err(FORMS);
        }
        for server in &servers {
            if let ConnectionAddr::TcpTls { host, .. } = server.addr()
                && option("sslhost").is_some_and(|name| !name.eq_ignore_ascii_case(host))
            {
                return Err(
                    "the bridge cannot verify an sslHost that differs from the host: connect to the name in the certificate",
                );
            }
        }
        Ok(Self { servers, service_name })
    }
}

/// Reads `host` or `host:port`, with the default ports of StackExchange.Redis.
fn parse_endpoint(endpoint: &str, uses_tls: bool, is_sentinel: bool) -> Option<ConnectionInfo> {
    let lacks_port = !endpoint.contains(':') || endpoint.ends_with(']');
    let port = match (lacks_port, is_sentinel, uses_tls) {
        (true, true, _) => ":26379",
        (true, false, true) => ":6380",
        _ => "",
    };
    let scheme = if uses_tls { "rediss" } else { "redis" };
    format!("{scheme}://{endpoint}{port}").into_connection_info().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_read_as_a_url_or_as_sorcha_writes_it() {
        for (text, endpoints, password, uses_tls) in [
            (" redis ", "redis:6379", None, false),
            ("cache:7,abortConnect=false,Password=a=b", "cache:7", Some("a=b"), false),
            ("redis://:secret@cache:7/1", "cache:7", Some("secret"), false),
            ("rediss://:secret@cache:7", "cache:7", Some("secret"), true),
            ("cache:7,password=a://b,ssl=true", "cache:7", Some("a://b"), true),
            ("ssl = True, cache, sslHost=Cache, password=,", "cache:6380", None, true),
            ("replica,primary:7,ssl=false", "replica:6379 primary:7", None, false),
            ("one,two:7,serviceName=main", "one:26379 two:7", None, false),
        ] {
            let servers = RedisAddress::parse(text).expect(text).servers;
            let read: Vec<String> = servers.iter().map(|server| server.addr().to_string()).collect();
            assert_eq!(read.join(" "), endpoints);
            for server in servers {
                assert_eq!(server.redis_settings().password(), password, "{text}");
                assert_eq!(matches!(server.addr(), ConnectionAddr::TcpTls { .. }), uses_tls, "{text}");
            }
        }
    }

    #[test]
    fn a_form_that_cannot_work_is_refused_with_its_reason() {
        for (text, reason) in [
            ("http://cache", "host:port"),
            ("cache:port", "host:port"),
            ("password=secret", "host:port"),
            ("cache,defaultDatabase=first", "a number"),
            ("rediss://cache/#insecure", "SSL_CERT_FILE"),
            ("cache,ssl=true,sslHost=other", "sslHost"),
        ] {
            assert!(RedisAddress::parse(text).expect_err(text).contains(reason), "{text}");
        }
    }
}
