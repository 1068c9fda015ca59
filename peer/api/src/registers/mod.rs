//! Lists, shows and changes private registers for the REST and gRPC handlers. `sorcha_peer_node::registers`
//! signs the changes.

pub(crate) mod condition;
pub(crate) mod erasures;
mod history;
pub(crate) mod label_warnings;
pub(crate) mod open;
mod preview;
mod removals;
pub(crate) mod warnings;

use std::time::Duration;

use sorcha_peer_core::participation::Participation;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::RegisterView;
use sorcha_peer_net::transport::printable;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::registers::{
    DECODED_MAX, RegisterChange, RegisterEditor, ShutOut, confirm_creation, leave_register, recover_register,
    rejoin_register, resolve_short_names,
};
use sorcha_proto::v1;
use sorcha_registers::{RegisterId, Role, full_name, trust_domain_of};
use sorcha_text::{excerpt, format_duration};

use self::history::list_history;
use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::store_reads::read_store;

/// A register with other members is not created sooner after the start: if this peer has lost its disk, they
/// first bring it the register that it created before. Guess: two dials and one exchange of declarations.
const CREATE_AFTER_START: Duration = Duration::from_secs(2);
/// For a register that was created while none of its members was linked.
const NO_MEMBER_ASKED_WARNING: &str = "no member was asked: if this peer has lost its disk, the members may keep an earlier register of this name \
                         and refuse this one; submit when `sorcha-peer register list` says ok";

/// The first `limit` registers that the caller may read or write, by name. With `short_name` only those of
/// that name, in any trust domain.
pub(crate) async fn list(
    context: &RequestContext,
    short_name: &str,
    limit: usize,
) -> Result<v1::ListRegistersResponse, ApiError> {
    let mut names = context.node.registers().names().await?;
    names.retain(|name| {
        let is_named = name.split_once('/').is_some_and(|(_, short)| short.eq_ignore_ascii_case(short_name));
        (short_name.is_empty() || is_named) && context.access.may_know(name)
    });
    names.truncate(limit);
    let mut registers = Vec::new();
    for part in names.chunks(DECODED_MAX) {
        let views = context.node.registers().find_all(part).await?;
        registers.extend(describe_all(context, &views).await?);
    }
    Ok(v1::ListRegistersResponse { registers })
}

/// One register with its history.
pub(crate) async fn get(context: &RequestContext, name: &str) -> Result<v1::RegisterInfo, ApiError> {
    let view = find(context, name).await?;
    describe_with_history(context, &view).await
}

/// Fails unless this peer knows the register, and the caller may read or write it.
async fn find(context: &RequestContext, name: &str) -> Result<RegisterView, ApiError> {
    let name = full_name(name, trust_domain_of(&context.node.identity().uri))
        .map_err(|error| ApiError::invalid("name", error.to_string()))?;
    if !context.access.may_write(&name) {
        context.access.check_read(&name)?;
    }
    let Some(view) = context.node.registers().find(name.clone()).await? else {
        let refused =
            context.node.status().await?.refused_registers.into_iter().find(|refused| refused.name == name);
        let message = match refused {
            Some(refused) => {
                format!("this peer refuses the private register {name}: {}", printable(&refused.reason))
            }
            None => format!(
                "this peer knows no private register {name}: only members know one, and `sorcha-peer register list` shows this peer's registers"
            ),
        };
        return Err(ApiError::new(ErrorKind::NotFound, message));
    };
    Ok(view)
}

pub(crate) async fn create(
    context: &RequestContext,
    request: v1::CreateRegisterRequest,
) -> Result<v1::RegisterInfo, ApiError> {
    let (name, change) = prepare_creation(context, request).await;
    let mut info = apply(context, &name, change).await?;
    if info.members.len() > 1 && info.linked.is_empty() {
        info.warnings.push(NO_MEMBER_ASKED_WARNING.to_owned());
    }
    Ok(info)
}

/// Waits until the members have had time to bring an earlier register of the name.
async fn prepare_creation(
    context: &RequestContext,
    request: v1::CreateRegisterRequest,
) -> (String, RegisterChange) {
    let v1::CreateRegisterRequest { name, members, writers, only_listed_writers, owners, retention_age_ms } =
        request;
    let writers = (only_listed_writers || !writers.is_empty()).then_some(writers);
    if members.iter().chain(&owners).chain(writers.iter().flatten()).next().is_some() {
        let uptime = Duration::from_millis(context.readiness.uptime_ms());
        tokio::time::sleep(CREATE_AFTER_START.saturating_sub(uptime)).await;
    }
    (name, RegisterChange::Create { members, writers, owners, retention_age: age(retention_age_ms) })
}

/// Adds members, or gives them roles.
pub(crate) async fn add(
    context: &RequestContext,
    request: v1::AddToRegisterRequest,
) -> Result<v1::RegisterInfo, ApiError> {
    let writer = request.writer;
    let (name, change) = parse_addition(request)?;
    let mut info = apply(context, &name, change).await?;
    let warning = removals::returning_writer_warning(&info.history, info.number).filter(|_| writer);
    info.warnings.extend(warning);
    Ok(info)
}

fn parse_addition(request: v1::AddToRegisterRequest) -> Result<(String, RegisterChange), ApiError> {
    let v1::AddToRegisterRequest { name, peers, writer, owner } = request;
    check_peers(&peers)?;
    Ok((name, RegisterChange::Add { peers, is_writer: writer, is_owner: owner }))
}

/// Removes members, or takes one role from them.
pub(crate) async fn remove(
    context: &RequestContext,
    request: v1::RemoveFromRegisterRequest,
) -> Result<v1::RegisterInfo, ApiError> {
    let (name, change) = parse_removal(request)?;
    apply(context, &name, change).await
}

fn parse_removal(request: v1::RemoveFromRegisterRequest) -> Result<(String, RegisterChange), ApiError> {
    let v1::RemoveFromRegisterRequest { name, peers, role, force } = request;
    check_peers(&peers)?;
    let word = if role.is_empty() { Role::Member.as_str() } else { role.as_str() };
    let role = Role::ALL.into_iter().find(|role| role.as_str() == word).ok_or_else(|| {
        let message = format!("role '{}' is not known: use member, writer or owner", excerpt(word));
        ApiError::invalid("role", message)
    })?;
    Ok((name, RegisterChange::Remove { peers, role, force }))
}

/// Sets how long members keep transactions. A retention that is probably a mistake is refused, unless the
/// caller has confirmed it.
pub(crate) async fn set_retention(
    context: &RequestContext,
    request: v1::SetRegisterRetentionRequest,
) -> Result<v1::RegisterInfo, ApiError> {
    let v1::SetRegisterRetentionRequest { name, age_ms, confirmed } = request;
    let change = RegisterChange::SetRetention(age(age_ms));
    if !confirmed {
        let (present, next) = RegisterEditor::new(&context.node).preview(&name, &change).await?;
        if let Some(doubt) = preview::doubt_retention(&present, &next) {
            let message = format!("{doubt}: if you mean it, add --yes, or set confirmed in the API");
            return Err(ApiError::new(ErrorKind::Conflict, message));
        }
    }
    apply(context, &name, change).await
}

/// Checks a change, and reports its effect.
pub(crate) async fn preview(
    context: &RequestContext,
    request: v1::PreviewRegisterChangeRequest,
) -> Result<v1::RegisterChangePreview, ApiError> {
    use v1::preview_register_change_request::Change as Request;

    let (name, change) = match request.change {
        Some(Request::Create(request)) => prepare_creation(context, request).await,
        Some(Request::Add(request)) => parse_addition(request)?,
        Some(Request::Remove(request)) => parse_removal(request)?,
        Some(Request::Retention(request)) => {
            (request.name, RegisterChange::SetRetention(age(request.age_ms)))
        }
        Some(Request::Recover(request)) => {
            return preview::describe_recovery(&context.node, &find(context, &request.name).await?, &request)
                .await;
        }
        None => {
            return Err(ApiError::invalid("change", "the request names no change: set one of its fields"));
        }
    };
    preview::describe_change(&context.node, &name, change).await
}

/// Claims a register for this peer, or consents to the claim of another.
pub(crate) async fn recover(
    context: &RequestContext,
    request: v1::RecoverRegisterRequest,
) -> Result<v1::RegisterInfo, ApiError> {
    let v1::RecoverRegisterRequest { name, owner, force } = request;
    let view =
        recover_register(&context.node, &name, Some(owner.as_str()).filter(|owner| !owner.is_empty()), force)
            .await?;
    let action =
        if owner.is_empty() { "claimed it".to_owned() } else { format!("consented to {owner} as its owner") };
    context.record("register.recovered", format!("register {}: {action}", view.declaration.name)).await;
    Ok(describe_changed(context, &view).await)
}

/// Discards this peer's copy of a register.
pub(crate) async fn leave(
    context: &RequestContext,
    request: v1::LeaveRegisterRequest,
) -> Result<v1::LeftRegister, ApiError> {
    let name = erasures::parse_name(context, &request.name)?;
    let left = leave_register(&context.node, v1::LeaveRegisterRequest { name, ..request }).await?;
    if !request.dry_run {
        let action =
            format!("register {}: left it, and discarded {} transactions", left.name, left.transactions);
        context.record("register.left", action).await;
    }
    Ok(left)
}

/// Takes part again in a register that this peer has left or suspended.
pub(crate) async fn rejoin(context: &RequestContext, name: &str) -> Result<v1::RegisterInfo, ApiError> {
    let name = erasures::parse_name(context, name)?;
    rejoin_register(&context.node, &name).await?;
    context.record("register.rejoined", format!("register {name}: rejoined it")).await;
    let view = find(context, &name).await?;
    Ok(describe_changed(context, &view).await)
}

fn check_peers(peers: &[String]) -> Result<(), ApiError> {
    if peers.is_empty() {
        let message = "no peer is named: list at least one name, SPIFFE URI or pattern";
        return Err(ApiError::invalid("peers", message));
    }
    Ok(())
}

fn age(ms: u64) -> Option<Duration> {
    (ms > 0).then(|| Duration::from_millis(ms))
}

async fn apply(
    context: &RequestContext,
    name: &str,
    mut change: RegisterChange,
) -> Result<v1::RegisterInfo, ApiError> {
    let name_warnings = resolve_short_names(&context.node, name, &mut change).await?;
    let action = describe_request(&change);
    let is_creation = matches!(change, RegisterChange::Create { .. });
    let mut view = RegisterEditor::new(&context.node).change(name, change).await?;
    context.record("register.changed", format!("register {}: {action}", view.declaration.name)).await;
    if is_creation {
        view = confirm_creation(&context.node, view).await?;
    }
    let mut info = describe_changed(context, &view).await;
    info.warnings.extend(name_warnings.warnings);
    Ok(info)
}

/// For the log of administrative actions, in which the signed change has its own entry with the result.
fn describe_request(change: &RegisterChange) -> String {
    match change {
        RegisterChange::Create { .. } => "created it".to_owned(),
        RegisterChange::Add { peers, is_writer, is_owner } => {
            let writer = if *is_writer { " and writer" } else { "" };
            let owner = if *is_owner { " and owner" } else { "" };
            format!("added {} as member{writer}{owner}", peers.join(", "))
        }
        RegisterChange::Remove { peers, role, force } => {
            let force = if *force { ", by force" } else { "" };
            format!("removed {} as {}{force}", peers.join(", "), role.as_str())
        }
        RegisterChange::SetRetention(age) => {
            format!("set the retention to {}", age.map(format_duration).as_deref().unwrap_or("none"))
        }
    }
}

/// The answer to a change. The change is durable by now, so a failed read of the store is only a warning.
async fn describe_changed(context: &RequestContext, view: &RegisterView) -> v1::RegisterInfo {
    let error = match describe_with_history(context, view).await {
        Ok(info) => return info,
        Err(error) => error.after_change(),
    };
    // The number of transactions is in memory, and is known unless the store is closed.
    let counted = describe_all(context, std::slice::from_ref(view)).await.unwrap_or_default().pop();
    let node = &context.node;
    let mut info = counted.unwrap_or_else(|| describe(view, 0, node, &ShutOut::at(node)));
    info.warnings.push(error.message);
    v1::RegisterInfo { history: list_history(&view.declaration), ..info }
}

async fn describe_with_history(
    context: &RequestContext,
    view: &RegisterView,
) -> Result<v1::RegisterInfo, ApiError> {
    let mut info = describe_all(context, std::slice::from_ref(view)).await?.pop().unwrap_or_default();
    removals::list_transactions(context, view, &mut info).await?;
    Ok(v1::RegisterInfo { history: list_history(&view.declaration), ..info })
}

async fn describe_all(
    context: &RequestContext,
    views: &[RegisterView],
) -> Result<Vec<v1::RegisterInfo>, ApiError> {
    if views.is_empty() {
        return Ok(Vec::new());
    }
    let ids: Vec<RegisterId> = views.iter().map(|view| view.id).collect();
    let counts = read_store(context.node.store(), move |store| store.count_private(&ids)).await?;
    let shut_out = ShutOut::at(&context.node);
    let described = views.iter().zip(counts).map(|(view, count)| {
        let count_hidden = !context.access.may_read(&view.declaration.name);
        let count = if count_hidden { 0 } else { count };
        v1::RegisterInfo { count_hidden, ..describe(view, count, &context.node, &shut_out) }
    });
    Ok(described.collect())
}

/// A register without its history.
fn describe(
    view: &RegisterView,
    transactions: u64,
    node: &NodeHandle,
    shut_out: &ShutOut,
) -> v1::RegisterInfo {
    let declaration = &view.declaration;
    let with_role = |role| declaration.with_role(role).map(str::to_owned).collect::<Vec<_>>();
    let members = with_role(Role::Member);
    let founder = declaration.founder.to_string();
    let linked = members.iter().filter(|uri| view.linked.contains(&PeerId::of_uri(uri))).cloned().collect();
    v1::RegisterInfo {
        name: declaration.name.clone(),
        id: view.id.to_string(),
        number: declaration.number,
        is_member: view.is_member,
        withdrawal: match view.participation {
            Participation::Left => "left".to_owned(),
            Participation::Suspended => "suspended".to_owned(),
            Participation::Declared | Participation::Resumed => String::new(),
        },
        writers: with_role(Role::Writer),
        owners: if declaration.is_of_operator() { vec![founder.clone()] } else { with_role(Role::Owner) },
        founder,
        linked,
        retention_age_ms: declaration.retention.age_ms.unwrap_or(0),
        transactions,
        caught_up: view.is_caught_up && view.quarantined.is_empty(),
        warnings: warnings::for_register(view, node, shut_out).into_iter().map(|it| it.text).collect(),
        members,
        pending_removals: removals::describe_pending(view),
        ..v1::RegisterInfo::default()
    }
}
