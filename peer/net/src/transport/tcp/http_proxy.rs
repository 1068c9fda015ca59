//! Connections through an HTTP proxy: the method CONNECT (RFC 9110 § 9.3.6) with basic authentication (RFC
//! 7617).

use std::io;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sorcha_config::proxy::{Credentials, Proxy};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use zeroize::Zeroizing;

use crate::error_text::{io_error_text, printable};

/// Headers of the proxy's answer; proxies that set cookies and add explanations send less than 4 KiB.
const HEADERS_BYTES_MAX: usize = 16 * 1024;
/// Authentication schemes that a message names, and the length of each; IANA's register has 14, of 16
/// characters at most.
const SCHEMES_MAX: usize = 8;
const SCHEME_CHARS_MAX: usize = 20;
/// Of a user name or a password.
const CREDENTIAL_BYTES_MAX: u64 = 1024;

/// Asks the proxy at the other end to connect to `host:port`. Afterwards the connection leads there.
pub(super) async fn open_tunnel(tcp: &mut TcpStream, target: &str, proxy: &Proxy) -> Result<(), String> {
    let authorization = match &proxy.credentials {
        Credentials::None => Zeroizing::default(),
        Credentials::Given { user, password } => basic_authorization(user, password),
        Credentials::Directory(directory) => basic_authorization(
            &read_credential(directory, "username").await?,
            &read_credential(directory, "password").await?,
        ),
    };
    let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{}\r\n", *authorization);
    let request = Zeroizing::new(request);
    let broken = |error: io::Error| format!("the connection broke: {}", io_error_text(&error));
    tcp.write_all(request.as_bytes()).await.map_err(broken)?;
    let mut headers = Vec::new();
    while !headers.ends_with(b"\r\n\r\n") {
        if headers.len() >= HEADERS_BYTES_MAX {
            return Err(format!(
                "its answer has more than {HEADERS_BYTES_MAX} bytes of headers: is it a proxy?"
            ));
        }
        // One byte at a time, because what follows the headers comes from the target.
        match tcp.read_u8().await {
            Ok(byte) => headers.push(byte),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof && headers.is_empty() => {
                return Err("it closed the connection without an answer: does it speak TLS?".into());
            }
            Err(error) => return Err(broken(error)),
        }
    }
    let status = status_line(&headers).ok_or_else(|| {
        let start: String = String::from_utf8_lossy(&headers).chars().take(40).collect();
        format!("it does not speak HTTP; its answer begins with '{}'", printable(&start))
    })?;
    match status.split(' ').next().unwrap_or_default() {
        // RFC 9110: any 2xx.
        code if code.starts_with('2') => Ok(()),
        "407" => Err(authentication_error(&authentication_schemes(&headers), &proxy.credentials)),
        "403" => Err(format!(
            "it forbids the connection ({status}): ask its administrator to allow CONNECT to {target}"
        )),
        _ => Err(format!("it answered {status}")),
    }
}

/// `schemes`: those that the proxy accepts, as far as it names them.
fn authentication_error(schemes: &[String], credentials: &Credentials) -> String {
    if !schemes.is_empty() && !schemes.iter().any(|scheme| scheme.eq_ignore_ascii_case("basic")) {
        return format!(
            "it accepts only {} authentication (407), and this peer supports only Basic: have Basic allowed for the peer, or run a proxy beside the peer that supports the other",
            schemes.join(", ")
        );
    }
    match credentials {
        Credentials::None => "it requires a user name and a password (407): set them in proxy.credentialsDirectory, or in HTTPS_PROXY as http://name:password@host:port",
        _ => "it refuses the configured user name and password (407)",
    }
    .to_owned()
}

/// The authentication schemes that the Proxy-Authenticate headers name (RFC 9110 § 11.7.1), each once.
pub(super) fn authentication_schemes(headers: &[u8]) -> Vec<String> {
    let mut schemes: Vec<String> = Vec::new();
    for line in String::from_utf8_lossy(headers).lines().skip(1) {
        let Some((name, value)) = line.split_once(':') else { continue };
        if !name.eq_ignore_ascii_case("proxy-authenticate") {
            continue;
        }
        // Commas separate both challenges and the parameters of one, except within quotes.
        let mut is_quoted = false;
        for item in value.split(|letter| {
            is_quoted ^= letter == '"';
            letter == ',' && !is_quoted
        }) {
            let item = item.trim();
            let word = item.split([' ', '\t', '=']).next().unwrap_or_default();
            let is_parameter = item[word.len()..].trim_start().starts_with('=');
            let is_new = !schemes.iter().any(|known| known.eq_ignore_ascii_case(word));
            if !word.is_empty() && !is_parameter && is_new && schemes.len() < SCHEMES_MAX {
                schemes.push(printable(&word.chars().take(SCHEME_CHARS_MAX).collect::<String>()));
            }
        }
    }
    schemes
}

/// Status code and reason.
pub(super) fn status_line(headers: &[u8]) -> Option<String> {
    let line = headers.split(|byte| *byte == b'\r').next()?;
    let (version, status) = std::str::from_utf8(line).ok()?.split_once(' ')?;
    let is_code = status.len() >= 3 && status.bytes().take(3).all(|byte| byte.is_ascii_digit());
    (version.starts_with("HTTP/1.") && is_code).then(|| printable(status.trim_end()))
}

fn basic_authorization(user: &str, password: &str) -> Zeroizing<String> {
    let pair = Zeroizing::new(format!("{user}:{password}"));
    let encoded = Zeroizing::new(STANDARD.encode(pair.as_bytes()));
    Zeroizing::new(format!("Proxy-Authorization: Basic {}\r\n", *encoded))
}

/// Read for each connection, so that a changed password needs no restart.
async fn read_credential(directory: &Path, name: &str) -> Result<Zeroizing<String>, String> {
    let path = directory.join(name);
    let failed = |why: &str| format!("{}: {why} (proxy.credentialsDirectory)", path.display());
    let file = tokio::fs::File::open(&path).await.map_err(|error| failed(&io_error_text(&error)))?;
    let mut bytes = Zeroizing::new(Vec::new());
    let read = file.take(CREDENTIAL_BYTES_MAX).read_to_end(&mut bytes).await;
    read.map_err(|error| failed(&io_error_text(&error)))?;
    let text = sorcha_text::decode_text(&bytes).map_err(|error| failed(&error.to_string()))?;
    let text = Zeroizing::new(Zeroizing::new(text).trim_end_matches('\n').to_owned());
    if text.chars().any(char::is_control) {
        return Err(failed("it must contain one line of text"));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    fn proxy(credentials: Credentials) -> Proxy {
        Proxy { address: "proxy.example:3128".into(), credentials, ..Proxy::default() }
    }

    /// The request that the proxy got, and the result of its answer.
    async fn connect_through(proxy: &Proxy, answer: &'static str) -> (String, Result<(), String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut tcp = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        let answering = async {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                match server.read_u8().await {
                    Ok(byte) => request.push(byte),
                    Err(_) => break,
                }
            }
            server.write_all(answer.as_bytes()).await.unwrap();
            drop(server);
            String::from_utf8(request).unwrap()
        };
        let opening = async {
            let opened = open_tunnel(&mut tcp, "bob.example:7450", proxy).await;
            drop(tcp);
            opened
        };
        tokio::join!(answering, opening)
    }

    #[tokio::test]
    async fn a_proxy_gets_a_connect_request_with_the_configured_credentials() {
        let (request, opened) = connect_through(&proxy(Credentials::None), "HTTP/1.1 200 OK\r\n\r\n").await;
        assert_eq!(request, "CONNECT bob.example:7450 HTTP/1.1\r\nHost: bob.example:7450\r\n\r\n");
        assert_eq!(opened, Ok(()));

        let given = Credentials::Given { user: "Aladdin".into(), password: "open sesame".into() };
        let answer = "HTTP/1.0 204 Connected\r\nX: y\r\n\r\n";
        let (request, opened) = connect_through(&proxy(given), answer).await;
        // The example of RFC 7617.
        assert!(
            request.contains("\r\nProxy-Authorization: Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==\r\n"),
            "{request}"
        );
        assert_eq!(opened, Ok(()));
    }

    #[tokio::test]
    async fn credentials_are_read_from_files_for_each_connection() {
        let directory = tempfile::tempdir().unwrap();
        let of_files = proxy(Credentials::Directory(directory.path().to_owned()));
        let (_, opened) = connect_through(&of_files, "HTTP/1.1 200 OK\r\n\r\n").await;
        let refused = opened.unwrap_err();
        assert!(
            refused.ends_with("username: no such file or directory (proxy.credentialsDirectory)"),
            "{refused}"
        );
        for password in ["one", "two"] {
            std::fs::write(directory.path().join("username"), "alice\n").unwrap();
            std::fs::write(directory.path().join("password"), format!("{password}\r\n")).unwrap();
            let (request, opened) = connect_through(&of_files, "HTTP/1.1 200 OK\r\n\r\n").await;
            let coded = STANDARD.encode(format!("alice:{password}"));
            assert!(request.contains(&format!("Basic {coded}\r\n")) && opened.is_ok(), "{request}");
        }
        std::fs::write(directory.path().join("password"), "two\nlines").unwrap();
        let (_, opened) = connect_through(&of_files, "HTTP/1.1 200 OK\r\n\r\n").await;
        assert!(opened.unwrap_err().contains("password: it must contain one line of text"));
    }

    #[tokio::test]
    async fn a_refusal_by_the_proxy_is_reported_with_its_cause_and_advice() {
        let given = || Credentials::Given { user: "a".into(), password: "b".into() };
        for (credentials, answer, expected) in [
            (
                Credentials::None,
                "HTTP/1.1 407 Authenticate\r\n\r\n",
                "set them in proxy.credentialsDirectory",
            ),
            (
                given(),
                "HTTP/1.1 407 Authenticate\r\n\r\n",
                "it refuses the configured user name and password",
            ),
            (
                Credentials::None,
                "HTTP/1.1 407 No\r\nProxy-Authenticate: Negotiate\r\nproxy-authenticate: NTLM\r\n\r\n",
                "it accepts only Negotiate, NTLM authentication (407), and this peer supports only Basic",
            ),
            (
                given(),
                "HTTP/1.1 407 No\r\nProxy-Authenticate: Digest realm=\"a, Basic\", nonce=\"x\", qop = auth\r\n\r\n",
                "it accepts only Digest authentication (407)",
            ),
            (
                given(),
                "HTTP/1.1 407 No\r\nProxy-Authenticate: NTLM, basic realm=\"a\", charset=\"UTF-8\"\r\n\r\n",
                "it refuses the configured user name and password",
            ),
            (
                Credentials::None,
                "HTTP/1.1 407 No\r\nProxy-Authenticate: Basic realm=\"a\"\r\n\r\n",
                "it requires a user name and a password (407)",
            ),
            (given(), "HTTP/1.1 403 Forbidden\r\n\r\n", "allow CONNECT to bob.example:7450"),
            (given(), "HTTP/1.1 503 Service \x1b[1mdown\r\n\r\n", "it answered 503 Service  [1mdown"),
            (given(), "SSH-2.0-OpenSSH_9\r\n\r\n", "its answer begins with 'SSH-2.0-OpenSSH_9"),
            (given(), "HTTP/1.1 9\r\n\r\n", "it does not speak HTTP"),
            (given(), "", "does it speak TLS?"),
            (given(), "HTTP/1.1 200 OK\r\n", "the connection broke"),
        ] {
            let (_, opened) = connect_through(&proxy(credentials), answer).await;
            let refused = opened.unwrap_err();
            assert!(refused.contains(expected), "{answer:?}: {refused}");
        }
        let long: &'static str = Box::leak(format!("HTTP/1.1 200 OK\r\nX: {}", "y".repeat(20_000)).into());
        let (_, opened) = connect_through(&proxy(Credentials::None), long).await;
        assert!(opened.unwrap_err().contains("more than 16384 bytes of headers"));
    }
}
