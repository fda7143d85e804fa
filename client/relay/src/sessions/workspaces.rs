//! Remembers the project of each session, and the directory of calls that run elsewhere, as
//! idempotency records.

use std::iter;

use proofline_tools::Workspace;

use crate::{
    clock::now_s,
    identity::caller::Caller,
    protocol::request::AuthorizationRequest,
    sessions::{Sessions, context::SessionTree},
    storage::{
        fault::{Fault, FaultCause},
        store::{RelayStore, WriteOp},
    },
};

/// A session keeps its project for this long after it first names it.
const PROJECT_KEPT_S: u64 = 90 * 24 * 3_600;
const SEPARATORS: [char; 2] = ['/', '\\'];
const ANCESTORS_MAX: usize = 64;

/// The project of a session.
enum Project {
    Unnamed,
    Directory(String),
    /// It was named to another relay, and is not among the directories that the relay has seen.
    Unknown,
}

impl Sessions {
    /// Notes the directory of a prompt, which may be the session's project.
    pub(crate) async fn record_directory(
        &self,
        caller: &Caller,
        session: &str,
        parent: &str,
        cwd: Option<&str>,
    ) -> Result<(), Fault> {
        self.recall_briefly(caller, session, parent, true).await?;

        let mut update = self.update(caller.name());
        update.link(session, parent)?;
        let tree = update.tree(session)?;
        self.project(caller.name(), &tree, session, parent, cwd)
            .await?;
        Ok(())
    }

    /// Returns the workspace of a call.
    pub(crate) async fn workspace(
        &self,
        caller: &str,
        tree: &SessionTree,
        request: &AuthorizationRequest,
    ) -> Result<Workspace, Fault> {
        let project = self.project(
            caller,
            tree,
            &request.session,
            &request.parent_session,
            request.cwd.as_deref(),
        );

        let cwd = request.cwd.as_deref().unwrap_or("");
        let branch = request.branch.as_deref().unwrap_or("");
        let project = match project.await? {
            Project::Unnamed => return Ok(Workspace::default()),
            Project::Unknown => {
                return Ok(Workspace::in_hashed_project(
                    cwd,
                    self.path_key()?,
                    tree.logged_path.clone(),
                )
                .on_branch(branch)
                .with_worktrees(&request.worktrees)
                .with_unsaved(&request.unsaved));
            }
            Project::Directory(project) => project,
        };

        // Telemetry reports the call again, with neither.
        let runs_git =
            !request.worktrees.is_empty() && request.arguments.to_string().contains("git ");
        let is_special = !cwd.is_empty() && (cwd != project || !branch.is_empty() || runs_git);
        if is_special && !request.call_id.is_empty() {
            let worktrees = serde_json::json!(if runs_git {
                &request.worktrees[..]
            } else {
                &[]
            });
            let write = WriteOp::PutIdempotencyRecord {
                key: call_key(caller, &request.session, &request.call_id),
                record: format!("{cwd}\0{branch} {worktrees}").into(),
                at_s: now_s(),
            };
            self.storage.store.write_best_effort(vec![write]).await;
        }
        Ok(Workspace::new(cwd, &project)
            .on_branch(branch)
            .with_worktrees(&request.worktrees)
            .with_unsaved(&request.unsaved))
    }

    /// Returns the digests of a session's project and of its path, which are empty if the relay knows none.
    pub(super) fn project_digests_of(
        &self,
        caller: &str,
        tree: &SessionTree,
    ) -> Result<(Vec<u8>, Vec<u8>), Fault> {
        let session = tree.sessions.first().map_or("", String::as_str);
        let Some(project) = read(&self.storage.store, &project_key(caller, session))? else {
            return Ok(Default::default());
        };
        let path = if self.shares_calls() {
            Workspace::new(&project, &project).project_digests(&self.path_key()?)
        } else {
            Vec::new()
        };
        Ok((self.project_digest(&project)?, path))
    }

    fn path_key(&self) -> Result<[u8; 32], Fault> {
        Ok(self
            .storage
            .content
            .policy
            .keyed_digest(self.registration.tenant_id(), &["project path"])?)
    }

    fn project_digest(&self, project: &str) -> Result<Vec<u8>, Fault> {
        self.short_digest("project", project.trim_end_matches(SEPARATORS))
    }

    /// The first directory that a session names becomes its project, unless its parent has one.
    async fn project(
        &self,
        caller: &str,
        tree: &SessionTree,
        session: &str,
        parent: &str,
        cwd: Option<&str>,
    ) -> Result<Project, Fault> {
        let store = &self.storage.store;
        let key = project_key(caller, session);
        let own = read(store, &key)?;
        let known = match &own {
            None if !parent.is_empty() => read(store, &project_key(caller, parent))?,
            own => own.clone(),
        };

        let project = match (tree.logged_project.as_deref(), known) {
            (None, known) => known.or(cwd.map(str::to_owned)),
            (Some([]), None) if cwd.is_some() => return Ok(Project::Unknown),
            (Some([]), known) => known,
            (Some(digest), known) => match self.find_project(digest, known.as_deref(), cwd)? {
                None => return Ok(Project::Unknown),
                found => found,
            },
        };
        let Some(project) = project else {
            return Ok(Project::Unnamed);
        };

        if own.as_ref() != Some(&project) {
            let kept_until_s = now_s() + PROJECT_KEPT_S;
            store
                .put_idempotency_record(key, project.clone().into_bytes(), kept_until_s)
                .await?;
        }
        Ok(Project::Directory(project))
    }

    /// Looks for the directory with a digest: the known one, the working directory, or one above
    /// it.
    fn find_project(
        &self,
        digest: &[u8],
        known: Option<&str>,
        cwd: Option<&str>,
    ) -> Result<Option<String>, Fault> {
        let upwards = iter::successors(cwd, |path| Some(path.rsplit_once(SEPARATORS)?.0));
        for directory in known.into_iter().chain(upwards.take(ANCESTORS_MAX)) {
            if self.project_digest(directory)? == digest {
                return Ok(Some(directory.to_owned()));
            }
        }
        Ok(None)
    }
}

/// Returns the workspace in which a call that telemetry reports was judged, if its session has
/// named a directory.
pub(crate) fn reported_call_workspace(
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

    // A branch has no blank in its name. Without the worktrees, a call is only read more strictly.
    let (branch, worktrees) = branch.split_once(' ').unwrap_or((branch, "[]"));
    let worktrees: Vec<_> = serde_json::from_str(worktrees).unwrap_or_default();
    Ok(Some(
        Workspace::new(cwd, &project)
            .on_branch(branch)
            .with_worktrees(&worktrees),
    ))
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
