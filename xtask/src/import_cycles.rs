//! Finds import cycles and upward imports among the files of a crate. A file imports another if its code, tests aside,
//! names a path into it. A `mod` line is no import, but a re-export is.
use std::collections::{BTreeMap, BTreeSet};

/// A module's path from the crate's root, which is the empty path.
type Module = Vec<String>;

/// Returns each cycle as a line such as `a.rs -> b/mod.rs -> a.rs`. `files` has the paths below `src/` with their code.
pub fn find(files: &BTreeMap<String, String>) -> Vec<String> {
    let graph = graph_of(files);
    let (mut cycles, mut visited) = (Vec::new(), BTreeSet::new());
    for file in graph.keys() {
        search(&graph, file, &mut Vec::new(), &mut visited, &mut cycles);
    }
    cycles
}

/// Returns each import of a higher module as a line such as `a.rs -> b/mod.rs`. `upper` has top-level modules from the
/// bottom up, and all others are below them.
pub fn upward(files: &BTreeMap<String, String>, upper: &[&str]) -> Vec<String> {
    let level = |file: &str| upper.iter().position(|module| file.split(['/', '.']).next() == Some(*module));
    let mut found = Vec::new();
    for (file, imports) in graph_of(files) {
        found.extend(imports.iter().filter(|it| level(it) > level(&file)).map(|it| format!("{file} -> {it}")));
    }
    found
}

/// The files that each file imports.
fn graph_of(files: &BTreeMap<String, String>) -> BTreeMap<String, BTreeSet<String>> {
    let modules: BTreeMap<Module, &str> = files.keys().map(|file| (module_of(file), file.as_str())).collect();
    let imports = |(module, file): (&Module, &&str)| {
        let paths = paths_in(&files[*file]);
        let imported = paths.iter().filter_map(|path| resolve(module, path, &modules));
        (file.to_string(), imported.filter(|other| other != file).map(str::to_owned).collect())
    };
    modules.iter().map(imports).collect()
}

fn module_of(file: &str) -> Module {
    let parts = file.trim_end_matches(".rs").split('/');
    parts.filter(|part| !["mod", "lib", "main"].contains(part)).map(str::to_owned).collect()
}

/// Lists every path with `::` in the code. `a::{b, c::d}` gives `a::b` and `a::c::d`.
fn paths_in(code: &str) -> Vec<Vec<&str>> {
    let is_word = |character: char| character.is_alphanumeric() || character == '_' || character == '*';
    let (mut paths, mut groups, mut path) = (Vec::new(), Vec::<Vec<&str>>::new(), Vec::new());
    let mut rest = code;
    while let Some(first) = rest.chars().next() {
        let (token, after) = match rest.find(|character| !is_word(character)).unwrap_or(rest.len()) {
            0 => rest.split_at(first.len_utf8()),
            length => rest.split_at(length),
        };
        rest = after;
        if is_word(first) {
            if path.is_empty() {
                path = groups.last().cloned().unwrap_or_default();
            }
            path.push(token);
            if let Some(after) = rest.strip_prefix("::") {
                rest = after;
                continue;
            }
        }
        match token {
            "{" if !path.is_empty() => groups.push(std::mem::take(&mut path)),
            "}" => drop(groups.pop()),
            _ => {}
        }
        paths.extend(Some(std::mem::take(&mut path)).filter(|path| path.len() > 1));
    }
    paths
}

/// Returns the file that a path in `module` leads to, or `None` if it leads out of the crate.
fn resolve<'a>(module: &Module, path: &[&str], modules: &BTreeMap<Module, &'a str>) -> Option<&'a str> {
    let mut reached = module.clone();
    for (index, segment) in path.iter().enumerate() {
        match *segment {
            "crate" => reached.clear(),
            "self" => {}
            "super" => drop(reached.pop()),
            name => {
                reached.push(name.to_owned());
                if !modules.contains_key(&reached) {
                    reached.pop();
                    return modules.get(&reached).copied().filter(|_| index > 0);
                }
            }
        }
    }
    modules.get(&reached).copied()
}

/// A depth-first search for cycles. `stack` holds the files on the path to `file`.
fn search<'a>(
    graph: &'a BTreeMap<String, BTreeSet<String>>,
    file: &'a str,
    stack: &mut Vec<&'a str>,
    visited: &mut BTreeSet<&'a str>,
    cycles: &mut Vec<String>,
) {
    if let Some(start) = stack.iter().position(|other| *other == file) {
        cycles.push(format!("{} -> {file}", stack[start..].join(" -> ")));
    } else if visited.insert(file) {
        stack.push(file);
        graph[file].iter().for_each(|next| search(graph, next, stack, visited, cycles));
        stack.pop();
    }
}

#[cfg(test)]
mod tests {
    fn cycles(files: &[(&str, &str)]) -> Vec<String> {
        super::find(&files.iter().map(|(file, code)| (file.to_string(), code.to_string())).collect())
    }

    #[test]
    fn a_cycle_is_found_through_groups_parents_and_inline_paths() {
        let found = cycles(&[
            ("lib.rs", "mod a; mod b;"),
            ("a.rs", "use crate::{b::{self, B}, x};"),
            ("b/mod.rs", "mod c; fn f() { c::g() }"),
            ("b/c.rs", "fn g() -> super::super::a::A {}"),
        ]);
        assert_eq!(found, ["a.rs -> b/mod.rs -> b/c.rs -> a.rs"]);
        let found = cycles(&[("b/mod.rs", "mod c; pub use c::C;"), ("b/c.rs", "use super::*;")]);
        assert_eq!(found, ["b/c.rs -> b/mod.rs -> b/c.rs"]);
    }

    #[test]
    fn only_imports_of_higher_modules_are_upward() {
        let files = [
            ("core.rs", "use crate::low::a::A;"),
            ("low/mod.rs", "use crate::{core, high};"),
            ("low/a.rs", "use super::L;"),
            ("high.rs", "use crate::{core, low};"),
        ];
        let files = files.iter().map(|(file, code)| (file.to_string(), code.to_string())).collect();
        assert_eq!(super::upward(&files, &["low", "high"]), ["core.rs -> low/a.rs", "low/mod.rs -> high.rs"]);
    }

    #[test]
    fn mod_lines_and_paths_of_other_crates_are_no_imports() {
        let files = [("lib.rs", "mod a; mod b;"), ("a.rs", "use crate::b::B;"), ("b.rs", "use other::{a, a::A};")];
        assert_eq!(cycles(&files), [""; 0]);
    }
}
