//! A backup undoes an accident.

use std::fs::File;

use netdb_resp::Value;

use super::files::run;
use crate::support::{Cluster, call, netdb};

#[test]
fn overwriting_brings_back_what_is_asked_for() {
    let cluster = Cluster::start(1);
    let (node, file) = (&cluster.nodes[0], cluster.directory().join("backup"));
    for line in [
        "SET a old EXAT 4102444800",
        "RPUSH list 1 2",
        "COPY a b DB 3",
    ] {
        call(node, line);
    }
    run("backup", node, &file, 0);
    for line in ["FLUSHALL", "SET list wrong", "SET new kept"] {
        call(node, line);
    }
    assert!(run("restore", node, &file, 0).contains("--overwrite"));
    let said = run("restore --overwrite", node, &file, 2);
    assert!(
        said.contains("3 of them") && said.contains("--yes"),
        "{said}"
    );
    run("restore --overwrite --yes --match none*", node, &file, 1);
    for which in [" --database 3", " --match l*", ""] {
        assert_eq!(call(node, "GET a"), Value::Null);
        let said = run(&format!("restore --overwrite --yes{which}"), node, &file, 0);
        assert!(said.contains("Brought back 1 key."), "{said}");
    }
    assert_eq!(call(node, "MGET a new"), Value::bulks(["old", "kept"]));
    assert_eq!(call(node, "EXPIRETIME a"), Value::Integer(4_102_444_800));
    assert_eq!(call(node, "LRANGE list 0 -1"), Value::bulks(["1", "2"]));
}

#[test]
fn keys_and_users_go_through_a_pipe_to_new_nodes() {
    let (old, new) = (Cluster::start(1), Cluster::start(1));
    call(&old.nodes[0], "ACL SETUSER app on >secret ~k +get");
    old.nodes[0].put("k", "v");
    let tool = |name, of: &Cluster| {
        netdb([
            name,
            "--users",
            "--node",
            &of.nodes[0].ports.client.to_string(),
            "-",
        ])
    };
    let (reader, writer) = std::io::pipe().unwrap();
    let mut backup = tool("backup", &old)
        .stdout(writer)
        .stderr(File::create(old.directory().join("said")).unwrap())
        .spawn()
        .unwrap();
    let restored = tool("restore", &new).stdin(reader).output().unwrap();
    assert!(
        backup.wait().unwrap().success() && restored.status.success(),
        "{restored:?}"
    );
    let node = &new.nodes[0];
    assert_eq!(call(node, "AUTH app secret"), Value::ok());
    assert_eq!(call(node, "GET k"), Value::bulk("v"));
    assert!(!node.log().contains("ERROR"), "{}", node.log());
}

#[test]
fn a_restore_brings_the_settings_that_are_not_chosen_and_names_passwords() {
    let (old, new) = (Cluster::start(1), Cluster::start(1));
    let (file, old, new) = (old.directory().join("backup"), &old.nodes[0], &new.nodes[0]);
    call(
        old,
        "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru notify-keyspace-events Ex",
    );
    call(old, "ACL SETUSER app on >leaked ~* +@all");
    run("backup --users", old, &file, 0);
    call(new, "CONFIG SET maxmemory-policy noeviction");
    call(new, "ACL SETUSER app on >fresh");
    let said = run("restore --users --keep-passwords", new, &file, 0);
    assert!(said.contains("Not restored: maxmemory-policy"), "{said}");
    assert_eq!(call(new, "AUTH app fresh"), Value::ok());
    for (name, value) in [
        ("maxmemory", "1073741824"),
        ("maxmemory-policy", "noeviction"),
        ("notify-keyspace-events", "xE"),
    ] {
        assert_eq!(
            new.call(&["CONFIG", "GET", name]),
            Value::bulks([name, value])
        );
    }
    let said = run("restore --users", new, &file, 0);
    assert!(said.contains("the user app is replaced"), "{said}");
    assert_eq!(call(new, "AUTH app leaked"), Value::ok());
}
