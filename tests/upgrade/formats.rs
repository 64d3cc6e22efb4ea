//! What operators are told about formats, and the errors for formats that are too new.

use std::fs;
use std::process::Command;

use netdb_core::formats::{ALL, BACKUP, DIRECTORY, DUMP};
use netdb_resp::Value;
use xxhash_rust::xxh3::xxh3_64;

use super::samples::sample;
use crate::support::{Cluster, Node, SOON, call, eventually, finish, netdb, same, succeeds};

#[test]
fn the_manual_lists_every_format() {
    let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/tasks/upgrading.md");
    let manual = fs::read_to_string(manual).unwrap();
    for format in ALL {
        let read = if format.oldest == format.newest {
            format.newest.to_string()
        } else {
            format!("{} to {}", format.oldest, format.newest)
        };
        let row = format!("| {} | {} | {read} |", format.name, format.written);
        assert!(manual.contains(&row), "docs/tasks/upgrading.md lacks {row}");
    }
}

#[test]
fn what_is_too_new_is_refused_and_said_to_be() {
    let mut cluster = Cluster::start(1);
    let node = &mut cluster.nodes[0];
    node.put("key", "value");

    let mut backup = fs::read(sample("replicated.backup")).unwrap();
    let number = backup.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    backup[number] = u8::try_from(BACKUP.newest + 1).unwrap();
    let path = node.data().join("../newer.backup");
    fs::write(&path, backup).unwrap();
    let client = node.ports.client.to_string();
    for words in [&["verify"][..], &["restore", "--node", &client]] {
        let output = finish(netdb(words).arg(&path), "");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains("too new"), "{words:?}: {said}");
        assert_eq!(output.status.code(), Some(1));
    }

    let mut payload = vec![u8::try_from(DUMP.newest + 1).unwrap(), 0, b'x'];
    payload.extend(xxh3_64(&payload).to_le_bytes());
    let restored = node.try_call_bytes(&[b"RESTORE", b"copy", b"0", &payload]);
    let said = format!("{restored:?}");
    assert!(
        said.contains("too new") && said.contains("version or checksum"),
        "{said}"
    );

    assert!(node.stop().success());
    let format = node.data().join("store/FORMAT");
    let own = fs::read(&format).unwrap();
    fs::write(&format, format!("netdb data {}\n", DIRECTORY.newest + 1)).unwrap();
    node.launch();
    assert!(!node.ended().success());
    assert!(node.log_tail().contains("too new"), "{}", node.log_tail());
    fs::write(&format, own).unwrap();
    node.start();
    node.await_value("key", Some("value"));
}

#[test]
fn backups_with_users_are_restored() {
    for placement in ["hash", "slots"] {
        let mut cluster = Cluster::new();
        let node = cluster.add_with(&["--partitions", "8", "--key-placement", placement]);
        let sample = format!(
            "{}/tests/samples/users/{placement}.backup",
            env!("CARGO_MANIFEST_DIR")
        );
        succeeds(
            &mut netdb([
                "restore",
                "--users",
                "--node",
                &node.ports.client.to_string(),
                &sample,
            ]),
            SOON,
        );
        assert_eq!(call(node, "AUTH app secret"), Value::ok());
        assert_eq!(call(node, "GET k"), Value::bulk("v"));
    }
}

/// The samples have a key that was written to database 20, which was then swapped with 127.
#[test]
fn backups_with_settings_and_a_directory_with_many_databases_are_read() {
    let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/samples/settings");
    for (file, placement) in [
        ("hash.backup", "hash"),
        ("slots.backup", "slots"),
        ("data.tar.gz", "slots"),
    ] {
        let (cluster, sample) = (Cluster::new(), format!("{samples}/{file}"));
        let mut node = Node::new("n1", "settings", cluster.directory());
        node.more = [
            "--partitions",
            "8",
            "--databases",
            "128",
            "--key-placement",
            placement,
        ]
        .map(str::to_owned)
        .to_vec();
        if file.ends_with(".backup") {
            node.start_first();
            let client = node.ports.client.to_string();
            succeeds(&mut netdb(["restore", "--node", &client, &sample]), SOON);
        } else {
            fs::create_dir_all(node.data()).unwrap();
            succeeds(
                Command::new("tar")
                    .args(["-xzf", &sample, "-C"])
                    .arg(node.data()),
                SOON,
            );
            node.start_first();
        }
        assert_eq!(call(&node, "SELECT 127"), Value::ok());
        assert_eq!(call(&node, "GET k"), Value::bulk("v"));
        eventually("the limit holds", SOON, || {
            same(
                call(&node, "CONFIG GET maxmemory"),
                Value::bulks(["maxmemory", "1000000"]),
            )
        });
    }
}
