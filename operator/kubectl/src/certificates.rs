//! `certificates` lists when certificates expire, and `rotate` replaces the certificate authority.

use clap::Args;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde::Serialize;
use serde_json::json;
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape, text};
use sorcha_operator_plan::names::{self, ANNOTATION_ROTATE, ANNOTATION_ROTATE_WITHOUT};
use sorcha_operator_plan::rotation::skipped_name;
use sorcha_pki::{certificates_from_pem, describe};

use super::cluster::{Cluster, Network};
use super::{MANAGER, PROGRAM, status};

/// Warn if a peer's certificate expires sooner than this: peers get a new one 10 days before expiry, or
/// earlier.
const PEER_WARNS_MS: u64 = 9 * 24 * 3600 * 1000;
/// The same threshold for a root, which the operator replaces when a third of its ten years is left.
const ROOT_WARNS_MS: u64 = 3 * 365 * 24 * 3600 * 1000;

#[derive(Debug, Clone, Args)]
pub(super) struct RotateArgs {
    /// Skip a peer or partner that is blocking the replacement. Give the peer's name or the partner's trust
    /// domain. That peer or partner cannot link until it gets the new root certificate
    #[arg(long, value_name = "PEER|PARTNER")]
    without: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Certificate {
    /// A peer, or `authority`.
    of: String,
    /// 0 if unknown.
    until_unix_ms: u64,
    /// The URIs of a root, or why the expiry is unknown.
    note: String,
}

pub(super) async fn certificates(cluster: &Cluster, console: &mut Console<'_>) -> Result<(), Failure> {
    let network = cluster.network().await?.name_any();
    let mut found = roots(cluster, &network).await?;
    let peers = status::ask_all(cluster, cluster.peers(&network).await?).await;
    found.extend(peers.into_iter().map(|asked| Certificate {
        of: asked.peer,
        until_unix_ms: asked.status.map_or(0, |status| status.certificate_not_after_unix_ms),
        note: asked.error,
    }));
    if cluster.global.output != Format::Table {
        return console.value(cluster.global.output, &found);
    }
    let now = text::now_unix_ms();
    let row = |certificate: &Certificate| {
        let warns = if certificate.of == AUTHORITY { ROOT_WARNS_MS } else { PEER_WARNS_MS };
        let until = certificate.until_unix_ms;
        let left = match until.checked_sub(now) {
            _ if until == 0 => Cell::new("-"),
            None => Cell::toned("ended", Tone::Bad),
            Some(left) if left < warns => Cell::toned(text::span(left), Tone::Warning),
            Some(left) => Cell::new(text::span(left)),
        };
        let until = if until == 0 { Cell::new("-") } else { Cell::new(text::second(until)) };
        vec![Cell::new(&certificate.of), until, left, Cell::new(&certificate.note)]
    };
    console.table(&["OF", "UNTIL", "LEFT", ""], found.iter().map(row))
}

const AUTHORITY: &str = "authority";

/// The operator starts a rotation within this time (guess: also after a restart).
const ROTATION_STARTS_WITHIN_S: u64 = 60;

/// Whether a rotation was requested so recently that the operator may not have started it.
fn was_requested(network: &Network) -> bool {
    let asked = network.annotations().get(ANNOTATION_ROTATE).and_then(|text| text.parse::<u64>().ok());
    asked.is_some_and(|asked| (text::now_unix_ms() / 1000).saturating_sub(asked) < ROTATION_STARTS_WITHIN_S)
}

/// Whether peers trust two roots of the network, as they do during a rotation. False without permission to
/// read them.
async fn is_changing(cluster: &Cluster, network: &str) -> bool {
    roots(cluster, network).await.is_ok_and(|roots| roots.len() > 1)
}

/// The network's own roots that its peers trust: two during a rotation.
async fn roots(cluster: &Cluster, network: &str) -> Result<Vec<Certificate>, Failure> {
    let name = names::trust_bundle(network);
    let Some(pem) = cluster.read_config_map("reading the trusted roots", &name).await?.remove("ca.crt")
    else {
        let note = format!("there is no ConfigMap {name} with ca.crt yet");
        return Ok(vec![Certificate { of: AUTHORITY.to_owned(), until_unix_ms: 0, note }]);
    };
    let unreadable = |error: &dyn std::fmt::Display| {
        Failure::Failed(format!("the ConfigMap {name} holds no certificates: {error}"))
    };
    let chain = certificates_from_pem(pem.as_bytes()).map_err(|error| unreadable(&error))?;
    let one = |der: &_| {
        let root = describe(der).map_err(|error| unreadable(&error))?;
        let until_unix_ms = u64::try_from(root.not_after.as_millisecond()).unwrap_or_default();
        Ok(Certificate { of: AUTHORITY.to_owned(), until_unix_ms, note: root.uris.join(", ") })
    };
    chain.iter().map(|der| one(der.as_ref())).collect()
}

/// Adds a peer to a comma-separated list, in place of its earlier entries. An automatic rotation ignores
/// entries that are older than itself, so the entry has the time.
fn add_peer(list: &str, peer: &str, now_unix_ms: u64) -> String {
    let dated = format!("{peer}@{}", now_unix_ms / 1000);
    let others =
        list.split(',').map(str::trim).filter(|entry| !entry.is_empty() && skipped_name(entry) != peer);
    others.chain([dated.as_str()]).collect::<Vec<_>>().join(",")
}

pub(super) async fn rotate(
    cluster: &Cluster,
    args: &RotateArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let held = cluster.network().await?;
    let network = held.name_any();
    if args.without.is_none() && (was_requested(&held) || is_changing(cluster, &network).await) {
        let shown = escape::text(&network);
        return Ok(writeln!(
            console.out,
            "the authority of {shown} is being replaced already, so no new rotation was started; `{PROGRAM} status {shown}` shows the progress"
        )?);
    }
    let annotation = match &args.without {
        // A new rotation waits for every peer again.
        None => {
            json!({ ANNOTATION_ROTATE: (text::now_unix_ms() / 1000).to_string(), ANNOTATION_ROTATE_WITHOUT: null })
        }
        Some(name) => {
            let peer = cluster.full_peer_name(&network, name).await?;
            let excluded = held.annotations().get(ANNOTATION_ROTATE_WITHOUT).map_or("", String::as_str);
            json!({ ANNOTATION_ROTATE_WITHOUT: add_peer(excluded, &peer, text::now_unix_ms()) })
        }
    };
    let change = json!({ "metadata": { "annotations": annotation } });
    let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
    let networks = cluster.networks();
    let change = Patch::Merge(&change);
    cluster.call("changing the network", networks.patch(&network, &params, &change)).await?;
    let shown = escape::text(&network);
    let spec = &held.data["spec"];
    if args.without.is_none() && (spec["partners"][0].is_object() || spec["tls"]["federated"][0].is_string())
    {
        let waits = if spec["tls"]["federated"][0].is_string() {
            "the rotation may not wait for partners that are listed only in spec.tls.federated"
        } else {
            "the rotation waits for them"
        };
        writeln!(
            console.err,
            "{PROGRAM}: partners need the new root, and {waits}: in a moment, send them what `{PROGRAM} partner show {shown}` prints"
        )?;
    }
    Ok(writeln!(
        console.out,
        "the operator replaces the authority of {shown}, link by link; `{PROGRAM} status {shown}` says how far it is"
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excluding_a_second_peer_keeps_the_first() {
        assert_eq!(add_peer("", "a", 1000), "a@1");
        assert_eq!(add_peer("a,a@1", "b", 2000), "a,a@1,b@2");
        assert_eq!(add_peer("a, b,b@2", "b", 3000), "a,b@3");
    }
}
