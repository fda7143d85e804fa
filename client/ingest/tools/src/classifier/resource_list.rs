//! Fits the resources of a call into its events.

use std::{cmp::Reverse, collections::BTreeSet};

use proofline_format::limits::EVENT_LIST_MAX;
use proofline_proto::{cut, packed, v1};
use prost::Message as _;

use super::{UNREADABLE, UnreadableValue};
use crate::{map::ToolMap, spec::ToolSpec};

/// The resources of an outcome may take this much. The rest is room for their accesses and pseudonyms.
const RESULT_BYTES_MAX: usize = packed::INFLATED_BYTES_MAX * 5 / 8;

/// The owners and tags that an intent is sure to have room for, if each resource has one: the
/// placeholder takes the last place, and as many tags as any resource.
const LIST_TAGS_MAX: usize = 127;
const _: () = assert!(LIST_TAGS_MAX == 2 * EVENT_LIST_MAX - 1);

/// Names the limit, if [`ToolMap::fit`] had to drop owners or tags of these resources.
pub(super) fn excess_tags(tool: &ToolSpec, fitted: &[v1::Resource]) -> Option<UnreadableValue> {
    let has_lost_tags = |it: &v1::Resource| {
        it.tags.len() == EVENT_LIST_MAX && it.tags.last().is_some_and(|tag| tag == UNREADABLE)
    };
    if !fitted.iter().any(has_lost_tags) {
        return None;
    }

    let paths = tool.resource.iter().flat_map(|resource| {
        let of_tags = resource.tags.iter().flat_map(|tag| tag.paths());
        resource.owner.iter().chain(of_tags)
    });
    let paths = BTreeSet::from_iter(paths.map(|path| format!("`{path}`")));
    let problem = format!(
        "are too many: the limit is {LIST_TAGS_MAX} owners and tags for a list of resources, and \
         {EVENT_LIST_MAX} for one resource. They come from {}",
        Vec::from_iter(paths).join(", ")
    );
    Some(UnreadableValue::new("tags", problem))
}

impl ToolMap {
    /// Fits resources into an intent.
    pub(crate) fn fit(&self, resources: Vec<v1::Resource>) -> Vec<v1::Resource> {
        self.cut_to(EVENT_LIST_MAX, resources)
    }

    /// Fits resources into an outcome, which its collector then packs.
    pub(crate) fn fit_result(&self, resources: Vec<v1::Resource>) -> Vec<v1::Resource> {
        let mut bytes = 0;
        let fitting = resources.iter().take_while(|it| {
            bytes += it.encoded_len();
            self.has_whole_lists && bytes <= RESULT_BYTES_MAX
        });
        self.cut_to(
            fitting.count().clamp(EVENT_LIST_MAX, packed::ACCESSES_MAX),
            resources,
        )
    }

    /// Resources without attributes go first, and one resource stands for all
    /// that do not fit: it has their highest classification and environment, and their tags, so that
    /// rules judge every one.
    fn cut_to(&self, max: usize, mut resources: Vec<v1::Resource>) -> Vec<v1::Resource> {
        if resources.len() > max {
            resources.sort_by_key(|resource| {
                (
                    resource.tags.is_empty(),
                    Reverse(resource.classification),
                    Reverse(resource.environment),
                )
            });
            let rest = resources.split_off(max - 1);

            let highest =
                |level: fn(&v1::Resource) -> i32| rest.iter().map(level).max().unwrap_or(0);
            let classification = highest(|resource| resource.classification);
            let environment = highest(|resource| resource.environment);
            let tags: BTreeSet<_> = rest
                .iter()
                .flat_map(|resource| &resource.tags)
                .cloned()
                .collect();
            let system = if self.has_whole_lists {
                cut::narrowest_system(resources.iter(), rest.iter())
            } else {
                cut::SYSTEM.to_owned()
            };
            resources.push(v1::Resource {
                uri: format!("[cut: {} more]", rest.len()),
                system,
                classification,
                environment,
                tags: tags.into_iter().collect(),
                ..Default::default()
            });
        }

        for resource in resources
            .iter_mut()
            .filter(|resource| resource.tags.len() > EVENT_LIST_MAX)
        {
            // The names that rules look for are short, unlike those of owners.
            resource.tags.sort_by_key(String::len);
            resource.tags.truncate(EVENT_LIST_MAX - 1);
            resource.tags.push(UNREADABLE.to_owned());
        }
        resources
    }
}
