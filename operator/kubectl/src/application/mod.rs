//! `application`: lists the entries of `spec.applications`, prints what one needs to connect, and replaces
//! the root that they trust.

mod root;
mod show;
mod workload;

use clap::Subcommand;
use kube::ResourceExt as _;
use serde::Deserialize as _;
use sorcha_cli::{Cell, Console, Failure, Format};
use sorcha_crds::{Application, SorchaPeerNetworkSpec};
use sorcha_operator_plan::applications::pool_of;

use super::cluster::Cluster;

#[derive(Debug, Clone, Subcommand)]
pub(super) enum ApplicationVerb {
    /// List the network's applications with their identities and permissions
    List,
    /// Print a patch that connects an application's Deployment to the network. If the application uses a
    /// `tokenSecret`, print its environment variables instead
    #[command(after_help = "\
  kubectl sorcha application show shop > patch.yaml
  kubectl -n shop patch deployment web --patch-file patch.yaml

The patch holds no secret. It also fits a StatefulSet and a DaemonSet.")]
    Show(show::ShowArgs),
    /// Replace the root certificate that applications use to verify the peers
    #[command(subcommand)]
    Root(root::RootVerb),
}

pub(super) async fn run(
    cluster: &Cluster,
    verb: &ApplicationVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let held = cluster.network().await?;
    let network = held.name_any();
    let spec = || {
        SorchaPeerNetworkSpec::deserialize(&held.data["spec"]).map_err(|error| {
            Failure::Failed(format!("the manifest of {network} cannot be read: {error}; update this plugin"))
        })
    };
    match verb {
        ApplicationVerb::List => list(cluster, &spec()?, console),
        ApplicationVerb::Show(args) => show::show(cluster, &network, &spec()?, args, console).await,
        ApplicationVerb::Root(verb) => root::replace(cluster, &network, verb, console).await,
    }
}

fn list(cluster: &Cluster, spec: &SorchaPeerNetworkSpec, console: &mut Console<'_>) -> Result<(), Failure> {
    let applications = &spec.applications;
    if !spec.application_grants.is_empty() {
        writeln!(
            console.err,
            "to list the applications that teams have declared, run `kubectl get sorchaapplications --all-namespaces`"
        )?;
    }
    if cluster.global.output != Format::Table {
        return console.value(cluster.global.output, &applications);
    }
    if applications.is_empty() {
        return console.print("the network's manifest has no applications: add them to spec.applications\n");
    }
    let row = |application: &Application| {
        let identity = match &application.service_account {
            Some(account) => {
                let namespace = account.namespace.as_ref().unwrap_or(&cluster.namespace);
                format!("serviceaccount {namespace}/{}", account.name)
            }
            None => format!("secret {}", application.token_secret.as_deref().unwrap_or_default()),
        };
        let registers =
            |names: &[String]| Cell::new(if names.is_empty() { "-".to_owned() } else { names.join(",") });
        vec![
            Cell::new(&application.name),
            Cell::new(identity),
            Cell::new(pool_of(application)),
            registers(&application.write),
            registers(&application.write_private),
            registers(&application.read),
            Cell::new(
                application.submissions_per_second.map_or_else(|| "-".to_owned(), |it| format!("{it}/s")),
            ),
        ]
    };
    let head = ["NAME", "IDENTITY", "POOL", "WRITE", "WRITE PRIVATE", "READ", "LIMIT"];
    console.table(&head, applications.iter().map(row))
}
