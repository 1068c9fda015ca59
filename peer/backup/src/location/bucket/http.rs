//! The HTTP client through which `object_store` reaches a server: hyper, with the roots of the machine.

use std::error::Error as _;
use std::io;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, RANGE};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector as TcpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse,
    HttpService,
};
use rustls_pki_types::CertificateDer;
use sorcha_cli::Failure;
use tokio::net::TcpStream;
use tower::util::MapResponse;

use super::error::Redirect;
use super::retry::Retrier;
use super::watched::{SILENCE_MAX, WatchedTcp, watch};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of a response: above the largest pack.
const RESPONSE_BYTES_MAX: usize = 2 * sorcha_proto::BACKUP_MESSAGE_BYTES_MAX;

/// Loaded once, because the backup writer opens the bucket again for each run.
static MACHINE_ROOTS: LazyLock<Vec<CertificateDer<'static>>> =
    LazyLock::new(|| rustls_native_certs::load_native_certs().certs);

type WatchedConnector = MapResponse<TcpConnector, fn(TokioIo<TcpStream>) -> WatchedTcp>;

/// A pool of connections that retries its requests.
#[derive(Debug, Clone)]
pub(super) struct Http {
    client: Client<HttpsConnector<WatchedConnector>, HttpRequestBody>,
    retrier: Arc<Retrier>,
}

impl Http {
    /// `roots_file`: further roots, PEM.
    pub(super) fn new(roots_file: Option<&Path>) -> Result<Self, Failure> {
        let mut roots = MACHINE_ROOTS.clone();
        if let Some(file) = roots_file {
            let pem = sorcha_text::file::read_bytes(file).map_err(Failure::usage)?;
            let further = sorcha_pki::bundle_from_pem(&pem)
                .map_err(|error| Failure::Usage(format!("{}: {error}", file.display())))?;
            roots.extend(further.into_iter().map(Into::into));
        }
        let tls = sorcha_tls::web::client_config(roots).map_err(Failure::failed)?;
        let mut tcp = TcpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .wrap_connector(WatchedConnector::new(tcp, watch));
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(SILENCE_MAX)
            .build(connector);
        Ok(Self { client, retrier: Arc::default() })
    }

    /// Sends a request, with retries. A redirect is an error, because a signature is valid for one host only.
    pub(super) async fn send(&self, request: &HttpRequest) -> Result<Response<Bytes>, HttpError> {
        let server = request.uri().authority().map_or_default(ToString::to_string);
        let response = self.retrier.run(&server, || self.send_once(request.clone())).await?;
        if response.status().is_redirection() {
            return Err(HttpError::new(HttpErrorKind::Unknown, Redirect::from_headers(response.headers())));
        }
        Ok(response)
    }

    /// Reads the whole response, so that one that breaks off is retried.
    async fn send_once(&self, request: HttpRequest) -> Result<Response<Bytes>, HttpError> {
        let response = self.client.request(request).await.map_err(|error| {
            let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
            HttpError::new(if is_silence(&error) { HttpErrorKind::Timeout } else { kind }, error)
        })?;
        let (head, mut body) = response.into_parts();
        let mut content = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error))?;
            content.extend_from_slice(frame.data_ref().map_or(&[][..], |data| &data[..]));
            if content.len() > RESPONSE_BYTES_MAX {
                return Err(HttpError::new_boxed(HttpErrorKind::Decode, "the response is too long".into()));
            }
        }
        Ok(Response::from_parts(head, content.into()))
    }
}

/// Whether an established connection has made no progress.
fn is_silence(error: &hyper_util::client::legacy::Error) -> bool {
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    !error.is_connect()
        && causes.any(|cause| {
            cause.downcast_ref::<io::Error>().is_some_and(|io| io.kind() == io::ErrorKind::TimedOut)
        })
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[tonic::async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut response = self.send(&request).await?;
        if response.status() == StatusCode::OK
            && let Some(last) = last_requested_byte(&request)
        {
            cut_to_range(&mut response, last);
        }
        Ok(response.map(Into::into))
    }
}

fn last_requested_byte(request: &HttpRequest) -> Option<usize> {
    request.headers().get(RANGE)?.to_str().ok()?.strip_prefix("bytes=0-")?.parse().ok()
}

/// A server may ignore a range and send the whole object (RFC 9110, 14.2), but `object_store` insists on a
/// partial response.
fn cut_to_range(response: &mut Response<Bytes>, last: usize) {
    let length = response.body().len();
    if length == 0 {
        *response.status_mut() = StatusCode::RANGE_NOT_SATISFIABLE;
        return;
    }
    let last = last.min(length - 1);
    let range = HeaderValue::try_from(format!("bytes 0-{last}/{length}")).expect("it is ASCII");
    *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    response.headers_mut().insert(CONTENT_RANGE, range);
    response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(last + 1));
    response.body_mut().truncate(last + 1);
}
