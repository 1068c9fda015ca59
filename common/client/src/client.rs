//! The gRPC connection of a command to the local API of a running peer. Turns errors of calls into messages
//! with exit codes.

use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use hyper_util::rt::TokioIo;
use sorcha_proto::v1::backup_client::BackupClient;
use sorcha_proto::v1::node_client::NodeClient;
use sorcha_proto::v1::{self, GetStatusRequest};
use sorcha_text::api_address::ApiAddress;
use sorcha_text::clean_token;
use tokio::net::{TcpStream, UnixStream};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Request, Response, Status};

use sorcha_cli::{Failure, Format, escape, progress};

use crate::admin::Connected;
use crate::traffic::Traffic;

/// How a command reaches its peer, and the global options that it needs. `sorcha-peer` and `kubectl sorcha`
/// each implement this.
pub trait PeerConnector {
    /// `--output`.
    fn output(&self) -> Format;

    /// `--timeout`, if it was given.
    fn timeout(&self) -> Option<Duration>;

    /// The options that select the same peer in another command, with a leading space.
    fn options(&self) -> String;

    /// Connects to the peer.
    fn connect(&self) -> impl Future<Output = Result<Client, Failure>>;
}

/// The default of `--timeout` for one request.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Longest list of registers: 16 KiB for each private one that a peer may hold.
pub const LIST_BYTES_MAX: usize = 256 << 20;

/// The major and minor version of the oldest peer that commands work with: the latest release.
const OLDEST_VERSION: (u32, u32) = (0, 4);

/// A connected client.
#[derive(Clone)]
pub struct Client {
    channel: InterceptedService<Channel, Token>,
    place: String,
    /// What to check if the connection breaks although the peer has not stopped.
    other_cause: &'static str,
    timeout: Duration,
    traffic: Arc<Traffic>,
}

impl Client {
    /// Connects to the local API at this address. A peer on another machine requires the token in
    /// `token_file`.
    pub async fn connect(
        address: &ApiAddress,
        token_file: Option<&Path>,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        Self::connect_with(address, token_file, timeout, |endpoint| endpoint).await
    }

    /// As [`Self::connect`], with other settings of HTTP/2.
    pub async fn connect_with(
        address: &ApiAddress,
        token_file: Option<&Path>,
        timeout: Duration,
        configure: fn(Endpoint) -> Endpoint,
    ) -> Result<Self, Failure> {
        let token = Token::read(token_file)?;
        let traffic = Arc::<Traffic>::default();
        let connecting = progress::shown(
            "connecting",
            tokio::time::timeout(timeout, channel(address, configure, Arc::clone(&traffic))),
        );
        let channel = connecting.await.map_err(|_| {
            Failure::TimedOut(format!("{address} did not answer within {timeout:?}: try a longer --timeout"))
        })??;
        Ok(Self {
            channel: InterceptedService::new(channel, token),
            place: address.to_string(),
            other_cause: "this address is not its local API (in local mode, use --peer NAME)",
            timeout,
            traffic,
        })
    }

    /// Uses an open channel. Messages call the peer `place`.
    pub fn over(channel: Channel, place: String, timeout: Duration) -> Self {
        Self {
            channel: InterceptedService::new(channel, Token::default()),
            place,
            other_cause: "has not started",
            timeout,
            traffic: Arc::default(),
        }
    }

    /// Refuses a peer that is too old. Such a peer would ignore the parts of a request that it does not know.
    pub async fn check_version(self) -> Result<Self, Failure> {
        let request = async { self.node().get_status(GetStatusRequest {}).await };
        let version = self.answer(Box::pin(request)).await?.version;
        if is_too_old(&version) {
            let (major, minor) = OLDEST_VERSION;
            return Err(Failure::Refused(format!(
                "the peer at {} runs {}: upgrade it to {major}.{minor}.0 first",
                self.place,
                escape::text(&version)
            )));
        }
        Ok(self)
    }

    /// The gRPC client, for one request.
    pub fn node(&self) -> NodeClient<InterceptedService<Channel, Token>> {
        NodeClient::new(self.channel.clone())
    }

    /// The gRPC client of the service for backups, for one request.
    pub fn backup(&self) -> BackupClient<InterceptedService<Channel, Token>> {
        BackupClient::new(self.channel.clone())
            .max_decoding_message_size(sorcha_proto::BACKUP_MESSAGE_BYTES_MAX)
    }

    /// The timeout of one request.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The status of the peer.
    pub async fn status(&self) -> Result<v1::Status, Failure> {
        self.answer(self.node().get_status(GetStatusRequest {})).await
    }

    /// The status with its counts. Fails for an application, to which the peer reports them as 0.
    pub(crate) async fn full_status(&self) -> Result<v1::Status, Failure> {
        let status = self.status().await?;
        if status.restricted {
            return Err(Failure::Refused(
                "the peer shows its counts only to its administrator: give the token of listen.tokenFile with --token-file".to_owned(),
            ));
        }
        Ok(status)
    }

    /// The SPIFFE URI of the peer, which [`sorcha_text::peer_name`] needs.
    pub async fn own_uri(&self) -> Result<String, Failure> {
        Ok(self.status().await?.uri)
    }

    /// A transaction without its body. `id` may be a prefix.
    pub(crate) async fn get_header(&self, id: Bytes) -> Result<v1::Transaction, Failure> {
        self.answer(self.node().get_transaction(v1::GetTransactionRequest { id, header_only: true })).await
    }

    /// The private registers that the caller may know of.
    pub async fn list_registers(&self) -> Result<Vec<v1::RegisterInfo>, Failure> {
        let mut node = self.node().max_decoding_message_size(LIST_BYTES_MAX);
        Ok(self.answer(node.list_registers(v1::ListRegistersRequest::default())).await?.registers)
    }

    /// Waits for a response up to the client's timeout, with a progress line on the terminal.
    pub async fn answer<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        let message = format!("waiting for {}", self.place);
        progress::shown(&message, self.answer_within(self.timeout, call)).await.map(Response::into_inner)
    }

    /// Waits for a response up to `within`, without a progress line.
    pub async fn answer_within<T>(
        &self,
        within: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Failure> {
        match tokio::time::timeout(within, call).await {
            Ok(answer) => answer.map_err(|status| self.failure(&status)),
            Err(_) => Err(self.late()),
        }
    }

    /// As [`Self::answer`], for a request or response that contains a body.
    pub(crate) async fn transfer<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        let message = format!("waiting for {}", self.place);
        let answer = progress::shown(&message, self.while_progressing(self.timeout, call)).await?;
        answer.map(Response::into_inner).map_err(|status| self.failure(&status))
    }

    /// Waits until the connection has made no progress for `silence`. The traffic of other calls counts as
    /// progress too.
    pub(crate) async fn while_progressing<T>(
        &self,
        silence: Duration,
        work: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        self.traffic.wait(silence, work).await.ok_or_else(|| self.late())
    }

    /// The error for a request without a response in time.
    pub fn late(&self) -> Failure {
        let Self { place, timeout, .. } = self;
        let message =
            format!("the peer at {place} did not answer within {timeout:?}: try a longer --timeout");
        Failure::TimedOut(message)
    }

    /// Converts a gRPC status to a message and an exit code.
    pub fn failure(&self, status: &Status) -> Failure {
        let address = &self.place;
        // Only the status of a broken connection has a source.
        let broken = std::error::Error::source(status).is_some();
        match status.code() {
            _ if broken => Failure::Failed(format!(
                "the connection to {address} broke: the peer has stopped, or {}",
                self.other_cause
            )),
            // tonic's message for a response that is not gRPC, such as from the admin port.
            Code::Unknown | Code::Internal if status.message().contains("compression flag") => {
                Failure::Failed(format!(
                    "the server at {address} is not the local API of a peer: check the port, or select the peer with --peer NAME"
                ))
            }
            Code::DeadlineExceeded => Failure::TimedOut(status.message().to_owned()),
            Code::Unimplemented => Failure::Failed(format!(
                "{address} is not a Sorcha peer, or its version does not support this command: {}",
                status.message()
            )),
            Code::Unknown | Code::Internal | Code::Cancelled | Code::DataLoss => {
                Failure::Failed(format!("the peer at {address} failed: {}", status.message()))
            }
            _ => Failure::Refused(status.message().to_owned()),
        }
    }
}

/// Whether the peer has refused a submission because its idempotency key belongs to another transaction.
pub fn is_key_reused(status: &Status) -> bool {
    status.metadata().contains_key("sorcha-first-transaction")
}

/// Whether a peer that reports this version is older than [`OLDEST_VERSION`].
fn is_too_old(version: &str) -> bool {
    let mut numbers = version.split('.').map(str::parse::<u32>);
    matches!((numbers.next(), numbers.next()), (Some(Ok(major)), Some(Ok(minor))) if (major, minor) < OLDEST_VERSION)
}

/// The token for a peer on another machine; empty for one on this machine.
#[derive(Clone, Default)]
pub struct Token(Option<AsciiMetadataValue>);

impl Token {
    fn read(file: Option<&Path>) -> Result<Self, Failure> {
        let Some(file) = file else { return Ok(Self::default()) };
        let about = |why: &dyn std::fmt::Display| Failure::Usage(format!("{}: {why}", file.display()));
        let text = sorcha_text::read_text_file(file).map_err(Failure::usage)?;
        let token = clean_token(&text);
        if token.is_empty() {
            return Err(about(&"it holds no token"));
        }
        let value = AsciiMetadataValue::try_from(format!("Bearer {token}").as_bytes());
        let mut value = value.map_err(|_| about(&"a token is one line of text"))?;
        value.set_sensitive(true);
        Ok(Self(Some(value)))
    }
}

/// The user that each request states, for the peer's log of administrative actions.
static USER: LazyLock<Option<AsciiMetadataValue>> =
    LazyLock::new(|| AsciiMetadataValue::try_from(sorcha_cli::environment::user_name()?.as_bytes()).ok());

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("authorization", token.clone());
        }
        if let Some(user) = &*USER {
            request.metadata_mut().insert(sorcha_proto::USER_HEADER, user.clone());
        }
        Ok(request)
    }
}

async fn connect(to: ApiAddress, traffic: Arc<Traffic>) -> std::io::Result<TokioIo<Connected>> {
    let stream: Connected = match to {
        ApiAddress::Tcp(to) => {
            let tcp = TcpStream::connect(to).await?;
            // Otherwise a request may wait 40 ms for the acknowledgement of the frame before it.
            tcp.set_nodelay(true)?;
            traffic.watch(tcp)
        }
        ApiAddress::Unix(path) => Box::pin(UnixStream::connect(path).await?),
    };
    Ok(TokioIo::new(stream))
}

async fn channel(
    address: &ApiAddress,
    configure: fn(Endpoint) -> Endpoint,
    traffic: Arc<Traffic>,
) -> Result<Channel, Failure> {
    let host = match address {
        ApiAddress::Tcp(to) => to,
        ApiAddress::Unix(_) => "localhost",
    };
    let endpoint = Endpoint::from_shared(format!("http://{host}"))
        .map_err(|_| Failure::Usage(format!("'{host}' is not an address: write HOST:PORT")))?;
    let to = address.clone();
    let connector = tower::service_fn(move |_: Uri| connect(to.clone(), Arc::clone(&traffic)));
    configure(endpoint).connect_with_connector(connector).await.map_err(|error| {
        if is_unresolved(&error) {
            return Failure::Unreachable(format!("cannot resolve the host of {address}: check its spelling"));
        }
        if is_forbidden(&error) {
            return Failure::Unreachable(format!("you may not connect to {address}: run this command with sudo"));
        }
        Failure::Unreachable(format!(
            "no peer answers at {address}: start one with `sorcha-peer run`, or a whole network with `sorcha-operator local -f MANIFEST`, or name one with --peer or --api. If a peer does not start, `sorcha-peer preflight FILE` with its configuration file says why"
        ))
    })
}

/// Whether the caller lacks the permission to connect, as to the Unix socket of another user.
fn is_forbidden(error: &tonic::transport::Error) -> bool {
    std::iter::successors(std::error::Error::source(error), |error| error.source())
        .filter_map(|error| error.downcast_ref::<std::io::Error>())
        .any(|error| error.kind() == std::io::ErrorKind::PermissionDenied)
}

/// Whether the host name was not resolved. Such errors differ by their text only.
fn is_unresolved(error: &tonic::transport::Error) -> bool {
    std::iter::successors(std::error::Error::source(error), |error| error.source())
        .any(|error| error.to_string().starts_with("failed to lookup address"))
}
