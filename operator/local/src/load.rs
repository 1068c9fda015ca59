//! Reads and validates the manifest, and plans its processes with `sorcha-operator-plan`.

use std::time::Duration;

use sorcha_operator_plan::Validated;
use sorcha_operator_plan::processes::{Notice, ObservedMachine, ProcessPlan, plan_processes};
use sorcha_operator_services::manifest::validate;

#[derive(Debug, Clone)]
pub(super) struct LocalManifest {
    pub(super) network: Validated,
    /// Other objects in the same file.
    other_objects: Vec<String>,
}

impl LocalManifest {
    /// The error lists all problems, one per line.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let sorcha_crds::Manifest { network, applications, mut other_objects } =
            sorcha_crds::load_file(text).map_err(|error| error.to_string())?;
        let names = applications.into_iter().map(|application| application.metadata.name.unwrap_or_default());
        other_objects.extend(names.map(|name| format!("{} {name}", sorcha_crds::APPLICATION_KIND)));
        let network = validate(&network).map_err(|error| error.to_string())?;
        Ok(Self { network, other_objects })
    }

    pub(super) fn name(&self) -> &str {
        &self.network.name
    }

    pub(super) fn shutdown_deadline(&self) -> Duration {
        Duration::from_millis(self.network.shutdown_deadline_ms)
    }

    pub(super) fn plan(&self, machine: &ObservedMachine) -> Result<ProcessPlan, String> {
        let mut plan = plan_processes(&self.network, machine).map_err(|error| error.to_string())?;
        let doubtful = sorcha_operator_plan::warnings::find_common(&self.network).into_iter();
        plan.notices.extend(doubtful.map(|it| Notice { field: it.path, message: it.message }));
        plan.notices.extend(self.other_objects.iter().map(|object| Notice {
            field: object.clone(),
            message: "it is ignored: local mode runs only the SorchaPeerNetwork of a file".to_owned(),
        }));
        Ok(plan)
    }
}
