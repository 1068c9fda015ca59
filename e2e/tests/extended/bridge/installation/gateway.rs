//! The API gateway, through which applications submit. It takes its routes from the Compose files.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, bail};
use serde_json::Value;
use sorcha_e2e::plain::Answer;

use super::compose::{self, BRIDGE_URL, VALIDATOR_URL};
use super::server;
use super::tenant::Tokens;

/// Where Sorcha's own guide tells applications to submit.
pub(crate) const SUBMIT: &str = "/api/validator/transactions/validate";
const CATCH_ALL: &str = "{**catch-all}";

pub(crate) struct Gateway {
    tokens: Tokens,
    /// `host:port` of each.
    bridge: String,
    validator: String,
    has_route_to_bridge: AtomicBool,
}

/// Where the gateway sends a request, and what it demands of the caller.
#[derive(Debug)]
pub(crate) struct Destination<'a> {
    pub(crate) url: &'a str,
    pub(crate) path: String,
    pub(crate) policy: Option<&'a str>,
}

impl Gateway {
    pub(super) fn new(tokens: Tokens, bridge: &str, validator: &str) -> Self {
        let bridge = bridge.to_owned();
        let validator = validator.to_owned();
        Self { tokens, bridge, validator, has_route_to_bridge: AtomicBool::new(true) }
    }

    /// Without that route, submissions go to this installation's validator, which seals them even in a copy.
    pub(crate) fn set_route_to_bridge(&self, has_route: bool) {
        self.has_route_to_bridge.store(has_route, Ordering::Relaxed);
    }

    /// Submits as an application with an administrator's token, whatever the answer.
    pub(crate) fn submit(&self, submission: &Value) -> anyhow::Result<Answer> {
        let has_route = self.has_route_to_bridge.load(Ordering::Relaxed);
        let file = if has_route { compose::merged_files()? } else { compose::sorcha_file()? };
        let Destination { url, path, .. } = route(&file, SUBMIT).context("the gateway has no route")?;
        let address = match url {
            BRIDGE_URL => &self.bridge,
            VALIDATOR_URL => &self.validator,
            _ => bail!("no service takes submissions at {url}"),
        };
        server::send(address, "POST", &path, Some(&self.tokens.administrator()), &submission.to_string())
    }
}

/// Routes a path by the gateway's variables in a Compose file. The most specific route wins, as in ASP.NET.
pub(crate) fn route<'a>(file: &'a Value, path: &str) -> Option<Destination<'a>> {
    let variables = file["services"]["api-gateway"]["environment"].as_object()?;
    let matching = variables.iter().filter_map(|(name, pattern)| {
        let route = name.strip_prefix("ReverseProxy__Routes__")?.strip_suffix("__Match__Path")?;
        let rest = match pattern.as_str()?.strip_suffix(CATCH_ALL) {
            Some(prefix) => path.strip_prefix(prefix)?,
            None => (pattern == path).then_some("")?,
        };
        Some((route, rest))
    });
    let (route, rest) = matching.min_by_key(|(_, rest)| rest.len())?;
    let setting = |name: &str| variables.get(&format!("ReverseProxy__Routes__{route}__{name}"))?.as_str();
    let cluster = setting("ClusterId")?;
    let url =
        variables.get(&format!("ReverseProxy__Clusters__{cluster}__Destinations__destination1__Address"))?;
    let transformed = setting("Transforms__0__PathSet").or(setting("Transforms__0__PathPattern"));
    Some(Destination {
        url: url.as_str()?,
        path: transformed.unwrap_or(path).replace(CATCH_ALL, rest),
        policy: setting("AuthorizationPolicy"),
    })
}
