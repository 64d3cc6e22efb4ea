//! Exports and backups are of one moment, or say that they are not.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use netdb_resp::Value;
use netdb_resp::rdb::RdbPart;
use tokio_util::sync::CancellationToken;

use super::files::run;
use crate::support::rdb::keys_in;
use crate::support::reshard::{await_group, settled_cluster};
use crate::support::{Cluster, Node, SOON, call, eventually, finish, netdb};

/// Takes a file as `redis-cli --rdb` does.
fn download(node: &Node, file: &Path) {
    let (mut client, mut sent) = (TcpStream::connect(node.ports.client).unwrap(), Vec::new());
    client
        .write_all(b"REPLCONF rdb-only 1\r\nSYNC\r\n")
        .unwrap();
    client.read_to_end(&mut sent).unwrap();
    let (mark, rest) = sent.strip_prefix(b"+OK\r\n$EOF:").unwrap().split_at(40);
    std::fs::write(file, rest[2..].strip_suffix(mark).unwrap()).unwrap();
}

#[test]
fn no_file_has_a_part_of_a_script() {
    const COUNT: [&str; 3] = ["EVAL", "for n = 1, 40 do redis.call('INCR', n) end", "0"];
    let (cluster, other) = (Cluster::start(3), Cluster::start(1));
    await_group(&cluster.nodes);
    let [rdb, export, backup, restored] =
        ["a", "b", "c", "d"].map(|name| cluster.directory().join(name));
    let (mut writer, stop) = (cluster.nodes[0].connect(), CancellationToken::new());
    assert_eq!(writer.call(&COUNT), Ok(Value::Null));
    std::thread::scope(|scope| {
        let _stopping = stop.clone().drop_guard();
        scope.spawn(|| {
            while !stop.is_cancelled() {
                writer.call(&COUNT).unwrap();
            }
        });
        download(&cluster.nodes[0], &rdb);
        assert!(
            run("export", &cluster.nodes[1], &export, 0)
                .contains("will be a point-in-time snapshot")
        );
        assert!(
            run("backup", &cluster.nodes[2], &backup, 0).contains("is a point-in-time snapshot")
        );
    });
    run("restore", &other.nodes[0], &backup, 0);
    download(&other.nodes[0], &restored);
    for file in [rdb, export, restored] {
        let counts = Vec::from_iter(keys_in(&file).into_values());
        assert_eq!(counts, vec![counts[0].clone(); 40], "{file:?}");
    }
}

#[test]
fn a_backup_begins_anew_when_its_node_dies() {
    let mut cluster = Cluster::start(3);
    await_group(&cluster.nodes);
    let (directory, mut doomed) = (tempfile::tempdir().unwrap(), cluster.nodes.remove(2));
    let file = directory.path().join("file");
    (0..100).for_each(|n| cluster.nodes[0].put(&n.to_string(), &"x".repeat(40_000)));
    let mut command = netdb(["backup", "--node", &doomed.ports.client.to_string()]);
    let output = std::thread::scope(|scope| {
        let backup = scope.spawn(|| finish(command.arg(&file), ""));
        eventually("the backup is on its way", SOON, || {
            let mut files = directory.path().read_dir().unwrap().flatten();
            let has_rows = files.any(|one| one.metadata().is_ok_and(|it| it.len() > 40_000));
            has_rows.then_some(()).ok_or(String::new())
        });
        doomed.kill();
        backup.join().unwrap()
    });
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        said.contains("100 values") && said.lines().count() == 2,
        "{output:?}"
    );
    let remarked = String::from_utf8_lossy(&output.stderr);
    assert!(
        remarked.contains("is a point-in-time snapshot"),
        "{output:?}"
    );
    assert!(finish(netdb(["verify"]).arg(file), "").status.success());
}

#[test]
fn a_sharded_cluster_gives_all_keys_and_promises_no_moment() {
    let cluster = settled_cluster(2, 1);
    let (node, file) = (&cluster.nodes[0], cluster.directory().join("file"));
    (0..20).for_each(|n| node.put(&n.to_string(), "v"));
    assert!(
        run("backup", node, &file, 0)
            .contains("not a point-in-time snapshot, because the cluster is sharded")
    );
    assert!(run("export --force", node, &file, 0).contains("not be a point-in-time snapshot"));
    assert_eq!(keys_in(&file).len(), 20);
    download(node, &file);
    assert_eq!(keys_in(&file).len(), 20);
    assert!(format!("{:?}", call(node, "INFO persistence")).contains("rdb_of_one_moment:0"));
}

#[test]
fn every_type_is_exported_as_it_was_imported() {
    let cluster = Cluster::start(1);
    let (node, file) = (&cluster.nodes[0], cluster.directory().join("file"));
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/import/redis-8.8.rdb");
    run("import", node, &sample, 0);
    // Too heavy to be held in memory, and longer than a page.
    let items = Vec::from_iter((0..1_100).map(|n| format!("{n:04000}")));
    call(node, &format!("RPUSH heavy {}", items.join(" ")));
    assert!(
        run("export --field-expiry", node, &file, 0).contains("not in earlier releases or Valkey")
    );
    let [mut wanted, mut found] = [sample, file].map(|file| keys_in(&file));
    wanted.insert(
        "heavy".into(),
        items
            .into_iter()
            .map(|item| RdbPart::Item(item.into()))
            .collect(),
    );
    for parts in wanted.values_mut().chain(found.values_mut()) {
        parts.sort_by(|one, other| one.name().cmp(&other.name()));
        if let Some(RdbPart::Group(group)) = parts.last_mut() {
            // An import does not keep the idle times of consumers.
            group
                .consumers
                .values_mut()
                .for_each(|times| *times = (0, None));
        }
    }
    assert!(found.remove("heavy") == wanted.remove("heavy"));
    assert_eq!(found, wanted);
}
