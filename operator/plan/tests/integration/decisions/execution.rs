//! The order of a reconcile's requests, and what follows when one of them fails or is refused.

use std::time::Duration;

use futures::executor::block_on;
use serde_json::Value;
use sorcha_operator_plan::backup::BackupPlan;
use sorcha_operator_plan::kubernetes::name_of;
use sorcha_operator_plan::observed::ForeignOwner;
use sorcha_operator_plan::observed::RefusedObject;
use sorcha_operator_plan::reconcile::{
    self, ApplyReply, Comparison, Memory, Operator, SecretGroup, SecretsReply, StepReply,
};
use sorcha_operator_plan::step::Step;
use sorcha_operator_plan::{NetworkPlan, ObservedNetwork, validate};

use super::{Cluster, manifest};

/// Records each request by a name such as `apply Service`. The fields name the request that meets a fault.
#[derive(Default)]
struct Recorder {
    requests: Vec<String>,
    failing: &'static str,
    refused: &'static str,
    foreign: &'static str,
    are_objects_missing: bool,
    /// The next replies about Secrets, the last one first.
    secrets: Vec<SecretsReply>,
    is_backup_changing: bool,
}

impl Recorder {
    fn record(&mut self, request: &str, object: &Value) -> Result<Option<RefusedObject>, ()> {
        self.requests.push(request.to_owned());
        let refused =
            RefusedObject { object: name_of(object), reason: "Invalid".into(), message: "no".into() };
        if request == self.failing { Err(()) } else { Ok((request == self.refused).then_some(refused)) }
    }

    /// The requests without those that compare or apply the less important kinds.
    fn main_requests(&self) -> String {
        let is_main = |it: &&str| {
            !it.starts_with("compare")
                && (!it.starts_with("apply") || it.ends_with("Set") || it.ends_with("Map"))
        };
        let mut requests: Vec<&str> = self.requests.iter().map(String::as_str).filter(is_main).collect();
        requests.dedup_by(|next, last| next == last && next.starts_with("apply"));
        requests.join(", ")
    }
}

impl reconcile::Cluster for Recorder {
    type Error = ();

    async fn compare(&mut self, objects: &[Value]) -> Vec<Result<Comparison, ()>> {
        let compare = |object| {
            let request = format!("compare {}", name_of(object).kind);
            self.record(&request, object)?;
            let usual = if self.are_objects_missing { Comparison::Missing } else { Comparison::Differs };
            Ok(if request == self.foreign {
                Comparison::Foreign(ForeignOwner::Other("Helm".into()))
            } else {
                usual
            })
        };
        objects.iter().map(compare).collect()
    }

    async fn confirm_manifest(&mut self) -> Result<(), ()> {
        self.record("confirm", &Value::Null).map(drop)
    }

    async fn dry_run(&mut self, set: &Value, name: &str) -> Result<Option<RefusedObject>, ()> {
        self.record(&format!("try {name}"), set)
    }

    async fn apply(&mut self, object: &Value, _: bool) -> Result<ApplyReply, ()> {
        let refused = self.record(&format!("apply {}", name_of(object).kind), object)?;
        Ok(refused.map_or(ApplyReply::Written { is_settled: true }, ApplyReply::Refused))
    }

    async fn send(&mut self, step: &Step) -> Result<StepReply, ()> {
        let request = if step.is_before_objects() { "recreate" } else { "replace" };
        self.record(request, &Value::Null).map(|_| StepReply::PodDeleted)
    }
}

impl Operator for Recorder {
    async fn write_secrets(
        &mut self,
        group: SecretGroup,
        _: &NetworkPlan,
        _: &mut ObservedNetwork,
    ) -> Result<SecretsReply, ()> {
        self.record(&format!("{group:?}"), &Value::Null)?;
        Ok(self.secrets.pop().unwrap_or(SecretsReply::Unchanged))
    }

    async fn write_backup(&mut self, _: &BackupPlan, _: &mut ObservedNetwork) -> bool {
        self.requests.push("backup".into());
        self.is_backup_changing
    }

    async fn report(
        &mut self,
        _: &NetworkPlan,
        _: &mut ObservedNetwork,
        failure: Option<&()>,
    ) -> Result<(), ()> {
        self.record(if failure.is_some() { "report failure" } else { "report" }, &Value::Null).map(drop)
    }
}

/// Executes a plan that recreates the StatefulSet and then replaces the only pod.
fn execute(recorder: &mut Recorder, memory: &mut Memory) -> (Result<(), ()>, ObservedNetwork) {
    let cluster = Cluster::at_rest(manifest("replicas: 1"));
    let mut plan = cluster.plan();
    let mut observed = cluster.observed;
    plan.steps = vec![
        Step::ReplacePod { pod: "net-peers-0".into(), uid: "pod-1".into(), why: String::new() },
        Step::RecreateSet { set: "net-peers".into(), uid: String::new(), why: String::new() },
    ];
    (block_on(reconcile::execute(recorder, memory, &plan, &mut observed)), observed)
}

fn reconcile(recorder: &mut Recorder, change: impl FnOnce(&mut Cluster)) -> Result<Option<Duration>, ()> {
    let mut cluster = Cluster::at_rest(manifest("replicas: 1"));
    change(&mut cluster);
    let network = validate(&cluster.manifest).expect("the manifest is right");
    block_on(reconcile::reconcile(recorder, &mut Memory::default(), &network, &mut cluster.observed))
        .map_err(drop)
}

#[test]
fn a_failed_request_holds_back_the_stateful_set_and_the_later_steps() {
    for (failing, expected) in [
        ("", "try net-peers-check, recreate, apply ConfigMap, apply StatefulSet, replace"),
        ("compare Service", "try net-peers-check, apply ConfigMap"),
        ("compare StatefulSet", "apply ConfigMap"),
        ("recreate", "try net-peers-check, recreate"),
        ("apply ServiceAccount", "try net-peers-check, recreate, apply ConfigMap"),
    ] {
        let mut recorder = Recorder { failing, ..Recorder::default() };
        let (result, observed) = execute(&mut recorder, &mut Memory::default());
        assert_eq!(recorder.main_requests(), expected, "{failing}");
        assert_eq!(
            [result.is_ok(), observed.pools["peers"].is_settled],
            [failing.is_empty(); 2],
            "{failing}"
        );
    }
}

#[test]
fn no_stateful_set_is_created_for_a_deleted_manifest() {
    let mut recorder = Recorder { failing: "confirm", are_objects_missing: true, ..Recorder::default() };
    assert!(execute(&mut recorder, &mut Memory::default()).0.is_err());
    assert_eq!(recorder.main_requests(), "confirm, apply ConfigMap");
}

#[test]
fn a_refused_stateful_set_changes_nothing_and_is_remembered_until_the_manifest_changes() {
    let mut recorder = Recorder { refused: "try net-peers-check", ..Recorder::default() };
    let mut memory = Memory::default();
    let (result, mut observed) = execute(&mut recorder, &mut memory);
    assert_eq!((result, recorder.main_requests().as_str()), (Ok(()), "try net-peers-check"));
    for (generation, refused) in [(None, 1), (Some(2), 0)] {
        memory.complete(&mut observed, generation);
        assert_eq!((observed.refused.len(), memory.has_refused()), (refused, refused > 0));
    }
}

#[test]
fn a_foreign_object_is_not_written_and_holds_back_the_later_steps() {
    let mut recorder = Recorder { foreign: "compare StatefulSet", ..Recorder::default() };
    let mut memory = Memory::default();
    assert_eq!(execute(&mut recorder, &mut memory).1.foreign[0].owner.to_string(), "Helm");
    assert_eq!((recorder.main_requests().as_str(), memory.foreign.len()), ("recreate, apply ConfigMap", 1));
}

#[test]
fn a_deleted_pod_counts_as_terminating_while_the_watch_lags() {
    for (failing, is_deleted) in [("", true), ("replace", false)] {
        let mut memory = Memory::default();
        let (_, watched) = execute(&mut Recorder { failing, ..Recorder::default() }, &mut memory);
        for mut observed in [watched.clone(), watched] {
            memory.complete(&mut observed, None);
            assert_eq!(observed.pools["peers"].pods[&0].is_terminating, is_deleted);
        }
    }
}

#[test]
fn secrets_come_first_and_a_failed_execution_still_runs_the_backup_and_reports() {
    let secrets = vec![SecretsReply::Refused, SecretsReply::Written];
    let mut recorder = Recorder { failing: "apply ConfigMap", secrets, ..Recorder::default() };
    assert!(reconcile(&mut recorder, |_| {}).is_err());
    assert_eq!(
        recorder.main_requests(),
        "Peers, Peers, Applications, try net-peers, apply ConfigMap, backup, report failure"
    );
}

#[test]
fn what_no_watch_reports_brings_the_next_reconcile_forward() {
    let seconds = |mut recorder, change: fn(&mut Cluster)| {
        reconcile(&mut recorder, change).unwrap().map(|it| it.as_secs())
    };
    assert!(seconds(Recorder::default(), |_| {}).is_none_or(|at_rest| at_rest > 30));
    assert_eq!(seconds(Recorder { foreign: "compare Service", ..Recorder::default() }, |_| {}), Some(0));
    assert_eq!(seconds(Recorder { is_backup_changing: true, ..Recorder::default() }, |_| {}), Some(3));
    assert_eq!(seconds(Recorder { refused: "apply Service", ..Recorder::default() }, |_| {}), Some(60));
    assert!(
        seconds(Recorder::default(), |cluster| cluster.delete_pod("net-peers-0")).is_some_and(|it| it <= 10)
    );
}

#[test]
fn a_pod_that_its_controller_does_not_create_is_looked_for_soon() {
    for (replicas, seconds) in [(1, 60), (2, 10), (0, 60)] {
        let next = reconcile(&mut Recorder::default(), |cluster| {
            cluster.observed.pools.get_mut("peers").expect("it is there").replicas = replicas;
        });
        assert_eq!(next, Ok(Some(Duration::from_secs(seconds))), "{replicas}");
    }
}
