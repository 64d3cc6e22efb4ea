//! The examples run and print what they promise. So do programs of earlier releases.

mod examples {
    mod first_release;
    mod previous_release;
}

use std::process::Command;

#[track_caller]
fn run(example: &str) -> String {
    let mut cargo = Command::new(env!("CARGO"));
    // Build scripts watch what cargo tells this test about its package. If the inner cargo saw it,
    // it would build everything again.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"]
            .iter()
            .any(|own| name.to_string_lossy().starts_with(own))
        {
            cargo.env_remove(name);
        }
    }
    let output = cargo
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        // The profile that `cargo test` has just built.
        .args(["run", "--quiet", "--profile", "test"])
        .args(["--example", example])
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let complained = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}{complained}");
    said
}

#[test]
fn hello() {
    assert!(run("hello").contains("hello, world"));
}

#[test]
fn three_nodes() {
    assert!(run("three_nodes").contains("third reads green"));
}

#[test]
fn job_queue() {
    let said = run("job_queue");
    assert!(
        said.contains("is killed") && said.contains("each once"),
        "{said}"
    );
}
