//! Command lines of `sorcha-peer` and their environment variables. Each version's command calls its own peer.

use std::path::Path;
use std::process::Stdio;

use serde_json::Value;
use sha2::{Digest as _, Sha256};
use sorcha_e2e::all_released_programs;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::{command_of, directory, run};
use sorcha_e2e::released::Released;

use super::comparison::{Comparison, Outcome};
use super::generator::{
    COLUMNS, CURSORS, DURATIONS, Generator, HEADERS, IDS, Input, PEERS, PROBLEMS, REGISTERS, STARTS, Slot,
};
use super::known::Area;
use super::twins::{FAILING_CURSORS, Twins};

/// Waits that end soon.
const WAITS: &[&str] = &["1ms", "1,500ms", "0.002s", "PT0.001S", "900us"];
/// The value of an option that takes none.
const FLAG: &[&str] = &["{flag}"];
const TIMES: &[&str] =
    &["2020-01-31T12:00:00Z", "2020-01-31 12:00:00+01:00", "20200131T120000Z", "2020-01-31"];

/// Command, required slots, optional slots. A slot is an option, an environment variable, or an argument (no
/// name). `{api}` is the address of the peer, `{new}` a path that does not exist yet. Commands that change
/// nothing come first.
const COMMANDS: &[(&str, &[Slot], &[Slot])] = &[
    // The exception: these two cursors change with time, so they are used and deleted at once.
    ("cursors park to-park", &[("", IDS)], &[]),
    ("cursors drop to-drop --failing --all", &[], &[]),
    ("cursors delete", &[("", FAILING_CURSORS)], &[]),
    ("bans", &[], &[("--timeout", DURATIONS)]),
    (
        "bans",
        &[("SORCHA_API", &["{api}", "http://{api}", "'{api}'", "{api}\n"])],
        &[("SORCHA_TOKEN_FILE", &[""]), ("SORCHA_ENDPOINTS", &["{new}"]), ("NO_COLOR", &["1", ""])],
    ),
    (
        "tail --no-follow",
        &[],
        &[
            ("--from", STARTS),
            ("--from", &["15m", "1,800h", "PT1H", "0s", "1h 30m"]),
            ("--register", REGISTERS),
            ("--origin", PEERS),
            ("--count", &["1", "+2", "1000"]),
            ("--raw", FLAG),
        ],
    ),
    ("get", &[("", IDS)], &[]),
    ("get --headers", &[("", IDS)], &[]),
    ("tail", &[("--lines", &["1", "0", "+2", "10000"])], &[("--register", &["orders"])]),
    ("events --admin", &[], &[("--recent", &["0", "1"]), ("--kind", &["ban", "absent"])]),
    ("register list --private", &[], &[]),
    ("register list --open", &[], &[("--search", &["ORD", "ü"]), ("--sort", COLUMNS), ("--limit", &["1"])]),
    ("trace", &[("", IDS), ("--wait", WAITS)], &[]),
    ("holders", &[("", IDS)], &[("--wait", WAITS)]),
    ("status", &[], &[]),
    ("peers", &[], &[]),
    ("links", &[], &[]),
    ("members", &[], &[]),
    ("quarantine", &[], &[("--retry", FLAG)]),
    ("outbox list", &[], &[("--limit", &["1", "1000"])]),
    ("cursors list", &[], &[]),
    ("events --no-follow --kind absent", &[], &[("--recent", &["0", "5"])]),
    ("register list", &[], &[]),
    ("register show", &[("", &["payroll", "solo.test/payroll"])], &[("--at", TIMES)]),
    ("cursors show", &[("", CURSORS)], &[]),
    ("cursors parked", &[("", &["retried", "billing"])], &[]),
    ("cursors retry retried", &[("", IDS)], &[]),
    ("cursors drop dropped --all", &[], &[]),
    ("cursors move moved", &[("--to", STARTS)], &[]),
    ("status mute", &[("", PROBLEMS)], &[("", &["other"]), ("--for", &["90m", "365d"])]),
    ("status unmute", &[("", PROBLEMS)], &[("", &["other"])]),
    ("store accept-loss", &[], &[]),
    ("cursors release", &[("", CURSORS)], &[]),
    ("tail --no-follow", &[("--cursor", CURSORS)], &[]),
    ("cursors delete", &[("", CURSORS)], &[]),
    (
        "submit",
        &[("--text", &["text", "", "-dash"]), ("--wait", WAITS)],
        &[
            ("--register", REGISTERS),
            ("--idempotency-key", &["stored", "new", "new", "", "grüße"]),
            ("--ack", &["local"]),
        ],
    ),
    ("submit --text text", &[("--header", HEADERS)], &[]),
    ("submit --private --text secret", &[("--register", &["solo.test/payroll", "payroll"])], &[]),
    ("register erase payroll {private-id}", &[("--reason", &["grüße"])], &[("--force", FLAG)]),
    ("register create one", &[("--members", &["spiffe://solo.test/solo/other"])], &[]),
    ("register set one", &[("--retention-age", DURATIONS)], &[]),
    ("register leave one --dry-run", &[], &[("--force", FLAG)]),
    ("register leave one --force", &[], &[]),
    ("register rejoin one", &[], &[]),
    ("ban", &[("", &["192.0.2.7"])], &[("--for", DURATIONS), ("--reason", &["-dash", "grüße"])]),
    ("ban", &[("", PEERS)], &[]),
    ("unban", &[("", PEERS)], &[]),
    ("resume", &[], &[]),
    (
        "cert create-ca --out {new}",
        &[("--trust-domain", &["solo.test", "my_firm", "1.2"])],
        &[("--days", &["1", "+2", "36500"])],
    ),
    (
        "cert issue --ca {ca} --out {new}",
        &[("--uri", &["spiffe://solo.test/solo/a", "spiffe://solo.test/solo/1.2"])],
        &[("--days", &["1", "+2"]), ("--not-before", TIMES)],
    ),
    // The effects of all of the above.
    ("tail --no-follow", &[], &[]),
    ("cursors list", &[], &[]),
    ("bans", &[], &[]),
];

#[test]
fn commands_of_the_first_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("commands_of_the_first_release_have_the_same_effect_today")[0])
}

#[test]
fn commands_of_the_second_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("commands_of_the_second_release_have_the_same_effect_today")[1])
}

#[test]
fn commands_of_the_third_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("commands_of_the_third_release_have_the_same_effect_today")[2])
}

#[test]
fn commands_of_the_fourth_release_have_the_same_effect_today() -> anyhow::Result<()> {
    compare(all_released_programs!("commands_of_the_fourth_release_have_the_same_effect_today")[3])
}

fn compare(programs: &Released) -> anyhow::Result<()> {
    let twins = Twins::prepare(programs)?;
    let _running = twins.start()?;
    let mut generator = Generator::new();
    let mut comparison = Comparison::new(Area::Commands, programs.release)?;
    let today = directory().join("sorcha-peer");
    for (words, required, optional) in COMMANDS {
        for input in generator.inputs(required, optional) {
            let released = execute(&twins, &programs.peer, &twins.released, words, &input)?;
            comparison.compare(&format!("{words} {input:?}"), released, || {
                execute(&twins, &today, &twins.today, words, &input)
            })?;
        }
    }
    comparison.finish(150)
}

fn execute(
    twins: &Twins,
    program: &Path,
    peer: &Solo,
    words: &str,
    input: &Input,
) -> anyhow::Result<Outcome> {
    let scratch = tempfile::tempdir()?;
    let expand = |text: &str| {
        let text = twins.expand(text).replace("{api}", &peer.api());
        let text = text.replace("{ca}", &twins.released.path().join("ca").to_string_lossy());
        text.replace("{new}", &scratch.path().join("new").to_string_lossy())
    };
    let mut command = command_of(program);
    command.env("SORCHA_API", peer.api()).args(words.split(' ').map(expand)).args(["-o", "json"]);
    for (name, value) in input {
        match (*name, *value) {
            ("", value) => command.arg(expand(value)),
            (name, "{flag}") => command.arg(name),
            (name, value) if name.starts_with("--") => command.arg(format!("{name}={}", expand(value))),
            (name, value) => command.env(name, expand(value)),
        };
    }
    let output = run(command.current_dir(scratch.path()).stdin(Stdio::null()))?;
    if output.code != Some(0) {
        return Ok(Err(format!("exit code {:?}: {}", output.code, output.err)));
    }
    if words.starts_with("cert") {
        // Keys and serial numbers are random, so the effect is which files there are.
        let files = std::fs::read_dir(scratch.path().join("new"))?;
        return Ok(Ok(files
            .flatten()
            .map(|file| (file.file_name().to_string_lossy().into_owned(), true))
            .collect()));
    }
    let values: Result<Value, _> =
        serde_json::Deserializer::from_slice(&output.out).into_iter::<Value>().collect();
    Ok(Ok(values
        .map_or_else(|_| hex::encode(Sha256::digest(&output.out)).into(), |values| twins.normalize(values))))
}
