//! HTTP requests to a router: its description, and calls of its services by SOAP (UPnP Device Architecture
//! 1.1  § 3).

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::request::Builder;
use http::{Request, StatusCode};
use sorcha_web::client::send_request;
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::time::timeout;

use crate::error_text::io_error_text;

/// Small routers take most of a second.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The descriptions of some routers have 20 KB.
const ANSWER_BYTES_MAX: usize = 128 * 1024;
/// "ConflictInMappingEntry".
const CONFLICT: &str = "718";
/// "OnlyPermanentLeasesSupported".
const ONLY_PERMANENT: &str = "725";
/// The header name as hyper writes it, and the only spelling that some routers accept, though HTTP ignores
/// the case.
const ACTION_HEADER: (&[u8; 12], &[u8; 12]) = (b"\r\nsoapaction", b"\r\nSOAPAction");

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum MappingError {
    /// Another machine has this port.
    #[error("other machines use all the ports that were tried")]
    PortTaken,
    #[error("{0}")]
    Other(String),
}

pub(super) async fn description(router: SocketAddr, path: &str) -> Result<String, String> {
    match send(router, Request::get(path), String::new()).await? {
        (StatusCode::OK, text) => Ok(text),
        (status, _) => {
            Err(format!("the router at {router} answers {status} to a request for its description"))
        }
    }
}

/// Calls an action of a service and returns the answer.
pub(super) async fn call(
    router: SocketAddr,
    path: &str,
    service: &str,
    action: &str,
    arguments: &str,
) -> Result<String, MappingError> {
    let body = format!(
        "<?xml version=\"1.0\"?>\r\n<s:Envelope xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\" \
         s:encodingStyle=\"http://schemas.xmlsoap.org/soap/encoding/\"><s:Body>\
         <u:{action} xmlns:u=\"{service}\">{arguments}</u:{action}></s:Body></s:Envelope>\r\n"
    );
    let request = Request::post(path)
        .header("Content-Type", "text/xml; charset=\"utf-8\"")
        .header("SOAPAction", format!("\"{service}#{action}\""));
    let (status, answer) = send(router, request, body).await.map_err(MappingError::Other)?;
    if let Some(code) = element(&answer, "errorCode") {
        let why = element(&answer, "errorDescription").unwrap_or_default().trim();
        return Err(match code.trim() {
            CONFLICT => MappingError::PortTaken,
            ONLY_PERMANENT => MappingError::Other(
                "it supports only permanent mappings, which would remain after a crash: forward the port by hand"
                    .to_owned(),
            ),
            code => MappingError::Other(format!("it refuses (code {code}, '{why}')")),
        });
    }
    if status != StatusCode::OK {
        return Err(MappingError::Other(format!("the router at {router} answers {status} to {action}")));
    }
    Ok(answer)
}

/// The text of the first element of this name, in any namespace.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    xml.split('<').find_map(|tag| {
        let (tag, text) = tag.split_once('>')?;
        let tag = tag.split_whitespace().next()?;
        (tag.rsplit(':').next() == Some(name)).then_some(text)
    })
}

async fn send(router: SocketAddr, request: Builder, body: String) -> Result<(StatusCode, String), String> {
    let request = request.header("Host", router.to_string()).header("Connection", "close");
    let sending = async {
        let request = request.body(Bytes::from(body)).map_err(|error| error.to_string())?;
        let connection = TcpStream::connect(router).await.map_err(|error| io_error_text(&error))?;
        let (reader, writer) = connection.into_split();
        let connection = tokio::io::join(reader, SoapActionSpelling(writer));
        let answer = send_request(connection, request, ANSWER_BYTES_MAX).await?;
        Ok((answer.status(), String::from_utf8_lossy(answer.body()).into_owned()))
    };
    timeout(ANSWER_TIMEOUT, sending)
        .await
        .unwrap_or_else(|_| Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())))
        .map_err(|error| format!("the router at {router}: {error}"))
}

/// Writes the header name `SOAPAction` in this spelling.
struct SoapActionSpelling(OwnedWriteHalf);

impl AsyncWrite for SoapActionSpelling {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let (written, expected) = ACTION_HEADER;
        let Some(at) = data.windows(written.len()).position(|part| part == written) else {
            return Pin::new(&mut self.0).poll_write(context, data);
        };
        let corrected = [&data[..at], expected, &data[at + written.len()..]].concat();
        let sent = std::task::ready!(Pin::new(&mut self.0).poll_write(context, &corrected))?;
        if (at + 1..at + written.len()).contains(&sent) {
            // A part of the name was sent, and the rest would not be recognised. Does not happen on a new
            // connection, which takes the whole head.
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
        Poll::Ready(Ok(sent))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_found_in_any_namespace() {
        let answer =
            "<s:Body><u:R xmlns:u='x'><NewExternalIPAddress a='b'>198.51.100.7</NewExternalIPAddress>";
        assert_eq!(element(answer, "NewExternalIPAddress"), Some("198.51.100.7"));
        assert_eq!(element("<e:errorCode>718</e:errorCode>", "errorCode"), Some("718"));
        assert_eq!(element(answer, "errorCode"), None);
    }
}
