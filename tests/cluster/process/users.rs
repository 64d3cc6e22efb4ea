//! Users of a cluster: on every node, also on one that joins, and after a restart of all.

use std::fs;
use std::time::{Duration, Instant};

use netdb_resp::Value;

use crate::support::client::text;
use crate::support::{Cluster, Connection, LATER, Node, SOON, call, eventually, same};

fn as_bob(node: &Node) -> Result<Connection, String> {
    let mut peer = Connection::open(node.ports.client)?;
    same(peer.call(&["AUTH", "bob", "pw"])?, Value::ok())?;
    Ok(peer)
}

/// Bob may read some keys, and nothing else.
fn check_bob(node: &Node) -> Result<(), String> {
    let mut peer = as_bob(node)?;
    same(peer.call(&["GET", "b:1"])?, Value::bulk("x"))?;
    for command in [&["SET", "b:1", "y"][..], &["GET", "a"]] {
        let refused = format!("{:?}", peer.call(command)?);
        if !refused.contains("NOPERM") {
            return Err(refused);
        }
    }
    Ok(())
}

#[test]
fn users_outlive_restarts_and_come_to_new_members() {
    let mut cluster = Cluster::start(2);
    let admin = &cluster.nodes[0];
    admin.put("b:1", "x");
    let rules = ["ACL", "SETUSER", "bob", "on", ">pw", "~b:*", "+@read"];
    assert_eq!(admin.call(&rules), Value::ok());
    cluster.add();
    for node in &cluster.nodes {
        eventually("bob on every node", SOON, || check_bob(node));
    }
    for node in &mut cluster.nodes {
        node.stop();
    }
    for node in &mut cluster.nodes {
        node.launch();
    }
    for node in &mut cluster.nodes {
        node.await_ready();
    }
    for node in &cluster.nodes {
        check_bob(node).unwrap();
    }
    // Deleted on one node, he is gone on all.
    assert_eq!(
        cluster.nodes[2].call(&["ACL", "DELUSER", "bob"]),
        Value::Integer(1)
    );
    for node in &cluster.nodes {
        eventually("bob is gone", SOON, || same(as_bob(node).is_err(), true));
    }
}

#[test]
fn a_password_file_founds_the_password_and_does_not_bring_it_back() {
    let mut cluster = Cluster::new();
    let file = cluster.directory().join("password");
    fs::write(&file, "first\n").unwrap();
    let file = file.to_str().unwrap().to_owned();
    cluster.add_with(&["--password-file", &file]);
    // The second node knows no password, and asks for it all the same.
    cluster.add();
    let login = |node: &Node, password: &str| {
        let mut peer = Connection::open(node.ports.client)?;
        same(peer.call(&["AUTH", password])?, Value::ok())?;
        Ok::<_, String>(peer)
    };
    let stranger = Connection::open(cluster.nodes[1].ports.client)
        .unwrap()
        .call(&["GET", "a"]);
    assert!(format!("{stranger:?}").contains("NOAUTH"), "{stranger:?}");
    let mut admin = login(&cluster.nodes[1], "first").unwrap();
    let set = admin.call(&["CONFIG", "SET", "requirepass", "second"]);
    assert_eq!(set.unwrap(), Value::ok());
    cluster.nodes[0].stop();
    cluster.nodes[0].start();
    for node in &cluster.nodes {
        assert!(login(node, "first").is_err());
        login(node, "second").unwrap();
    }
}

#[test]
fn a_file_founds_the_users_and_is_loaded_whole_or_not_at_all() {
    let mut cluster = Cluster::new();
    let file = cluster.directory().join("users.acl");
    let common = "\u{feff}# Users\r\nuser default off\r\nuser admin on >pw ~* &* +@all\r\n";
    let write = |more: &str| fs::write(&file, format!("{common}{more}")).unwrap();
    write("user bob on >pw ~b:* +@read\r\nuser gone on >pw");
    cluster.add_with(&["--aclfile", file.to_str().unwrap()]);
    cluster.add();
    let login = |node: &Node, user: &str| {
        let mut peer = Connection::open(node.ports.client)?;
        same(peer.call(&["AUTH", user, "pw"])?, Value::ok())?;
        Ok::<_, String>(peer)
    };
    let ask = |peer: &mut Connection, line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        format!("{:?}", peer.call(&words))
    };
    let (one, two) = (&cluster.nodes[0], &cluster.nodes[1]);
    assert!(ask(&mut one.connect(), "GET b:1").contains("NOAUTH"));
    let mut admin = login(one, "admin").unwrap();
    assert_eq!(admin.call(&["SET", "b:1", "x"]).unwrap(), Value::ok());
    eventually("bob is known", SOON, || check_bob(two));

    write("user new on >pw\r\nuser bob on >pw -flushal");
    assert!(ask(&mut admin, "ACL LOAD").contains("users.acl:5: "));
    assert!(login(one, "new").is_err() && login(one, "gone").is_ok());

    write("user new on >pw +select|3 -psync\r\nuser bob on >pw ~b:* +@read");
    eventually("the file is loaded", SOON, || {
        same(admin.call(&["ACL", "LOAD"])?, Value::ok())
    });
    assert!(login(one, "gone").is_err());
    let mut new = eventually("the new user is known", SOON, || login(two, "new"));
    assert_eq!(new.call(&["SELECT", "3"]).unwrap(), Value::ok());
    assert!(ask(&mut new, "SELECT 4").contains("NOPERM"));

    let before = ask(&mut admin, "ACL LIST");
    for word in ["SAVE", "LOAD"] {
        assert_eq!(admin.call(&["ACL", word]).unwrap(), Value::ok());
    }
    assert_eq!(ask(&mut admin, "ACL LIST"), before);
    assert!(!fs::read_to_string(&file).unwrap().contains(">pw"));

    // A start applies the edits since `ACL LOAD`, and no line that is as it was.
    assert_eq!(
        admin.call(&["ACL", "DELUSER", "new"]).unwrap(),
        Value::Integer(1)
    );
    let saved = fs::read_to_string(&file).unwrap();
    fs::write(&file, saved + "user other on >pw").unwrap();
    let one = &mut cluster.nodes[0];
    one.stop();
    one.start();
    eventually("bob is known", SOON, || check_bob(one));
    assert!(login(one, "new").is_err() && login(one, "other").is_ok());
    eventually("the edit spreads", SOON, || {
        login(&cluster.nodes[1], "other")
    });
}

#[test]
fn a_node_that_joins_while_a_member_is_down_has_the_users() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0].put("b:1", "x");
    for line in [
        "ACL SETUSER bob on >pw ~b:* +@read",
        "CONFIG SET requirepass sesame",
    ] {
        assert_eq!(call(&cluster.nodes[0], line), Value::ok());
    }
    cluster.nodes[2].kill();
    let node = cluster.add();
    for _ in ["joined", "restarted"] {
        let stranger = node.connect().call(&["GET", "b:1"]);
        assert!(format!("{stranger:?}").contains("NOAUTH"), "{stranger:?}");
        eventually("bob is known", SOON, || check_bob(node));
        node.stop();
        node.start();
    }
}

#[test]
fn logins_from_before_the_join_are_checked_again() {
    let mut cluster = Cluster::start(1);
    assert_eq!(
        call(&cluster.nodes[0], "CONFIG SET requirepass sesame"),
        Value::ok()
    );
    // The new node has no password of its own, and cannot join while its seed is paused.
    cluster.nodes[0].signal("STOP");
    let mut node = cluster.prepare();
    node.launch();
    let early = |command: &[&str]| {
        let mut peer = eventually("the port is open", SOON, || {
            Connection::open(node.ports.client)
        });
        peer.call(command).unwrap();
        peer
    };
    let strangers = [early(&["PING"]), early(&["AUTH", "default", "guess"])];
    let mut known = early(&["AUTH", "default", "sesame"]);
    cluster.nodes[0].signal("CONT");
    let is_refused =
        |peer: &mut Connection| format!("{:?}", peer.call(&["GET", "a"])).contains("NOAUTH");
    eventually("the users are there", SOON, || {
        same(is_refused(&mut node.connect()), true)
    });
    for mut stranger in strangers {
        let reply = format!("{:?}", stranger.call(&["GET", "a"]));
        assert!(reply.contains("NOAUTH"), "{reply}");
    }
    assert!(!is_refused(&mut known));
}

/// A node that restarted took its own copy for the cluster's, and one that had not seen a user missing
/// kept his connections.
#[test]
fn a_node_that_was_away_lets_nobody_keep_a_replaced_login() {
    let mut cluster = Cluster::start(2);
    let log_in = |node: &Node, password: &str| {
        let mut peer = eventually("the port is open", SOON, || {
            Connection::open(node.ports.client)
        });
        let is_in = peer.call(&["AUTH", "bob", password]) == Ok(Value::ok());
        is_in.then_some(peer)
    };
    let change = |node: &Node, line: &str| {
        eventually(line, SOON, || match call(node, line) {
            Value::Error(error) => Err(error),
            _ => Ok(()),
        });
    };
    let [one, two] = &mut cluster.nodes[..] else {
        panic!("two nodes");
    };
    change(one, "ACL SETUSER bob on >first ~* +@all");

    // It asks the member that it reaches.
    two.stop();
    change(one, "ACL SETUSER bob resetpass >second");
    let launched = std::time::Instant::now();
    two.launch();
    let is_out = |peer: &mut Connection| peer.call(&["ACL", "WHOAMI"]) != Ok(Value::bulk("bob"));
    let mut early = log_in(two, "first");
    // Only a node that has asked in vain for two seconds serves by its copy.
    assert!(early.is_none() || launched.elapsed().as_secs() >= 2);
    two.await_ready();
    eventually("the first password is out", SOON, || {
        same(early.as_mut().is_none_or(is_out), true)
    });

    // Reaching none, it serves by its copy, and checks these logins when the member is back.
    change(one, "ACL SETUSER bob >kept");
    two.stop();
    change(one, "ACL SETUSER bob <second");
    one.signal("STOP");
    two.launch();
    let [mut replaced, mut kept] = ["second", "kept"].map(|it| log_in(two, it).expect(it));
    one.signal("CONT");
    eventually("the second password is out", SOON, || {
        same(is_out(&mut replaced), true)
    });
    assert!(!is_out(&mut kept));

    // It never sees the user missing.
    two.signal("STOP");
    change(one, "ACL DELUSER bob");
    change(one, "ACL SETUSER bob on >kept ~* +@all");
    two.signal("CONT");
    eventually("the earlier bob is out", SOON, || {
        same(is_out(&mut kept), true)
    });
}

#[test]
fn a_client_can_stop_a_node() {
    let mut cluster = Cluster::start(1);
    let node = &mut cluster.nodes[0];
    node.put("a", "1");
    let mut peer = node.connect();
    let refused = format!("{:?}", peer.call(&["SHUTDOWN", "maybe"]));
    assert!(refused.contains("syntax error"), "{refused}");
    // There is no reply.
    assert!(peer.call(&["SHUTDOWN", "NOSAVE"]).is_err());
    assert!(node.ended().success());
    node.start();
    node.await_value("a", Some("1"));
}

/// ioredis sends its commands as soon as `INFO` says `loading:0`. It once got `LOADING` then, from a node
/// that had joined and did not know the users yet.
#[test]
fn a_node_says_that_it_is_loading_until_it_knows_the_users() {
    let mut cluster = Cluster::start(3);
    let node = &mut cluster.nodes[2];
    for _ in 0..3 {
        node.kill();
        node.lose_disk();
        node.launch();
        let mut connection = eventually("the port opens", LATER, || {
            Connection::open(node.ports.client)
        });
        let began = Instant::now();
        while !text(&connection.call(&["INFO", "persistence"]).unwrap()).contains("\nloading:0") {
            assert!(began.elapsed() < LATER, "the node is still loading");
        }
        let reply = connection.call(&["GET", "key"]).unwrap();
        assert!(!matches!(&reply, Value::Error(why) if why.starts_with("LOADING")));
        node.await_ready();
    }
}

/// node-redis sends the commands that it has queued as soon as it has reconnected, and does not repeat
/// them. It once got `LOADING` from a node that needed only milliseconds more to join.
#[test]
fn the_first_clients_of_a_node_wait_while_it_joins() {
    const WAIT: Duration = Duration::from_secs(2);
    let mut cluster = Cluster::start(3);
    let node = &mut cluster.nodes[2];
    for _ in 0..3 {
        node.kill();
        node.lose_disk();
        let began = Instant::now();
        node.launch();
        let mut connection = loop {
            match Connection::open(node.ports.client) {
                Ok(connection) => break connection,
                Err(why) => assert!(began.elapsed() < LATER, "{why}"),
            }
        };
        let reply = connection.call(&["GET", "key"]).unwrap();
        let is_refused = matches!(&reply, Value::Error(why) if why.starts_with("LOADING"));
        assert!(!is_refused || began.elapsed() >= WAIT, "refused at once");
        node.await_ready();
    }
}
