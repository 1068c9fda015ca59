//! `application root`: replaces the root by which applications trust the peers. Applications carry the roots
//! in their own manifests, so a person has to say when all of them have the next one. Both steps only change
//! the root's Secret, which the operator follows.

use clap::Subcommand;
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::PostParams;
use sorcha_cli::{Console, Failure};
use sorcha_operator_plan::applications::{FILE_CERTIFICATE, FILE_KEY, FILE_NEXT_CERTIFICATE, FILE_NEXT_KEY};
use sorcha_operator_plan::names;
use sorcha_pki::applications::ApplicationRoot;

use super::show::read_roots;
use crate::cluster::Cluster;
use crate::{MANAGER, PROGRAM};

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum RootVerb {
    /// Start replacing the root certificate that applications use to verify the peers (step 1 of 2). The
    /// peers keep using the old root for now. Before step 2, update each application with the output of
    /// `application show`, which contains both roots
    Prepare,
    /// Switch the peers to the new root certificate (step 2 of 2). Applications that do not have the new root
    /// can no longer connect
    Switch,
}

pub(super) async fn replace(
    cluster: &Cluster,
    network: &str,
    verb: &RootVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let secrets: Api<Secret> = cluster.api();
    let name = names::application_root_secret(network);
    let secret = cluster.call("reading the root for applications", secrets.get_opt(&name)).await?;
    let mut secret = secret.ok_or_else(|| {
        Failure::Usage(format!(
            "there is no Secret {name}: the operator creates it with the first entry of spec.applications or spec.applicationGrants"
        ))
    })?;
    let data = secret.data.get_or_insert_default();
    let next = data.remove(FILE_NEXT_CERTIFICATE).zip(data.remove(FILE_NEXT_KEY));
    let message = match (verb, next) {
        (RootVerb::Prepare, next) => {
            let (certificate, key) = next.map_or_else(|| generate(network), Ok)?;
            data.extend([(FILE_NEXT_CERTIFICATE.to_owned(), certificate), (FILE_NEXT_KEY.to_owned(), key)]);
            format!(
                "the next root is prepared: give every application the new output of `{PROGRAM} application show`, restart the pods of each SorchaApplication, then run `{PROGRAM} application root switch`"
            )
        }
        (RootVerb::Switch, Some((certificate, key))) => {
            let next = ApplicationRoot::from_pem(&certificate.0, &key.0).map_err(|error| {
                Failure::Failed(format!("the next root in Secret {name} cannot sign: {error}"))
            })?;
            if !read_roots(cluster, network).await?.contains(next.certificate_pem()) {
                return Err(Failure::Refused(format!(
                    "the operator has not published the next root, so no application has it: see `{PROGRAM} status {network}`"
                )));
            }
            data.extend([(FILE_CERTIFICATE.to_owned(), certificate), (FILE_KEY.to_owned(), key)]);
            format!(
                "the peers get a certificate of the new root within seconds; applications trust the old one until they \
                 get the new output of `{PROGRAM} application show`"
            )
        }
        (RootVerb::Switch, None) => {
            return Err(Failure::Usage(format!(
                "{network} has no next root for applications: run `{PROGRAM} application root prepare` first"
            )));
        }
    };
    let params = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    cluster.call("changing the root for applications", secrets.replace(&name, &params, &secret)).await?;
    Ok(writeln!(console.out, "{message}")?)
}

/// The certificate and the key of a new root.
fn generate(network: &str) -> Result<(ByteString, ByteString), Failure> {
    let root = ApplicationRoot::generate(network, Timestamp::now()).map_err(Failure::failed)?;
    Ok((ByteString(root.certificate_pem().into()), ByteString(root.key_pem().into())))
}
