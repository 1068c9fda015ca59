//! A root with certificates for the port for applications, and a scripted server with TLS that keeps its
//! connections.

use std::io::{self, BufRead as _, BufReader, Read as _, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::consumers::client::Client;
use crate::consumers::mock::{STATUS, asks_for_status};

pub(crate) struct Root {
    pub(crate) pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Root {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let mut params = CertificateParams::default();
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        params.distinguished_name.push(DnType::CommonName, "applications");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(Self { pem: params.self_signed(&key)?.pem(), issuer: Issuer::new(params, key) })
    }

    /// A certificate for 127.0.0.1, and not for `localhost`.
    pub(crate) fn issue(&self) -> anyhow::Result<(Certificate, KeyPair)> {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()])?;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        params.use_authority_key_identifier_extension = true;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        Ok((params.signed_by(&key, &self.issuer)?, key))
    }

    /// The client whose variables name this root and these servers.
    pub(crate) fn connect(&self, client: &Client, mocks: &[&TlsMock]) -> Client {
        let addresses: Vec<String> = mocks.iter().map(|mock| format!("https://{}", mock.address)).collect();
        client.with("SORCHA_API", &addresses.join(",")).with("SORCHA_CA", &self.pem)
    }
}

/// What a server has seen.
#[derive(Default)]
struct Traffic {
    requests: Mutex<Vec<String>>,
    accepted: AtomicUsize,
    connections: AtomicUsize,
}

/// A server on loopback. Its threads end with the test program.
pub(crate) struct TlsMock {
    pub(crate) address: String,
    traffic: Arc<Traffic>,
}

type Script = dyn Fn(&str, &mut dyn Write) -> io::Result<()> + Send + Sync;

impl TlsMock {
    /// Like [`Self::start_raw`], but answers the requests for the status itself, and does not list them.
    pub(crate) fn start(
        root: &Root,
        script: impl Fn(&str, &mut dyn Write) -> io::Result<()> + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        Self::listen(root, true, Arc::new(script))
    }

    /// Lets `script` answer the head of each request.
    pub(crate) fn start_raw(
        root: &Root,
        script: impl Fn(&str, &mut dyn Write) -> io::Result<()> + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        Self::listen(root, false, Arc::new(script))
    }

    fn listen(root: &Root, answers_status: bool, script: Arc<Script>) -> anyhow::Result<Self> {
        let (certificate, key) = root.issue()?;
        let config = ServerConfig::builder_with_provider(Arc::new(sorcha_e2e::rest::crypto_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.into()],
                PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
            )?;
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let config = Arc::new(config);
        let mock = Self { address: listener.local_addr()?.to_string(), traffic: Arc::default() };
        let traffic = Arc::clone(&mock.traffic);
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                traffic.accepted.fetch_add(1, Ordering::Relaxed);
                let config = Arc::clone(&config);
                let script = Arc::clone(&script);
                let traffic = Arc::clone(&traffic);
                std::thread::spawn(move || serve(socket, config, answers_status, &*script, &traffic));
            }
        });
        Ok(mock)
    }

    /// The heads of the requests so far.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.traffic.requests.lock().expect("no holder panics").clone()
    }

    /// The connections that have carried a request.
    pub(crate) fn connections(&self) -> usize {
        self.traffic.connections.load(Ordering::Relaxed)
    }

    /// The connections that have carried no request, such as those whose handshake took too long for the
    /// client.
    pub(crate) fn unused_connections(&self) -> usize {
        self.traffic.accepted.load(Ordering::Relaxed).saturating_sub(self.connections())
    }
}

fn serve(
    socket: TcpStream,
    config: Arc<ServerConfig>,
    answers_status: bool,
    script: &Script,
    traffic: &Traffic,
) -> anyhow::Result<()> {
    socket.set_nodelay(true)?;
    let mut stream = BufReader::new(StreamOwned::new(ServerConnection::new(config)?, socket));
    let mut is_first = true;
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            anyhow::ensure!(stream.read_line(&mut head)? > 0, "the client has closed the connection");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
        stream.read_exact(&mut vec![0; length.unwrap_or(0)])?;
        traffic.connections.fetch_add(std::mem::take(&mut is_first).into(), Ordering::Relaxed);
        if answers_status && asks_for_status(&head) {
            reply(stream.get_mut(), "200 OK", STATUS)?;
            continue;
        }
        traffic.requests.lock().expect("no holder panics").push(head.clone());
        script(&head, stream.get_mut())?;
    }
}

/// Answers, and keeps the connection. `status` may be followed by header lines.
pub(crate) fn reply(socket: &mut dyn Write, status: &str, body: &str) -> io::Result<()> {
    socket.write_all(format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
}
