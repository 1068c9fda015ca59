//! A cert-manager issuer signs a network's CA, using cert-manager's real controllers and CRDs. Real peers
//! trust the result.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::apiserver::built;
use sorcha_e2e::process::{Log, Process};
use sorcha_e2e::{figure, programs, skip, wait};

use crate::peers::{names, status};
use sorcha_e2e::space::{SOON, Space, on_newest_server};

/// Manifests of a company's CA. It has an RSA key, whose signatures peers cannot verify themselves.
const COMPANY: &str = "
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: itself}
spec: {selfSigned: {}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: company}
spec:
  isCA: true
  commonName: Company
  secretName: company
  privateKey: {algorithm: RSA, size: 2048}
  issuerRef: {name: itself}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: company}
spec: {ca: {secretName: company}}
";

fn start_cert_manager(space: &Space<'_>, program: &Path) -> anyhow::Result<Process> {
    let server = &space.world.server;
    let definitions = program.with_file_name("crds").display().to_string();
    server.kubectl(&["apply", "--server-side", "--filename", &definitions])?.ok()?;
    let log = Log::Combined(server.directory().join("cert-manager.log"));
    Process::spawn(Command::new(program).arg(server.kubeconfig()), &log)
}

/// The certificate in a Secret, as PEM.
fn certificate(space: &Space<'_>, secret: &str) -> anyhow::Result<String> {
    let held = space.held("secrets", secret)?;
    let certificate: k8s_openapi::ByteString = serde_json::from_value(held["data"]["tls.crt"].clone())?;
    Ok(String::from_utf8(certificate.0)?)
}

/// Verifies that the company's CA signed the network's current root, and returns that root.
fn signed_by_company(space: &Space<'_>) -> anyhow::Result<String> {
    let directory = tempfile::tempdir()?;
    let file = |secret: &str| {
        let path = directory.path().join(secret);
        let text = certificate(space, secret)?;
        std::fs::write(&path, &text)?;
        anyhow::Ok((path, text))
    };
    let (company, _) = file("company")?;
    let (root, text) = file("a-ca")?;
    let mut verify = Command::new("openssl");
    programs::run(verify.arg("verify").arg("-CAfile").arg(company).arg(root))?.ok()?;
    Ok(text)
}

fn await_linked(space: &Space<'_>) -> anyhow::Result<()> {
    let is_linked = |pod: &String| status(space, pod).is_some_and(|status| status["peersLinked"] == 2);
    wait::until("all are linked", SOON, || names(3).iter().all(is_linked).then_some(()))
}

#[test]
fn peers_trust_an_authority_that_an_issuer_has_signed() -> anyhow::Result<()> {
    let Some(program) = built("cert-manager/cert-manager").filter(|program| program.is_file()) else {
        skip!("no cert-manager here: run `cargo xtask assets`");
    };
    on_newest_server("peers_trust_an_authority_that_an_issuer_has_signed", |space| {
        let operator = space.operator()?;
        let issuer = json!({ "issuer": { "name": "company" } });
        space.network("a", &json!({ "replicas": 3, "image": "sorcha-peer:1", "tls": issuer }))?;
        let awaited = || space.await_condition("a", "CertificatesReady", "False", Some("AuthorityAwaited"));
        let none = awaited().with_context(|| operator.log_tail())?;
        ensure!(none.contains("install cert-manager"), "{none}");

        let _cert_manager = start_cert_manager(space, &program)?;
        let at = space.path("sorchapeernetworks", "a");
        wait::until("the missing issuer is told", SOON * 2, || {
            let held: Value = space.world.rest.get(&at).ok()??;
            held["status"].to_string().contains("to Issuer company: it is not signed yet").then_some(())
        })
        .with_context(|| awaited().unwrap_or_else(|error| error.to_string()))?;

        space.world.server.kubectl_with(&["apply", "-n", &space.name], COMPANY)?.ok()?;
        space.await_ready("a").with_context(|| operator.log_tail())?;
        await_linked(space)?;
        let first = signed_by_company(space)?;

        let asked = json!({ "metadata": { "annotations": { "sorcha.org/rotate-authority": "1" } } });
        space.world.rest.merge(&at, &asked)?.ok()?;
        wait::until("the authority is changed", SOON * 3, || {
            let held = space.get("secrets", "a-ca").ok()??;
            held["data"]["retired.crt"].is_string().then_some(())
        })
        .with_context(|| operator.log_tail())?;
        let second = signed_by_company(space)?;
        ensure!(first != second, "it is another root");
        space.await_condition("a", "Progressing", "False", Some("Settled"))?;
        await_linked(space)?;
        figure(
            "three peers linked under a root that a company's RSA authority has signed, and under the next",
        )?;
        Ok(())
    })
}
