//! Reads which modules of a crate import which, and finds cycles among the children of any module.
//!
//! A parent and its own children may name each other. A re-exported name counts for the module that
//! defines it. Test code is ignored.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// The segments of a path, from the root of its crate.
pub(crate) type ModulePath = Vec<String>;

/// The children of one module, each with the siblings that it imports.
pub(crate) type SiblingImports = BTreeMap<String, BTreeSet<String>>;

/// Each module of a crate, with the paths that it names.
pub(crate) struct ImportGraph(BTreeMap<ModulePath, Vec<ModulePath>>);

impl ImportGraph {
    /// Parses sources, each with its file name relative to `src`.
    pub(crate) fn parse<'a>(sources: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let parse = |(file, text): (&str, &str)| {
            let module: ModulePath = file
                .trim_end_matches(".rs")
                .split('/')
                .filter(|_| file != "lib.rs")
                .map(str::to_owned)
                .collect();
            let mut paths = Vec::new();
            collect_paths(text.parse().unwrap(), &mut paths);
            let paths = paths.iter().map(|path| absolute(&module, path)).collect();
            (module, paths)
        };
        Self(sources.into_iter().map(parse).collect())
    }

    /// Returns the imports among the children of each module.
    pub(crate) fn siblings(&self) -> BTreeMap<ModulePath, SiblingImports> {
        let mut siblings = BTreeMap::<_, SiblingImports>::new();
        for (from, paths) in &self.0 {
            for to in paths.iter().map(|path| self.defining_module(path)) {
                if let Some(depth) = from.iter().zip(&to).position(|(one, other)| one != other) {
                    siblings
                        .entry(from[..depth].to_vec())
                        .or_default()
                        .entry(from[depth].clone())
                        .or_default()
                        .insert(to[depth].clone());
                }
            }
        }
        siblings
    }

    /// Returns the shortest cycle below each module that has one, as `parent: a -> b -> a`.
    pub(crate) fn cycles(&self) -> Vec<String> {
        let shortest = |(parent, imports): (ModulePath, SiblingImports)| {
            let cycle = imports
                .keys()
                .filter_map(|module| cycle_through(module, &imports))
                .min_by_key(Vec::len)?;
            Some(format!(
                "crate{}: {}",
                parent
                    .iter()
                    .flat_map(|name| ["::", name])
                    .collect::<String>(),
                cycle.join(" -> ")
            ))
        };
        self.siblings().into_iter().filter_map(shortest).collect()
    }

    fn defining_module(&self, path: &[String]) -> ModulePath {
        let depth = (0..=path.len())
            .rev()
            .find(|depth| self.0.contains_key(&path[..*depth]))
            .unwrap_or(0);
        let (module, rest) = path.split_at(depth);
        match rest.first().and_then(|name| self.reexport(module, name)) {
            Some(source) => self.defining_module(source),
            None => module.to_vec(),
        }
    }

    /// Returns the path from which `module` takes `name`, directly or through a glob of one of its
    /// children.
    fn reexport(&self, module: &[String], name: &str) -> Option<&ModulePath> {
        let paths = self.0.get(module)?;
        let direct = paths.iter().find(|path| {
            path.split_last().is_some_and(|(last, parent)| {
                last == name && parent.len() > module.len() && self.0.contains_key(parent)
            })
        });
        let mut globs = paths
            .iter()
            .filter_map(|path| path.strip_suffix(&["*".to_owned()]))
            .filter(|child| child.len() > module.len());
        direct.or_else(|| globs.find_map(|child| self.reexport(child, name)))
    }
}

/// Adds every path of two segments or more. Groups such as `a::{b, c::d}` are expanded.
fn collect_paths(stream: TokenStream, paths: &mut Vec<ModulePath>) {
    let tokens: Vec<TokenTree> = stream.into_iter().collect();
    let mut rest = tokens.as_slice();
    while let [first, after @ ..] = rest {
        rest = match first {
            TokenTree::Group(group) if group.to_string().replace(' ', "") == "[cfg(test)]" => after
                .iter()
                .position(ends_item)
                .map_or(&[], |end| &after[end + 1..]),
            TokenTree::Group(group) => {
                collect_paths(group.stream(), paths);
                after
            }
            TokenTree::Ident(_) if after_separator(after).is_some() => {
                read_path(Vec::new(), rest, paths)
            }
            _ => after,
        };
    }
}

/// Reads the rest of a path that begins with `path`, and returns the tokens after it.
fn read_path<'a>(
    mut path: ModulePath,
    tokens: &'a [TokenTree],
    paths: &mut Vec<ModulePath>,
) -> &'a [TokenTree] {
    let [first, after @ ..] = tokens else {
        return tokens;
    };
    if let TokenTree::Group(group) = first {
        let inner: Vec<TokenTree> = group.stream().into_iter().collect();
        for part in inner.split(|token| is_punct(token, ',')) {
            read_path(path.clone(), part, paths);
        }
        return after;
    }
    path.push(first.to_string());
    if let Some(next) = after_separator(after) {
        return read_path(path, next, paths);
    }
    paths.push(path);
    after
}

fn after_separator(tokens: &[TokenTree]) -> Option<&[TokenTree]> {
    let [one, other, rest @ ..] = tokens else {
        return None;
    };
    (is_punct(one, ':') && is_punct(other, ':')).then_some(rest)
}

fn ends_item(token: &TokenTree) -> bool {
    is_punct(token, ';')
        || matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Brace)
}

fn is_punct(token: &TokenTree, character: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == character)
}

/// Resolves a path that `module` names. The path of another crate becomes one inside `module`,
/// where it names no other module.
fn absolute(module: &[String], path: &[String]) -> ModulePath {
    let mut resolved = module.to_vec();
    for segment in path {
        match segment.as_str() {
            "crate" => resolved.clear(),
            "super" => drop(resolved.pop()),
            "self" => (),
            _ => resolved.push(segment.clone()),
        }
    }
    resolved
}

fn cycle_through<'a>(start: &'a str, imports: &'a SiblingImports) -> Option<Vec<&'a str>> {
    let (mut queue, mut visited) = (VecDeque::from([vec![start]]), BTreeSet::new());
    while let Some(route) = queue.pop_front() {
        for next in imports.get(*route.last()?).into_iter().flatten() {
            let longer = [route.as_slice(), &[next.as_str()]].concat();
            if next == start {
                return Some(longer);
            }
            if visited.insert(next) {
                queue.push_back(longer);
            }
        }
    }
    None
}

#[test]
fn finds_cycles_in_grouped_imports_and_paths() {
    let cycles = |c| {
        let a = "use crate::{b::{X, c}, self as all};\n#[cfg(test)]\nmod tests { use crate::c; }";
        ImportGraph::parse([
            ("a.rs", a),
            ("b.rs", "fn f() { assert!(crate::c::g()) }"),
            ("c.rs", c),
        ])
        .cycles()
    };
    assert_eq!(
        cycles("// See crate::a::X.\nconst TEXT: &str = \"crate::a::X\";"),
        [""; 0]
    );
    assert_eq!(
        cycles("use crate::{d::{self, Z}, a};"),
        ["crate: a -> b -> c -> a"]
    );
}

#[test]
fn finds_cycles_through_reexports_and_globs() {
    let sources = [
        ("lib.rs", "pub use a::*;"),
        ("a.rs", "pub use inner::Y;"),
        ("a/inner.rs", "use crate::b::Z;"),
        ("b.rs", "use crate::Y;"),
    ];
    assert_eq!(ImportGraph::parse(sources).cycles(), ["crate: a -> b -> a"]);
}

#[test]
fn finds_nested_cycles_except_parent_child() {
    let cycles = |d| {
        let parent = ("a/b.rs", "use self::c::X; struct Shared;");
        ImportGraph::parse([
            ("a.rs", ""),
            parent,
            ("a/b/c.rs", "use super::{Shared, d::Y};"),
            ("a/b/d.rs", d),
        ])
        .cycles()
    };
    assert_eq!(cycles("use super::Shared;"), [""; 0]);
    assert_eq!(cycles("use super::X;"), ["crate::a::b: c -> d -> c"]);
}
