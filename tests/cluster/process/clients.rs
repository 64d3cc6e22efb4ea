//! Clients that use up a node's file descriptors or memory: they are refused with the reason, and
//! other clients are served.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::thread;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};

use crate::support::{Cluster, LATER, NETDB, Node, SOON, eventually, same};
use netdb_resp::Value;

/// A node started after the shell command `limits`, such as `ulimit -n 256`.
fn limited(cluster: &mut Cluster, limits: &str) -> Node {
    let mut node = cluster.prepare();
    let program = node.data().with_extension("sh");
    fs::write(
        &program,
        format!("#!/bin/sh\n{limits} && exec '{NETDB}' \"$@\"\n"),
    )
    .unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    node.program = program;
    // The smallest budget, so that the engine writes files all the time.
    node.more = ["--memory-budget", "32MB"].map(str::to_owned).into();
    node.start_first();
    node
}

/// The value of a field of `INFO`.
fn info(node: &Node, name: &str) -> String {
    let info = node.call(&["INFO"]);
    let info = String::from_utf8_lossy(info.as_bytes().unwrap()).into_owned();
    let line = info.lines().find_map(|line| {
        let (found, value) = line.split_once(':')?;
        (found == name).then(|| value.to_owned())
    });
    line.unwrap_or_else(|| panic!("no {name} in {info}"))
}

/// Writes enough data that the engine writes some tables.
#[track_caller]
fn write_much(node: &Node, name: &str) {
    let value = "x".repeat(50_000);
    for n in 0..400 {
        let key = format!("{name} {n}");
        assert_eq!(node.call(&["SET", &key, &value]), Value::ok(), "{key}");
    }
}

#[test]
fn idle_clients_leave_descriptors_for_writes() {
    let mut cluster = Cluster::new();
    let node = limited(&mut cluster, "ulimit -n 256");
    let most: usize = info(&node, "maxclients").parse().unwrap();
    assert!((50..200).contains(&most), "{most}");
    assert_eq!(node.status().unwrap()["maxclients"], most.to_string());
    let log = node.log();
    assert!(
        log.contains("fewer clients than --clients-max") && log.contains("ulimit -n"),
        "{log}"
    );
    // This test has one connection, so `most - 1` of these are accepted and `most` refused.
    let idle: Vec<TcpStream> = (1..2 * most)
        .map(|_| TcpStream::connect(node.ports.client).unwrap())
        .collect();
    for refused in &idle[most - 1..] {
        let mut line = String::new();
        refused.set_read_timeout(Some(LATER)).unwrap();
        BufReader::new(refused).read_line(&mut line).unwrap();
        assert_eq!(line, "-ERR max number of clients reached\r\n");
    }
    write_much(&node, "beside idle clients");
    assert_eq!(node.status().unwrap()["disk"], "healthy");
    assert_eq!(info(&node, "connected_clients"), most.to_string());
}

/// Almost as many idle clients as a node accepts by default, and four that write.
#[test]
#[ignore = "opens ten thousand connections"]
fn ten_thousand_idle_clients_beside_writers() {
    let own = getrlimit(Resource::Nofile);
    let all = Rlimit {
        current: own.maximum,
        ..own
    };
    setrlimit(Resource::Nofile, all).unwrap();
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    assert_eq!(info(node, "maxclients"), "10000");
    let connect = |_| TcpStream::connect(node.ports.client).unwrap();
    let idle: Vec<TcpStream> = (0..9_990).map(connect).collect();
    thread::scope(|scope| {
        for writer in 0..4 {
            let mut client = node.connect();
            scope.spawn(move || {
                for n in 0..20_000 {
                    let key = format!("{writer}:{n}");
                    assert_eq!(client.call(&["SET", &key, "value"]), Ok(Value::ok()));
                }
            });
        }
    });
    assert_eq!(node.call(&["DBSIZE"]), Value::Integer(80_000));
    assert_eq!(node.status().unwrap()["disk"], "healthy");
    for mut client in idle {
        client.write_all(b"PING\r\n").unwrap();
        let mut answer = [0; 7];
        client.read_exact(&mut answer).unwrap();
        assert_eq!(&answer, b"+PONG\r\n");
    }
}

#[test]
fn a_node_takes_all_descriptors_that_it_may_have() {
    let mut cluster = Cluster::new();
    let node = limited(&mut cluster, "ulimit -Sn 100");
    let limits = fs::read_to_string(format!("/proc/{}/limits", node.pid())).unwrap();
    let files = limits
        .lines()
        .find(|line| line.starts_with("Max open files"));
    let numbers: Vec<&str> = files.unwrap().split_whitespace().skip(3).collect();
    assert_eq!(numbers[0], numbers[1], "{limits}");
}

/// A lack of file descriptors is not reported as a disk failure, and ends when some are free again.
#[test]
fn writes_go_on_when_there_are_descriptors_again() {
    let mut cluster = Cluster::new();
    let node = limited(&mut cluster, "ulimit -n 512");
    write_much(&node, "before");
    let limit = |current| {
        let pid = Pid::from_raw(node.pid().try_into().unwrap());
        let limit = Rlimit {
            current: Some(current),
            maximum: Some(512),
        };
        prlimit(pid, Resource::Nofile, limit).unwrap();
    };
    // Fewer descriptors than the node has open already.
    limit(10);
    let value = "x".repeat(50_000);
    let mut acknowledged = Vec::new();
    let mut at = 0;
    let refused = eventually("writes are stopped", LATER, || {
        let key = format!("short {at}");
        at += 1;
        match node.try_call(&["SET", &key, &value])? {
            Value::Simple(_) => {
                acknowledged.push(key);
                Err("a write was acknowledged".to_owned())
            }
            Value::Error(error) if error.starts_with("MISCONF ") => Ok(error),
            other => Err(format!("{other:?}")),
        }
    });
    assert!(
        refused.contains("no file descriptors are left"),
        "{refused}"
    );
    assert_eq!(node.status().unwrap()["disk"], "no-descriptors");
    limit(512);
    eventually("writes go on", LATER, || {
        same(node.try_call(&["SET", "after", "yes"])?, Value::ok())
    });
    assert_eq!(node.status().unwrap()["disk"], "healthy");
    for key in &acknowledged {
        assert_eq!(node.call(&["STRLEN", key]), Value::Integer(50_000), "{key}");
    }
    let log = node.log();
    assert!(log.contains("no file descriptors left"), "{log}");
    assert!(!log.contains("disk failed"), "{log}");
}

/// Watched keys count as client memory, whose limit leaves room for other clients.
#[test]
fn what_clients_keep_is_bounded_together() {
    let mut cluster = Cluster::new();
    let node = cluster.add_with(&["--client-memory", "160MB"]);
    let long = |client: usize, n: usize| format!("{client} {n} {}", "x".repeat(65_000));
    let mut watching = Vec::new();
    let refused = (0..5).find_map(|client| {
        let mut connection = node.connect();
        let refused =
            (0..1_000).find_map(
                |n| match connection.call(&["WATCH", &long(client, n)]).unwrap() {
                    Value::Error(refused) => Some(refused),
                    _ => None,
                },
            );
        watching.push(connection);
        refused
    });
    let refused = refused.expect("five clients watch 325 MB");
    assert!(refused.starts_with("OOM "), "{refused}");
    assert!(refused.contains("--client-memory"), "{refused}");
    let counted: u64 = info(node, "mem_clients_normal").parse().unwrap();
    assert!((70_000_000..160_000_000).contains(&counted), "{counted}");
    let mut other = node.connect();
    assert_eq!(other.call(&["SET", "key", "value"]), Ok(Value::ok()));
    drop(watching);
    eventually("their memory is there again", SOON, || {
        let counted: u64 = info(node, "mem_clients_normal").parse().unwrap();
        same(counted < 1_000_000, true)
    });
    assert_eq!(other.call(&["WATCH", &long(0, 0)]), Ok(Value::ok()));
}
