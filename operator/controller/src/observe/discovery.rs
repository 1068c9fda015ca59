//! Asks the API server's discovery whether the cluster has an optional resource, such as PodMonitors or
//! OpenShift's security constraints.

use std::time::Duration;

use kube::api::{DynamicObject, ListParams};
use kube::{Api, Client};
use sorcha_operator_kube::{ApiError, DEADLINE, Kind, ask, none_if_status};
use sorcha_operator_plan::exposure::RouteSupport;

use crate::backoff::jittered;

pub(super) async fn knows(client: &Client, group: &str, resource: &str) -> Result<bool, ApiError> {
    let what = format!("list resources of {group}");
    let list = none_if_status(404, ask(what, DEADLINE, client.list_api_group_resources(group)).await)?;
    Ok(list.is_some_and(|list| list.resources.iter().any(|it| it.name == resource)))
}

pub(super) async fn knows_routes(client: &Client) -> Result<bool, ApiError> {
    knows(client, Kind::TlsRoute.api_version(), Kind::TlsRoute.plural()).await
}

/// Whether the operator can use TLSRoutes in a namespace, or in all. A role that was written for an earlier
/// version does not allow it.
pub(super) async fn route_support(client: &Client, namespace: Option<&str>) -> RouteSupport {
    match knows_routes(client).await {
        Ok(true) => {}
        Ok(false) => return RouteSupport::Missing,
        Err(_) => return RouteSupport::Unknown,
    }
    let api: Api<DynamicObject> = Kind::TlsRoute.api(client.clone(), namespace);
    let first = ListParams::default().limit(1);
    match ask("list tlsroutes".to_owned(), DEADLINE, api.list_metadata(&first)).await {
        Ok(_) => RouteSupport::Available,
        Err(error) if error.code() == Some(403) => RouteSupport::Forbidden,
        Err(_) => RouteSupport::Unknown,
    }
}

/// A resource of OpenShift, which assigns user and group ids to each namespace and refuses pods that name
/// others.
const CONSTRAINTS: (&str, &str) = ("security.openshift.io/v1", "securitycontextconstraints");
/// Time between two attempts while the API server does not answer.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Whether the cluster assigns user and group ids to pods. Waits for the API server's answer.
pub(crate) async fn assigns_ids(client: &Client) -> bool {
    let (group, resource) = CONSTRAINTS;
    loop {
        match knows(client, group, resource).await {
            Ok(is_known) => return is_known,
            // The permission is missing, so a retry does not help.
            Err(error) if matches!(error.code(), Some(401 | 403)) => return false,
            Err(_) => tokio::time::sleep(jittered(RETRY_INTERVAL)).await,
        }
    }
}
