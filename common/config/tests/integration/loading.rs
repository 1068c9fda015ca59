//! Reading configurations: good ones, and every way to be wrong.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use sorcha_config::problem::Origin;
use sorcha_config::proxy::{Credentials, Proxy};
use sorcha_config::{ApiAddress, ConfigFile, LogFormat, Mode, Surroundings, load, reference_markdown};
use sorcha_settings::{Compression, NatSection, SETTINGS, TracesSection, TransportKind};

pub(crate) const LEAST: &str = "networkId: net\ntrustDomain: example.org\nname: alice\n";

pub(crate) fn surroundings(variables: &[(&str, &str)]) -> Surroundings {
    let environment =
        variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    Surroundings { environment, host_name: Some("host-1".into()) }
}

#[track_caller]
fn refused(yaml: &str, mode: Mode) -> String {
    load(yaml, &surroundings(&[]), mode).expect_err("it should be refused").to_string()
}

#[test]
fn the_least_file_takes_every_default() {
    let loaded = load(LEAST, &Surroundings::default(), Mode::Strict).unwrap();
    assert!(loaded.warnings.is_empty());
    let config = loaded.config;
    assert_eq!(config.uri(), "spiffe://example.org/net/alice");
    assert_eq!(config.listen.peer, "[::]:7450".parse().unwrap());
    assert_eq!(config.listen.api, ApiAddress::Tcp("127.0.0.1:7451".parse().unwrap()));
    assert_eq!(config.listen.admin, "127.0.0.1:7452".parse().unwrap());
    assert_eq!(config.discovery.refresh_interval, Duration::from_secs(900));
    assert_eq!(config.discovery.heartbeat_interval, Duration::from_secs(5));
    assert_eq!(config.discovery.forget_after, Duration::from_secs(60));
    assert_eq!(config.tls.directory, Path::new("/var/lib/sorcha/tls"));
    assert_eq!(config.state.directory, Path::new("/var/lib/sorcha"));
    assert_eq!((config.state.cache_bytes_max, config.limits.body_bytes_max), (32 << 20, 64 << 20));
    assert_eq!((config.retention.age, config.retention.bytes), (None, None));
    assert_eq!((config.limits.links_max, config.limits.submissions_max), (1024, 4096));
    assert_eq!(
        (config.links.compression, config.links.climb_after),
        (Compression::Lz4, Duration::from_secs(45))
    );
    assert_eq!((config.state.durable, config.limits.submit_bytes_max), (true, 256 << 20));
    assert_eq!((config.log.level.as_str(), config.log.format), ("info", LogFormat::Text));
    assert_eq!(config.shutdown.deadline, Duration::from_secs(10));
    let nat = NatSection {
        detect: true,
        stun_servers: Vec::new(),
        answer_stun: true,
        port_mapping: false,
        hole_punching: true,
    };
    assert_eq!((config.nat, config.traces.collector), (nat, None));
    assert_eq!(
        (config.links.rungs, config.proxy),
        (vec![TransportKind::Stream, TransportKind::Exchange, TransportKind::Rest], None)
    );
    assert!(config.site.is_empty() && config.advertise.is_empty() && config.bootstrap.addresses.is_empty());
}

fn everything() -> ConfigFile {
    ConfigFile::default()
        .with("configVersion", 1)
        .with("networkId", "net")
        .with("trustDomain", "example.org")
        .with("name", "bob-0")
        .with("site", "rack 7: \"left\"")
        .with("zone", "eu-west-2a")
        .with("node", "worker-1")
        .with("listen.peer", "127.0.0.1:0")
        .with("listen.api", "unix:/run/api.sock")
        .with("listen.admin", "[::1]:9000")
        .with("listen.tokenFile", "/run/token")
        .with("listen.applicationsFile", "/run/applications.yaml")
        .with("listen.applications", "127.0.0.1:9001")
        .with("listen.applicationsDirectory", "/run/applications")
        .with("listen.ipv6", true)
        .with("listen.gateways", vec!["10.244.0.0/16", "2001:db8::7"])
        .with("advertise", vec!["peer.example.org:7450", "[2001:db8::1]:7450"])
        .with("bootstrap.addresses", vec!["10.0.0.1:7450", "_sorcha._tcp.example.org"])
        .with("discovery.refreshInterval", "1s")
        .with("discovery.heartbeatInterval", "250ms")
        .with("discovery.forgetAfter", "1h30m")
        .with("discovery.lan", false)
        .with("nat.detect", false)
        .with("nat.stunServers", vec!["stun.example.org:3478"])
        .with("nat.answerStun", false)
        .with("nat.portMapping", true)
        .with("nat.holePunching", false)
        .with("tls.directory", "tls")
        .with("tls.enrolment", "enrolment")
        .with("state.directory", "state")
        .with("state.durable", false)
        .with("state.cacheBytesMax", "1Gi")
        .with("retention.age", "30d")
        .with("retention.bytes", "10Gi")
        .with("retention.privateAge", "14d")
        .with("retention.idempotencyKeys", "7d")
        .with("backup.to", "s3://bucket/ledger")
        .with("backup.keyFile", "backup.key")
        .with("backup.credentials", "s3")
        .with("backup.every", "5m")
        .with("backup.retention", "90d")
        .with("backup.erasureDelay", "1d")
        .with("registers.hold", vec!["news"])
        .with("registers.open", vec!["example.org/old"])
        .with("registers.onlyListed", true)
        .with("registers.declaredBy", "operator")
        .with("links.compression", "none")
        .with("links.climbAfter", "2m")
        .with("links.rungs", vec!["rest", "stream"])
        .with("links.uploadMax", "512Ki")
        .with("links.downloadMax", "2Mi")
        .with("proxy.url", "http://proxy.example:3128")
        .with("proxy.except", vec![".example", "10.0.0.0/8"])
        .with("proxy.credentialsDirectory", "/run/proxy")
        .with("limits.bodyBytesMax", "1M")
        .with("limits.submitBytesMax", "2Mi")
        .with("limits.linksMax", 7)
        .with("limits.submissionsMax", 9)
        .with("log.level", "info,sorcha_peer::store=debug")
        .with("log.format", "json")
        .with("traces.collector", "http://collector.example")
        .with("traces.oneIn", 7)
        .with("shutdown.deadline", "3s")
}

#[test]
fn a_file_built_in_memory_loads_with_the_given_values() {
    let config = everything().check().unwrap();
    assert_eq!(config.site, "rack 7: \"left\"");
    assert_eq!(config.listen.api, ApiAddress::Unix("/run/api.sock".into()));
    assert!(config.listen.gateways[0].contains([10, 244, 3, 4].into()) && config.listen.gateways.len() == 2);
    assert_eq!(config.advertise, ["peer.example.org:7450", "[2001:db8::1]:7450"]);
    assert_eq!(config.bootstrap.addresses, ["10.0.0.1:7450", "_sorcha._tcp.example.org"]);
    let stun_servers = vec!["stun.example.org:3478".to_owned()];
    assert_eq!(
        config.nat,
        NatSection {
            detect: false,
            stun_servers,
            answer_stun: false,
            port_mapping: true,
            hole_punching: false
        }
    );
    assert_eq!(config.discovery.forget_after, Duration::from_secs(5400));
    assert_eq!((config.state.cache_bytes_max, config.limits.body_bytes_max), (1 << 30, 1_000_000));
    let age = Some(Duration::from_secs(30 * 86_400));
    assert_eq!((config.retention.age, config.retention.bytes), (age, Some(10 << 30)));
    assert_eq!(config.retention.idempotency_keys, Duration::from_secs(7 * 86_400));
    assert_eq!((config.limits.links_max, config.limits.submissions_max), (7, 9));
    assert_eq!((config.links.upload_max, config.links.download_max), (Some(512 << 10), Some(2 << 20)));
    assert_eq!(
        (config.links.compression, config.links.climb_after),
        (Compression::None, Duration::from_secs(120))
    );
    assert_eq!((config.state.durable, config.limits.submit_bytes_max), (false, 2 << 20));
    assert_eq!(config.links.rungs, [TransportKind::Stream, TransportKind::Rest]);
    let proxy = config.proxy.unwrap();
    assert_eq!(proxy.address, "proxy.example:3128");
    assert_eq!(proxy.credentials, Credentials::Directory("/run/proxy".into()));
    assert!(proxy.is_for("bob.test:1") && !proxy.is_for("bob.example:1") && !proxy.is_for("10.1.2.3:1"));
    let collector = Some("collector.example:4318".to_owned());
    assert_eq!(config.traces, TracesSection { collector, one_in: 7 });
    assert_eq!((config.log.format, config.listen.peer.port()), (LogFormat::Json, 0));
    let yaml = everything().to_yaml();
    assert_eq!(serde_saphyr::from_str::<ConfigFile>(&yaml).unwrap(), everything());
    assert_eq!(ConfigFile::default().to_yaml().trim(), "{}");
    let error = ConfigFile::default().check().unwrap_err().to_string();
    assert!(!error.contains("line"), "{error}");
}

#[test]
fn every_ipv4_address_takes_ipv6_too_where_a_file_asks_for_it() {
    let load = |listen: &str| {
        let file = format!("{LEAST}listen: {{{listen}}}\n");
        let config = load(&file, &surroundings(&[]), Mode::Strict).unwrap().config;
        [config.listen.peer, config.listen.admin].map(|address| address.to_string())
    };
    let everywhere = "peer: '0.0.0.0:7450', admin: '0.0.0.0:7452'";
    assert_eq!(load(everywhere), ["0.0.0.0:7450", "0.0.0.0:7452"], "it keeps its meaning");
    assert_eq!(load(&format!("{everywhere}, ipv6: true")), ["[::]:7450", "[::]:7452"]);
    assert_eq!(load("peer: '10.0.0.1:7450', ipv6: true"), ["10.0.0.1:7450", "127.0.0.1:7452"]);
}

#[test]
fn a_backup_needs_a_location_and_a_retention_with_its_unit() {
    let load_backup =
        |fields: &str| load(&format!("{LEAST}backup: {{{fields}}}\n"), &surroundings(&[]), Mode::Lenient);
    let backup = load_backup("to: s3://bucket/ledger").unwrap().config.backup;
    assert_eq!((backup.to.as_deref(), backup.retention), (Some("s3://bucket/ledger"), None));
    assert_eq!(backup.erasure_delay, Duration::from_secs(7 * 86_400));
    let forgotten = load_backup("keyFile: backup.key").unwrap();
    assert!(forgotten.warnings[0].to_string().contains("backup.to is missing"));
    let off = load_backup("to: none, keyFile: backup.key").unwrap();
    assert!(off.config.backup.to.is_none() && off.warnings.is_empty());
    assert!(
        !backup.is_key_waived && load_backup("to: /mnt, keyFile: none").unwrap().config.backup.is_key_waived
    );
    assert!(load_backup("to: /mnt/backup, retention: 365").unwrap_err().to_string().contains("out of range"));
}

#[test]
fn a_collector_is_an_address_without_tls() {
    let refused = |url: &str| everything().with("traces.collector", url).check().unwrap_err().to_string();
    assert!(refused("https://collector.example").contains("write http://host:port"));
    assert!(refused("http://collector.example/v1/traces").contains("is not a collector address: "));
}

fn proxy_of(more: &str, variables: &[(&str, &str)]) -> Result<Option<Proxy>, String> {
    let loaded = load(&format!("{LEAST}{more}"), &surroundings(variables), Mode::Strict);
    loaded.map(|loaded| loaded.config.proxy).map_err(|problems| problems.to_string())
}

#[test]
fn the_environment_names_a_proxy_and_the_file_has_the_last_word() {
    let environment = [("HTTPS_PROXY", "http://al:p%40@p.example:1"), ("NO_PROXY", "a.test, .b.test:2,")];
    let proxy = proxy_of("proxy: {except: [c.test]}\n", &environment).unwrap().unwrap();
    assert_eq!(
        (proxy.address.as_str(), proxy.origin.clone()),
        ("p.example:1", Origin::Environment("HTTPS_PROXY".into()))
    );
    assert_eq!(proxy.credentials, Credentials::Given { user: "al".into(), password: "p@".into() });
    for (address, through) in [
        ("a.test:1", false),
        ("c.test:1", false),
        ("x.b.test:2", false),
        ("x.b.test:3", true),
        ("d.test:1", true),
    ] {
        assert_eq!(proxy.is_for(address), through, "{address}");
    }
    let directory = "proxy: {credentialsDirectory: /run/proxy}\n";
    let proxy = proxy_of(directory, &environment).unwrap().unwrap();
    assert_eq!(proxy.credentials, Credentials::Directory("/run/proxy".into()));

    assert_eq!(proxy_of("proxy: {url: none}\n", &environment), Ok(None));
    let proxy = proxy_of("proxy: {url: 'http://q.example'}\n", &environment).unwrap().unwrap();
    assert_eq!((proxy.address.as_str(), proxy.credentials.clone()), ("q.example:80", Credentials::None));
    assert!(proxy.is_for("a.test:1"), "NO_PROXY is about the other one");
    let lower = [("HTTPS_PROXY", " "), ("https_proxy", "q.example:2"), ("no_proxy", "*")];
    let proxy = proxy_of("", &lower).unwrap().unwrap();
    assert!(proxy.address == "q.example:2" && !proxy.is_for("a.test:1"));
    let proxy = proxy_of("", &[("SORCHA_PROXY_URL", "http://r:9"), ("SORCHA_PROXY_EXCEPT", "a.test,b.test")]);
    let proxy = proxy.unwrap().unwrap();
    assert!(proxy.address == "r:9" && !proxy.is_for("b.test:1"));
}

#[test]
fn a_proxy_that_cannot_be_is_refused_with_where_it_stands() {
    let secret = [("HTTPS_PROXY", "socks5://al:secret@p:1")];
    let error = proxy_of("", &secret).unwrap_err();
    assert!(error.contains("speaks http://") && error.contains("HTTPS_PROXY"), "{error}");
    assert!(!error.contains("secret"), "{error}");
    assert_eq!(proxy_of("proxy: {url: none}\n", &secret), Ok(None));
    let error = proxy_of("proxy: {url: 'http://al:secret@p:1'}\n", &[]).unwrap_err();
    assert!(error.contains("put them in proxy.credentialsDirectory (line 4)"), "{error}");
    assert!(!error.contains("secret"), "{error}");
}

#[test]
fn the_proxy_of_the_environment_is_checked_beside_other_problems_but_not_in_place_of_a_refused_url() {
    let environment = [("HTTPS_PROXY", "socks5://p:1")];
    let error = proxy_of("limits: {linksMax: 0}\n", &environment).unwrap_err();
    assert!(error.contains("limits.linksMax") && error.contains("HTTPS_PROXY"), "{error}");
    let error = proxy_of("proxy: {url: 'ftp://q:1'}\n", &environment).unwrap_err();
    assert!(error.contains("proxy.url") && !error.contains("HTTPS_PROXY"), "{error}");
}

#[test]
fn an_invalid_entry_of_no_proxy_gives_a_warning() {
    let list = "localhost,192.168.*,\t[::1] <local>;/var/run/docker.sock,10.0.0.0/99,b c.test:x, d.test";
    let environment = surroundings(&[("HTTPS_PROXY", "\"http://p:1\""), ("NO_PROXY", list)]);
    for mode in [Mode::Lenient, Mode::Strict] {
        let loaded = load(LEAST, &environment, mode).unwrap();
        let proxy = loaded.config.proxy.unwrap();
        for address in ["192.168.7.7:1", "registry:1", "b:1", "x.d.test:1", "[::1]:1"] {
            assert!(!proxy.is_for(address), "{address}");
        }
        assert!(proxy.is_for("10.0.0.1:1") && proxy.is_for("c.test:1") && proxy.is_for("192.169.0.1:1"));
        let warnings: Vec<String> = loaded.warnings.iter().map(ToString::to_string).collect();
        let named = ["'/var/run/docker.sock'", "'10.0.0.0/99'", "'c.test:x'"];
        assert_eq!(warnings.len(), named.len(), "{warnings:?}");
        for (warning, item) in warnings.iter().zip(named) {
            assert!(warning.contains(item) && warning.contains("NO_PROXY"), "{warning}");
        }
    }
    let strict =
        load(&format!("{LEAST}proxy: {{except: [/var/run/docker.sock]}}\n"), &environment, Mode::Lenient);
    assert!(strict.unwrap_err().to_string().contains("proxy.except: '/var/run/docker.sock' is not"));
}

#[test]
fn a_file_can_hold_every_setting() {
    let file = everything();
    let missing: Vec<_> = SETTINGS.iter().filter(|setting| file.get(setting.key).is_none()).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn a_wrong_value_is_refused_with_its_key_its_text_and_the_way_out() {
    /// `line` is appended to a good file as its fourth line.
    #[track_caller]
    fn check(line: &str, wanted: &str) {
        let error = refused(&format!("{LEAST}{line}\n"), Mode::Lenient);
        assert_eq!(error.lines().count(), 1, "{error}");
        assert!(error.contains(wanted), "\n{error}\nwanted: {wanted}");
        assert!(error.ends_with(" (line 4)"), "{error}");
    }
    check(
        "listen: { peer: '0.0.0.0:99999' }",
        "listen.peer: '0.0.0.0:99999' is not an address: the port must be 1-65535",
    );
    check("listen: { peer: '0.0.0.0' }", "'0.0.0.0' is not an address: the port is missing");
    check("listen: { peer: 'host-1:7450' }", "use an IP address of this machine");
    check("listen: { peer: '::1:7450' }", "an IPv6 address must be in brackets");
    check("listen: { peer: '[127.0.0.1]:7450' }", "only an IPv6 address may be in brackets");
    check(
        "listen: { peer: 7450 }",
        "listen.peer: 7450 is a whole number, but this must be text: put it in quotes",
    );
    check("listen: { peer: [a] }", "listen.peer: this is a list, but this must be text");
    check(
        "listen: 7450",
        "listen: 7450 is a whole number, but this must be a group of the fields peer, api, admin, tokenFile, applicationsFile, applications, applicationsDirectory, ipv6",
    );
    check(
        "listen: { api: '0.0.0.0:7451', tokenFile: none }",
        "to other machines without a token: use 127.0.0.1:7451",
    );
    check("listen: { api: 'unix:api.sock' }", "is not a Unix socket: write unix:/ and an absolute path");
    check("listen: { admin: '127.0.0.1:7451' }", "'127.0.0.1:7451' is used by listen.api already");
    check("listen: { admin: '127.0.0.1:7450' }", "is used by listen.peer already");
    check(
        "configVersion: 2",
        "configVersion: 2 is newer than this program reads (up to 1): update sorcha-peer",
    );
    check("configVersion: 0", "configVersion: 0 is out of range; write 1 to 1");
    check("configVersion: one", "configVersion: 'one' is not a whole number");
    check("site: \"a\\u0007b\"", "holds control characters");
    check(&format!("site: {}", "x".repeat(64)), "use at most 63 characters");
    check("site: true", "site: true is true or false, but this must be text: put it in quotes");
    check("advertise: 7450", "advertise: 7450 is a whole number, but this must be a list of host:port");
    check("advertise: [peer]", "advertise: 'peer' is not host:port: the port is missing");
    check("advertise: ['peer:0']", "'peer:0' is not host:port: the port must be 1-65535");
    check("advertise: ['peer:+80']", "the port must be 1-65535");
    check("advertise: [7450]", "7450 is a whole number, but this must be text: put it in quotes");
    check("bootstrap: { addresses: ['a..b:1'] }", "the host must be a DNS name or an IP address");
    check("bootstrap: { addresses: ['https://a:1'] }", "write host:port without https://");
    check(
        "bootstrap: { addresses: [_sorcha.example.org] }",
        "'_sorcha.example.org' is not the name of a service",
    );
    check("bootstrap: { addresses: ['2001:db8::1:7450'] }", "an IPv6 address must be in brackets");
    check("bootstrap: { addresses: ['[peer]:7450'] }", "brackets hold an IPv6 address");
    check(
        &format!("bootstrap: {{ addresses: [{}] }}", "'a:1', ".repeat(257)),
        "the list has 257 items, but at most 256 are allowed",
    );
    check("discovery: { refreshInterval: 1.5 }", "'1.5' is not a duration: write numbers with units");
    check("discovery: { refreshInterval: 100000 }", "'100000' is out of range; write 1s to 24h");
    check("discovery: { refreshInterval: soon }", "'soon' is not a duration: write numbers with units");
    check("discovery: { refreshInterval: 25h }", "'25h' is out of range; write 1s to 24h");
    check("discovery: { heartbeatInterval: 99ms }", "'99ms' is out of range; write 100ms to 10m");
    check("discovery: { forgetAfter: 9s }", "9s is less than twice discovery.heartbeatInterval (5s)");
    check("tls: { directory: '' }", "tls.directory: '' is not a path");
    check(
        "state: { cacheBytesMax: lots }",
        "'lots' is not a size: write a number of bytes or a number with a unit",
    );
    check("state: { cacheBytesMax: 1000 }", "'1000' is out of range; write 1Mi to 64Gi");
    check("links: { compression: zstd }", "links.compression: 'zstd' is not one of lz4, none");
    check("links: { rungs: [] }", "links.rungs: the list is empty: use some of stream, exchange, rest");
    check("links: { rungs: [stream, stream] }", "'stream' is given twice");
    check("links: { rungs: [udp] }", "'udp' is not one of stream, exchange, rest");
    check("links: { rungs: 5 }", "this must be a list of words");
    check("proxy: { url: 'ftp://p:1' }", "write http://host:port");
    check("proxy: { except: [10.0.0.0/99] }", "'10.0.0.0/99' is not an IP address or range");
    check("proxy: { except: [7] }", "7 is a whole number, but this must be text: put it in quotes");
    check("proxy: { credentialsDirectory: '' }", "'' is not a path");
    check("links: { climbAfter: 500ms }", "'500ms' is out of range; write 1s to 1h");
    check("links: { compression: off }", "'off' is not one of lz4, none");
    check("limits: { bodyBytesMax: 1Gi }", "'1Gi' is out of range; write 1Ki to 256Mi");
    check("limits: { linksMax: 0 }", "limits.linksMax: 0 is out of range; write 1 to 65536");
    check("limits: { linksMax: 99999999999 }", "is out of range");
    check("limits: { linksMax: 1.5 }", "1.5 is not a whole number; write 1 to 65536");
    check("retention: { age: 1s }", "'1s' is out of range; write 1m to 87600h, or none");
    check("retention: { age: never }", "'never' is not a duration");
    check("retention: { bytes: 1000 }", "'1000' is out of range; write 1Mi to 1Pi, or none");
    check("limits: { submissionsMax: '8 or 9' }", "'8 or 9' is not a whole number");
    check("nat: { detect: maybe }", "'maybe' is not true or false: write true or false");
    check("log: { level: loud }", "'loud' is not a log level: use error, warn, info");
    check("log: { level: 'info,store=loud' }", "is not a log level");
    check("log: { format: xml }", "log.format: 'xml' is not one of text, json");
    check("shutdown: { deadline: 0s }", "'0s' is out of range; write 1s to 10m");
}

#[test]
fn an_invalid_name_is_refused_with_the_rule_for_names() {
    #[track_caller]
    fn check(yaml: &str, wanted: &str) {
        let error = refused(yaml, Mode::Lenient);
        assert!(error.contains(wanted), "\n{error}\nwanted: {wanted}");
    }
    check("trustDomain: a\n", "networkId: it is missing: set it, or SORCHA_NETWORK_ID");
    check("networkId: a\n", "trustDomain: it is missing: set it, or SORCHA_TRUST_DOMAIN");
    check("networkId: Net\ntrustDomain: a\n", "networkId: 'Net' is not a network id: use a DNS label");
    check(&format!("networkId: {}\ntrustDomain: a\n", "n".repeat(64)), "1-63 characters");
    check(
        "networkId: 12\ntrustDomain: a\n",
        "networkId: 12 is a whole number, but this must be text: put it in quotes",
    );
    check("networkId: n\ntrustDomain: 'a/b'\n", "trustDomain: 'a/b' is not a trust domain");
    check("networkId: n\ntrustDomain: a\nname: Alice\n", "name: 'Alice' is not a peer name");
}

#[test]
fn all_problems_are_found_at_once_in_the_order_of_the_file() {
    let yaml = "networkId: Net\nlisten:\n  peer: '0.0.0.0:99999'\n  admin: here\nlimits:\n  linksMax: 0\nlog:\n  levle: info\n";
    let error = refused(yaml, Mode::Strict);
    let keys: Vec<_> = error.lines().map(|line| line.split(':').next().unwrap()).collect();
    assert_eq!(
        keys,
        ["networkId", "listen.peer", "listen.admin", "limits.linksMax", "log.levle", "trustDomain"]
    );
    let lines: Vec<_> =
        error.lines().filter_map(|line| line.split_once(" (line ")).map(|(_, at)| at).collect();
    assert_eq!(lines, ["1)", "3)", "4)", "6)", "8)"]);
}

#[test]
fn an_unknown_key_warns_a_running_peer_and_fails_a_check() {
    #[track_caller]
    fn check(line: &str, wanted: &str) {
        let yaml = format!("{LEAST}{line}\n");
        let loaded = load(&yaml, &surroundings(&[]), Mode::Lenient).unwrap();
        assert_eq!(loaded.warnings.len(), 1);
        let error = refused(&yaml, Mode::Strict);
        assert_eq!(error, loaded.warnings[0].to_string());
        assert!(error.contains(wanted), "{error}");
    }
    check("sites: x", "sites: this key is not known; did you mean site? (line 4)");
    check("listen: { pear: x }", "listen.pear: this key is not known; did you mean listen.peer?");
    check("discovery: { heartbeat: 5s }", "did you mean discovery.heartbeatInterval?");
    check("linksMax: 5", "did you mean limits.linksMax?");
    check("limit: { linksMax: 5 }", "did you mean limits?");
    check("quorum: 5", "this key is not known; `sorcha-peer config reference` lists all keys");
}

#[test]
fn the_environment_overrides_the_file() {
    let yaml = format!("{LEAST}site: file\nadvertise: ['a:1']\n");
    let variables = [
        ("SORCHA_SITE", "env"),
        ("SORCHA_NAME", "carol"),
        ("SORCHA_LISTEN_PEER", "127.0.0.1:0"),
        ("SORCHA_ADVERTISE", "b:2, c:3"),
        ("SORCHA_LIMITS_LINKS_MAX", "5"),
        ("SORCHA_DISCOVERY_REFRESH_INTERVAL", "20s"),
        ("SORCHA_PEER_SERVICE_HOST", "10.0.0.1"),
        ("SITE", "other"),
    ];
    let loaded = load(&yaml, &surroundings(&variables), Mode::Strict).unwrap();
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
    let config = loaded.config;
    assert_eq!((config.site.as_str(), config.name.as_str()), ("env", "carol"));
    assert_eq!(config.advertise, ["b:2", "c:3"]);
    assert_eq!((config.limits.links_max, config.discovery.refresh_interval), (5, Duration::from_secs(20)));

    let wrong = surroundings(&[("SORCHA_LIMITS_LINKS_MAX", "many"), ("SORCHA_LIMITS_LINK_MAX", "5")]);
    let error = load(LEAST, &wrong, Mode::Lenient).unwrap_err().to_string();
    assert_eq!(
        error,
        "limits.linksMax: 'many' is not a whole number; write 1 to 65536 (from the environment's SORCHA_LIMITS_LINKS_MAX)"
    );
    let slip = surroundings(&[("SORCHA_LIMITS_LINK_MAX", "5")]);
    let warnings = load(LEAST, &slip, Mode::Lenient).unwrap().warnings;
    assert!(warnings[0].to_string().ends_with("did you mean SORCHA_LIMITS_LINKS_MAX?"), "{}", warnings[0]);
}

#[test]
fn file_and_environment_take_the_same_spellings() {
    let yaml = "nat: {detect: No, answerStun: 0, portMapping: on}\nlog: {level: off, format: JSON}\nsite: no\n\
        discovery: {refreshInterval: 600s, heartbeatInterval: 10sec, forgetAfter: 0h2m0s}\nretention: {age: 90 days}\n\
        limits: {linksMax: 3.0, submissionsMax: '8', bodyBytesMax: 64 MB}\nlisten: {api: 'http://127.0.0.1:7451/'}\n\
        bootstrap: {addresses: ['http://a.test:1']}\n";
    let of_file = load(&format!("{LEAST}{yaml}"), &surroundings(&[]), Mode::Strict).unwrap().config;
    let variables = [
        ("SORCHA_NAT_DETECT", "False\n"),
        ("SORCHA_NAT_ANSWER_STUN", "\"off\""),
        ("SORCHA_NAT_PORT_MAPPING", "1"),
        ("SORCHA_LOG_LEVEL", "OFF"),
        ("SORCHA_LOG_FORMAT", "Json\r\n"),
        ("SORCHA_SITE", "'no'"),
        ("SORCHA_DISCOVERY_REFRESH_INTERVAL", "10m"),
        ("SORCHA_DISCOVERY_HEARTBEAT_INTERVAL", " 10 "),
        ("SORCHA_DISCOVERY_FORGET_AFTER", "PT2M"),
        ("SORCHA_RETENTION_AGE", "2160h0m0s"),
        ("SORCHA_LIMITS_LINKS_MAX", "3\n"),
        ("SORCHA_LIMITS_SUBMISSIONS_MAX", "\"8\""),
        ("SORCHA_LIMITS_BODY_BYTES_MAX", "64e6"),
        ("SORCHA_LISTEN_API", "127.0.0.1:7451\n"),
        ("SORCHA_BOOTSTRAP_ADDRESSES", "\"a.test:1\","),
        ("SORCHA_SHUTDOWN_DEADLINE", ""),
        ("SORCHA_STATE_DIRECTORY", "\"/var/lib/sorcha\""),
    ];
    let of_environment = load(LEAST, &surroundings(&variables), Mode::Strict).unwrap().config;
    assert_eq!(of_file, of_environment);
    assert_eq!((of_file.discovery.refresh_interval, of_file.limits.links_max), (Duration::from_secs(600), 3));
    assert_eq!((of_file.site.as_str(), of_file.log.level.as_str()), ("no", "off"));
    assert_eq!(
        (of_file.retention.age, of_file.limits.body_bytes_max),
        (Some(Duration::from_secs(7_776_000)), 64_000_000)
    );
    assert_eq!((of_file.nat.detect, of_file.nat.port_mapping), (false, true));
    assert_eq!(of_file.bootstrap.addresses, ["a.test:1"]);
}

#[test]
fn the_host_name_stands_in_for_a_name() {
    let yaml = "networkId: net\ntrustDomain: example.org\n";
    let with = |host: Option<&str>| {
        load(
            yaml,
            &Surroundings { environment: BTreeMap::new(), host_name: host.map(Into::into) },
            Mode::Lenient,
        )
    };
    assert_eq!(with(Some("Host-7.example")).unwrap().config.name, "host-7.example");
    let error = with(Some("host_7")).unwrap_err().to_string();
    assert!(error.contains("the host name 'host_7' is not a peer name: set it, or SORCHA_NAME"), "{error}");
    assert!(with(None).is_err());
}

#[test]
fn invalid_yaml_is_refused_with_its_line() {
    #[track_caller]
    fn check(yaml: &str, wanted: &str) {
        let error = refused(yaml, Mode::Lenient);
        assert!(error.contains(wanted), "{error}");
    }
    check("networkId: [", "this is not YAML");
    check("networkId: a\nnetworkId: b\n", "'networkId' is given twice");
    check("networkId: a\n  - b: c\n d", "(line ");
    check("just words", "'just words' is text, but this must be a group of fields");
    check("- a\n- b\n", "this is a list, but this must be a group of fields");
    check("", "networkId: it is missing");
    check("# nothing\n", "networkId: it is missing");
    check(&"#".repeat(1024 * 1024 + 1), "at most 1048576 are read");
}

#[test]
fn the_reference_page_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/configuration.md");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, reference_markdown()).unwrap();
    }
    let page = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        page == reference_markdown(),
        "docs/reference/configuration.md is not current: run `cargo xtask generate`"
    );
}

#[test]
fn a_peer_holds_all_open_registers_or_those_that_are_listed() {
    let hold = |more: &str, variables: &[(&str, &str)]| {
        load(&format!("{LEAST}{more}"), &surroundings(variables), Mode::Strict).unwrap().config.registers.hold
    };
    assert_eq!(hold("", &[]), ["*"]);
    assert_eq!(hold("", &[("SORCHA_REGISTERS_HOLD", "")]), ["*"]);
    assert_eq!(hold("registers: {hold: [news, prices]}", &[]), ["news", "prices"]);
    assert!(hold("registers: {hold: []}", &[]).is_empty());
    for (list, expected) in [("['*', news]", "stands for all"), ("['news-*']", "is a pattern")] {
        assert!(refused(&format!("{LEAST}registers: {{hold: {list}}}"), Mode::Strict).contains(expected));
    }
}
