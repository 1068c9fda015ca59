//! One entry of the list `applications`: its name, its credentials, its registers and its rate.

use std::collections::HashSet;
use std::fmt;
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};
use sorcha_text::environment::{clean_value, split_list};
use sorcha_text::{
    YamlKey, YamlNode, YamlValue, clean_token, excerpt, permitted_register_warning, plain_letters,
    private_name_warning, read_text_file,
};

use super::fields::{Fields, resolve_path, text_of};

/// Longest token.
pub const TOKEN_BYTES_MAX: usize = 4096;
/// Characters of an application's name.
const NAME_CHARS_MAX: usize = 63;
/// The keys of an application.
pub(super) const KEYS: [&str; 9] = [
    "name",
    "tokenFile",
    "token",
    "tokenSha256",
    "serviceAccount",
    "read",
    "write",
    "writePrivate",
    "submissionsPerSecond",
];

/// The identity and the rights of an application. Its streams end when any of this changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Application {
    pub(crate) name: String,
    /// Labels or full names of registers, in which `*` is a wildcard.
    pub(crate) read: Vec<String>,
    /// As `read`.
    pub(crate) write: Vec<String>,
    /// As `write`, but a submission is refused unless its register is private.
    pub(crate) write_private: Vec<String>,
}

impl Application {
    /// The permissions that probably do not allow what their writer thinks. `is_known` tells whether a
    /// private register exists.
    pub(super) fn warnings(&self, is_known: &dyn Fn(&str) -> bool) -> Vec<String> {
        let read = self.read.iter().map(|name| ("read", permitted_register_warning(name)));
        let write = self.write.iter().map(|name| ("write", permitted_register_warning(name)));
        let private =
            self.write_private.iter().map(|name| ("writePrivate", write_private_warning(name, is_known)));
        read.chain(write)
            .chain(private)
            .filter_map(|(key, warning)| Some(format!("{key} of application '{}': {}", self.name, warning?)))
            .collect()
    }
}

fn write_private_warning(name: &str, is_known: &dyn Fn(&str) -> bool) -> Option<String> {
    permitted_register_warning(name).or_else(|| private_name_warning(name)).or_else(|| {
        // A pattern may be meant for registers that are created later.
        (!name.contains('*') && !is_known(name)).then(|| {
            format!(
                "this peer knows no private register '{}', so submissions to it are refused: correct the name, or make this peer a member",
                excerpt(name)
            )
        })
    })
}

/// What a caller presents to be an application.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Credential {
    /// The token with this SHA-256.
    Token([u8; 32]),
    /// Any valid token of this account.
    ServiceAccount(ServiceAccount),
}

/// A service account of Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct ServiceAccount {
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl fmt::Display for ServiceAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// An application, and the settings that may change while its streams go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApplicationEntry {
    pub(crate) application: Arc<Application>,
    /// One service account, or at least one token. There are two tokens while one replaces the other.
    pub(crate) credentials: HashSet<Credential>,
    pub(crate) submissions_per_second: Option<NonZeroU32>,
}

impl ApplicationEntry {
    /// Whether the operator has written this entry for a `SorchaApplication`. It gives only those a name that
    /// is no DNS label.
    pub(super) fn is_declared_by_team(&self) -> bool {
        self.application.name.contains(['.', '_'])
            && self.credentials.iter().any(|credential| matches!(credential, Credential::ServiceAccount(_)))
    }
}

/// Fails unless this can be the name of an application.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-".contains(c);
    if name.is_empty() || name.len() > NAME_CHARS_MAX || !name.chars().all(is_allowed) {
        return Err(format!(
            "'{}' is not the name of an application: use 1 to {NAME_CHARS_MAX} characters of a-z 0-9 . _ -",
            excerpt(name)
        ));
    }
    Ok(())
}

/// Relative paths begin at `directory`. The error begins with the line at fault.
///
/// If only some of the entry's token files are unusable, the entry counts, and their errors are added to
/// `faults`.
pub(super) fn parse_entry(
    entry: &YamlNode,
    directory: &Path,
    faults: &mut Vec<String>,
) -> Result<ApplicationEntry, String> {
    let fields = Fields::of(entry, "an application", &KEYS)?;
    let registers =
        |name: &str| fields.get(name).map_or(Ok(Vec::new()), |(key, node)| registers_of(key, node));
    let (line, name) = fields.text("name")?.unwrap_or((entry.line, ""));
    let name = clean_value(&plain_letters(name)).to_owned();
    check_name(&name).map_err(|error| format!("line {line}: {error}"))?;
    let credentials = parse_credentials(fields, entry.line, &name, directory, faults)?;
    let application = Application {
        name,
        read: registers("read")?,
        write: registers("write")?,
        write_private: registers("writePrivate")?,
    };
    let rate = fields.get("submissionsPerSecond").map(|(key, node)| parse_rate(key, node)).transpose()?;
    Ok(ApplicationEntry { application: Arc::new(application), credentials, submissions_per_second: rate })
}

fn parse_credentials(
    fields: Fields<'_>,
    entry_line: u64,
    name: &str,
    directory: &Path,
    faults: &mut Vec<String>,
) -> Result<HashSet<Credential>, String> {
    let tokens = fields.texts("token")?;
    let files = fields.texts("tokenFile")?;
    let digests = fields.texts("tokenSha256")?;
    match (tokens.len(), files.len(), digests.len(), fields.get("serviceAccount")) {
        (1.., 0, 0, None) => tokens.iter().map(|&(line, token)| digest_token(line, name, token)).collect(),
        (0, 1.., 0, None) => digest_files(&files, name, directory, faults),
        (0, 0, 1.., None) => digests.iter().map(|&(line, digits)| parse_digest(line, digits)).collect(),
        (0, 0, 0, Some((key, node))) => {
            Ok(HashSet::from([Credential::ServiceAccount(parse_account(key, node)?)]))
        }
        _ => Err(format!(
            "line {entry_line}: application '{name}' needs either tokenFile or token or tokenSha256 or serviceAccount"
        )),
    }
}

/// `files` has the line and the path of each token file. Fails only if none of them is usable.
fn digest_files(
    files: &[(u64, &str)],
    application: &str,
    directory: &Path,
    faults: &mut Vec<String>,
) -> Result<HashSet<Credential>, String> {
    let mut credentials = HashSet::new();
    let mut errors = Vec::new();
    for &(line, written) in files {
        let token = read_text_file(&resolve_path(directory, written))
            .map_err(|error| format!("line {line}: tokenFile of application '{application}': {error}"));
        match token.and_then(|token| digest_token(line, application, &token)) {
            Ok(credential) => credentials.extend([credential]),
            Err(error) => errors.push(error),
        }
    }
    if credentials.is_empty() {
        return Err(errors.join("; "));
    }
    faults.extend(errors.iter().map(|error| format!("one token is refused: {error}")));
    Ok(credentials)
}

fn digest_token(line: u64, application: &str, token: &str) -> Result<Credential, String> {
    let token = clean_token(token);
    if token.is_empty() || token.len() > TOKEN_BYTES_MAX || token.contains(char::is_control) {
        return Err(format!(
            "line {line}: the token of application '{application}' must be one line of 1 to {TOKEN_BYTES_MAX} bytes"
        ));
    }
    Ok(Credential::Token(Sha256::digest(token).into()))
}

fn parse_digest(line: u64, digits: &str) -> Result<Credential, String> {
    let mut digest = [0; 32];
    hex::decode_to_slice(clean_value(digits), &mut digest).map_err(|_| {
        format!("line {line}: tokenSha256 takes 64 hexadecimal digits, as `printf %s TOKEN | sha256sum` prints them")
    })?;
    if digest == <[u8; 32]>::from(Sha256::digest("")) {
        return Err(format!("line {line}: tokenSha256 is the hash of an empty text: hash the token"));
    }
    Ok(Credential::Token(digest))
}

/// `namespace/name`, or a group of these two fields.
fn parse_account(key: &YamlKey, node: &YamlNode) -> Result<ServiceAccount, String> {
    let (namespace, name) = if let YamlValue::Text(text) = &node.value {
        clean_value(text).split_once('/').unwrap_or_default()
    } else {
        let fields = Fields::of(node, "serviceAccount", &["namespace", "name"])?;
        (fields.required_text(key, "namespace")?.1, fields.required_text(key, "name")?.1)
    };
    let [namespace, name] = [namespace, name].map(|part| clean_value(part).to_owned());
    if namespace.is_empty() || name.is_empty() || name.contains('/') {
        return Err(format!("line {}: serviceAccount takes NAMESPACE/NAME, such as shop/web", key.line));
    }
    Ok(ServiceAccount { namespace, name })
}

fn parse_rate(key: &YamlKey, node: &YamlNode) -> Result<NonZeroU32, String> {
    let rate = match &node.value {
        YamlValue::Integer(number) => u32::try_from(*number).ok(),
        YamlValue::Text(text) => clean_value(text).parse().ok(),
        _ => None,
    };
    rate.and_then(NonZeroU32::new).ok_or_else(|| {
        format!(
            "line {}: submissionsPerSecond takes a whole number from 1; leave it out for no limit",
            key.line
        )
    })
}

/// A list of registers, or one text with several, as the configuration file takes lists.
fn registers_of(key: &YamlKey, node: &YamlNode) -> Result<Vec<String>, String> {
    match &node.value {
        // A label may have any characters, so the items of a list stay as they are.
        YamlValue::List(items) => items.iter().map(|item| text_of(key, item).map(str::to_owned)).collect(),
        YamlValue::Map(_) => Err(format!("line {}: '{}' takes a list, such as [orders]", key.line, key.name)),
        _ => Ok(split_list(&plain_letters(text_of(key, node)?)).map(str::to_owned).collect()),
    }
}
