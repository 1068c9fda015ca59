//! Connects to the service of `--post`, directly or through a tunnel of the proxy in `HTTPS_PROXY`.
//!
//! A post without TLS never passes a proxy. The proxy would read its token and its body, which may be
//! private, and the worker could not tell the proxy's refusal from the service's.

use std::task::{Context, Poll};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use http::uri::Scheme;
use http::{HeaderValue, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::rt::TokioIo;
use sorcha_cli::Failure;
use sorcha_settings::proxy::{Credentials, Except, Proxy, parse_url};
use sorcha_text::environment::{read_variable, split_list};
use tokio::net::TcpStream;
use tower::{BoxError, Service};

/// The proxy for one URL.
#[derive(Debug, Clone)]
pub(super) struct WebProxy {
    url: Uri,
    authorization: Option<HeaderValue>,
}

impl WebProxy {
    /// Reads `HTTPS_PROXY` and `NO_PROXY`. A service on this machine needs no proxy.
    pub(super) fn find(service: &Uri) -> Result<Option<Self>, Failure> {
        let read = |name: &str| read_variable(name).or_else(|| read_variable(&name.to_ascii_lowercase()));
        let address = format!("{}:{}", service.host().unwrap_or_default(), service.port_u16().unwrap_or(443));
        // Other programs know further forms of exceptions.
        let except = split_list(&read("NO_PROXY").unwrap_or_default()).flat_map(Except::parse).collect();
        let is_proxied =
            service.scheme() == Some(&Scheme::HTTPS) && Proxy { except, ..Proxy::default() }.is_for(&address);
        let Some(text) = read("HTTPS_PROXY").filter(|_| is_proxied) else { return Ok(None) };
        let (address, credentials) =
            parse_url(&text).map_err(|error| Failure::Usage(format!("HTTPS_PROXY: {error}")))?;
        let authorization = if let Credentials::Given { user, password } = credentials {
            HeaderValue::try_from(format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))).ok()
        } else {
            None
        };
        let url = format!("http://{address}").parse().map_err(Failure::usage)?;
        Ok(Some(Self { url, authorization }))
    }

    pub(super) fn address(&self) -> &str {
        self.url.authority().map_or("", http::uri::Authority::as_str)
    }
}

/// Opens the connections of a pool, below TLS.
#[derive(Debug, Clone)]
pub(super) struct Connector {
    pub(super) tcp: HttpConnector,
    pub(super) proxy: Option<WebProxy>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, service: Uri) -> Self::Future {
        let Self { mut tcp, proxy } = self.clone();
        Box::pin(async move {
            let Some(WebProxy { url, authorization }) = proxy else { return Ok(tcp.call(service).await?) };
            let mut tunnel = authorization.into_iter().fold(Tunnel::new(url, tcp), Tunnel::with_auth);
            Ok(tunnel.call(service).await?)
        })
    }
}
