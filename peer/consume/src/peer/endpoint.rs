//! Where the peers are, how they are verified, and the application's token.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use http::HeaderValue;
use sorcha_cli::Failure;
use sorcha_text::api_address::ApiAddress;
use sorcha_text::environment::{read_variable, split_list};
use sorcha_text::{clean_token, parse_host_port};
use tokio_rustls::TlsConnector;

use crate::tls::client_config;

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// What all connections to the peers share.
pub(crate) struct Endpoint {
    /// Each is `HOST:PORT`, or the address of a Unix socket. Several only with TLS.
    pub(super) addresses: Vec<String>,
    /// By address: the path under which a reverse proxy serves the API, or an empty text.
    pub(super) path_prefixes: BTreeMap<String, String>,
    /// `None` for a local API, which has no failover.
    pub(super) tls: Option<TlsConnector>,
    token_file: Option<PathBuf>,
    /// The header `Authorization` with the last token that was read.
    authorization: Mutex<Option<HeaderValue>>,
}

impl Endpoint {
    /// Only that port has TLS and failover.
    pub(crate) fn is_application_port(&self) -> bool {
        self.tls.is_some()
    }

    /// Also reads the variables `SORCHA_TOKEN`, `SORCHA_CA` and `SORCHA_CA_FILE`.
    pub(crate) fn new(api: &str, token_file: Option<PathBuf>) -> Result<Self, Failure> {
        let mut tls = None;
        let located: Vec<(String, String)> = if api.contains("https://") {
            tls = Some(TlsConnector::from(Arc::new(client_config(read_roots()?)?)));
            split_list(api).map(parse_secure_url).collect::<Result<_, _>>()?
        } else if let Some(rest) = api.trim().strip_prefix("http://") {
            vec![split_path(rest, HTTP_PORT)?]
        } else {
            vec![(api.parse::<ApiAddress>().map_err(Failure::usage)?.to_string(), String::new())]
        };
        let addresses = located.iter().map(|(address, _)| address.clone()).collect();
        let path_prefixes = located.into_iter().collect();
        let authorization = match (&token_file, read_variable("SORCHA_TOKEN")) {
            (Some(file), _) => Some(read_token_file(file)?),
            (None, Some(token)) => Some(encode_token(&token, "SORCHA_TOKEN")?),
            (None, None) => None,
        };
        Ok(Self { addresses, path_prefixes, tls, token_file, authorization: Mutex::new(authorization) })
    }

    /// Reads the token's file again, so that the token can be rotated. While the file is being replaced, the
    /// last token counts.
    pub(super) fn authorization(&self) -> Option<HeaderValue> {
        let mut last = self.authorization.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Ok(current)) = self.token_file.as_deref().map(read_token_file) {
            *last = Some(current);
        }
        last.clone()
    }
}

fn parse_secure_url(address: &str) -> Result<(String, String), Failure> {
    let Some(rest) = address.strip_prefix("https://") else {
        let advice =
            "write each of several addresses as https://HOST:PORT, because only that port shares cursors";
        return Err(Failure::Usage(format!("'{}' has no https://: {advice}", sorcha_text::excerpt(address))));
    };
    split_path(rest, HTTPS_PORT)
}

/// Splits a URL without its scheme into `HOST:PORT` and a path that does not end with a slash.
fn split_path(url: &str, default_port: u16) -> Result<(String, String), Failure> {
    let (server, path) = url.split_at(url.find('/').unwrap_or(url.len()));
    let server = parse_host_port(server, Some(default_port)).map_err(Failure::usage)?;
    if !path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-._~%".contains(&byte)) {
        let path = sorcha_text::excerpt(path);
        return Err(Failure::Usage(format!(
            "'{path}' is not a plain path: write it as in http://gateway/sorcha"
        )));
    }
    Ok((server.to_string(), path.trim_end_matches('/').to_owned()))
}

/// The root certificates of both variables, in DER.
fn read_roots() -> Result<Vec<Vec<u8>>, Failure> {
    let parse = |pem: &[u8], source: &str| {
        sorcha_pki::bundle_from_pem(pem).map_err(|error| Failure::Usage(format!("{source}: {error}")))
    };
    let mut roots = Vec::new();
    if let Some(pem) = std::env::var("SORCHA_CA").ok().filter(|pem| !pem.trim().is_empty()) {
        roots.extend(parse(pem.as_bytes(), "SORCHA_CA")?);
    }
    if let Some(file) = read_variable("SORCHA_CA_FILE") {
        let pem = sorcha_text::file::read_bytes(Path::new(&file)).map_err(Failure::usage)?;
        roots.extend(parse(&pem, &file)?);
    }
    Ok(roots)
}

fn read_token_file(file: &Path) -> Result<HeaderValue, Failure> {
    let text = sorcha_text::read_text_file(file).map_err(Failure::usage)?;
    encode_token(&text, &file.display().to_string())
}

fn encode_token(text: &str, source: &str) -> Result<HeaderValue, Failure> {
    let token = clean_token(text);
    let value =
        HeaderValue::from_bytes(format!("Bearer {token}").as_bytes()).ok().filter(|_| !token.is_empty());
    let mut value =
        value.ok_or_else(|| Failure::Usage(format!("{source} must hold a token, as one line of text")))?;
    value.set_sensitive(true);
    Ok(value)
}
