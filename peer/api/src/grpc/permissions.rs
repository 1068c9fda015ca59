//! The permission of each method of the gRPC service `Node`.
//!
//! It is checked by the path of the request, before tonic reads the message. The trait that tonic generates
//! has no place for a permission, so a test compares this table with the `.proto` file.

use axum::extract::Request;
use sorcha_proto::v1::backup_server;
use sorcha_proto::v1::node_server::SERVICE_NAME;

use crate::auth::access::{Access, Permission};
use crate::error::ApiError;

const METHODS: &[(&str, Permission)] = &[
    ("GetStatus", Permission::Public),
    ("Submit", Permission::Application),
    ("SubmitStream", Permission::Application),
    ("SubmitPrivate", Permission::Application),
    ("SubmitPrivateStream", Permission::Application),
    ("CheckLabels", Permission::Application),
    ("Subscribe", Permission::Application),
    ("Take", Permission::Application),
    ("ExtendLease", Permission::Application),
    ("ResumeLeases", Permission::Application),
    ("ReleaseLeases", Permission::Application),
    ("ListParked", Permission::Application),
    ("RetryParked", Permission::Application),
    ("DropParked", Permission::Application),
    ("ParkFailing", Permission::Application),
    ("DropFailing", Permission::Application),
    ("MoveCursor", Permission::Application),
    ("GetTransaction", Permission::Application),
    ("SearchTransactions", Permission::Application),
    ("ListPeers", Permission::Application),
    ("TraceTransaction", Permission::Application),
    ("GetHolders", Permission::Application),
    ("ListCursors", Permission::Application),
    ("DeleteCursor", Permission::Application),
    ("GetReturnedBody", Permission::Application),
    ("ListRegisters", Permission::Application),
    ("ListOpenRegisters", Permission::Application),
    ("GetRegister", Permission::Application),
    ("ListErasures", Permission::Application),
    ("ListMembers", Permission::Admin),
    ("ListProblems", Permission::Admin),
    ("MuteProblem", Permission::Admin),
    ("UnmuteProblem", Permission::Admin),
    ("WatchEvents", Permission::Admin),
    ("ListAdminEvents", Permission::Admin),
    ("Drain", Permission::Admin),
    ("Resume", Permission::Admin),
    ("AcceptLoss", Permission::Admin),
    ("Ping", Permission::Admin),
    ("ListOutbox", Permission::Admin),
    ("RetryOutbox", Permission::Admin),
    ("DiscardOutbox", Permission::Admin),
    ("ListQuarantine", Permission::Admin),
    ("ListBans", Permission::Admin),
    ("Ban", Permission::Admin),
    ("Unban", Permission::Admin),
    ("CreateOpenRegister", Permission::Admin),
    ("CreateRegister", Permission::Admin),
    ("AddToRegister", Permission::Admin),
    ("RemoveFromRegister", Permission::Admin),
    ("SetRegisterRetention", Permission::Admin),
    ("RecoverRegister", Permission::Admin),
    ("PreviewRegisterChange", Permission::Admin),
    ("LeaveRegister", Permission::Admin),
    ("RejoinRegister", Permission::Admin),
    ("Erase", Permission::Admin),
];

/// Fails if the request is for a method of `Node` that the caller may not use. A method that is not in the
/// table is administrative, as are all methods of `Backup`.
pub(crate) fn check(request: &Request) -> Result<(), ApiError> {
    let path = request.uri().path().trim_start_matches('/');
    if path.starts_with(backup_server::SERVICE_NAME) {
        return Access::of(request.extensions()).check_permission(Permission::Admin, "Backup");
    }
    let Some(method) = path.strip_prefix(SERVICE_NAME) else { return Ok(()) };
    let method = method.trim_start_matches('/');
    Access::of(request.extensions())
        .check_permission(find_permission(method).unwrap_or(Permission::Admin), method)
}

/// Ignores case, so that a misspelt method is reported as unimplemented and not as administrative.
fn find_permission(method: &str) -> Option<Permission> {
    METHODS.iter().find(|(name, _)| name.eq_ignore_ascii_case(method)).map(|(_, permission)| *permission)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rest::routes;
    use crate::tests::method_names;

    #[test]
    fn every_method_of_the_service_has_one_permission() {
        let mut served = method_names("Node");
        let mut listed: Vec<&str> = METHODS.iter().map(|(name, _)| *name).collect();
        served.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, served);
    }

    #[test]
    fn a_method_needs_the_same_permission_as_the_rest_route_of_its_name() {
        let mut compared = 0;
        for route in routes::all() {
            if let Some(permission) = find_permission(route.id) {
                assert_eq!(permission, route.permission, "{}", route.id);
                compared += 1;
            }
        }
        assert!(compared >= 30, "{compared}");
    }
}
