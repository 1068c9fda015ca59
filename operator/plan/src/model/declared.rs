//! Declared applications as the planner sees them. A *declared application* is a `SorchaApplication` object,
//! which a team writes in its own namespace.

use std::sync::Arc;

use sorcha_crds::{
    Application, Problem, ServiceAccountRef, SorchaApplication, SorchaApplicationSpec, bounds,
};
use sorcha_text::address::is_dns_label;
use sorcha_text::excerpt;

use crate::names;

/// A `SorchaApplication` without its status.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeclaredApplication {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub generation: Option<i64>,
    pub created_unix_ms: i64,
    pub spec: SorchaApplicationSpec,
    /// What is wrong with the object for any network. It gets no rights unless this is empty.
    pub problems: Vec<Problem>,
}

impl DeclaredApplication {
    /// Validates an object.
    pub fn new(object: SorchaApplication) -> Self {
        let SorchaApplication { metadata, spec, .. } = object;
        let mut declared = Self {
            namespace: metadata.namespace.unwrap_or_default(),
            name: metadata.name.unwrap_or_default(),
            uid: metadata.uid.unwrap_or_default(),
            generation: metadata.generation,
            created_unix_ms: metadata.creation_timestamp.map_or(0, |time| time.0.as_millisecond()),
            problems: bounds::application_violations(&spec),
            spec,
        };
        declared.problems.extend(declared.find_problems());
        declared
    }

    /// The namespace of the network that the application asks for.
    pub fn network_namespace(&self) -> &str {
        self.spec.network.namespace.as_ref().unwrap_or(&self.namespace)
    }

    /// The same application as an entry of `spec.applications`.
    pub(crate) fn to_entry(&self) -> Application {
        let spec = self.spec.clone();
        Application {
            name: names::declared_application(&self.namespace, &self.name),
            service_account: Some(ServiceAccountRef {
                namespace: Some(self.namespace.clone()),
                name: spec.service_account_name,
            }),
            token_secret: None,
            write: spec.write,
            write_private: spec.write_private,
            read: spec.read,
            submissions_per_second: spec.submissions_per_second,
            pool: spec.pool,
        }
    }

    fn find_problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        if !is_dns_label(&self.name) {
            let message = "must be 1 to 63 lower-case letters, digits and hyphens.";
            problems.push(Problem::new("metadata.name", message));
        }
        let entry = self.to_entry();
        let permissions = entry.permissions();
        // Also what remains if a tool has let the API server drop a mistyped field.
        if permissions.iter().all(|(_, registers)| registers.is_empty()) {
            let message =
                "names no register: add `read`, `write` or `writePrivate`, or correct its spelling.";
            problems.push(Problem::new("spec", message));
        }
        // All applications of a pool share one YAML file, which a control character would make unreadable.
        let is_allowed = |letter: char| letter.is_ascii_graphic() || letter.is_alphanumeric();
        for (field, registers) in permissions {
            if let Some(register) = registers.iter().find(|register| !register.chars().all(is_allowed)) {
                let message = format!(
                    "'{}' has a space or a special character: use letters, digits and ASCII punctuation, and give each register \
                     its own entry.",
                    excerpt(register).escape_default()
                );
                problems.push(Problem::new(format!("spec.{field}"), message));
            }
        }
        problems
    }
}

/// The `SorchaApplication` objects that name one network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedDeclarations {
    /// Without those that are being deleted.
    pub objects: Vec<Arc<DeclaredApplication>>,
    pub fault: Option<ListFault>,
}

/// Why the operator cannot list `SorchaApplication` objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListFault {
    /// The cluster lacks the definition, and so has no such objects.
    NotInstalled,
    /// There may be objects that the operator has not seen. The text is the API server's error.
    Failed(String),
}
