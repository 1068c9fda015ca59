//! The cases of the client libraries. The job `measure` of the workers in `e2e/tests/clients` makes the
//! calls, and prints their seconds.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use sorcha_e2e::files::repository;
use sorcha_e2e::libraries::{CURRENT, Language, Sources};
use sorcha_e2e::programs;
use sorcha_e2e::worker::Worker;

use super::case::{Case, Feature};
use super::trial::{PATIENCE, Trial};
use crate::growth::print_progress;

const CALLS: [(Feature, &str); 4] = [
    (Feature::Consume, "batches"),
    (Feature::Consume, "consume"),
    (Feature::Submit, "submit"),
    (Feature::SubmitMany, "many"),
];

/// Builds the workers below `directory`. Leaves out a language whose tools this machine lacks.
pub(super) fn build_cases(directory: &Path) -> Result<Vec<Case>> {
    let sources = Sources {
        worker: repository("e2e/tests/clients"),
        library: repository("clients"),
        is_library_current: true,
    };
    let mut cases = Vec::new();
    for language in [Language::Python, Language::TypeScript, Language::Go, Language::DotNet] {
        let directory = directory.join(format!("{language:?}"));
        match sources.build(language, &directory, CURRENT)? {
            Err(reason) => print_progress(&format!("SKIPPED: {language:?}: {reason}")),
            Ok(program) => cases.extend(CALLS.map(|(feature, call)| {
                let program = program.clone();
                let python_path = directory.join(CURRENT).join("src");
                Case::self_timed(feature, &format!("{language:?} {call}"), move |trial: &Trial<'_>| {
                    let mut command = programs::command_of(&program[0]);
                    command
                        .args(&program[1..])
                        .args(["measure", &trial.target.api, call])
                        .arg(&trial.input.file);
                    let output =
                        Worker::start(command.env("PYTHONPATH", &python_path).env("CURSOR", &trial.name))?;
                    Ok(Duration::from_secs_f64(output.finish(PATIENCE)?.ok()?.text().trim().parse()?))
                })
            })),
        }
    }
    Ok(cases)
}
