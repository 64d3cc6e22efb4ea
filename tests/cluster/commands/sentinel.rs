//! What clients of a Sentinel are told.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use netdb_resp::Value;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::support::authority::Authority;
use crate::support::client::fields;
use crate::support::ports::Ports;
use crate::support::reshard::await_group;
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
        // node-redis listens only to the second, and by a pattern.
        let subscriptions = b"SUBSCRIBE +switch-master\r\nPSUBSCRIBE +slave\r\n";
        stream.write_all(subscriptions).unwrap();
        let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
        assert!(lines.any(|line| line == ":2"));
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

    // Only the node that dies is asked for this name.
    call(&cluster.nodes[old], "SENTINEL master cache");
    drop((cluster.nodes.remove(old), heard.remove(old)));
    let new = format!(
        " {}",
        cluster.nodes[master(&cluster.nodes)].ports.client.port()
    );
    for lines in heard.iter_mut().flatten() {
        for start in ["cache 127.0.0.1 ", "mymaster 127.0.0.1 "] {
            assert!(lines.any(|line| line.starts_with(start) && line.ends_with(&new)));
        }
        let end = format!(" @ cache 127.0.0.1{new}");
        assert!(lines.any(|line| line.starts_with("slave 127.0.0.1:") && line.ends_with(&end)));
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

#[test]
fn a_client_that_asks_for_replicas_finds_them() {
    let cluster = Cluster::start(3);
    await_group(&cluster.nodes);
    let master = &cluster.nodes[master(&cluster.nodes)];
    let is_replica = |node: &Node| {
        let [role, info] =
            ["ROLE", "INFO replication"].map(|line| format!("{:?}", call(node, line)));
        role.contains("slave") && info.contains("role:slave")
    };
    assert!(!cluster.nodes.iter().any(is_replica));
    eventually("the others are replicas", LATER, || {
        let Value::Array(named) = call(master, "SENTINEL replicas mymaster") else {
            panic!("no list");
        };
        let named = Vec::from_iter(named.into_iter().flat_map(fields));
        cluster.nodes.iter().try_for_each(|node| {
            let is_named = named
                .iter()
                .any(|one| one["name"] == node.ports.client.to_string());
            same([is_named, is_replica(node)], [node.name != master.name; 2])
        })
    });
}

#[test]
fn a_failover_sends_a_client_with_tls_to_a_host_name_and_a_port_with_tls() {
    let (mut cluster, ports) = (Cluster::new(), [(); 3].map(|()| Ports::free().client));
    let authority = Authority::new(cluster.directory(), "ca");
    let [cert, key] = authority.sign("node", &["localhost"]);
    for port in ports {
        cluster.add_with(&[
            &format!("--tls-client={port}"),
            &format!("--tls-cert={}", cert.display()),
            &format!("--tls-key={}", key.display()),
            "--announce-hostname=localhost",
        ]);
    }
    let primary = || {
        let name = await_group(&cluster.nodes);
        cluster
            .nodes
            .iter()
            .position(|node| node.name == name)
            .unwrap()
    };
    let old = primary();
    let asked = (old + 1) % 3;

    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_file(&authority.ca).unwrap())
        .unwrap();
    #[allow(deprecated, reason = "the product builds no other provider")]
    let config =
        ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
    let tls = ClientConnection::new(config.into(), "localhost".try_into().unwrap()).unwrap();
    let mut stream = StreamOwned::new(tls, TcpStream::connect(ports[asked]).unwrap());
    stream.sock.set_read_timeout(Some(LATER)).unwrap();
    stream.write_all(b"SUBSCRIBE +switch-master\r\n").unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert!(lines.any(|line| line == ":1"));

    eventually("the addresses of all are known", LATER, || {
        let master = fields(call(&cluster.nodes[asked], "SENTINEL master mymaster"))?;
        same(&*master["num-slaves"], "2")
    });
    assert_eq!(
        call(&cluster.nodes[asked], "SENTINEL failover mymaster"),
        Value::ok()
    );
    let new = eventually("another primary", LATER, || {
        Some(primary())
            .filter(|new| *new != old)
            .ok_or("the same".to_owned())
    });
    let end = format!(" localhost {}", ports[new].port());
    assert!(lines.any(|line| line.starts_with("mymaster localhost ") && line.ends_with(&end)));
}

#[test]
fn both_ports_share_the_limit_of_clients() {
    let (mut cluster, port) = (Cluster::new(), Ports::free().client);
    let node = cluster.add_with(&["--sentinel", &port.to_string(), "--clients-max", "4"]);
    let served = |port| {
        let mut client = Connection::open(port)?;
        same(client.call(&["PING"])?, Value::simple("PONG")).map(|()| client)
    };
    let mut open = Vec::new();
    for port in [port, node.ports.client] {
        open.extend([(); 2].map(|()| eventually("a place", LATER, || served(port))));
        assert!(served(port).is_err());
    }
    open.remove(0);
    eventually("the free place", LATER, || served(node.ports.client));
}
