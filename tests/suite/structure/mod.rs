//! Checks the structure of each crate: modules must not import each other in cycles, `core` must follow its
//! declared order, and type names must be unique.

mod modules;
mod tokens;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use modules::{Modules, SiblingImports};

const CRATES: [&str; 8] = [
    "core/src",
    "actors/src",
    "mysql/src",
    "storage/src",
    "sinks/src",
    "demo/src",
    "src",
    "cluster-tests/src",
];

/// The imports that are part of a circle, a line each.
fn import_cycles(modules: &Modules) -> Vec<String> {
    let imports = modules.sibling_imports();
    let mut lines = Vec::new();
    for (module, siblings) in &imports {
        let circular = siblings.iter().filter(|(sibling, _)| leads_to(&imports, sibling, module));
        lines.extend(circular.map(|(sibling, items)| format!("{module} -> {sibling} {items:?}")));
    }
    lines
}

fn leads_to(imports: &SiblingImports, from: &str, to: &str) -> bool {
    let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
    while let Some(module) = next.pop() {
        if seen.insert(module) {
            next.extend(imports.get(module).into_iter().flat_map(BTreeMap::keys).map(String::as_str));
        }
    }
    seen.contains(to)
}

#[test]
fn each_module_of_core_imports_only_those_above_it_in_its_table() {
    let modules = Modules::read("core/src");
    let imports = modules.sibling_imports();
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("core/src");
    let groups =
        modules.0[&Vec::new()].children.iter().map(|group| (vec![group.clone()], format!("{group}/mod.rs")));
    for (parent, file) in groups.chain([(Vec::new(), "lib.rs".to_owned())]) {
        let text = std::fs::read_to_string(sources.join(&file)).expect("the file exists");
        let rows = text.lines().filter_map(|line| line.strip_prefix("//! | [`")?.split('`').next());
        let full_name = |child: &str| [&parent[..], &[child.to_owned()]].concat().join("::");
        let order: Vec<String> = rows.map(full_name).collect();
        let children: BTreeSet<String> =
            modules.0[&parent].children.iter().map(|child| full_name(child)).collect();
        assert_eq!(order.iter().cloned().collect::<BTreeSet<_>>(), children, "the table of {file}");
        for (place, module) in order.iter().enumerate() {
            for other in imports.get(module).into_iter().flat_map(BTreeMap::keys) {
                assert!(
                    order[..place].contains(other),
                    "{module} imports {other}, which is below it in {file}"
                );
            }
        }
    }
}

#[test]
fn only_parent_and_child_import_each_other() {
    let mut found = Vec::new();
    for sources in CRATES {
        found.extend(import_cycles(&Modules::read(sources)).iter().map(|line| format!("{sources}: {line}")));
    }
    assert!(found.is_empty(), "these imports go in a circle:\n{}", found.join("\n"));
}

#[test]
fn no_type_name_means_two_things_in_one_crate() {
    let mut found = Vec::new();
    for sources in CRATES {
        let mut homes: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (path, module) in Modules::read(sources).0 {
            for name in module.types {
                homes.entry(name).or_default().push(path.join("::"));
            }
        }
        assert!(homes.len() > 10, "only {} types were found in {sources}", homes.len());
        homes.retain(|_, homes| homes.len() > 1);
        found.extend(homes.iter().map(|(name, homes)| format!("{sources}: {name} in {}", homes.join(", "))));
    }
    assert!(found.is_empty(), "these names mean several types:\n{}", found.join("\n"));
}

#[test]
fn a_circle_is_found_however_its_imports_are_written() {
    let closes_circle = |text: &str| {
        let text_of = |path: &str| match path {
            "" => "mod room;",
            "room" => "mod a; mod b; pub use a::A as Renamed; use b::B; struct Parent;",
            "room/a" => "use super::b::B; pub struct A;",
            "room/b" => "mod child; pub struct B;",
            _ => text,
        };
        !import_cycles(&Modules::parse(|path| text_of(path).to_owned())).is_empty()
    };
    assert!(closes_circle("use crate::room::a::A;"));
    assert!(closes_circle("use super::super::{Parent, a::{self, A},};"));
    assert!(closes_circle("use crate::room::a::*;"));
    assert!(closes_circle("use crate::room::Renamed;"));
    assert!(closes_circle("use crate::room; fn make() { room::a::A::new() }"));
    assert!(!closes_circle("use super::B; use crate::room::Parent;"));
    assert!(!closes_circle("#[cfg(test)] mod tests { use crate::room::a::A; }"));
}
