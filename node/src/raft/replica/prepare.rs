use std::{
    num::NonZeroUsize,
    sync::{Arc, LazyLock},
    thread,
};

use tokio::task::{self, JoinHandle};

use super::Group;

/// Smaller work is left to the apply thread: waking another costs more than a signature or two.
const WORTH_A_THREAD_BYTES: usize = 1_500;

/// Cached: the lookup reads a dozen cgroup files, and every append needs it.
static PROCESSORS: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, NonZeroUsize::get));

/// Begins to parse groups and to check their signatures, on as many threads as there are
/// processors. Groups that are prepared already cost nothing.
pub(crate) fn start_preparing(
    groups: impl Iterator<Item = Group>,
    origin: &Arc<str>,
) -> Vec<JoinHandle<()>> {
    let groups: Vec<Group> = groups.filter(|group| !group.is_prepared()).collect();
    if groups
        .iter()
        .map(|group| group.bytes().len())
        .sum::<usize>()
        < WORTH_A_THREAD_BYTES
    {
        return Vec::new();
    }
    let share = groups.len().div_ceil(*PROCESSORS).max(1);
    groups
        .chunks(share)
        .map(|share| prepare(share.to_vec(), Arc::clone(origin)))
        .collect()
}

fn prepare(groups: Vec<Group>, origin: Arc<str>) -> JoinHandle<()> {
    task::spawn_blocking(move || {
        groups
            .iter()
            .for_each(|group| drop(group.prepared(&origin)))
    })
}
