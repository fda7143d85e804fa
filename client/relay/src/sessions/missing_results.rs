//! The calls whose results the relay still awaits. The agent may have such a result already, and
//! its report may have gone to another relay, so until it comes it counts as untrusted text.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;

use super::{context::SessionTree, context_store::TreeState, tool_call::ToolCall};

/// What a tree is assumed to have read while the result of a call is missing.
#[derive(Clone, Debug)]
struct MissingResult {
    state: TreeState,
    /// The session in which the call started a sub-agent. That one runs before the result exists.
    spawner: Option<String>,
}

#[derive(Debug, Default)]
struct ResultsByTree {
    by_tree: HashMap<String, HashMap<u64, MissingResult>>,
    next_id: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct MissingResults(Arc<Mutex<ResultsByTree>>);

/// Keeps a result missing until it is dropped.
#[derive(Debug)]
pub(crate) struct AwaitedResult {
    results: MissingResults,
    tree: String,
    id: u64,
    /// What remains true of the tree if the result never comes.
    pub(crate) if_lost: TreeState,
}

impl MissingResults {
    /// `call` is `None` if the relay has forgotten it.
    pub(crate) fn begin(&self, tree: &SessionTree, call: Option<&ToolCall>) -> AwaitedResult {
        let state = TreeState {
            has_unseen_text: call.is_none_or(|call| !call.is_local),
            ..TreeState::FREE_TEXT
        };
        let spawner = call
            .filter(|call| call.is_spawn)
            .map(|call| call.session.clone());

        let mut awaited = self.0.lock();
        awaited.next_id += 1;
        let id = awaited.next_id;
        let of_tree = awaited.by_tree.entry(tree.key.clone()).or_default();
        of_tree.insert(id, MissingResult { state, spawner });

        AwaitedResult {
            results: self.clone(),
            tree: tree.key.clone(),
            id,
            if_lost: TreeState {
                has_lost_text: state.has_unseen_text,
                ..state
            },
        }
    }

    /// Returns what a session may have read in results that are missing now.
    pub(crate) fn state(&self, tree: &SessionTree) -> TreeState {
        let mut ancestors = tree.sessions.iter();
        ancestors.next();
        let is_own_spawn = |missing: &MissingResult| {
            (missing.spawner.as_ref()).is_some_and(|id| ancestors.as_slice().contains(id))
        };

        let awaited = self.0.lock();
        let missing = awaited.by_tree.get(&tree.key).into_iter();
        missing
            .flat_map(HashMap::values)
            .filter(|missing| !is_own_spawn(missing))
            .fold(TreeState::default(), |all, missing| all.join(missing.state))
    }
}

impl AwaitedResult {
    /// Notes that the result has come, although its call is still open.
    pub(crate) fn mark_received(&mut self) {
        self.if_lost = TreeState::default();

        let by_tree = &mut self.results.0.lock().by_tree;
        if let Some(of_tree) = by_tree.get_mut(&self.tree) {
            of_tree.remove(&self.id);
            if of_tree.is_empty() {
                by_tree.remove(&self.tree);
            }
        }
    }
}

impl Drop for AwaitedResult {
    fn drop(&mut self) {
        self.mark_received();
    }
}
