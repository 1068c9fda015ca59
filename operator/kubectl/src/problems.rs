//! Gets the problems of a network for `status`: the operator's from the network's status, and the peers' from
//! the peers themselves. Also checks that the status is current, which an operator that is gone cannot say
//! itself.

use std::time::Duration;

use futures::stream::{self, StreamExt as _};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, ResourceExt as _};
use sorcha_cli::{Console, Failure, problems};
use sorcha_client::PeerConnector as _;
use sorcha_client::problems::list_problems;
use sorcha_client::several::Asked;
use sorcha_operator_plan::problems::{CommandStyle, NetworkProblems, PeerAnswer, PeerAnswers};
use sorcha_operator_services::peers::read_problems;
use sorcha_problems::{Code, Command, Problem, Program};

use super::cluster::{CALLS_MAX, Cluster, Network, status_of};

/// A Lease that looks expired is read again after this time. The leader renews it every 2 s by default, and a
/// standby takes a released Lease as quickly, so neither a wrong clock on this machine nor a hand-over looks
/// like a missing operator.
const LEASE_RECHECK: Duration = Duration::from_secs(4);

/// Lists the problems of the networks of one namespace.
pub(super) struct ProblemReader<'a> {
    cluster: &'a Cluster,
    /// The Lease that was checked last, and whether its operator is away. Networks usually share one
    /// operator.
    last_lease: Option<(String, bool)>,
}

impl<'a> ProblemReader<'a> {
    pub(super) fn new(cluster: &'a Cluster) -> Self {
        Self { cluster, last_lease: None }
    }

    /// Without `peers`, the peers' problems are those in the network's status.
    pub(super) async fn read(
        &mut self,
        network: &Network,
        peers: Option<&[Asked]>,
        console: &mut Console<'_>,
    ) -> NetworkProblems {
        let mut status = status_of(network);
        let away = self.find_missing_operator(status.operator_lease.as_deref(), console).await;
        if away.is_some() {
            status.health = None;
            status.problems = Vec::new();
        }
        let mut list = match peers {
            Some(peers) => {
                let style = CommandStyle::Cluster {
                    namespace: self.cluster.namespace.clone(),
                    network: network.name_any(),
                };
                NetworkProblems::refresh(&status, &self.collect_answers(peers).await, &style)
            }
            None => NetworkProblems::from_status(&status),
        };
        if status.observed_generation != network.metadata.generation {
            list.unknown_because = Some("no operator has processed the current manifest yet");
        }
        list.problems =
            away.into_iter().chain(list.problems).map(|problem| self.add_context(problem)).collect();
        list
    }

    /// A peer's status lacks its mutes, so each peer that has a list is asked for the list with them.
    async fn collect_answers(&self, peers: &[Asked]) -> PeerAnswers {
        let answers = stream::iter(peers).map(|asked| async move {
            let answer = match &asked.status {
                Some(status) if status.health.is_empty() => PeerAnswer::NoList,
                Some(_) => self.ask_peer(&asked.peer).await.unwrap_or(PeerAnswer::Silence),
                None => PeerAnswer::Silence,
            };
            (asked.peer.clone(), answer)
        });
        answers.buffer_unordered(CALLS_MAX).collect().await
    }

    async fn ask_peer(&self, peer: &str) -> Result<PeerAnswer, Failure> {
        let client = self.cluster.peer_connection(peer).connect().await?;
        let list = list_problems(&client, false).await?;
        Ok(read_problems(peer, &list.health, &list.problems, &list.mutes)
            .map_or(PeerAnswer::NoList, PeerAnswer::List))
    }

    async fn find_missing_operator(
        &mut self,
        lease: Option<&str>,
        console: &mut Console<'_>,
    ) -> Option<Problem> {
        let lease = lease?;
        let (namespace, name) = lease.split_once('/')?;
        if self.last_lease.as_ref().is_none_or(|(last, _)| last != lease) {
            let is_away = self.is_lease_abandoned(namespace, name).await.unwrap_or_else(|failure| {
                console.warn(&format!("the operator's part of this status may be out of date: {failure}"));
                false
            });
            self.last_lease = Some((lease.to_owned(), is_away));
        }
        self.last_lease.as_ref()?.1.then(|| {
            let message =
                "No operator is running, so the status is out of date, and certificates are not renewed.";
            Problem::new(Code::OperatorAway, lease, message).with_command(
                "Start the operator, or install it again. See its state:",
                Command::kubectl(["-n", namespace, "get", "deployments,pods"]),
            )
        })
    }

    async fn is_lease_abandoned(&self, namespace: &str, name: &str) -> Result<bool, Failure> {
        let leases: Api<Lease> = Api::namespaced(self.cluster.client.clone(), namespace);
        let what = "reading the operator's Lease";
        let first = self.cluster.call(what, leases.get_opt(name)).await?.and_then(expiry_second);
        if first.is_some_and(|expiry| expiry > Timestamp::now().as_second()) {
            return Ok(false);
        }
        tokio::time::sleep(LEASE_RECHECK).await;
        Ok(self.cluster.call(what, leases.get_opt(name)).await?.and_then(expiry_second) <= first)
    }

    /// Makes the commands reach the cluster that this command line has selected.
    fn add_context(&self, mut problem: Problem) -> Problem {
        let global = &self.cluster.global;
        let kubeconfig = global.kubeconfig.as_ref().map(|file| ("--kubeconfig", file.display().to_string()));
        let context = global.context.clone().map(|name| ("--context", name));
        let options: Vec<_> = kubeconfig.into_iter().chain(context).collect();
        problem.adapt_commands(|command| {
            // A command without a namespace is meant for the cluster of a partner.
            let is_for_this_cluster = matches!(command.program(), Program::Kubectl | Program::Plugin)
                && (command.has_option("-n") || command.has_option("--namespace"));
            if is_for_this_cluster { command.with_options(&options) } else { command }
        });
        problem
    }
}

/// When a Lease expires, as Unix time; `None` if no replica holds it.
fn expiry_second(lease: Lease) -> Option<i64> {
    let spec =
        lease.spec.filter(|spec| spec.holder_identity.as_ref().is_some_and(|holder| !holder.is_empty()))?;
    Some(spec.renew_time?.0.as_second() + i64::from(spec.lease_duration_seconds?))
}

/// Prints the headline of a network and its problems.
pub(super) fn print(console: &mut Console<'_>, network: &str, list: &NetworkProblems) -> Result<(), Failure> {
    let Some(why) = list.unknown_because.filter(|_| list.health() != "failing") else {
        return problems::print(console, network, &list.problems);
    };
    problems::print_unknown(console, network, why)?;
    problems::print_list(console, &list.problems)
}

/// `--check`: fails if a problem is not muted, or if the list may lack problems.
pub(super) fn check(list: &NetworkProblems) -> Result<(), Failure> {
    problems::check(&list.problems)?;
    list.unknown_because.map_or(Ok(()), |why| {
        Err(Failure::Failed(format!("the check cannot tell whether there are problems: {why}")))
    })
}
