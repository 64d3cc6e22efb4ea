//! Checks that the table in `partition/mod.rs` names existing code and tests for every rule.

const TABLE: &str = include_str!("../mod.rs");

/// The files that the code column may name.
const CODE: [(&str, &str); 20] = [
    ("merge", include_str!("../merge.rs")),
    ("check", include_str!("../sync/check.rs")),
    ("agree", include_str!("../dead_actors/agree.rs")),
    ("delta", include_str!("../history/delta.rs")),
    ("earlier", include_str!("../dead_actors/earlier.rs")),
    ("full_request", include_str!("../full_request.rs")),
    ("issue", include_str!("../writer/issue.rs")),
    ("log", include_str!("../log/mod.rs")),
    ("mod", TABLE),
    ("pushes", include_str!("../pushes.rs")),
    ("range", include_str!("../range.rs")),
    ("seal", include_str!("../dead_actors/seal.rs")),
    ("full_source", include_str!("../sync/full_source.rs")),
    ("stage", include_str!("../sync/stage.rs")),
    ("step", include_str!("../rows/step.rs")),
    ("table", include_str!("../table/mod.rs")),
    ("upkeep", include_str!("../upkeep.rs")),
    ("expiry", include_str!("../writer/expiry.rs")),
    ("removal", include_str!("../rows/removal.rs")),
    ("writer", include_str!("../writer/mod.rs")),
];

/// The files that have the tests.
const TESTS: [&str; 7] = [
    include_str!("closing.rs"),
    include_str!("counters.rs"),
    include_str!("storage/engine_failure.rs"),
    include_str!("random.rs"),
    include_str!("stories.rs"),
    include_str!("stories_sync.rs"),
    include_str!("../../../disk/tests/mod.rs"),
];

/// The rule without code here: see the text above the table.
const ABSENT: [u32; 1] = [20];

fn names(column: &str) -> impl Iterator<Item = &str> {
    column.split('`').skip(1).step_by(2)
}

fn defines(source: &str, function: &str) -> bool {
    source.contains(&format!("fn {function}(")) || source.contains(&format!("fn {function}<"))
}

#[test]
fn every_rule_has_code_and_a_test() {
    let mut rules = Vec::new();
    for line in TABLE.lines().filter(|line| line.starts_with("//! | R")) {
        let columns: Vec<&str> = line.split('|').map(str::trim).collect();
        let [_, rule, _, code, tests, _] = columns[..] else {
            panic!("not four columns: {line}");
        };
        rules.push(rule[1..].parse::<u32>().unwrap());
        assert!(
            names(code).count() > 0 && names(tests).count() > 0,
            "{rule}"
        );
        for place in names(code) {
            let (file, function) = place.split_once("::").unwrap();
            let source = CODE.iter().find(|(name, _)| *name == file).unwrap().1;
            assert!(defines(source, function), "{rule}: no {place}");
        }
        for test in names(tests) {
            let found = TESTS.iter().any(|source| defines(source, test));
            assert!(found, "{rule}: no test {test}");
        }
    }
    let all: Vec<u32> = (1..=28)
        .filter(|rule| !ABSENT.contains(rule))
        .chain([45])
        .collect();
    assert_eq!(rules, all);
}
