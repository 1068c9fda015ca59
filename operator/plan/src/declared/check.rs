//! Checks declared applications against a manifest without a cluster, for `render`.

use std::sync::Arc;

use sorcha_crds::{Problem, SorchaApplication};

use super::admission::Admission;
use super::refusal::Refusal;
use super::verdict::{ObjectVerdict, Verdict};
use crate::model::declared::DeclaredApplication;
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;

/// Returns what the status of each application would complain about. An application without a namespace is
/// taken to be in that of the network.
pub fn check_offline(network: &Validated, applications: Vec<SorchaApplication>) -> Vec<Problem> {
    let mut observed = ObservedNetwork::empty(network);
    let mut verdicts = Vec::new();
    for mut application in applications {
        application.metadata.namespace.get_or_insert_with(|| observed.namespace.clone());
        let object = Arc::new(DeclaredApplication::new(application));
        let is_own =
            object.spec.network.name == network.name && object.network_namespace() == observed.namespace;
        match Refusal::find_early(&object, is_own.then_some(&network.spec)) {
            Some(refusal) => verdicts.push(ObjectVerdict { object, verdict: Verdict::Refused(refusal) }),
            None => observed.declared.objects.push(object),
        }
    }
    verdicts.extend(Admission::decide(network, &observed).verdicts);
    let describe = |ObjectVerdict { object, verdict }| {
        let messages = match verdict {
            Verdict::Pending => Vec::new(),
            Verdict::Refused(refusal) => vec![format!("would get no rights. {}", refusal.describe(&object))],
            Verdict::Accepted(acceptance) => acceptance.warnings.iter().map(Problem::to_string).collect(),
        };
        let path = format!("SorchaApplication {}/{}", object.namespace, object.name);
        messages.into_iter().map(move |message| Problem::new(&path, message))
    };
    verdicts.into_iter().flat_map(describe).collect()
}
