//! Checks that the manual is complete, and that every reference to it leads somewhere.

use weft_core::common::stop::StopCode;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Directories that hold build output, installed packages or binary test inputs.
const NOT_SOURCES: [&str; 4] = ["target", "node_modules", "corpus", "__pycache__"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// All source files below the directory.
fn files(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("the directory is part of the project") {
        let entry = entry.expect("readable");
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_hidden = name.starts_with('.') && ![".ci", ".config"].contains(&&*name);
        if is_hidden || NOT_SOURCES.contains(&&*name) {
            continue;
        }
        let kind = entry.file_type().expect("readable");
        if kind.is_dir() {
            found.extend(files(&entry.path()));
        } else if kind.is_file() {
            found.push(entry.path());
        }
    }
    found
}

fn pages(directory: &Path) -> Vec<PathBuf> {
    let mut pages = files(directory);
    pages.retain(|page| page.extension().is_some_and(|extension| extension == "md"));
    pages
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// The page without its fenced code blocks, in which `#` starts a comment and not a heading.
fn prose(page: &Path) -> String {
    read(page).split("```").step_by(2).collect()
}

/// The targets of the page's relative links and images.
fn links(page: &Path) -> Vec<String> {
    let text = prose(page);
    let targets = text.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter(|target| !target.contains("://")).map(str::to_owned).collect()
}

/// The anchor of each heading, as GitHub derives it.
fn anchors(page: &Path) -> Vec<String> {
    let kept = |c: char| match c {
        ' ' => Some('-'),
        _ => (c.is_alphanumeric() || c == '-' || c == '_').then(|| c.to_ascii_lowercase()),
    };
    let text = prose(page);
    let headings = text.lines().filter(|line| line.starts_with('#'));
    headings.map(|line| line.trim_start_matches('#').trim().chars().filter_map(kept).collect()).collect()
}

#[test]
fn every_link_leads_to_an_existing_file_and_heading() {
    let (mut seen, mut broken) = (0, Vec::new());
    for page in pages(root()) {
        for link in links(&page) {
            let (file, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            let found =
                target.exists() && (anchor.is_empty() || anchors(&target).iter().any(|own| own == anchor));
            if !found {
                broken.push(format!("{}: {link}", page.display()));
            }
            seen += 1;
        }
    }
    assert!(broken.is_empty(), "these links are broken: {broken:#?}");
    assert!(seen > 300, "only {seen} links were found");
}

#[test]
fn every_page_that_a_file_names_by_its_path_exists() {
    let (mut seen, mut missing) = (0, Vec::new());
    for file in files(root()) {
        // Binary files name no pages.
        let Ok(text) = fs::read_to_string(&file) else { continue };
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"/._-".contains(c));
        let paths = words.map(|word| word.trim_start_matches("../").trim_end_matches('.'));
        for path in paths.filter(|path| path.starts_with("docs/") && path.ends_with(".md")) {
            if !root().join(path).exists() {
                missing.push(format!("{}: {path}", file.display()));
            }
            seen += 1;
        }
    }
    assert!(missing.is_empty(), "these pages do not exist: {missing:#?}");
    assert!(seen > 20, "only {seen} paths were found");
}

#[test]
fn the_index_of_the_manual_lists_every_page() {
    let (docs, index) = (root().join("docs"), root().join("docs/README.md"));
    let listed: Vec<PathBuf> = links(&index).iter().map(|link| docs.join(link)).collect();
    for page in pages(&docs).iter().filter(|page| **page != index) {
        assert!(listed.contains(page), "{} is not listed in docs/README.md", page.display());
    }
    assert!(links(&root().join("README.md")).iter().any(|link| link.starts_with("docs/README.md")));
}

/// The string literals that directly follow each occurrence of `opening`.
fn literals_after<'a>(source: &'a str, opening: &'a str) -> impl Iterator<Item = &'a str> {
    let following = source.split(opening).skip(1);
    following.filter_map(|rest| Some(rest.trim_start().strip_prefix('"')?.split_once('"')?.0))
}

/// The codes that start the rows of the page's tables.
fn explained_codes(page: &str) -> impl Iterator<Item = &str> {
    page.lines().filter_map(|row| Some(row.strip_prefix("| `")?.split_once('`')?.0))
}

#[test]
fn troubleshooting_explains_every_stop_code_once_and_no_others() {
    let page = read(&root().join("docs/troubleshooting/stop-codes.md"));
    for code in StopCode::ALL {
        let entries = explained_codes(&page).filter(|explained| *explained == code.as_str()).count();
        assert_eq!(entries, 1, "docs/troubleshooting/stop-codes.md needs one entry for {code}");
    }
    for code in explained_codes(&page) {
        assert!(StopCode::parse(code).is_some(), "there is no stop code {code}");
    }
    let gaps = page.split("\n## ").find(|section| section.starts_with("Lost changes")).expect("the section");
    let expected = StopCode::ALL.iter().filter(|code| code.is_gap()).map(|code| code.as_str());
    assert_eq!(explained_codes(gaps).collect::<BTreeSet<_>>(), expected.collect::<BTreeSet<_>>());
}

#[test]
fn troubleshooting_explains_the_codes_of_the_check_and_no_others() {
    let sources: Vec<String> =
        files(&root().join("src")).iter().filter_map(|file| fs::read_to_string(file).ok()).collect();
    let page = read(&root().join("docs/troubleshooting/check-codes.md"));
    let explained: BTreeSet<&str> = explained_codes(&page).collect();
    let mut seen = 0;
    for source in &sources {
        for constructor in ["Finding::error(", "Finding::warning(", "Finding::note("] {
            for code in literals_after(source, constructor) {
                assert!(explained.contains(code), "add {code} to docs/troubleshooting/check-codes.md");
                seen += 1;
            }
        }
    }
    assert!(seen > 50, "only {seen} findings were found");
    for code in explained {
        let literal = format!("\"{code}\"");
        assert!(sources.iter().any(|source| source.contains(&literal)), "the check has no code {code}");
    }
}
