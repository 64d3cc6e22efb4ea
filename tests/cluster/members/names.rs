//! Names are for people, ids for members: a free name may be given to another node, a lost node
//! comes back by its name, and if several members have had one name, the id tells them apart.

use netdb_resp::Value;

use crate::support::client::Fields;
use crate::support::ports::Ports;
use crate::support::{Cluster, Connection, LATER, Node, SOON, eventually, finish, netdb, same};

/// Starts a member of `cluster` again under another name and at another address.
#[track_caller]
fn rename(cluster: &mut Cluster, at: usize, name: &str) {
    let node = &mut cluster.nodes[at];
    assert!(node.stop().success());
    node.name = name.to_owned();
    node.ports = Ports::free();
    node.start();
}

fn member(node: &Node, is_it: impl Fn(&Fields) -> bool) -> Fields {
    let members = node.members().expect("members");
    members.into_iter().find(is_it).expect("the member")
}

fn id(node: &Node, name: &str) -> String {
    member(node, |member| member["name"] == name)["id"].clone()
}

#[test]
fn an_old_name_that_is_free_may_be_given_to_a_new_node() {
    let mut cluster = Cluster::start(2);
    cluster.nodes[0].put("key", "value");
    let renamed = id(&cluster.nodes[0], "n2");
    rename(&mut cluster, 1, "renamed");
    cluster.await_whole();
    let mut new = cluster.prepare();
    new.name = "n2".to_owned();
    new.start();
    cluster.nodes.push(new);
    cluster.await_whole();
    let new = id(&cluster.nodes[0], "n2");
    assert_eq!(id(&cluster.nodes[0], "renamed"), renamed);
    assert_ne!(new, renamed);
    // The directory now has an identity, so its node is the same member under any name.
    rename(&mut cluster, 2, "again");
    cluster.await_whole();
    assert_eq!(id(&cluster.nodes[0], "again"), new);
    for node in &cluster.nodes {
        node.await_value("key", Some("value"));
    }
}

#[test]
fn a_lost_node_has_its_place_again_by_the_name_that_it_had_last() {
    let mut cluster = Cluster::start(2);
    cluster.nodes[0].put("key", "value");
    rename(&mut cluster, 1, "renamed");
    cluster.await_whole();
    let before = id(&cluster.nodes[0], "renamed");
    for in_memory in [false, true] {
        let node = &mut cluster.nodes[1];
        node.kill();
        node.lose_disk();
        if in_memory {
            node.more.push("--memory".to_owned());
        }
        node.start();
        cluster.await_whole();
        assert_eq!(id(&cluster.nodes[0], "renamed"), before);
        cluster.nodes[1].await_value("key", Some("value"));
    }
}

/// The output of the program, and whether it succeeded.
fn tell(node: &Node, words: &[&str]) -> (bool, String) {
    let client = node.ports.client.to_string();
    let (command, rest) = words.split_first().expect("a command");
    let arguments = [&[*command, "--node", &client], rest].concat();
    let output = finish(&mut netdb(arguments), "");
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said).into_owned();
    (output.status.success(), said)
}

#[test]
fn of_members_with_one_name_the_id_says_which_is_meant() {
    let mut cluster = Cluster::start(3);
    rename(&mut cluster, 2, "n2");
    cluster.await_whole();
    let (second, third) = (cluster.nodes[1].seed(), cluster.nodes[2].seed());
    for node in &cluster.nodes {
        eventually("it says so", LATER, || {
            let log = node.log();
            let says = |line: &&str| {
                line.contains("WARN") && line.contains("two live members have the same name")
            };
            let lines: Vec<&str> = log.lines().filter(says).collect();
            let is_said = |line: &&str| line.contains(&second) && line.contains(&third);
            same(lines.iter().map(is_said).collect::<Vec<_>>(), vec![true])
        });
    }
    let first = &cluster.nodes[0];
    let third = member(first, |member| member["cluster"] == third)["id"].clone();
    let (_, shown) = tell(first, &["exec", "members"]);
    assert!(shown.contains(&third), "{shown}");
    for command in [&["remove", "n2"][..], &["plan", "--leave", "n2"]] {
        let (is_done, said) = tell(first, command);
        assert!(!is_done && said.contains("give the id"), "{said}");
    }
    let (is_done, said) = tell(first, &["plan", "--leave", &third]);
    assert!(is_done, "{said}");

    let mut replacing = cluster.prepare();
    replacing.more = ["--replace", "n2"].map(str::to_owned).into();
    let said = replacing.start_or_refusal().expect("which one?");
    assert!(said.contains("give the id"), "{said}");

    cluster.nodes[2].kill();
    eventually("it has failed", LATER, || {
        let member = member(&cluster.nodes[0], |member| member["id"] == third);
        same(member["state"].as_str(), "failed")
    });
    let (is_done, said) = tell(&cluster.nodes[0], &["remove", &third]);
    assert!(is_done, "{said}");
}

#[test]
fn a_write_that_no_other_member_has_confirmed_yet_says_that_the_node_still_joins() {
    let mut cluster = Cluster::start(2);
    for node in &mut cluster.nodes {
        node.kill();
    }
    let node = &mut cluster.nodes[1];
    node.more = ["--write-timeout", "1s"].map(str::to_owned).into();
    node.environment.clear();
    node.launch();
    let client = node.ports.client;
    let mut connection = eventually("its client port", SOON, || Connection::open(client));
    let said = connection.call(&["SET", "key", "value"]);
    let Ok(Value::Error(said)) = said else {
        panic!("{said:?}");
    };
    assert!(
        said.starts_with("TIMEOUT ") && said.contains("still joining"),
        "{said}"
    );
}
