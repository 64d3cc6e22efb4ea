//! A disk that is really full: a small file system in the node's own mount namespace, where the
//! system permits that.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use crate::support::{Cluster, LATER, NETDB, Node, eventually, same};
use netdb_resp::Value;
use rand::distr::Alphanumeric;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// Bytes of a value: enough to fill the file system in a few hundred writes.
const VALUE_BYTES: usize = 100_000;

/// A node on a file system of `megabytes`, of which a file named `ballast` takes 20. Returns none,
/// and prints why, where a process may not have its own mounts.
fn on_small_disk(cluster: &mut Cluster, megabytes: u32) -> Option<Node> {
    let mut node = prepare_small_disk(cluster, megabytes)?;
    node.start_first();
    Some(node)
}

/// A node with a small disk of its own, before its start.
fn prepare_small_disk(cluster: &mut Cluster, megabytes: u32) -> Option<Node> {
    let script = format!(
        "mount -t tmpfs -o size={megabytes}m tmpfs \"$0\" && \
         head -c 20000000 /dev/zero > \"$0/ballast\""
    );
    let mut node = cluster.prepare();
    let data = node.data();
    fs::create_dir_all(&data).unwrap();
    let tried = Command::new("unshare")
        .args(["-Urm", "sh", "-c", &script])
        .arg(&data)
        .output();
    match tried {
        Ok(tried) if tried.status.success() => {}
        Ok(tried) => {
            let said = String::from_utf8_lossy(&tried.stderr);
            println!("skipped: no mount namespace is permitted here: {said}");
            return None;
        }
        Err(error) => {
            println!("skipped: unshare does not run here: {error}");
            return None;
        }
    }
    let program = data.with_extension("sh");
    let data = data.display();
    fs::write(
        &program,
        format!(
            "#!/bin/sh\nexec unshare -Urm sh -c '{script} && exec \"{NETDB}\" \"$@\"' \"{data}\" \"$@\"\n"
        ),
    )
    .unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    node.program = program;
    Some(node)
}

/// A path in the node's file system, as other processes can reach it.
fn inside(node: &Node, name: &str) -> PathBuf {
    let root = PathBuf::from(format!("/proc/{}/root", node.pid()));
    root.join(node.data().strip_prefix("/").unwrap()).join(name)
}

/// Waits until the free space that the node knows of is at most twice the real one. Otherwise, on a
/// busy machine, a write could fail before the node notices.
#[track_caller]
fn await_notice(node: &Node) {
    eventually("the node sees what room is left", LATER, || {
        let known: u64 = node.status()?["disk_free_bytes"].parse().unwrap();
        let stat = rustix::fs::statvfs(inside(node, "")).unwrap();
        let free = stat.f_bavail * stat.f_frsize;
        if free >= known / 2 {
            return Ok(());
        }
        Err(format!("{free} bytes are free, and it knows of {known}"))
    });
}

/// Writes keys, numbered after the acknowledged ones, until the node refuses writes; returns the
/// error. Calls `before_each` before each write.
#[track_caller]
fn fill(node: &Node, acknowledged: &mut Vec<String>, before_each: impl Fn(&Node)) -> String {
    // Random text, which does not compress.
    let random = SmallRng::seed_from_u64(acknowledged.len() as u64).sample_iter(Alphanumeric);
    let value: String = random.take(VALUE_BYTES).map(char::from).collect();
    let mut at = acknowledged.len();
    eventually("writes are stopped", LATER, || {
        loop {
            before_each(node);
            let key = format!("key {at}");
            at += 1;
            match node.try_call(&["SET", &key, &value])? {
                Value::Simple(_) => acknowledged.push(key),
                Value::Error(error) if error.starts_with("MISCONF ") => return Ok(error),
                other => return Err(format!("{other:?}")),
            }
        }
    })
}

#[track_caller]
fn await_writable(node: &Node) {
    eventually("writes go on", LATER, || {
        same(node.try_call(&["SET", "again", "yes"])?, Value::ok())
    });
    assert_eq!(node.status().unwrap()["disk"], "healthy");
}

#[test]
fn a_full_disk_stops_writes_and_room_lets_them_go_on() {
    let mut cluster = Cluster::new();
    let Some(node) = on_small_disk(&mut cluster, 48) else {
        return;
    };
    let pid = node.pid();
    let mut acknowledged = Vec::new();
    let stopped = fill(&node, &mut acknowledged, await_notice);
    let path = node.data().display().to_string();
    assert!(
        stopped.contains(&path) && stopped.contains("free"),
        "{stopped}"
    );
    let before = acknowledged.len();
    assert!(before > 50, "{before} writes");
    let status = node.status().unwrap();
    assert_eq!(status["disk"], "full", "before it is");
    assert!(status["disk_free_bytes"].parse::<u64>().unwrap() > 0);

    fs::remove_file(inside(&node, "ballast")).unwrap();
    await_writable(&node);

    // Another program takes the last byte: now the engine's own writes fail.
    let taken = fs::write(inside(&node, "ballast"), vec![1; 64_000_000]);
    assert!(taken.is_err(), "it is full to the last byte");
    let stopped = fill(&node, &mut acknowledged, |_| ());
    assert!(stopped.contains(&path), "{stopped}");
    fs::remove_file(inside(&node, "ballast")).unwrap();
    await_writable(&node);
    let after = acknowledged.len();
    fill(&node, &mut acknowledged, |_| ());
    assert!(acknowledged.len() > after, "writes are taken again");

    for key in &acknowledged {
        assert_eq!(node.call(&["EXISTS", key]), Value::Integer(1), "{key}");
    }
    assert_eq!(node.pid(), pid);
    println!(
        "{before} writes of 100 kB on a disk of 48 MB with 28 MB free, {} in all, 0 lost",
        acknowledged.len()
    );
}

#[test]
fn deleting_makes_room_on_a_full_disk() {
    let mut cluster = Cluster::new();
    let Some(node) = on_small_disk(&mut cluster, 400) else {
        return;
    };
    let mut acknowledged = Vec::new();
    fill(&node, &mut acknowledged, |_| ());
    assert_eq!(node.status().unwrap()["disk"], "full", "before it is");
    let kept = acknowledged.split_off(acknowledged.len() / 2);
    // Other writes of the node may need the space for a moment.
    let deleted = |key: &str| match node.try_call(&["DEL", key])? {
        Value::Integer(_) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    for key in &acknowledged {
        eventually("a key is deleted", LATER, || deleted(key));
    }
    await_writable(&node);
    for key in &kept {
        assert_eq!(node.call(&["EXISTS", key]), Value::Integer(1), "{key}");
    }
}

/// Overwritten values once counted as data, and twice: writes were refused on a half-empty disk.
#[test]
fn a_third_of_a_disk_can_be_overwritten_and_bgrewriteaof_frees_it() {
    const KEYS: usize = 256 * 1024 * 1024 / 3 / VALUE_BYTES;
    let mut cluster = Cluster::new();
    // With the ballast, which the node cannot use.
    let Some(node) = on_small_disk(&mut cluster, 256 + 19) else {
        return;
    };
    let random = SmallRng::seed_from_u64(0).sample_iter(Alphanumeric);
    let value: String = random.take(VALUE_BYTES).map(char::from).collect();
    for at in 0..3 * KEYS {
        node.put(&format!("key {}", at % KEYS), &value);
    }
    assert_eq!(node.call(&["FLUSHALL"]), Value::ok());
    node.call(&["BGREWRITEAOF"]);
    eventually("the room is back", LATER, || {
        let free: u64 = node.status()?["disk_free_bytes"].parse().unwrap();
        same(free > 250 * 1024 * 1024, true)
    });
}

/// Followers with full disks once dropped the last job that the primary had accepted, and all pops
/// waited behind that entry of the log.
#[test]
fn a_queue_that_has_filled_all_disks_can_be_drained() {
    const ADD: &str = "return redis.call('RPUSH', KEYS[1], ARGV[1])";
    const TAKE: &str = "if not redis.call('LPOP', KEYS[1]) then return 0 end \
                        redis.call('SET', KEYS[2], 'taken') return 1";
    let mut cluster = Cluster::new();
    for at in 0..3 {
        let Some(mut node) = prepare_small_disk(&mut cluster, 64) else {
            return;
        };
        node.seeds.truncate(at);
        node.start_first();
        cluster.nodes.push(node);
    }
    cluster.await_whole();
    let (nodes, mut random) = (&cluster.nodes, SmallRng::seed_from_u64(0));
    let mut added = 0;
    eventually("all disks are full", LATER, || {
        for (at, node) in nodes.iter().enumerate().cycle().take(30) {
            let letters = (&mut random).sample_iter(Alphanumeric);
            let job: String = letters.take(VALUE_BYTES / 2).map(char::from).collect();
            let (script, plain) = (["EVAL", ADD, "1", "jobs", &job], ["RPUSH", "jobs", &job]);
            match node.call(if at == 0 { &plain } else { &script }) {
                Value::Integer(_) => added += 1,
                Value::Error(error) if error.contains("MISCONF ") => {}
                other => panic!("{other:?}"),
            }
        }
        let mut disks = nodes.iter().map(Node::status);
        disks.try_for_each(|status| same(&status?["disk"][..], "full"))
    });
    for node in nodes.iter().cycle().take(added) {
        let taken = node.call(&["EVAL", TAKE, "2", "jobs", "lock"]);
        assert_eq!(taken, Value::Integer(1));
    }
    assert_eq!(nodes[0].call(&["LLEN", "jobs"]), Value::Integer(0));
}
