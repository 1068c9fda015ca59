//! The sections `serviceAccounts` and `failover` of a file of applications.

use std::fmt;
use std::path::Path;

use sorcha_service_accounts::KeySet;
use sorcha_text::environment::clean_value;
use sorcha_text::{YamlKey, YamlNode, YamlValue, clean_token, read_text_file};

use super::fields::{Fields, resolve_path, text_of};

/// The keys of the section `serviceAccounts`.
pub(super) const ACCOUNTS_KEYS: [&str; 2] = ["audience", "keysFile"];
/// The keys of the section `failover`.
pub(super) const FAILOVER_KEYS: [&str; 2] = ["keyFile", "peers"];
/// Characters of the failover key: 128 bits if they are hexadecimal digits.
const FAILOVER_KEY_CHARS_MIN: usize = 32;

/// Which tokens of service accounts count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AccountSettings {
    pub(crate) audience: String,
    /// An error refuses only the service accounts: applications with a token of their own do not need the
    /// keys.
    pub(crate) keys: Result<KeySet, String>,
}

/// The peers that serve the same applications.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct FailoverSettings {
    /// The secret with which these peers hash idempotency keys.
    pub(crate) key: String,
    /// The name of each peer, and the address of its port for applications.
    pub(crate) peers: Vec<(String, String)>,
}

impl fmt::Debug for FailoverSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FailoverSettings").field("peers", &self.peers).finish_non_exhaustive()
    }
}

pub(super) fn parse_accounts(
    key: &YamlKey,
    node: &YamlNode,
    directory: &Path,
) -> Result<AccountSettings, String> {
    let fields = Fields::of(node, "serviceAccounts", &ACCOUNTS_KEYS)?;
    let audience = clean_value(fields.required_text(key, "audience")?.1).to_owned();
    let (line, written) = fields.required_text(key, "keysFile")?;
    let keys = read_keys(&resolve_path(directory, written)).map_err(|error| format!("line {line}: {error}"));
    Ok(AccountSettings { audience, keys })
}

fn read_keys(path: &Path) -> Result<KeySet, String> {
    let text = read_text_file(path).map_err(|error| error.to_string())?;
    serde_json::from_str(&text).map_err(|_| {
        format!("{} holds no JWK Set: save `kubectl get --raw /openid/v1/jwks` there", path.display())
    })
}

pub(super) fn parse_failover(
    key: &YamlKey,
    node: &YamlNode,
    directory: &Path,
) -> Result<FailoverSettings, String> {
    let fields = Fields::of(node, "failover", &FAILOVER_KEYS)?;
    let (line, written) = fields.required_text(key, "keyFile")?;
    let path = resolve_path(directory, written);
    let secret = read_text_file(&path).map_err(|error| format!("line {line}: {error}"))?;
    let secret = clean_token(&secret).to_owned();
    if secret.chars().count() < FAILOVER_KEY_CHARS_MIN {
        return Err(format!(
            "line {line}: {} is too short: write {FAILOVER_KEY_CHARS_MIN} or more random characters there, the same at all serving peers",
            path.display()
        ));
    }
    let Some((_, YamlNode { value: YamlValue::Map(peers), .. })) = fields.get("peers") else {
        return Err(format!(
            "line {}: 'failover' needs the field peers, with lines NAME: HOST:PORT",
            key.line
        ));
    };
    let peer = |(name, address): &(YamlKey, YamlNode)| {
        Ok((name.name.clone(), clean_value(text_of(name, address)?).to_owned()))
    };
    Ok(FailoverSettings { key: secret, peers: peers.iter().map(peer).collect::<Result<_, String>>()? })
}
