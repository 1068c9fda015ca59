//! Names the caller of a request for the log of administrative actions.

use http::{Extensions, HeaderValue};
use sorcha_peer_net::transport::PeerInfo;
use sorcha_peer_node::admin_log::{Actor, Source};

use crate::auth::access::Access;
use crate::listen::RemoteEnd;

/// Where a request to the local API or the admin port comes from. Every request has one, so it is put into
/// words only when needed.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestOrigin {
    pub(crate) remote: RemoteEnd,
    /// Whether the peer has checked a token.
    pub(crate) has_token: bool,
    pub(crate) is_dashboard: bool,
    /// The header [`sorcha_proto::USER_HEADER`]. The user name of `Basic` is not used, because people paste
    /// tokens there.
    pub(crate) stated_user: Option<HeaderValue>,
}

impl RequestOrigin {
    pub(crate) fn of(extensions: &Extensions) -> Self {
        extensions.get::<Self>().cloned().unwrap_or_default()
    }

    pub(crate) fn to_actor(&self, access: &Access) -> Actor {
        let actor = match access.application() {
            Some(application) => Actor::new(Source::Application, format!("application {}", application.name)),
            None => Actor::new(Source::Administrator, self.describe_administrator()),
        };
        let stated = self.stated_user.as_ref().map_or_default(HeaderValue::as_bytes);
        actor.with_stated_user(&String::from_utf8_lossy(stated))
    }

    fn describe_administrator(&self) -> String {
        let caller = match self.remote {
            RemoteEnd::Address(address) => format!("caller at {address}"),
            RemoteEnd::User(id) => format!("Unix user id {id}"),
            RemoteEnd::Unknown => "unknown caller".to_owned(),
        };
        let token = if self.has_token { " with the token" } else { "" };
        let port = if self.is_dashboard { " on the dashboard" } else { "" };
        format!("{caller}{token}{port}")
    }
}

/// The caller of a request to any port. The peer port serves only the operator and its backup, whose
/// certificates name them.
pub(crate) fn find_actor(extensions: &Extensions) -> Actor {
    match extensions.get::<PeerInfo>() {
        Some(caller) => Actor::new(Source::Operator, &caller.peer.uri),
        None => RequestOrigin::of(extensions).to_actor(&Access::of(extensions)),
    }
}
