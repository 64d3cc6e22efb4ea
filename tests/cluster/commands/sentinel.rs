//! What clients of a Sentinel are told.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use netdb_resp::Value;

use crate::support::ports::Ports;
use crate::support::{Cluster, Connection, LATER, Node, call, eventually, same};

const WHO: &str = "SENTINEL get-master-addr-by-name mymaster";

fn address(node: &Node) -> Value {
    Value::bulks(["127.0.0.1".to_owned(), node.ports.client.port().to_string()])
}

/// Waits until all name their primary, which is among them.
fn master(nodes: &[Node]) -> usize {
    eventually("all name the primary", LATER, || {
        let primary = nodes[0].status()?.remove("decisions_primary");
        let at = nodes
            .iter()
            .position(|node| Some(&node.name) == primary.as_ref())
            .ok_or("none")?;
        nodes
            .iter()
            .try_for_each(|node| same(call(node, WHO), address(&nodes[at])))
            .map(|()| at)
    })
}

#[test]
fn both_ports_tell_when_the_named_node_has_died() {
    let (mut cluster, ports) = (Cluster::new(), [(); 3].map(|()| Ports::free().client));
    for port in &ports {
        cluster.add_with(&["--sentinel", &port.to_string()]);
    }
    cluster.await_whole();
    let listen = |port| {
        let mut stream = TcpStream::connect(port).unwrap();
        stream.set_read_timeout(Some(LATER)).unwrap();
        stream.write_all(b"SUBSCRIBE +switch-master\r\n").unwrap();
        let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
        assert!(lines.any(|line| line == ":1"));
        lines
    };
    let mut heard = Vec::from_iter(
        ports
            .into_iter()
            .zip(&cluster.nodes)
            .map(|(own, node)| [own, node.ports.client].map(listen)),
    );
    let old = eventually("a group", LATER, || {
        same(&*cluster.nodes[0].status()?["decisions_mode"], "majority")
            .map(|()| master(&cluster.nodes))
    });

    drop((cluster.nodes.remove(old), heard.remove(old)));
    let new = format!(
        " {}",
        cluster.nodes[master(&cluster.nodes)].ports.client.port()
    );
    for lines in heard.iter_mut().flatten() {
        assert!(lines.any(|line| line.starts_with("mymaster 127.0.0.1 ") && line.ends_with(&new)));
    }
}

#[test]
fn the_port_of_its_own_has_its_own_password_and_no_data() {
    let (mut cluster, port) = (Cluster::new(), Ports::free().client);
    let file = cluster.directory().join("password");
    std::fs::write(&file, "own\r\n").unwrap();
    let node = cluster.add_with(&[
        "--sentinel",
        &port.to_string(),
        "--sentinel-name",
        "shop",
        "--sentinel-password-file",
        file.to_str().unwrap(),
    ]);
    call(node, "CONFIG SET requirepass data");
    let mut client = Connection::open(port).unwrap();
    for (line, part) in [
        (WHO, "NOAUTH"),
        ("AUTH data", "WRONGPASS"),
        ("AUTH own", "OK"),
        (WHO, &node.ports.client.port().to_string()),
        ("SENTINEL masters", "shop"),
        ("GET key", "unknown command"),
        ("CONFIG SET requirepass x", "unknown command"),
    ] {
        let reply = format!(
            "{:?}",
            client.call(&Vec::from_iter(line.split(' '))).unwrap()
        );
        assert!(reply.contains(part), "{line}: {reply}");
    }
}
