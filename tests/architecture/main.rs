//! Tests of the architecture rules.
//!
//! Cargo keeps the arrows between crates. The rest is here: rooms within a crate depend only on
//! lower rooms, folders form no circles, types own their state, pure crates have no I/O, no clock
//! and no randomness, files and functions stay short, only the codec uses bincode, unsafe code is
//! forbidden, and no stray files lie beside `src/`. Each rule is shown to fail on a planted
//! violation.
//!
//! Run with `cargo test -p netdb-architecture`.

mod manual;
mod paths;
mod planted;
mod rules;
mod source;
mod types;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use source::Source;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Every file of `src/` that is not a test.
static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(read_sources);

fn read_sources() -> Vec<Source> {
    let mut found = Vec::new();
    collect(&root().join("src"), "", &mut found);
    let tests: Vec<Vec<String>> = found
        .iter()
        .flat_map(|source: &Source| {
            let child =
                |name: &String| [source.module.as_slice(), std::slice::from_ref(name)].concat();
            source.test_modules.iter().map(child).collect::<Vec<_>>()
        })
        .collect();
    found.retain(|source| !source.path.contains("/tests/"));
    found.retain(|source| !tests.iter().any(|module| source.module.starts_with(module)));
    found
}

fn collect(directory: &Path, below: &str, found: &mut Vec<Source>) {
    for entry in fs::read_dir(directory).unwrap() {
        let entry = entry.unwrap();
        let name = format!("{below}{}", entry.file_name().to_string_lossy());
        if entry.file_type().unwrap().is_dir() {
            collect(&entry.path(), &format!("{name}/"), found);
        } else if name.ends_with(".rs") && !name.ends_with("/build.rs") {
            found.push(Source::new(
                &name,
                &fs::read_to_string(entry.path()).unwrap(),
            ));
        }
    }
}

#[track_caller]
fn assert_none(mut wrong: Vec<String>) {
    wrong.sort();
    wrong.dedup();
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

#[test]
fn there_is_something_to_check() {
    assert!(SOURCES.len() > 10);
}

#[test]
fn arrows_point_down() {
    assert_none(rules::upward_arrows(rules::ROOMS));
    assert_none(rules::arrows(&SOURCES));
}

#[test]
fn folders_form_no_circles() {
    assert_none(rules::mutual_imports(&SOURCES));
    assert_none(rules::circles(&SOURCES, rules::TANGLED));
}

#[test]
fn types_own_their_state() {
    assert_none(types::violations(&SOURCES));
}

#[test]
fn pure_rooms_are_pure() {
    assert_none(rules::impurities(&SOURCES));
}

#[test]
fn only_the_codec_calls_bincode() {
    assert_none(rules::stray_codecs(&SOURCES));
}

#[test]
fn files_and_functions_are_short() {
    assert_none(rules::lengths(&SOURCES));
}

#[test]
fn a_name_means_one_type() {
    assert_none(rules::ambiguous_types(&SOURCES));
}

#[test]
fn every_crate_forbids_unsafe_code_and_is_tested() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let workspace = read("Cargo.toml");
    assert!(workspace.contains("[lints]\nworkspace = true"));
    let roots = SOURCES.iter().filter(|source| source.is_root());
    for folder in roots.map(Source::folder).filter(|name| !name.is_empty()) {
        let manifest = read(&format!("src/{folder}/Cargo.toml"));
        assert_none(rules::lax_manifest(folder, &manifest, &workspace));
    }
}

#[test]
fn logs_have_the_targets_that_users_know() {
    assert_none(rules::stray_logs(&SOURCES));
}

#[test]
fn nothing_strays_beside_the_sources() {
    let ignore = fs::read_to_string(root().join(".gitignore")).unwrap();
    let ignored: Vec<&str> = ignore.lines().map(|line| line.trim_matches('/')).collect();
    let entries: Vec<String> = fs::read_dir(root())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned())
        .collect();
    let entries: Vec<&str> = entries.iter().map(String::as_str).collect();
    let stray = rules::stray_entries(&entries, &ignored);
    assert!(stray.is_empty(), "these do not belong there: {stray:?}");
}

/// The pages of the manual, including the README.
fn pages() -> Vec<PathBuf> {
    let folders = [
        "",
        "tests",
        "docs",
        "docs/tasks",
        "docs/reference",
        "docs/design",
    ];
    let files = folders
        .into_iter()
        .flat_map(|folder| fs::read_dir(root().join(folder)).unwrap());
    files
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "md"))
        .collect()
}

#[test]
fn links_of_the_manual_lead_somewhere() {
    let mut wrong = Vec::new();
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        for (path, anchor) in manual::links(&text) {
            let target = if path.is_empty() {
                page.clone()
            } else {
                page.parent().unwrap().join(&path)
            };
            let is_there = if target.extension().is_some_and(|end| end == "md") {
                fs::read_to_string(&target).is_ok_and(|there| {
                    anchor.is_empty() || manual::anchors(&there).contains(&anchor)
                })
            } else {
                target.exists()
            };
            if !is_there {
                wrong.push(format!("{}: {path}#{anchor}", page.display()));
            }
        }
    }
    assert_none(wrong);
}

#[test]
fn what_is_cited_of_the_protocol_is_there() {
    let page = fs::read_to_string(root().join("docs/design/protocol.md")).unwrap();
    let answers = manual::answers(&page);
    let (mut directories, mut wrong, mut cited) = (vec![], Vec::new(), 0);
    directories.extend(["src", "tests", "benches"].map(|name| root().join(name)));
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|end| end == "rs")
                && !path.ends_with("manual.rs")
            {
                let source = fs::read_to_string(&path).unwrap();
                let citations = manual::citations(&source);
                cited += citations.len();
                let lacking = citations.into_iter().filter(|id| !answers.contains(id));
                wrong.extend(lacking.map(|id| format!("{}: {id}", path.display())));
            }
        }
    }
    assert!(cited > 50, "{cited}");
    let catalogue = root().join("src/store/partition/tests/injected_faults.rs");
    let faults = manual::counterexamples(&fs::read_to_string(catalogue).unwrap());
    assert!(faults.len() > 20, "{faults:?}");
    let faults = faults.into_iter();
    wrong.extend(faults.filter(|id| !answers.contains(id)));
    assert_none(wrong);
}
