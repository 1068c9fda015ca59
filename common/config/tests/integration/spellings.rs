//! Configurations as people type, paste and save them: each means what its plain form means.

use std::collections::BTreeMap;
use std::path::Path;

use sorcha_config::{Config, LoadedConfig, Mode, Surroundings, load};

const LEAST: &str = "networkId: net\ntrustDomain: example.org\nname: alice\n";

fn loaded(yaml: &str, variables: &[(&str, &str)]) -> LoadedConfig {
    let environment: BTreeMap<String, String> =
        variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let surroundings = Surroundings { environment, host_name: None };
    load(yaml, &surroundings, Mode::Strict).unwrap_or_else(|error| panic!("{error}\n{yaml}\n{variables:?}"))
}

fn refusal(yaml: &str, variables: &[(&str, &str)]) -> Option<String> {
    let environment = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let surroundings = Surroundings { environment: environment.collect(), host_name: None };
    load(yaml, &surroundings, Mode::Strict).err().map(|problems| problems.to_string())
}

fn file(more: &str) -> Config {
    loaded(&format!("{LEAST}{more}\n"), &[]).config
}

#[test]
fn a_value_of_the_file_means_the_same_in_every_ordinary_form() {
    for (meant, forms) in [
        (
            "state: {directory: /srv/sorcha}",
            &[
                "state: {directory: '/srv/sorcha '}",
                "state:\n  directory: |\n    /srv/sorcha\n",
                "state: {directory: \u{201c}/srv/sorcha\u{201d}}",
                "state: {directory: \"'/srv/sorcha'\"}",
                "state.directory: /srv/sorcha",
                "state: {directory: /srv/sorcha}\n---\n# nothing more\n",
            ][..],
        ),
        (
            "bootstrap: {addresses: ['peer-1.test:7450', 'b.test:2']}",
            &[
                "bootstrap: {addresses: 'peer-1.test:7450, b.test:2'}",
                "bootstrap: {addresses: peer-1.test:7450 b.test:2}",
                "bootstrap: {addresses: ['peer\u{2011}1.test:7450', ' b.test:2\u{200b}']}",
                "bootstrap:\n  addresses: |\n    peer-1.test:7450\n    b.test:2\n",
            ],
        ),
        ("listen: {peer: '[::]:7000'}", &["listen: {peer: ':7000'}", "listen: {peer: '*:7000'}"]),
        (
            "listen: {api: '127.0.0.1:7000'}",
            &["listen: {api: 'localhost:7000'}", "listen: {api: 'Localhost:7000 '}"],
        ),
        (
            "listen: {api: 'unix:/run/a.sock'}",
            &["listen: {api: /run/a.sock}", "listen: {api: 'unix:///run/a.sock'}"],
        ),
        (
            "log: {level: 'warn,a::b=info'}",
            &["log: {level: 'Warning, a::b=INFO'}", "log: {level: '\u{ff37}arn,a::b=info'}"],
        ),
        (
            "links: {rungs: [rest]}",
            &["links: {rungs: rest}", "links: {rungs: REST}", "links: {rungs: [\u{201c}rest\u{201d}]}"],
        ),
        (
            "proxy: {url: 'http://p:1', except: [a.test, 10.0.0.0/8]}",
            &["proxy: {url: 'p:1', except: a.test;10.0.0.0/8}"],
        ),
        (
            "discovery: {refreshInterval: 30m}",
            &["discovery: {refreshInterval: 30\u{a0}min}", "discovery: {refreshInterval: 0.5h}"],
        ),
    ] {
        let meant_config = file(meant);
        assert_ne!(meant_config, file(""), "{meant}");
        for form in forms {
            assert_eq!(file(form), meant_config, "{form}");
        }
    }
}

#[test]
fn a_variable_means_the_same_in_every_ordinary_form() {
    for (name, meant, forms) in [
        (
            "SORCHA_STATE_DIRECTORY",
            "/srv/sorcha",
            &[
                "/srv/sorcha # on the volume",
                "'/srv/sorcha' # on the volume",
                "\u{201c}/srv/sorcha\u{201d}",
                "/srv/sorcha\r",
            ][..],
        ),
        ("SORCHA_STATE_DIRECTORY", "\"/srv/disk #1\"", &["'/srv/disk #1'", "\"/srv/disk #1\" # the first"]),
        (
            "SORCHA_BOOTSTRAP_ADDRESSES",
            "a.test:1,b.test:2",
            &[
                "a.test:1 b.test:2",
                "a.test:1;b.test:2",
                "a.test:1\nb.test:2\n",
                "[\"a.test:1\",\"b.test:2\"]",
            ],
        ),
        ("SORCHA_LOG_LEVEL", "debug", &["debug # for a while", "DEBUG", "'debug'"]),
        (
            "HTTPS_PROXY",
            "http://p.test:3128",
            &["p.test:3128", "\"http://p.test:3128/\" # office", "http://p.test:3128\n"],
        ),
    ] {
        let config = |value: &str| loaded(LEAST, &[(name, value)]).config;
        assert_ne!(config(meant), file(""), "{meant}");
        for form in forms {
            assert_eq!(config(form), config(meant), "{form}");
        }
    }
    let site = loaded(LEAST, &[("SORCHA_SITE", "rack #7")]).config.site;
    assert_eq!(site, "rack #7", "words for people may hold anything");
}

#[test]
fn a_comment_that_may_be_part_of_a_path_gives_a_warning() {
    let loaded = loaded(LEAST, &[("SORCHA_STATE_DIRECTORY", "/srv/disk #1")]);
    assert_eq!(loaded.config.state.directory, Path::new("/srv/disk"));
    let warning = loaded.warnings[0].to_string();
    assert!(
        warning.contains("the part after '/srv/disk' that begins with # is ignored as a comment"),
        "{warning}"
    );
}

#[test]
fn a_misspelt_variable_is_refused_with_a_suggestion() {
    for (name, value, meant) in [
        ("SORCHA_STATE_DIR", "/srv", Some("SORCHA_STATE_DIRECTORY")),
        ("sorcha_name", "bob", Some("SORCHA_NAME")),
        ("SORCHA_LINKS_MAX", "5", Some("SORCHA_LIMITS_LINKS_MAX")),
        ("SORCHA_BOOTSTRAP", "a:1", Some("SORCHA_BOOTSTRAP_ADDRESSES")),
        ("SORCHA_LISTEN_PEER_ADDRESS", "a:1", Some("SORCHA_LISTEN_PEER")),
        ("SORCHA_PEER_SERVICE_HOST", "10.0.0.1", None),
        ("SORCHA_LISTEN_PORT_7450_TCP", "tcp://10.0.0.1:7450", None),
        ("SORCHA_SITE_PORT_80_TCP_ADDR", "10.0.0.1", None),
        ("SORCHA_HOME", "/opt", None),
        ("SORCHA_REGISTER", "orders", None),
        ("SORCHA_REGISTERS_ONLYLISTED", "true", Some("SORCHA_REGISTERS_ONLY_LISTED")),
        ("SORCHA_NAMESPACE", "a", None),
        ("SORCHA_PEER", "127.0.0.1:7451", None),
    ] {
        let warning = refusal(LEAST, &[(name, value)]);
        let is_right = match meant {
            Some(meant) => {
                warning.as_ref().is_some_and(|warning| warning.ends_with(&format!("did you mean {meant}?")))
            }
            None => warning.is_none(),
        };
        assert!(is_right, "{name}: {warning:?}");
    }
}

#[test]
fn a_value_that_is_probably_a_mistake_is_refused_with_its_cure() {
    for (more, expected) in [
        ("retention: {age: 90}", "retention.age: '90' has no unit: write 90d for days"),
        ("retention: {age: 30}", "retention.age: '30' has no unit"),
        ("backup: {keyFile: backup.key}", "backup.to is missing"),
        ("retention: {age: 6m}", "retention.age: '6m' may be minutes or months"),
        ("retention: {idempotencyKeys: '72'}", "'72' has no unit"),
        ("discovery: {refreshInterval: 15.0}", "'15' has no unit"),
        ("registers: {hold: all}", "registers.hold: 'all' means the one register"),
        ("registers: {hold: [none]}", "write [] to hold none (line 4)"),
        (
            "state: {directory: \"/srv/M\u{fffd}ller\"}",
            "contains characters that were corrupted by a change of encoding",
        ),
    ] {
        let refused = refusal(&format!("{LEAST}{more}\n"), &[]).expect(more);
        assert!(refused.lines().count() == 1 && refused.contains(expected), "{more}: {refused}");
    }
    for age in ["6m", "90"] {
        assert!(refusal(LEAST, &[("SORCHA_RETENTION_AGE", age)]).is_some(), "{age}");
    }
    assert_eq!(
        loaded(&format!("{LEAST}shutdown: {{deadline: 30}}\nretention: {{age: 60s}}\n"), &[]).warnings,
        []
    );
}

#[test]
fn only_the_file_of_an_operator_in_a_pod_may_have_slips() {
    let in_pod = [(sorcha_config::POD_VARIABLE, "10.96.0.1")];
    let with_seed = |seed: &str| {
        format!("{LEAST}bootstrap: {{addresses: ['{seed}:7450']}}\nretention: {{age: 1m}}\nlater: true\n")
    };
    let generated = with_seed("net-peers-0.net-peers.shop.svc");
    assert_eq!(loaded(&generated, &in_pod).warnings.len(), 2);
    assert!(refusal(&generated, &[]).is_some());
    assert!(refusal(&with_seed("sorcha.shop.svc"), &in_pod).is_some());
}

#[test]
fn an_ambiguous_value_is_refused_with_its_line() {
    for (more, expected) in [
        ("discovery: {refreshInterval: '1,800s'}", "write 1800s or 1.8s (line 4)"),
        ("limits: {linksMax: '1,024'}", "'1,024' is not a whole number; write 1 to 65536 (line 4)"),
        ("state: {cacheBytesMax: 64m}", "'64m' is out of range; write 1Mi to 64Gi (line 4)"),
        ("---\nnetworkId: other", "a second document begins after '---'"),
        ("listen:\n\tpeer: '[::]:1'", "indent with spaces (line 5)"),
    ] {
        let error = load(&format!("{LEAST}{more}\n"), &Surroundings::default(), Mode::Lenient);
        let error = error.expect_err(more).to_string();
        assert!(error.contains(expected), "{error}");
    }
}
