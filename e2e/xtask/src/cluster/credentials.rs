//! Creates the certificates and kubeconfig files of the test cluster. Each cluster has a new CA, and keeps
//! its key for the nodes that are added later.

use anyhow::{Context as _, Result};
use base64::Engine as _;
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use serde_json::json;

use super::layout::{API_FROM_HOST, API_PORT, API_SERVICE, CONTROL_PLANE_ADDRESS, Layout, Node};

/// Name of the files, user and group. The API server has built-in RBAC rules for them. It also presents the
/// certificate `admin` to the kubelets, for `kubectl exec` and `logs`.
const USERS: [(&str, &str, Option<&str>); 4] = [
    ("admin", "admin", Some("system:masters")),
    ("controllers", "system:kube-controller-manager", None),
    ("scheduler", "system:kube-scheduler", None),
    ("proxy", "system:kube-proxy", None),
];

/// Writes the CA, the API server's certificate, and a certificate and a kubeconfig for each user.
pub(super) fn write(layout: &Layout) -> Result<()> {
    std::fs::create_dir_all(layout.path("pki"))?;
    let key = KeyPair::generate()?;
    let mut root = subject(&[], "Sorcha test cluster", None)?;
    root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    write_private(&layout.text("pki/ca.crt"), &root.self_signed(&key)?.pem())?;
    write_private(&layout.text("pki/ca.key"), &key.serialize_pem())?;

    let names = [
        CONTROL_PLANE_ADDRESS,
        API_SERVICE,
        API_FROM_HOST,
        "127.0.0.1",
        "kubernetes",
        "kubernetes.default",
        "kubernetes.default.svc",
        "kubernetes.default.svc.cluster.local",
    ];
    issue(layout, "server", subject(&names, "kube-apiserver", None)?)?;
    for (name, user, group) in USERS {
        issue(layout, name, subject(&[], user, group)?)?;
        write_private(&layout.credentials(name), &kubeconfig(layout, name, CONTROL_PLANE_ADDRESS)?)?;
    }
    write_private(&layout.kubeconfig().to_string_lossy(), &kubeconfig(layout, "admin", API_FROM_HOST)?)
}

/// Writes a kubelet's kubeconfig and its certificate, which it presents both as a client and as a server.
pub(super) fn write_for_node(layout: &Layout, node: Node) -> Result<()> {
    let name = node.to_string();
    issue(layout, &name, subject(&[&node.address()], &format!("system:node:{node}"), Some("system:nodes"))?)?;
    write_private(&layout.credentials(&name), &kubeconfig(layout, &name, CONTROL_PLANE_ADDRESS)?)
}

/// Kubernetes takes the user from a certificate's common name, and the group from its organisation.
fn subject(server_names: &[&str], user: &str, group: Option<&str>) -> Result<CertificateParams> {
    let mut params =
        CertificateParams::new(server_names.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    params.distinguished_name.push(DnType::CommonName, user);
    if let Some(group) = group {
        params.distinguished_name.push(DnType::OrganizationName, group);
    }
    Ok(params)
}

fn read_pem(layout: &Layout, file: &str) -> Result<String> {
    let path = layout.path("pki").join(file);
    std::fs::read_to_string(&path).with_context(|| format!("{} cannot be read", path.display()))
}

fn issue(layout: &Layout, name: &str, mut params: CertificateParams) -> Result<()> {
    let root_key = KeyPair::from_pem(&read_pem(layout, "ca.key")?)?;
    let issuer = Issuer::from_ca_cert_pem(&read_pem(layout, "ca.crt")?, root_key)?;
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate()?;
    write_private(&layout.text(&format!("pki/{name}.crt")), &params.signed_by(&key, &issuer)?.pem())?;
    write_private(&layout.text(&format!("pki/{name}.key")), &key.serialize_pem())
}

/// A kubeconfig with the certificate of this name.
fn kubeconfig(layout: &Layout, name: &str, server: &str) -> Result<String> {
    let data =
        |file: &str| anyhow::Ok(base64::engine::general_purpose::STANDARD.encode(read_pem(layout, file)?));
    let kubeconfig = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "sorcha",
        "contexts": [{"name": "sorcha", "context": {"cluster": "sorcha", "user": "sorcha"}}],
        "clusters": [{"name": "sorcha", "cluster": {
            "server": format!("https://{server}:{API_PORT}"),
            "certificate-authority-data": data("ca.crt")?,
        }}],
        "users": [{"name": "sorcha", "user": {
            "client-certificate-data": data(&format!("{name}.crt"))?,
            "client-key-data": data(&format!("{name}.key"))?,
        }}],
    });
    Ok(kubeconfig.to_string())
}

/// Writes a file that only its owner can read.
fn write_private(path: &str, text: &str) -> Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    std::fs::write(path, text).with_context(|| format!("{path} cannot be written"))?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    Ok(())
}
