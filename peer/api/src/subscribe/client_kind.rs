//! Tells browsers from programs among subscribers, so that a web page of another site cannot take over the
//! cursor of an application.

use http::{HeaderMap, HeaderName, header};
use sorcha_peer_cursors::ClientKind;

use crate::error::ApiError;

/// The `User-Agent` of every browser has one of these words.
const BROWSER_ENGINES: [&str; 3] = ["AppleWebKit/", "Gecko/", "Trident/"];

/// Checks a `GET` that starts a subscription: refuses to take over a cursor for a request that a page of
/// another site can cause, such as for an image or a link. Without a cursor such a request changes nothing,
/// and the page cannot read the response.
///
/// Browsers name the site in `Sec-Fetch-Site` (Fetch Metadata), but not for plain HTTP addresses other than
/// loopback. Without it a browser may use a cursor only if it accepts an event stream, as
/// [`ClientKind::UnknownPage`]. So may a program that borrows the whole `User-Agent` of a browser, but not
/// its other headers.
pub(crate) fn check_subscription_request(
    headers: &HeaderMap,
    has_cursor: bool,
) -> Result<ClientKind, ApiError> {
    let text = |name: HeaderName| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let site = text(HeaderName::from_static("sec-fetch-site"));
    let accept = text(header::ACCEPT).unwrap_or_default().to_ascii_lowercase();
    // Many programs call themselves Mozilla, but name no browser engine. All browsers send `Accept`.
    let names_browser = headers.contains_key(header::ACCEPT)
        && text(header::USER_AGENT).is_some_and(|agent| {
            agent.starts_with("Mozilla/") && BROWSER_ENGINES.iter().any(|engine| agent.contains(engine))
        });
    // Browsers add their user's languages to every request; Node.js sends `*`.
    let has_browser_headers = text(header::ACCEPT_LANGUAGE).is_some_and(|languages| languages != "*")
        || accept.starts_with("image/")
        || accept.contains("application/xhtml+xml");
    let is_page_resource = names_browser && has_browser_headers && !accept.contains("text/event-stream");
    let (field, why) = match site.as_deref() {
        Some("cross-site" | "same-site") if has_cursor => {
            ("Sec-Fetch-Site", "a page of another origin sent this request")
        }
        None if has_cursor && is_page_resource => {
            ("Accept", "a browser sent this request, and not as an event stream")
        }
        Some("cross-site" | "same-site") => return Ok(ClientKind::UnknownPage),
        None if names_browser => return Ok(ClientKind::UnknownPage),
        Some(_) if names_browser => return Ok(ClientKind::SameOriginPage),
        _ => return Ok(ClientKind::Program),
    };
    let message = format!(
        "{why}, and it would take over a subscription: subscribe from a program, or with `Accept: text/event-stream`"
    );
    Err(ApiError::forbidden(field, message))
}
