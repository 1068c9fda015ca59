//! Validates the chart with every value, and the objects of every example, against the strict schemas of the
//! oldest and the newest Kubernetes. Also validates the examples against our own CRD.

use std::path::PathBuf;
use std::process::Command;

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::files::repository;
use sorcha_e2e::programs;
use sorcha_e2e::{apiserver, helm, require};

use crate::{KUBERNETES, matrix, rendered, with_every_helm};

/// API versions that are not validated: the schemas of the Prometheus operator's kinds are not part of
/// Kubernetes.
const UNKNOWN: [&str; 1] = ["monitoring.coreos.com/v1"];

/// The Python environment with the schemas, made by `cargo xtask chart --prepare`.
fn find_python() -> Result<PathBuf, &'static str> {
    let directory = apiserver::built("schemas").filter(|directory| directory.join(".stamp").is_file());
    Ok(directory.ok_or("no schemas here: run `cargo xtask chart --prepare`")?.join("bin/python"))
}

/// Checks that all objects are valid. Each comes with the name of its source.
fn check(python: &PathBuf, objects: &[(String, Value)]) -> anyhow::Result<()> {
    let wrong = wrong(python, objects)?;
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// The validation errors, one per line.
fn wrong(python: &PathBuf, objects: &[(String, Value)]) -> anyhow::Result<Vec<String>> {
    let definitions = helm::documents(&programs::operator(&["crd"])?.ok()?.text())?;
    let asked = json!({
        "definitions": definitions,
        "versions": KUBERNETES,
        "unknown": UNKNOWN,
        "objects": objects,
    });
    let script = repository("e2e/tests/chart/strict.py");
    let output = programs::run_with_input(Command::new(python).arg(script), &asked.to_string())?.ok()?;
    let mut lines: Vec<String> = output.text().lines().map(str::to_owned).collect();
    let checks = lines.pop().and_then(|line| line.strip_suffix(" checks")?.parse::<usize>().ok());
    let known =
        objects.iter().filter(|(_, object)| !UNKNOWN.iter().any(|group| object["apiVersion"] == **group));
    ensure!(checks >= Some(known.count()), "only {checks:?} checks were made of {} objects", objects.len());
    Ok(lines)
}

#[test]
fn the_chart_fits_strict_schemas_with_every_value() -> anyhow::Result<()> {
    let python = require!(find_python());
    with_every_helm(|helm| {
        let mut objects = Vec::new();
        for (name, more) in matrix()? {
            for object in rendered(helm, KUBERNETES[0], &more)? {
                objects.push((name.clone(), object));
            }
        }
        check(&python, &objects)
    })
}

#[test]
fn every_example_and_its_objects_fit_strict_schemas() -> anyhow::Result<()> {
    let python = require!(find_python());
    let mut objects = Vec::new();
    for entry in std::fs::read_dir(repository("crds/examples"))? {
        let file = entry?.path();
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        for document in helm::documents(&std::fs::read_to_string(&file)?)? {
            objects.push((name.clone(), document));
        }
        let output = programs::operator(&["render", "-f", &file.to_string_lossy()])?.ok()?;
        for object in helm::documents(&output.text())? {
            objects.push((format!("objects of {name}"), object));
        }
    }
    check(&python, &objects)
}

#[test]
fn a_slip_of_the_pen_is_found() -> anyhow::Result<()> {
    let python = require!(find_python());
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"},
        "spec": {"containers": [{"name": "a", "imagePullPolice": "Never"}]}});
    let network = json!({"apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork",
        "metadata": {"name": "a"}, "spec": {"storage": {"sice": "1Gi"}}});
    let unheard = json!({"apiVersion": "apps/v1", "kind": "StatefulThing", "metadata": {"name": "a"}});
    let objects = [pod, network, unheard].map(|object| ("here".to_owned(), object));
    let wrong = wrong(&python, &objects)?.join("\n");
    for part in ["imagePullPolice", "sice", "kind statefulthing"] {
        ensure!(wrong.to_lowercase().contains(&part.to_lowercase()), "'{part}' is not found:\n{wrong}");
    }
    Ok(())
}
