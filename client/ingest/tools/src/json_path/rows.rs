//! Keeps the values of one list element together.
//!
//! `orders.id` and `orders.customer` each give a list of values. Pairing those by their positions
//! goes wrong as soon as one order lacks a member. So each value remembers the elements that it lies
//! in, and values are joined on these.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use super::{CallValues, JsonPath, inside};

/// An element of a list, which its address identifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Element {
    list: *const Value,
    position: usize,
}

/// A text, and the list elements that it was read from.
#[derive(Clone, Debug, Default)]
pub(crate) struct Row {
    pub(crate) text: String,
    /// Outermost first.
    elements: Vec<Element>,
    /// An element lacks a value of the text, which has `?` in its place.
    pub(crate) has_hole: bool,
    /// Some value of the text comes from an element.
    has_own_value: bool,
}

impl Row {
    /// Returns a row that lies in no list.
    pub(crate) fn new(text: String) -> Self {
        Self {
            text,
            ..Self::default()
        }
    }

    /// Returns whether its element has none of the values that were looked for.
    pub(crate) fn is_blank(&self) -> bool {
        self.has_hole && !self.has_own_value
    }

    pub(super) fn followed_by(&self, next: &Self) -> Self {
        let further = next
            .elements
            .iter()
            .filter(|it| !self.elements.contains(it));
        Self {
            text: format!("{}{}", self.text, next.text),
            elements: self.elements.iter().chain(further).copied().collect(),
            has_hole: self.has_hole || next.has_hole,
            has_own_value: self.has_own_value || next.has_own_value,
        }
    }
}

impl JsonPath {
    /// Returns a row for each of [`Self::elements`], and one with a hole for each element of a list
    /// on the way that has no value. Where `read` gives no text, the row has `?`.
    pub(crate) fn rows(
        &self,
        call: &CallValues<'_>,
        mut read: impl FnMut(&Value) -> Option<String>,
    ) -> Vec<Row> {
        let Some((root, steps)) = self.start(call).filter(|_| !self.is_missing(call)) else {
            return Vec::new();
        };

        let mut rows = Vec::new();
        walk(root, steps, &mut Vec::new(), &mut |value, elements| {
            rows.push(Row {
                text: value.and_then(&mut read).unwrap_or_else(|| "?".to_owned()),
                elements: elements.to_vec(),
                has_hole: value.is_none(),
                has_own_value: value.is_some() && !elements.is_empty(),
            });
        });
        rows
    }
}

fn walk(
    value: &Value,
    steps: &[String],
    elements: &mut Vec<Element>,
    found: &mut impl FnMut(Option<&Value>, &[Element]),
) {
    let is_position = |step: &String| step.parse::<isize>().is_ok();
    match (value, steps) {
        (Value::Array(items), _) if !steps.first().is_some_and(is_position) => {
            let list = std::ptr::from_ref(value);
            for (position, item) in items.iter().enumerate() {
                elements.push(Element { list, position });
                match steps {
                    [] => found(Some(item), elements),
                    steps => walk(item, steps, elements, found),
                }
                elements.pop();
            }
        }
        (_, []) => found(Some(value).filter(|it| !it.is_null()), elements),
        (_, [step, rest @ ..]) => match inside(value, step).first() {
            Some(member) => walk(member, rest, elements, found),
            None => found(None, elements),
        },
    }
}

/// Says which of some further rows belong to each row of a list.
pub(crate) struct Join(HashMap<JoinKey, Vec<Row>>);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum JoinKey {
    /// The innermost element of a list that both sides share.
    Element(Element),
    /// Separate lists of one length are read side by side.
    Position(usize),
    /// Any other value goes to every row.
    All,
}

impl Join {
    pub(crate) fn new(rows: &[Row], further: Vec<Row>) -> Self {
        let elements = rows.iter().flat_map(|row| &row.elements);
        let lists: HashSet<_> = elements.map(|element| element.list).collect();
        let shared = |row: &Row| {
            let mut innermost_first = row.elements.iter().rev().copied();
            innermost_first.find(|element| lists.contains(&element.list))
        };
        let is_side_by_side =
            rows.len() == further.len() && further.iter().all(|row| shared(row).is_none());

        let mut groups: HashMap<_, Vec<_>> = HashMap::new();
        for (position, row) in further.into_iter().enumerate() {
            let key = match shared(&row) {
                Some(element) => JoinKey::Element(element),
                None if is_side_by_side => JoinKey::Position(position),
                None => JoinKey::All,
            };
            groups.entry(key).or_default().push(row);
        }
        Self(groups)
    }

    /// Forgets the further rows that are of no use, once they have kept the others in line.
    pub(crate) fn keeping(mut self, is_kept: impl Fn(&Row) -> bool) -> Self {
        self.0.values_mut().for_each(|rows| rows.retain(&is_kept));
        self
    }

    /// Returns the further rows of the row at a position.
    pub(crate) fn partners(&self, position: usize, row: &Row) -> impl Iterator<Item = &Row> {
        let keys = row.elements.iter().copied().map(JoinKey::Element);
        keys.chain([JoinKey::Position(position), JoinKey::All])
            .filter_map(|key| self.0.get(&key))
            .flatten()
    }
}
