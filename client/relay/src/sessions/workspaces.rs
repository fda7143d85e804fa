//! Remembers the project of each session, and the directory of calls that run elsewhere, as
//! idempotency records.

use proofline_tools::Workspace;

use crate::{
    clock::now_s,
    protocol::request::AuthorizationRequest,
    storage::{
        fault::{Fault, FaultCause},
        store::{RelayStore, WriteOp},
    },
};

/// A session keeps its project for this long after it first names it.
const PROJECT_KEPT_S: u64 = 90 * 24 * 3_600;

/// Returns a session's project. The first directory that a session names becomes its project,
/// unless its parent has one.
pub(crate) async fn project(
    store: &RelayStore,
    caller: &str,
    session: &str,
    parent_session: &str,
    cwd: Option<&str>,
) -> Result<Option<String>, Fault> {
    let key = project_key(caller, session);
    if let Some(project) = read(store, &key)? {
        return Ok(Some(project));
    }

    let inherited = if parent_session.is_empty() {
        None
    } else {
        read(store, &project_key(caller, parent_session))?
    };
    let Some(project) = inherited.or_else(|| cwd.map(str::to_owned)) else {
        return Ok(None);
    };

    store
        .put_idempotency_record(key, project.clone().into_bytes(), now_s() + PROJECT_KEPT_S)
        .await?;
    Ok(Some(project))
}

/// Returns the workspace of a call.
pub(crate) async fn of_request(
    store: &RelayStore,
    caller: &str,
    request: &AuthorizationRequest,
) -> Result<Workspace, Fault> {
    let cwd = request.cwd.as_deref();
    let Some(project) = project(
        store,
        caller,
        &request.session,
        &request.parent_session,
        cwd,
    )
    .await?
    else {
        return Ok(Workspace::default());
    };

    // Telemetry reports the call again, with neither.
    let (cwd, branch) = (cwd.unwrap_or(""), request.branch.as_deref().unwrap_or(""));
    let is_special = !cwd.is_empty() && (cwd != project || !branch.is_empty());
    if is_special && !request.call_id.is_empty() {
        let key = call_key(caller, &request.session, &request.call_id);
        store
            .write_best_effort(vec![WriteOp::PutIdempotencyRecord {
                key,
                record: format!("{cwd}\0{branch}").into(),
                at_s: now_s(),
            }])
            .await;
    }
    Ok(Workspace::new(cwd, &project).on_branch(branch))
}

/// Returns the workspace in which a call that telemetry reports was judged, if its session has
/// named a directory.
pub(crate) fn of_reported_call(
    store: &RelayStore,
    caller: &str,
    session: &str,
    call_id: &str,
) -> Result<Option<Workspace>, Fault> {
    let Some(project) = read(store, &project_key(caller, session))? else {
        return Ok(None);
    };

    let record = read(store, &call_key(caller, session, call_id))?;
    let record = record.as_ref().unwrap_or(&project);
    let (cwd, branch) = record.rsplit_once('\0').unwrap_or((record, ""));
    Ok(Some(Workspace::new(cwd, &project).on_branch(branch)))
}

fn read(store: &RelayStore, key: &str) -> Result<Option<String>, Fault> {
    let damaged = |error| {
        Fault::new(
            FaultCause::DiskError,
            format!("the stored directory {key:?} is damaged: {error}"),
        )
    };
    store
        .idempotency_record(key)?
        .map(|record| String::from_utf8(record).map_err(damaged))
        .transpose()
}

fn project_key(caller: &str, session: &str) -> String {
    format!("project:{caller}\n{session}")
}

fn call_key(caller: &str, session: &str, call_id: &str) -> String {
    format!("cwd:{caller}\n{session}\n{call_id}")
}
