//! A node with a password, as its users meet it: its own commands, `redis-cli`, and its log.

use std::fs;
use std::process::{Command, Output};

use netdb_resp::Value;

use crate::support::{Cluster, Node, SOON, eventually, finish, netdb, same};

/// It has characters that mean something in URLs, shells and files.
const PASSWORD: &str = "p@ss:w/rd %41 \"é";
const ENCODED: &str = "p%40ss%3Aw%2Frd%20%2541%20%22%C3%A9";

fn said(output: &Output) -> String {
    let [out, err] = [&output.stdout, &output.stderr].map(|said| String::from_utf8_lossy(said));
    format!("{out}{err}")
}

/// Two nodes whose password is in a file as a Windows editor saves it.
fn cluster() -> (Cluster, String) {
    let mut cluster = Cluster::new();
    let file = cluster.directory().join("password");
    fs::write(&file, format!("\u{feff}{PASSWORD}\r\nanother line\r\n")).unwrap();
    let file = file.to_str().unwrap().to_owned();
    cluster.more = ["--password-file", &file, "--replicas", "1"]
        .map(str::to_owned)
        .to_vec();
    for _ in 0..2 {
        cluster.add();
    }
    for node in &cluster.nodes {
        assert_eq!(node.call(&["AUTH", PASSWORD]), Value::ok());
    }
    cluster.await_whole();
    (cluster, file)
}

fn is_refused(output: &Output) -> bool {
    !output.status.success() && said(output).contains("Authentication required. Give the password")
}

#[test]
fn every_command_of_the_program_logs_in() {
    let (cluster, file) = cluster();
    let client = cluster.nodes[0].ports.client.to_string();
    let url = format!("redis://:{ENCODED}@{client}");
    let backup = cluster.directory().join("backup");
    let backup = backup.to_str().unwrap();
    assert!(is_refused(&finish(
        &mut netdb(["exec", "--node", &client, "get", "k"]),
        ""
    )));
    assert!(is_refused(&finish(
        &mut netdb(["backup", "--node", &client, backup]),
        ""
    )));
    for (words, part) in [
        (&["set", "--node", &url, "k", "v"][..], "Value stored."),
        (
            &["get", "--node", &client, "--password-file", &file, "k"],
            "Value: v",
        ),
        (&["status", "--node", &url], "password"),
        (&["repl", &url], "Value: v"),
        (&["rebalance", "--node", &url, "status"], ""),
        (&["replicas", "--node", &url], "1 replica"),
        (&["plan", "--node", &url, "--join", "n9"], "n9"),
        // The backup and the restore connect to both nodes.
        (&["backup", "--node", &url, backup], "Backed up"),
        (&["restore", "--node", &url, backup], "Restored"),
    ] {
        let output = finish(&mut netdb(words), "get k\n");
        let said = said(&output);
        assert!(
            output.status.success() && said.contains(part),
            "{words:?}: {said}"
        );
        assert!(!said.contains("p@ss") && !said.contains("p%40ss"), "{said}");
    }
    for (name, value) in [("NETDB_URL", &*url), ("NETDB_NODE", &url)] {
        let output = finish(netdb(["get", "k"]).env(name, value), "");
        assert_eq!(said(&output), "Value: v\n");
    }
    for (name, value) in [("NETDB_PASSWORD", PASSWORD), ("NETDB_PASSWORD_FILE", &file)] {
        let output = finish(netdb(["get", "--node", &client, "k"]).env(name, value), "");
        assert_eq!(said(&output), "Value: v\n");
    }
    let wrong = format!("redis://:nonsense@{client}");
    let output = finish(&mut netdb(["get", "--node", &wrong, "k"]), "");
    assert!(said(&output).contains("WRONGPASS"), "{}", said(&output));
    assert!(!said(&output).contains("nonsense"), "{}", said(&output));
    for node in &cluster.nodes {
        not_in_log(node, &[PASSWORD, "p@ss", "nonsense"]);
    }
    eventually("the failed login is logged", SOON, || {
        let log = cluster.nodes[0].log();
        same(log.contains("a client gave a wrong user or password"), true)
    });
}

fn not_in_log(node: &Node, secrets: &[&str]) {
    let log = node.log();
    assert!(!secrets.iter().any(|secret| log.contains(secret)), "{log}");
}

#[test]
fn redis_cli_logs_in_as_it_does_to_redis() {
    if Command::new("redis-cli").arg("--version").output().is_err() {
        eprintln!("SKIPPED: redis-cli is missing");
        return;
    }
    let (cluster, _) = cluster();
    let port = cluster.nodes[0].ports.client.port().to_string();
    let cli = |options: &[&str], variable: &str| {
        let mut command = Command::new("redis-cli");
        command.args(["-h", "127.0.0.1", "-p", &port]).args(options);
        command.env("REDISCLI_AUTH", variable).arg("ping");
        said(&finish(&mut command, ""))
    };
    assert!(cli(&[], "").starts_with("NOAUTH Authentication required."));
    assert_eq!(cli(&[], PASSWORD), "PONG\n");
    let quiet = "--no-auth-warning";
    assert_eq!(cli(&[quiet, "-a", PASSWORD], ""), "PONG\n");
    assert_eq!(
        cli(&[quiet, "-3", "--user", "default", "--pass", PASSWORD], ""),
        "PONG\n"
    );
    assert!(cli(&[quiet, "--user", "bob", "--pass", PASSWORD], "").contains("WRONGPASS"));
}

#[test]
fn a_node_says_who_can_use_it() {
    let mut cluster = Cluster::new();
    let node = cluster.add_with(&["--protected-mode"]);
    assert_eq!(node.status().unwrap()["client_access"], "loopback");
    assert_eq!(
        node.call(&["CONFIG", "SET", "requirepass", "sesame"]),
        Value::ok()
    );
    assert_eq!(node.status().unwrap()["client_access"], "password");
    assert!(!node.log().contains("no password for clients"));
    not_in_log(node, &["sesame"]);
}
