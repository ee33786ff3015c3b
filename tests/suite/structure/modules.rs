//! Parses the modules of a crate, to find the types that each defines and the items that it imports.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::tokens::{self, is_word};

/// The parts of `a::b::c`. That of a module begins below the crate's root.
pub type ItemPath = Vec<String>;

/// By module and by sibling, the items that it or a module below it takes from there.
pub type SiblingImports = BTreeMap<String, BTreeMap<String, BTreeSet<String>>>;

/// One file.
#[derive(Default)]
pub struct Module {
    pub children: Vec<String>,
    /// Structs, enums, traits and aliases outside of functions.
    pub types: Vec<String>,
    /// As they are written, in `use` or anywhere else.
    paths: Vec<ItemPath>,
    /// What the names that `use` brings in stand for.
    used: BTreeMap<String, ItemPath>,
}

impl Module {
    fn parse(text: &str) -> Module {
        let tokens = tokens::of_program(text);
        let (mut module, mut depth, mut rest) = (Module::default(), 0, &tokens[..]);
        while let [first, behind @ ..] = rest {
            match (*first, behind) {
                ("{", _) => depth += 1,
                ("}", _) => depth -= 1,
                ("mod", [name, ";", ..]) => module.children.push((*name).to_owned()),
                ("struct" | "enum" | "trait" | "type", [name, ..]) if depth == 0 => {
                    module.types.push((*name).to_owned());
                }
                _ => {}
            }
            rest = match (*first, behind) {
                ("use", _) => module.take_paths(Vec::new(), behind, true),
                (word, ["::", ..]) if is_word(word) => module.take_paths(Vec::new(), rest, false),
                _ => behind,
            };
        }
        module
    }

    /// Takes the path, or the group of paths, with which `tokens` continue `path`; returns what follows.
    fn take_paths<'a>(&mut self, mut path: ItemPath, tokens: &'a [&'a str], is_use: bool) -> &'a [&'a str] {
        let (word, rest) = match tokens {
            ["{", ..] => {
                let mut rest = tokens;
                while let ["{" | ",", behind @ ..] = rest {
                    rest = self.take_paths(path.clone(), behind, is_use);
                }
                return &rest[1..];
            }
            ["}", ..] | [] => return tokens,
            [word, rest @ ..] => (*word, rest),
        };
        if is_word(word) && word != "self" {
            path.push(word.to_owned());
        }
        let (name, rest) = match rest {
            ["::", rest @ ..] => return self.take_paths(path, rest, is_use),
            ["as", name, rest @ ..] if is_use => (Some((*name).to_owned()), rest),
            _ => (path.last().filter(|_| is_use && word != "*").cloned(), rest),
        };
        self.used.extend(name.map(|name| (name, path.clone())));
        self.paths.push(path);
        rest
    }
}

/// All modules of a library, but for those of its tests.
pub struct Modules(pub BTreeMap<ItemPath, Module>);

impl Modules {
    /// `sources` is a directory of the workspace that contains a `lib.rs`.
    pub fn read(sources: &str) -> Modules {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(sources);
        Modules::parse(|path| {
            let files = [format!("./{path}.rs"), format!("./{path}/mod.rs"), format!("./{path}/lib.rs")];
            let text = files.iter().find_map(|file| fs::read_to_string(root.join(file)).ok());
            text.unwrap_or_else(|| panic!("{sources} has no file for the module {path}"))
        })
    }

    /// `text_of` is given `a/b` for the module `a::b`, and nothing for the root.
    pub fn parse(text_of: impl Fn(&str) -> String) -> Modules {
        let (mut modules, mut unread) = (BTreeMap::new(), vec![ItemPath::new()]);
        while let Some(path) = unread.pop() {
            let module = Module::parse(&text_of(&path.join("/")));
            unread.extend(module.children.iter().map(|child| below(&path, child)));
            modules.insert(path, module);
        }
        Modules(modules)
    }

    /// The module that defines what `path` means in the module `at`, behind any re-export. For what is of another
    /// crate, the module that takes it from there.
    fn home(&self, at: &[String], path: &[String]) -> ItemPath {
        let [first, rest @ ..] = path else { return at.to_vec() };
        let module = &self.0[at];
        match (first.as_str(), module.used.get(first)) {
            ("crate", _) => self.home(&[], rest),
            ("super", _) => self.home(&at[..at.len().saturating_sub(1)], rest),
            _ if module.children.contains(first) => self.home(&below(at, first), rest),
            (_, Some(used)) if used[0] != *first => self.home(at, &[used, rest].concat()),
            _ => at.to_vec(),
        }
    }

    /// An import counts between the two modules at which the paths of its ends part. Those of a module and one below
    /// it never do.
    pub fn sibling_imports(&self) -> SiblingImports {
        let mut imports = SiblingImports::new();
        for (at, module) in &self.0 {
            for path in &module.paths {
                let home = self.home(at, path);
                let Some(parted) = at.iter().zip(&home).position(|(a, b)| a != b) else { continue };
                let items = imports.entry(at[..=parted].join("::")).or_default();
                let items = items.entry(home[..=parted].join("::")).or_default();
                // `Type::function` says no more than the `use` of the type.
                items.extend(path.last().filter(|_| !path[0].starts_with(char::is_uppercase)).cloned());
            }
        }
        imports
    }
}

fn below(parent: &[String], child: &str) -> ItemPath {
    [parent, &[child.to_owned()]].concat()
}
