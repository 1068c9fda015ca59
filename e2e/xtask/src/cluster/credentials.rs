//! Creates the certificates, tokens and kubeconfig files of the one-node test cluster. `cluster up` writes
//! new ones for each node.

use std::fmt::Write as _;

use anyhow::{Context as _, Result};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::layout::{API_FROM_HERE, API_PORT, API_SERVICE, Layout, NODE, NODE_ADDRESS};

/// Name of the kubeconfig file, user and group. The API server has built-in RBAC rules for most of these
/// users.
const USERS: [(&str, &str, &str); 5] = [
    ("admin", "admin", "system:masters"),
    ("controllers", "system:kube-controller-manager", ""),
    ("scheduler", "system:kube-scheduler", ""),
    ("kubelet", "system:node:node", "system:nodes"),
    ("proxy", "system:kube-proxy", ""),
];

/// Writes the CA, the certificates, the token file and a kubeconfig for each user.
pub(super) fn write(layout: &Layout) -> Result<()> {
    std::fs::create_dir_all(layout.path("pki"))?;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "Sorcha test cluster");
    let root = params.self_signed(&key)?;
    let issuer = Issuer::new(params, key);
    write_private(&layout.path("pki/ca.crt"), &root.pem())?;

    // The API server and the kubelet both present this server certificate.
    let names = [
        NODE,
        NODE_ADDRESS,
        API_SERVICE,
        API_FROM_HERE,
        "127.0.0.1",
        "kubernetes",
        "kubernetes.default",
        "kubernetes.default.svc",
        "kubernetes.default.svc.cluster.local",
    ];
    let mut server = CertificateParams::new(names.map(str::to_owned).to_vec())?;
    server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    issue(layout, "server", &server, &issuer)?;

    // The API server presents this client certificate to the kubelet, for `kubectl exec` and `logs`.
    let mut client = CertificateParams::default();
    client.distinguished_name.push(DnType::CommonName, "kube-apiserver");
    client.distinguished_name.push(DnType::OrganizationName, "system:masters");
    client.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    issue(layout, "kubelet-client", &client, &issuer)?;

    let mut tokens = String::new();
    for (name, user, group) in USERS {
        // A fresh key serves as the source of randomness.
        let token = hex::encode(Sha256::digest(
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?.serialize_der(),
        ));
        writeln!(tokens, "{token},{user},{user},{group}")?;
        write_private(layout.credentials(name).as_ref(), &kubeconfig(&root, NODE_ADDRESS, &token))?;
        if name == "admin" {
            write_private(&layout.kubeconfig(), &kubeconfig(&root, API_FROM_HERE, &token))?;
        }
    }
    write_private(&layout.path("pki/tokens.csv"), &tokens)
}

/// Writes a certificate and its key.
fn issue(
    layout: &Layout,
    name: &str,
    params: &CertificateParams,
    issuer: &Issuer<'_, KeyPair>,
) -> Result<()> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    write_private(&layout.path(&format!("pki/{name}.crt")), &params.signed_by(&key, issuer)?.pem())?;
    write_private(&layout.path(&format!("pki/{name}.key")), &key.serialize_pem())
}

fn kubeconfig(root: &Certificate, server: &str, token: &str) -> String {
    use base64::Engine as _;
    let root = base64::engine::general_purpose::STANDARD.encode(root.pem());
    json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "sorcha",
        "contexts": [{"name": "sorcha", "context": {"cluster": "sorcha", "user": "sorcha"}}],
        "clusters": [{"name": "sorcha", "cluster": {
            "server": format!("https://{server}:{API_PORT}"),
            "certificate-authority-data": root,
        }}],
        "users": [{"name": "sorcha", "user": {"token": token}}],
    })
    .to_string()
}

/// Writes a file that only its owner can read.
fn write_private(path: &std::path::Path, text: &str) -> Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    std::fs::write(path, text).with_context(|| format!("{} cannot be written", path.display()))?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    Ok(())
}
