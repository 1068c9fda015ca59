//! Builds the parts of a peer's configuration file that follow from the manifest and are the same in a
//! cluster and in local mode. The callers add name, addresses and directories.

use serde_json::Value;
use sorcha_config::ConfigFile;
use sorcha_crds::{Pool, Proxy, Size};
use sorcha_settings::{NONE, PEER, ValueKind};

use crate::model::network::Validated;
use crate::names;

/// Number of seeds per pool: its lowest ordinals, which other peers contact first. Three, so that one may be
/// down and one may be slow (a guess); independent of `spec.replicas`, so that scaling changes no file.
pub(crate) const SEEDS: u32 = 3;

/// The setting that keeps peers from founding registers in the operator's trust domain.
pub(crate) const DECLARED_BY: &str = "registers.declaredBy";
/// The register of test transactions, which every peer must hold for a test to succeed.
const TEST_REGISTER: &str = "sorcha.test";

/// Pool and ordinal of the seeds for a pool's peers: the first peers of the default pool, then the first of
/// their own pool. The seeds of other pools come and go with those pools, so they are in the file `partners`,
/// whose changes restart no peer.
pub(crate) fn seeds(pool: &str) -> Vec<(&str, u32)> {
    let mut seeds: Vec<(&str, u32)> = (0..SEEDS).map(|ordinal| (names::POOL, ordinal)).collect();
    if pool != names::POOL {
        seeds.extend((0..SEEDS).map(|ordinal| (pool, ordinal)));
    }
    seeds
}

/// The settings that all peers of a network share: all but name, addresses and directories.
pub(crate) fn shared(network: &Validated) -> ConfigFile {
    let spec = serde_json::to_value(&network.spec).expect("a spec is made of maps, lists and scalars");
    let mut file = ConfigFile::default()
        .with("configVersion", sorcha_config::CONFIG_VERSION)
        .with("networkId", network.network_id.as_str())
        .with("trustDomain", network.spec.tls.trust_domain.as_str());
    for setting in PEER.settings {
        let path = setting.manifest_field.map(|field| format!("/{}", field.replace('.', "/")));
        if let Some(value) = path.and_then(|path| spec.pointer(&path)) {
            let is_size = matches!(setting.kind, ValueKind::Bytes(_));
            file = file.with(setting.key, if is_size { without_decimals(value) } else { value.clone() });
        }
    }
    let retention = &network.spec.retention;
    for (key, age) in [
        ("retention.age", &retention.age),
        ("retention.privateAge", &retention.private_age),
        ("retention.idempotencyKeys", &retention.idempotency_keys),
    ] {
        if let Some(age) = age {
            file = file.with(key, age.to_retention_text());
        }
    }
    if !network.spec.open_registers.is_empty() {
        file = file.with("registers.open", network.spec.open_registers.clone());
    }
    if network.spec.only_listed_registers {
        file = file.with("registers.onlyListed", true);
    }
    with_proxy(file, &network.spec.proxy)
}

/// Adds which open registers the pool's peers store (`hold`), how long they keep private ones and, if
/// `is_declaring`, that the operator declares those. Private registers are never named in the file.
pub(crate) fn with_registers(mut file: ConfigFile, pool: Option<&Pool>, is_declaring: bool) -> ConfigFile {
    if let Some(labels) = pool.and_then(|pool| pool.hold.as_ref()) {
        let labels = labels.iter().map(String::as_str).filter(|label| *label != TEST_REGISTER);
        file = file.with("registers.hold", labels.chain([TEST_REGISTER]).collect::<Vec<_>>());
    }
    if let Some(age) = pool.and_then(Pool::private_age) {
        file = file.with("retention.privateAge", age.to_retention_text());
    }
    if is_declaring { file.with(DECLARED_BY, "operator") } else { file }
}

/// Adds the proxy settings, except the credentials, whose directory depends on where the peer runs. Adds
/// nothing without a proxy.
fn with_proxy(file: ConfigFile, proxy: &Proxy) -> ConfigFile {
    if *proxy == Proxy::default() {
        return file;
    }
    let file = file.with("proxy.url", proxy.url.as_str());
    if proxy.url == NONE {
        return file;
    }
    let of_cluster = [".svc", ".cluster.local"].map(str::to_owned).into_iter();
    file.with("proxy.except", of_cluster.chain(proxy.except.iter().cloned()).collect::<Vec<_>>())
}

/// A size as written, or in bytes if it has decimals.
fn without_decimals(size: &Value) -> Value {
    let text = size.as_str().unwrap_or_default();
    let number = ["Ki", "Mi", "Gi"].iter().find_map(|unit| text.strip_suffix(unit)).unwrap_or(text);
    match Size::new(text).bytes() {
        Some(bytes) if !number.bytes().all(|byte| byte.is_ascii_digit()) => bytes.to_string().into(),
        _ => text.into(),
    }
}

/// Seeds, then the manifest's addresses, each once.
pub(crate) fn bootstrap(seeds: impl Iterator<Item = String>, network: &Validated) -> Vec<String> {
    let mut addresses: Vec<String> = Vec::new();
    for address in seeds.chain(network.spec.bootstrap.addresses.iter().cloned()) {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses
}
