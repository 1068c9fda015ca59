//! Fuzzes the files that users write: a peer's configuration and a network's manifest.

use std::collections::BTreeMap;

use sorcha_config::{Mode, Surroundings};
use sorcha_operator_plan::check::{check_network, check_processes};
use sorcha_operator_plan::{ObservedMachine, ObservedNetwork, plan, plan_processes, render, validate};

use crate::script::Script;

/// A configuration file and one environment variable. Whatever the check accepts must load identically in a
/// command that only looks something up.
pub(crate) fn configuration(input: &[u8]) {
    let mut script = Script::new(input);
    let name = text(script.part());
    let value = text(script.part());
    let Ok(yaml) = std::str::from_utf8(script.rest()) else { return };
    let environment = BTreeMap::from([(format!("SORCHA_{name}"), value)]);
    let surroundings = Surroundings { environment, host_name: Some("desk".to_owned()) };
    let checked = sorcha_config::load(yaml, &surroundings, Mode::Strict);
    let run = sorcha_config::load(yaml, &surroundings, Mode::Lenient);
    match (checked, run) {
        (Ok(checked), Ok(run)) => assert_eq!(checked.config, run.config),
        (Ok(_), Err(problems)) => panic!("the lenient mode refuses what the check takes: {problems}"),
        (Err(problems), _) => assert!(!problems.to_string().is_empty()),
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// A manifest. If it is valid, its plans for a cluster and for local mode must pass their checkers.
pub(crate) fn manifest(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let manifest = match sorcha_crds::load(text) {
        Ok(manifest) => manifest,
        Err(error) => return assert!(!error.to_string().is_empty()),
    };
    let Ok(network) = validate(&manifest) else { return };
    // A plan for thousands of peers is tested elsewhere.
    if network.peers() > 50 {
        return;
    }
    if let Ok(plan) = plan(&network, &ObservedNetwork::empty(&network)) {
        assert_eq!(check_network(&plan, &network), []);
        assert!(!render::to_yaml(&plan).is_empty());
    }
    let machine = ObservedMachine::default();
    if let Ok(plan) = plan_processes(&network, &machine) {
        assert_eq!(check_processes(&plan, &network, &machine), []);
    }
}
