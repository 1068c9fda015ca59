//! Values in manifests, and the options and environment variables of `sorcha-operator run`. The tests of the
//! operator compare its objects.

use std::path::Path;

use serde_json::Value;
use sorcha_e2e::all_released_programs;
use sorcha_e2e::programs::{command_of, directory, run};

use super::comparison::{Comparison, Outcome, OutcomeCache};
use super::generator::{DURATIONS, PEERS, STARTS, Slot};
use super::known::Area;

/// Fields of `spec` with `{}` for the value.
const FIELDS: &[Slot] = &[
    ("bans: ['{}']", PEERS),
    ("revoked: [{peer: '{}'}]", PEERS),
    ("revoked: [{peer: other, issuedBefore: '{}'}]", STARTS),
    ("retention: {age: {}}", DURATIONS),
    ("retention: {bytes: {}}", &["64Mi", "0.5Gi", "2000000", "'2000000'", "1e9"]),
    ("log: {level: {}}", &["debug", "'off'", "'info,a=debug'", "verbose", "WARN"]),
    ("networkPolicy: {enabled: {}}", &["yes", "off", "N", "True"]),
    ("applications: [{name: till, tokenSecret: till, write: {}}]", &["[orders]", "orders"]),
    ("replicas: {}", &["0", "+3", "0x3", "03", "3.0", "'3'", "~"]),
    ("site: {}", &["'a b'", "no", "'no'", "Zürich", "''"]),
    ("bootstrap: {addresses: ['{}']}", &["a.test:1", "A.test:1", "[::1]:1", "192.0.2.300:1", "a.test:01"]),
    ("proxy: {url: 'http://a.test:1', except: ['{}']}", &["192.0.2.0/24", "*", ".a.test", "[192.0.2.1]:1"]),
];
const OPTIONS: &[Slot] = &[
    (
        "--log-level",
        &["debug", "verbose", "3", "", "INFO", "sorcha_operator", "info,kube_client", "[reconcile]=debug"],
    ),
    ("SORCHA_LOG", &["verbose", "", "sorcha_operator::apply"]),
    ("SORCHA_LOG_FORMAT", &["json", "'json'"]),
    ("--lease-seconds", &["15", "+15", "015", "15s"]),
    ("--resync", &["600", "+600"]),
    ("--leader-elect", &["on", "off"]),
    ("--metrics-address", &["off", "127.0.0.1:0", "[::1]:0"]),
    ("--enrolment-server", &["a.test:1", "A_b.test:01", "[::1]:1"]),
    ("--peer-image", &["a.test/peer:1", "peer", ""]),
    ("SORCHA_WATCH_NAMESPACES", &["a,b", "a, b", "a,", ""]),
    ("SORCHA_POD_NAME", &["a b", ""]),
    ("SORCHA_CONCURRENCY", &["+4", "04"]),
];

#[test]
fn values_that_a_released_operator_accepts_are_accepted_today() -> anyhow::Result<()> {
    let scratch = tempfile::tempdir()?;
    let today = directory().join("sorcha-operator");
    let cache = OutcomeCache::new();
    for programs in all_released_programs!("values_that_a_released_operator_accepts_are_accepted_today") {
        let mut comparison = Comparison::new(Area::Operator, programs.release)?;
        for spec in
            FIELDS.iter().flat_map(|(field, values)| values.iter().map(|value| field.replace("{}", value)))
        {
            let render = |program: &Path| render(program, scratch.path(), &spec);
            comparison
                .compare(&spec, render(&programs.operator)?, || cache.get_or_run(&spec, || render(&today)))?;
        }
        for (name, value) in
            OPTIONS.iter().flat_map(|(name, values)| values.iter().map(move |value| (name, value)))
        {
            let start = |program: &Path| start(program, scratch.path(), name, value);
            let option = format!("{name}={value}");
            comparison.compare(&option, start(&programs.operator)?, || {
                cache.get_or_run(&option, || start(&today))
            })?;
        }
        comparison.finish(40)?;
    }
    Ok(())
}

/// The lines of the file `denied` that the manifest leads to.
fn render(program: &Path, scratch: &Path, spec: &str) -> anyhow::Result<Outcome> {
    let file = scratch.join("network.yaml");
    let head = "apiVersion: sorcha.org/v1alpha1\nkind: SorchaPeerNetwork\nmetadata: {name: solo}";
    std::fs::write(&file, format!("{head}\nspec:\n  {spec}\n"))?;
    let output = run(command_of(program).args(["render", "--file"]).arg(file))?;
    if output.code != Some(0) {
        return Ok(Err(output.err));
    }
    let objects: Vec<Value> = serde_saphyr::from_multiple(&output.text())?;
    Ok(Ok(objects.iter().filter_map(|object| object["data"]["denied"].as_str()).collect()))
}

/// An operator that has accepted its options ends because its kubeconfig does not exist.
fn start(program: &Path, scratch: &Path, name: &str, value: &str) -> anyhow::Result<Outcome> {
    let mut command = command_of(program);
    command.env_clear().args(["run", "--kubeconfig"]).arg(scratch.join("absent-kubeconfig"));
    if name.starts_with("--") {
        command.arg(format!("{name}={value}"));
    } else {
        command.env(name, value);
    }
    let output = run(&mut command)?;
    Ok(if output.err.contains("absent-kubeconfig") { Ok(Value::Null) } else { Err(output.err) })
}
