//! `application show`: prints what `Peer.from_env()` of the client libraries reads. For a service account
//! that is a strategic merge patch of a workload, and for a `tokenSecret` lines for a shell. Neither holds a
//! token.

use clap::Args;
use k8s_openapi::api::core::v1::{Service, ServiceAccount};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use sorcha_cli::escape::shell_word;
use sorcha_cli::{Console, Failure, Format};
use sorcha_crds::{ServiceType, SorchaPeerNetworkSpec};
use sorcha_operator_plan::applications::{FILE_ROOTS, FILE_TOKEN, exposure, pool_of};
use sorcha_operator_plan::declared::TOKEN_DIRECTORY;
use sorcha_operator_plan::names::{self, PORT_APPLICATIONS};

use super::workload;
use crate::PROGRAM;
use crate::cluster::Cluster;

const VOLUME: &str = "sorcha-token";
/// Validity of the token. The kubelet replaces it after 80 % of that; a stolen one works until it ends, even
/// without its pod.
const TOKEN_SECONDS: u32 = 3600;
/// ServiceAccounts that a warning names.
const ACCOUNTS_NAMED_MAX: usize = 10;

#[derive(Debug, Clone, Args)]
pub(crate) struct ShowArgs {
    /// Name of the application in spec.applications
    name: String,
    /// Name of the container to patch [default: detected automatically]
    #[arg(short, long, value_name = "NAME")]
    container: Option<String>,
}

pub(super) async fn show(
    cluster: &Cluster,
    network: &str,
    spec: &SorchaPeerNetworkSpec,
    args: &ShowArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let Some(application) = spec.applications.iter().find(|it| it.name == args.name) else {
        let known: Vec<&str> = spec.applications.iter().map(|it| it.name.as_str()).collect();
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        let of_teams = if spec.application_grants.is_empty() {
            ""
        } else {
            ". A SorchaApplication needs no patch: its status names a ConfigMap with the settings"
        };
        return Err(Failure::Usage(format!(
            "{network} has no application '{}' (it has {known}): add it to spec.applications{of_teams}",
            args.name
        )));
    };
    let pool = pool_of(application);
    let output = cluster.global.output;
    let roots = read_roots(cluster, network).await?;
    let Some(account) = &application.service_account else {
        let api = outside_address(cluster, network, spec, pool, console).await?;
        if output == Format::Table {
            console.print(&format!(
                "export SORCHA_API={}\nexport SORCHA_CA={}\n",
                shell_word(&api),
                shell_word(&roots)
            ))?;
        } else {
            console.value(output, &json!({"SORCHA_API": api, "SORCHA_CA": roots}))?;
        }
        let namespace = &cluster.namespace;
        let secret = application.token_secret.as_deref().unwrap_or_default();
        return Ok(writeln!(
            console.err,
            "set SORCHA_TOKEN_FILE to a file with the output of: kubectl -n {namespace} get secret {secret} -o jsonpath='{{.data.{FILE_TOKEN}}}' | base64 -d"
        )?);
    };
    let namespace = account.namespace.as_ref().unwrap_or(&cluster.namespace);
    if let Some(warning) = describe_missing_account(cluster, namespace, &account.name).await {
        console.warn(&warning);
    }
    let container = match &args.container {
        Some(container) => container.clone(),
        None => workload::find_container(cluster, namespace, &account.name, &args.name).await?,
    };
    let api = names::application_address(&cluster.namespace, network, pool);
    let audience = names::audience(&cluster.namespace, network);
    let patch = patch(&account.name, &container, &api, &roots, &audience);
    console.value(if output == Format::Json { Format::Json } else { Format::Yaml }, &patch)
}

/// A warning unless the ServiceAccount exists. The patch is printed anyway, because the account may be
/// created together with the workload.
async fn describe_missing_account(cluster: &Cluster, namespace: &str, account: &str) -> Option<String> {
    let accounts: Api<ServiceAccount> = Api::namespaced(cluster.client.clone(), namespace);
    let what = format!("checking that ServiceAccount {namespace}/{account} exists");
    let names: Vec<String> = match cluster.call(&what, accounts.list(&ListParams::default())).await {
        Ok(listed) => listed.items.iter().map(ServiceAccount::name_any).collect(),
        Err(failure) => return Some(failure.to_string()),
    };
    let others = if names.is_empty() {
        "it has none, so check its name too".to_owned()
    } else {
        format!("it has {}", names[..names.len().min(ACCOUNTS_NAMED_MAX)].join(", "))
    };
    names.iter().all(|name| name != account).then(|| {
        format!(
            "the namespace {namespace} has no ServiceAccount {account} ({others}), so a patched workload cannot create pods: correct \
             serviceAccount in spec.applications, or run `kubectl -n {namespace} create serviceaccount {account}`"
        )
    })
}

fn patch(account: &str, container: &str, api: &str, roots: &str, audience: &str) -> Value {
    let token = json!({"audience": audience, "expirationSeconds": TOKEN_SECONDS, "path": "token"});
    json!({"spec": {"template": {"spec": {
        "serviceAccountName": account,
        "containers": [{
            "name": container,
            "env": [
                {"name": "SORCHA_API", "value": api},
                {"name": "SORCHA_TOKEN_FILE", "value": format!("{TOKEN_DIRECTORY}/token")},
                {"name": "SORCHA_CA", "value": roots},
            ],
            "volumeMounts": [{"name": VOLUME, "mountPath": TOKEN_DIRECTORY, "readOnly": true}],
        }],
        "volumes": [{"name": VOLUME, "projected": {"sources": [{"serviceAccountToken": token}]}}],
    }}}})
}

/// The roots that applications must trust, as PEM.
pub(super) async fn read_roots(cluster: &Cluster, network: &str) -> Result<String, Failure> {
    let name = names::application_trust(network);
    cluster.read_config_map("reading the root for applications", &name).await?.remove(FILE_ROOTS).ok_or_else(|| {
        Failure::Unreachable(format!(
            "the operator has not published the root for applications in ConfigMap {name} yet: try again, or see `{PROGRAM} status {network}`"
        ))
    })
}

/// The addresses of `spec.exposeApplications`, else that in the cluster.
async fn outside_address(
    cluster: &Cluster,
    network: &str,
    spec: &SorchaPeerNetworkSpec,
    pool: &str,
    console: &mut Console<'_>,
) -> Result<String, Failure> {
    let exposed = exposure(spec, pool).cloned().unwrap_or_default();
    let hosts: Vec<&String> = exposed.hosts.iter().filter(|host| !host.starts_with('*')).collect();
    if hosts.is_empty() {
        writeln!(
            console.err,
            "this address works only in the cluster: set spec.exposeApplications, with hosts, for other callers"
        )?;
        return Ok(names::application_address(&cluster.namespace, network, pool));
    }
    let mut port = i32::from(PORT_APPLICATIONS);
    if exposed.service_type == ServiceType::NodePort {
        let services: Api<Service> = cluster.api();
        let name = names::application_service(network, pool);
        let service = cluster.call("reading the Service for applications", services.get(&name)).await?;
        port = service.spec.and_then(|spec| spec.ports?.first()?.node_port).ok_or_else(|| {
            Failure::Unreachable(format!(
                "Service {name} has no node port yet: try again, or see `{PROGRAM} status {network}`"
            ))
        })?;
    }
    let address = |host: &&String| {
        if host.contains(':') { format!("https://[{host}]:{port}") } else { format!("https://{host}:{port}") }
    };
    Ok(hosts.iter().map(address).collect::<Vec<_>>().join(","))
}
