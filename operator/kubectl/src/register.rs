//! `register`: shows, leaves and rejoins private registers, erases bodies in those that the operator
//! declares, and creates open registers.

use clap::Subcommand;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt as _};
use sorcha_cli::{Console, Failure};
use sorcha_client::erasures::{self, EraseArgs};
use sorcha_client::name_hints::explain_refusal;
use sorcha_client::open_registers::{self, CreateOpenArgs};
use sorcha_client::participation::{self, ParticipationVerb};
use sorcha_client::registers::{self, RegisterReadVerb};
use sorcha_operator_plan::names;
use sorcha_pki::Authority;
use sorcha_pki::files::{CERTIFICATE_FILE, KEY_FILE};

use super::cluster::Cluster;

#[derive(Debug, Subcommand)]
pub(super) enum RegisterVerb {
    /// The subcommands that change nothing.
    #[command(flatten)]
    Read(RegisterReadVerb),
    /// Create an open register, which every peer can read, on all peers of the network. This is needed only
    /// if the peers belong to a private register
    CreateOpen(CreateOpenArgs),
    /// Permanently erase the bodies of transactions at all members of a private register. You need permission
    /// to read the Secret `NETWORK-ca`, where NETWORK is the name of your network
    Erase(EraseArgs),
    /// Leaving and rejoining.
    #[command(flatten)]
    Participation(ParticipationVerb),
}

pub(super) async fn run(
    cluster: &Cluster,
    verb: &RegisterVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    match verb {
        RegisterVerb::CreateOpen(args) => create_open(cluster, args, console).await,
        RegisterVerb::Participation(verb) => {
            let command = match verb {
                ParticipationVerb::Leave { name, .. } => format!("register leave {name}"),
                ParticipationVerb::Rejoin { name } => format!("register rejoin {name}"),
            };
            let peer = cluster.required_peer(&command).await?;
            let result = participation::run(&peer, verb, console).await;
            explain_refusal(&peer, Some(verb.register()), result, console).await
        }
        RegisterVerb::Read(verb) => {
            let peer = cluster.selected_peer().await?;
            let result = registers::read(&peer, verb, console).await;
            explain_refusal(&peer, verb.register(), result, console).await
        }
        RegisterVerb::Erase(args) => {
            let peer = cluster.selected_peer().await?;
            let authority = async || read_authority(cluster).await.map(Some);
            let result = erasures::erase(&peer, args, authority, console).await;
            explain_refusal(&peer, Some(&args.register), result, console).await
        }
    }
}

/// Creates the register on every peer, because any of them may get the first transaction.
async fn create_open(
    cluster: &Cluster,
    args: &CreateOpenArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut first_failure = None;
    for (_, connection) in cluster.all_peers().await? {
        let created = open_registers::create(&connection, args).await;
        first_failure = first_failure.or(created.err());
    }
    first_failure.map_or_else(|| open_registers::print_created(args, cluster.global.output, console), Err)
}

/// The root that signs now, with its key. The operator holds that key also if an issuer of cert-manager has
/// signed the root.
async fn read_authority(cluster: &Cluster) -> Result<Authority, Failure> {
    let name = names::authority_secret(&cluster.network().await?.name_any());
    let secrets: Api<Secret> = cluster.api();
    let what = format!("reading Secret {name}, whose key signs erasures in the operator's registers");
    let data = cluster.call(&what, secrets.get(&name)).await?.data.unwrap_or_default();
    let value = |key: &str| data.get(key).map_or(&[][..], |value| &value.0);
    Authority::from_pem(value(CERTIFICATE_FILE), value(KEY_FILE))
        .map_err(|error| Failure::Failed(format!("Secret {name} cannot sign the erasure: {error}")))
}
