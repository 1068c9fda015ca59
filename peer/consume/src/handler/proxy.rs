//! Connects to the service of `--post`, directly or through the proxy that the environment names.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use http::uri::Scheme;
use http::{HeaderName, HeaderValue, Uri, header};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use sorcha_cli::Failure;
use sorcha_settings::proxy::{Credentials, Except, Proxy, parse_url};
use sorcha_text::environment::{read_variable, split_list};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tower::{BoxError, Service};

/// The proxy for one URL.
#[derive(Debug, Clone)]
pub(super) struct WebProxy {
    url: Uri,
    authorization: Option<HeaderValue>,
    /// The service has TLS, so the proxy only passes bytes on.
    is_tunnel: bool,
}

impl WebProxy {
    /// Reads `HTTP_PROXY` or `HTTPS_PROXY`, and `NO_PROXY`. A service on this machine needs no proxy.
    pub(super) fn find(service: &Uri) -> Result<Option<Self>, Failure> {
        let read = |name: &str| read_variable(name).or_else(|| read_variable(&name.to_ascii_lowercase()));
        let is_tunnel = service.scheme() == Some(&Scheme::HTTPS);
        let (variable, default_port) = if is_tunnel { ("HTTPS_PROXY", 443) } else { ("HTTP_PROXY", 80) };
        let address =
            format!("{}:{}", service.host().unwrap_or_default(), service.port_u16().unwrap_or(default_port));
        // Other programs know further forms of exceptions.
        let except = split_list(&read("NO_PROXY").unwrap_or_default()).flat_map(Except::parse).collect();
        let Some(text) = read(variable).filter(|_| Proxy { except, ..Proxy::default() }.is_for(&address))
        else {
            return Ok(None);
        };
        let (address, credentials) =
            parse_url(&text).map_err(|error| Failure::Usage(format!("{variable}: {error}")))?;
        let authorization = if let Credentials::Given { user, password } = credentials {
            HeaderValue::try_from(format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))).ok()
        } else {
            None
        };
        let url = format!("http://{address}").parse().map_err(Failure::usage)?;
        Ok(Some(Self { url, authorization, is_tunnel }))
    }

    pub(super) fn address(&self) -> &str {
        self.url.authority().map_or("", http::uri::Authority::as_str)
    }

    /// The header that each request needs. Through a tunnel it would reach the service.
    pub(super) fn request_header(&self) -> Option<(HeaderName, HeaderValue)> {
        self.authorization
            .clone()
            .filter(|_| !self.is_tunnel)
            .map(|value| (header::PROXY_AUTHORIZATION, value))
    }
}

/// Opens the connections of a pool, below TLS.
#[derive(Debug, Clone)]
pub(super) struct Connector {
    pub(super) tcp: HttpConnector,
    pub(super) proxy: Option<WebProxy>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, service: Uri) -> Self::Future {
        let Self { mut tcp, proxy } = self.clone();
        Box::pin(async move {
            let is_to_proxy = proxy.as_ref().is_some_and(|proxy| !proxy.is_tunnel);
            let connection = match proxy {
                None => tcp.call(service).await?,
                Some(proxy) if is_to_proxy => tcp.call(proxy.url).await?,
                Some(WebProxy { url, authorization, .. }) => {
                    let mut tunnel = authorization.into_iter().fold(Tunnel::new(url, tcp), Tunnel::with_auth);
                    tunnel.call(service).await?
                }
            };
            Ok(TokioIo::new(Stream { tcp: connection.into_inner(), is_to_proxy }))
        })
    }
}

/// A connection that tells hyper whether a proxy reads its requests, which must then name the whole URL.
#[derive(Debug)]
pub(super) struct Stream {
    tcp: TcpStream,
    is_to_proxy: bool,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        self.tcp.connected().proxy(self.is_to_proxy)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(context)
    }
}
