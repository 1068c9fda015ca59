//! Configuration files of a peer, the environment variables that override them, and the file `denied`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;

use anyhow::Context as _;
use serde_json::{Value, json};
use sorcha_e2e::all_released_programs;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::{command_of, directory, run};
use sorcha_e2e::released::Released;

use super::comparison::{Comparison, Outcome, OutcomeCache};
use super::generator::{DURATIONS, Generator, PEERS};
use super::known::Area;

/// Values for each further key of a kind; the first key gets all of them.
const SAMPLES: usize = 3;

/// Keys of one kind, and values for them, which are written into YAML and into variables as they are.
/// `{latin1}` is a byte that is not UTF-8.
const SETTINGS: &[(&[&str], &[&str])] = &[
    (
        &["configVersion", "limits.linksMax", "limits.submissionsMax", "traces.oneIn"],
        &["1", "+1", "01", "0x1", "1.0", "'1'", "~", ""],
    ),
    (
        &["name", "networkId", "trustDomain"],
        &["a", "a-b", "a.b", "a_b", "'1'", "'1.2'", "'no'", "no", "A", "\"a\""],
    ),
    (
        &["site", "zone"],
        &[
            "a b",
            "''",
            "",
            "rack #7",
            "'rack #7'",
            "' a '",
            "\"'a'\"",
            "Zürich",
            "Z{latin1}rich",
            "Z\u{fffd}rich",
            "'none'",
        ],
    ),
    (
        &["listen.peer", "listen.admin", "listen.applications"],
        &["0.0.0.0:1", "'[::]:1'", "[::1]:0", "127.0.0.1:01", ":1", "localhost:1", "'[fe80::1%1]:1'"],
    ),
    (
        &["listen.api"],
        &["127.0.0.2:1", "unix:/run/a.sock", "unix:///run/a.sock", "unix://run/a.sock", "/run/a.sock"],
    ),
    (
        &[
            "state.directory",
            "tls.directory",
            "tls.enrolment",
            "listen.tokenFile",
            "listen.applicationsFile",
            "listen.applicationsDirectory",
            "proxy.credentialsDirectory",
        ],
        &[
            "/srv/a",
            "relative",
            "~/a",
            "'~'",
            "$HOME/a",
            "'%APPDATA%'",
            "C:\\a",
            "none",
            "None",
            "'/srv/a '",
            "/srv/a #1",
            "/srv/M{latin1}ller",
        ],
    ),
    (
        &["bootstrap.addresses", "advertise", "nat.stunServers"],
        &[
            "[a.test:1]",
            "[]",
            "",
            "a.test:1,b.test:2",
            "a.test:1,",
            "['[::1]:1', 'A_b.test.:01']",
            "[_a._tcp.a.test]",
            "[192.0.2.300:1]",
        ],
    ),
    (
        &["retention.age", "retention.idempotencyKeys", "discovery.refreshInterval", "discovery.forgetAfter"],
        DURATIONS,
    ),
    (
        &["shutdown.deadline", "discovery.heartbeatInterval", "links.climbAfter"],
        &["10s", "1s500ms", "0d0h0m5s", "10", "1,800s"],
    ),
    (
        &[
            "nat.detect",
            "nat.answerStun",
            "nat.portMapping",
            "nat.holePunching",
            "discovery.lan",
            "state.durable",
            "listen.ipv6",
            "registers.onlyListed",
        ],
        &["true", "false", "'true'", "yes", "No", "on", "OFF", "y", "N", "TRUE", "1"],
    ),
    (
        &[
            "retention.bytes",
            "state.cacheBytesMax",
            "limits.bodyBytesMax",
            "limits.submitBytesMax",
            "links.uploadMax",
            "links.downloadMax",
        ],
        &[
            "64Mi",
            "0.1G",
            "2000k",
            "2000000",
            "2_000_000",
            "0x200000",
            "'2000000.5'",
            "0.0000000001E",
            "64 MB",
            "none",
        ],
    ),
    (&["registers.hold", "registers.open"], &["[orders]", "all", "'*'", "[]", "", "a, b", "[a.test/b]"]),
    (&["listen.gateways"], &["[192.0.2.0/24]", "192.0.2.7, 10.0.0.0/8", "['2001:db8::/32']", "[]", ""]),
    (&["registers.declaredBy"], &["any", "Operator"]),
    (&["links.compression", "log.format"], &["lz4", "none", "json", "JSON", "text"]),
    (&["links.rungs"], &["[rest]", "[rest, stream]", "[]", "", "stream,rest", "stream rest"]),
    (
        &["proxy.url"],
        &["none", "environment", "http://a.test:1", "a.test", "HTTP://a.test:1/", "http://[::1]"],
    ),
    (
        &["proxy.except"],
        &[
            "[a.test, .b.test, '*']",
            "['[192.0.2.0]/24']",
            "[192.0.2.0/+24]",
            "['[192.0.2.1]:1']",
            "['::ffff:192.0.2.0/64']",
            "['a.test:+1']",
            "192.0.2.0/24,a.test",
        ],
    ),
    (
        &["log.level"],
        &[
            "debug",
            "'off'",
            "off",
            "WARN",
            "warning",
            "info,sorcha_peer::store=debug",
            "verbose",
            "sorcha_peer",
        ],
    ),
    (&["traces.collector"], &["none", "http://a.test", "http://a.test:1/", "http://[::1]"]),
];

/// Texts around the required keys, which stand at `{}`.
const FILES: &[&str] = &[
    "---\n{}...\n",
    "%YAML 1.1\n---\n{}",
    "\u{feff}{}",
    "{}---\n",
    "{}unknown: 1\n",
    "{}listen:\nlimits: {unknown: [1, {a: b}]}\n",
    "{}unknown: &shared {deadline: 5s}\nshutdown: *shared\n",
    "{}unknown: &shared {deadline: 5s}\nshutdown: {<<: *shared}\n",
    "{}site: !!str 5\n",
    "{}site: >\n  folded\n",
    "{}unknown: 123456789012345678901234567890\n",
    "{}unknown: .inf\n",
    "{}# M\u{fc}ller\r\n",
];
const PROXY_VARIABLES: &[(&str, &[&str])] = &[
    (
        "HTTPS_PROXY",
        &["http://a.test:1", "a.test", "http://me:p%40ss@a.test:1", "http://me:p#ss@a.test:1", ""],
    ),
    ("NO_PROXY", &["a.test,.b.test", "*", "192.0.2.0/24, [::1]:1", "a b", ""]),
    ("SORCHA_UNKNOWN", &["1", "{latin1}"]),
];

#[test]
fn configurations_of_the_first_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("configurations_of_the_first_release_have_the_same_effect_today")[0])
}

#[test]
fn configurations_of_the_second_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("configurations_of_the_second_release_have_the_same_effect_today")[1])
}

#[test]
fn configurations_of_the_third_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("configurations_of_the_third_release_have_the_same_effect_today")[2])
}

#[test]
fn configurations_of_the_fourth_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("configurations_of_the_fourth_release_have_the_same_effect_today")[3])
}

fn compare(programs: &Released) -> anyhow::Result<()> {
    static CACHE: OutcomeCache = OutcomeCache::new();
    let scratch = tempfile::tempdir()?;
    let mut generator = Generator::new();
    let mut comparison = Comparison::new(Area::Configuration, programs.release)?;
    let defaults =
        show(&programs.peer, scratch.path(), &required(""), &[], None)?.map_err(anyhow::Error::msg)?;
    for key in defaults.as_object().context("settings by key")?.keys() {
        anyhow::ensure!(
            SETTINGS.iter().any(|(keys, _)| keys.contains(&key.as_str())),
            "{key} has no values to try"
        );
    }
    let today = directory().join("sorcha-peer");
    let mut compare = |input: &str, file: &str, variables: &[(&str, &str)], keys: Option<&[&str]>| {
        let show = |program: &Path| show(program, scratch.path(), file, variables, keys);
        comparison.compare(input, show(&programs.peer)?, || CACHE.get_or_run(input, || show(&today)))
    };
    compare("defaults", &required(""), &[], None)?;
    for (keys, all) in SETTINGS {
        for (at, key) in keys.iter().enumerate().filter(|(_, key)| defaults.get(**key).is_some()) {
            let values =
                if at == 0 { all.to_vec() } else { (0..SAMPLES).map(|_| generator.choose(all)).collect() };
            let variable = variable_of(key);
            for value in values {
                let line = format!("{}: {value}", key.replace('.', ":\n  "));
                compare(
                    &format!("{key}: {value}"),
                    &format!("{}{line}\n", required(key)),
                    &[],
                    Some(&[key]),
                )?;
                compare(&format!("{variable}={value}"), &required(""), &[(&variable, value)], Some(&[key]))?;
            }
        }
    }
    for file in FILES {
        let text = file.replace("{}", &required(""));
        compare(&format!("{file:?}"), &text, &[], Some(&["name", "site", "shutdown.deadline"]))?;
    }
    for input in generator.inputs(&[], PROXY_VARIABLES) {
        compare(&format!("{input:?}"), &required(""), &input, Some(&["proxy.url"]))?;
    }
    comparison.finish(150)
}

/// The keys that every file needs, except this one.
fn required(except: &str) -> String {
    let lines = ["networkId: solo\n", "trustDomain: solo.test\n", "name: alice\n"];
    lines.into_iter().filter(|line| !line.starts_with(&format!("{except}:"))).collect()
}

fn variable_of(key: &str) -> String {
    let words = key
        .chars()
        .map(|letter| if letter.is_uppercase() { format!("_{letter}") } else { letter.to_string() });
    format!("SORCHA_{}", words.collect::<String>().replace('.', "_").to_uppercase())
}

/// The value and the source of these keys, or of all, as `config show` prints them.
fn show(
    program: &Path,
    scratch: &Path,
    text: &str,
    variables: &[(&str, &str)],
    keys: Option<&[&str]>,
) -> anyhow::Result<Outcome> {
    let bytes = |text: &str| text.split("{latin1}").map(str::as_bytes).collect::<Vec<_>>().join(&0xfc);
    std::fs::write(scratch.join("peer.yaml"), bytes(text))?;
    let mut command = command_of(program);
    command.env_clear().envs(variables.iter().map(|(name, value)| (name, OsString::from_vec(bytes(value)))));
    let output = run(command.current_dir(scratch).args(["config", "show", "peer.yaml", "-o", "json"]))?;
    if output.code != Some(0) {
        return Ok(Err(output.err));
    }
    let settings = output.json()?;
    let by_key = settings.as_array().context("a list of settings")?.iter().filter_map(|setting| {
        let key = setting["key"].as_str().filter(|key| keys.is_none_or(|keys| keys.contains(key)))?;
        // Later versions print a relative path with the working directory.
        let value = setting["value"].as_str()?;
        let value = value.strip_prefix(&format!("{}/", scratch.display())).unwrap_or(value);
        // A cached outcome may come from the directory of another test.
        let value = value.replace(scratch.to_str()?, "SCRATCH");
        let is_default = setting["from"] == "default" && keys.is_some();
        Some((
            key.to_owned(),
            if is_default { json!("default") } else { json!({ "value": value, "from": setting["from"] }) },
        ))
    });
    Ok(Ok(by_key.collect()))
}

#[test]
fn a_file_denied_that_a_release_started_with_has_the_same_effect_today() -> anyhow::Result<()> {
    let others = [
        "seal other",
        "ban",
        "revoke 192.0.2.7",
        "revoke other 2020-01-31t12:00:00+01:00",
        "ban\tother#why",
        "Ban Other",
    ];
    let cache = OutcomeCache::new();
    for programs in
        all_released_programs!("a_file_denied_that_a_release_started_with_has_the_same_effect_today")
    {
        let mut comparison = Comparison::new(Area::Denied, programs.release)?;
        let released = Solo::prepare("denying")?.by(&programs.peer);
        let today = Solo::prepare("denying")?;
        for line in PEERS.iter().map(|target| format!("ban {target}")).chain(others.map(str::to_owned)) {
            let text = format!("{line}\nban laptop\n");
            comparison.compare(&line, bans_at_start(&released, &text)?, || {
                cache.get_or_run(&line, || {
                    let bans = bans_at_start(&today, &text)?;
                    let check = today.cli(&["config", "check", &today.config_file().to_string_lossy()])?;
                    Ok(if check.code == Some(0) { bans } else { Err(check.err) })
                })
            })?;
        }
        comparison.finish(10)?;
    }
    Ok(())
}

/// The subjects that a peer without a store bans once it has started with this file `denied`.
fn bans_at_start(peer: &Solo, text: &str) -> anyhow::Result<Outcome> {
    std::fs::write(peer.path().join("denied"), text)?;
    if peer.state().exists() {
        std::fs::remove_dir_all(peer.state())?;
    }
    let Ok(_running) = peer.start() else {
        return Ok(Err(peer.log().lines().last().unwrap_or_default().to_owned()));
    };
    let bans = peer.cli(&["bans", "-o", "json"])?.ok()?.json()?;
    Ok(Ok(bans["bans"].as_array().into_iter().flatten().map(|ban| ban["who"].clone()).collect::<Value>()))
}
