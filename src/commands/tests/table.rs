//! The rows of the table.

use netdb_server::spec::{CommandFlags, Keys};

use crate::TABLE;

#[test]
fn every_row_is_complete_and_unique() {
    let mut names: Vec<_> = TABLE.iter().map(|spec| spec.name).collect();
    let count = names.len();
    names.dedup();
    assert_eq!(names.len(), count);
    for spec in TABLE
        .iter()
        .chain(TABLE.iter().flat_map(|spec| spec.subcommands))
    {
        assert!(!spec.name.is_empty() && spec.arity != 0, "{}", spec.name);
        assert_eq!(spec.name, spec.name.to_lowercase());
        assert!(!spec.summary.is_empty(), "{}", spec.name);
        assert!(
            spec.can_run() || !spec.subcommands.is_empty(),
            "{}",
            spec.name
        );
        let is_data = [
            "bitmap",
            "generic",
            "geo",
            "hash",
            "hyperloglog",
            "list",
            "set",
            "sorted-set",
            "stream",
            "string",
        ]
        .contains(&spec.group);
        assert!(
            !is_data
                || !spec.can_run()
                || spec.is(CommandFlags::BLOCKING)
                || spec.is(CommandFlags::WRITE) != spec.is(CommandFlags::READONLY),
            "{}",
            spec.name
        );
        let has_keys = is_data
            || spec.group == "scripting"
            || ["object", "usage", "watch"].contains(&spec.name);
        assert!(has_keys || spec.keys == Keys::NONE, "{}", spec.name);
    }
}

#[test]
fn flags_that_hold_for_a_family_are_in_all_its_rows() {
    for (spec, name) in TABLE.rows() {
        let is_late = ["list", "sorted-set", "scripting", "stream"].contains(&spec.group);
        assert_eq!(spec.is(CommandFlags::WHOLE_ONLY), is_late, "{name}");
        let is_ours = spec.name.starts_with("netdb");
        assert!(!is_ours || spec.is(CommandFlags::DIVIDES), "{name}");
    }
}

#[test]
fn every_command_is_documented() {
    let manual = include_str!("../../../docs/reference/commands.md");
    let section = manual.split("\n## Details").next().unwrap();
    let is_part_of_a_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
    let words: Vec<&str> = section.split(|c| !is_part_of_a_word(c)).collect();
    for spec in TABLE.iter().filter(|spec| spec.name != "netdb") {
        let name = spec.name.to_uppercase();
        assert!(words.contains(&name.as_str()), "{name}");
    }
}

#[test]
fn every_row_has_its_own_number() {
    let mut number = 0;
    for (index, command) in TABLE.iter().enumerate() {
        for row in std::iter::once(command).chain(command.subcommands) {
            assert_eq!(TABLE.row_number(index, row), number, "{}", row.name);
            number += 1;
        }
    }
    assert_eq!(TABLE.rows().count(), number);
    let names: Vec<String> = TABLE.rows().map(|(_, name)| name).collect();
    assert!(names.iter().any(|name| name == "config|get"));
}

#[test]
fn names_are_found_in_any_case() {
    assert_eq!(TABLE.find(b"get").unwrap().name, "get");
    assert_eq!(TABLE.find(b"GeT").unwrap().name, "get");
    assert!(TABLE.find(b"ge").is_none());
    assert!(TABLE.find(b"gett").is_none());
    assert!(TABLE.find(b"").is_none());
    assert!(TABLE.find(&[0xff; 1_000]).is_none());
}
