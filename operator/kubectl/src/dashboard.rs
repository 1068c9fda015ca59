//! `dashboard`: serves the dashboard of a network or a peer on this machine, by forwarding a port for each
//! connection.

use std::net::{Ipv4Addr, SocketAddr};

use clap::Args;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use sorcha_cli::{Console, Failure, browser, escape};
use sorcha_operator_plan::names::{PORT_ADMIN, PORT_DASHBOARD};
use tokio::net::TcpListener;

use super::cluster::{Cluster, is_ready};
use super::forward::forward;

#[derive(Debug, Clone, Args)]
pub(super) struct DashboardArgs {
    /// Local port to listen on, or 0 for any free port [default: 7462, or 7452 with --peer]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Also open the dashboard in a browser
    #[arg(long)]
    open: bool,
}

struct DashboardTarget {
    what: String,
    page: String,
    pods: Api<Pod>,
    pod: String,
    port: u16,
}

pub(super) async fn dashboard(
    cluster: &Cluster,
    args: &DashboardArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let DashboardTarget { what, page, pods, pod, port } = match cluster.global.peer {
        Some(_) => peer_dashboard(cluster).await?,
        None => network_dashboard(cluster).await?,
    };
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, args.port.unwrap_or(port)));
    let listener = TcpListener::bind(address).await.map_err(|error| {
        Failure::Failed(format!(
            "{address} cannot be used: {error}; choose another port with --port, or 0 for any"
        ))
    })?;
    let page = format!("http://{}/{page}", listener.local_addr()?);
    writeln!(console.out, "{page} shows {} until Ctrl-C", escape::text(&what))?;
    console.out.flush()?;
    if args.open {
        browser::open(&page, console)?;
    }
    let serving = async {
        loop {
            let Ok((mut tcp, _)) = listener.accept().await else { continue };
            let pods = pods.clone();
            let pod = pod.clone();
            tokio::spawn(async move {
                // Errors are ignored: the connection closes, and the dashboard page reports that.
                if let Ok(mut stream) = forward(&pods, &pod, port).await {
                    let _ended = tokio::io::copy_bidirectional(&mut tcp, &mut stream).await;
                }
            });
        }
    };
    tokio::select! {
        () = serving => Ok(()),
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
    }
}

async fn peer_dashboard(cluster: &Cluster) -> Result<DashboardTarget, Failure> {
    let connection = cluster.selected_peer().await?;
    // Fails early if the peer cannot be reached.
    drop(connection.admin().await?);
    let pod = connection.peer;
    let page = "dashboard/".to_owned();
    Ok(DashboardTarget { what: pod.clone(), page, pods: cluster.pods(), pod, port: PORT_ADMIN })
}

/// The operator serves the dashboard of networks. It may run in any namespace.
async fn network_dashboard(cluster: &Cluster) -> Result<DashboardTarget, Failure> {
    let network = cluster.network().await?.name_any();
    let wanted = ListParams::default()
        .labels("app.kubernetes.io/name=sorcha-operator,app.kubernetes.io/component=operator");
    let all: Api<Pod> = Api::all(cluster.client.clone());
    let what = "looking for the operator, which serves the network's dashboard (a peer's dashboard, with --peer NAME, needs no operator)";
    let found = cluster.call(what, all.list(&wanted)).await?;
    let pod = found.items.iter().find(|pod| is_ready(pod)).ok_or_else(|| {
        Failure::Unreachable(format!(
            "no operator is ready to serve the network's dashboard: run `{} preflight` for details, or open one peer's dashboard with --peer NAME",
            super::PROGRAM
        ))
    })?;
    let pods = Api::namespaced(cluster.client.clone(), &pod.namespace().unwrap_or_default());
    let page = format!("?network={}/{network}", cluster.namespace);
    Ok(DashboardTarget { what: network, page, pods, pod: pod.name_any(), port: PORT_DASHBOARD })
}
