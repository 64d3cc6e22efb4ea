//! A node meets one of a93a078, which this test plays with the recorded bytes of that release.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};

use bytes::BytesMut;
use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_gossip::membership::{Fingerprint, JoinRefusal, Packet};
use netdb_gossip::wire::{
    Datagram, DatagramOpener, DatagramSealer, Established, Frame, Handshake, PEERS,
};
use rand::RngExt;

use super::frames::{StreamFrame, keys_of};
use super::samples::sample;
use crate::support::{Cluster, Node, SOON, eventually};

const REMEDY: &str = "upgrade all members by way of e69b8ac0, or stop all nodes";

/// The id in the samples.
const OLD: NodeId = NodeId(1);

fn recorded(name: &str) -> Vec<u8> {
    let lines = fs::read_to_string(sample("protocol-5.txt")).unwrap();
    let mut lines = lines.lines().filter_map(|line| line.split_once(' '));
    let (_, hex) = lines.find(|(known, _)| *known == name).unwrap();
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(byte).collect()
}

/// Waits until the log has lines with `what` and the remedy, and returns how many.
#[track_caller]
fn warnings(node: &Node, what: &str) -> usize {
    eventually(what, SOON, || {
        let log = node.log();
        let is_it = |line: &&str| {
            [what, REMEDY, "WARN"]
                .iter()
                .all(|part| line.contains(part))
        };
        match log.lines().filter(is_it).count() {
            0 => Err(node.log_tail()),
            count => Ok(count),
        }
    })
}

/// The datagram socket of the old node.
struct Datagrams {
    socket: UdpSocket,
    sealer: DatagramSealer,
    opener: DatagramOpener,
}

impl Datagrams {
    fn new(cluster: &str) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        let keys = keys_of(cluster);
        Self {
            socket,
            sealer: DatagramSealer::new(&keys, OLD, 1),
            opener: DatagramOpener::new(keys, OLD, 1),
        }
    }

    fn send(&mut self, to: &Node, payload: &[u8]) {
        let mut sealed = Vec::new();
        self.sealer
            .seal_into(rand::rng().random(), payload, &mut sealed)
            .unwrap();
        self.socket.send_to(&sealed, to.ports.cluster).unwrap();
    }

    /// The next packet that `pick` wants.
    fn receive<T>(&mut self, pick: impl Fn(Packet) -> Option<T>) -> T {
        let mut buffer = [0; 2_000];
        loop {
            let length = self.socket.recv(&mut buffer).unwrap();
            let opened = self.opener.open(Instant::ZERO, &buffer[..length]).unwrap();
            if let Ok(Datagram::Control(packet)) = Datagram::decode(&opened.payload)
                && let Some(picked) = pick(packet)
            {
                return picked;
            }
        }
    }
}

/// A stream of the old node, after the handshake.
struct Stream(TcpStream, Established);

impl Stream {
    fn shake(mut stream: TcpStream, mut handshake: Handshake) -> Self {
        stream.set_read_timeout(Some(SOON)).unwrap();
        loop {
            if let Some(established) = handshake.push(&some_of(&mut stream)).unwrap() {
                stream.write_all(&established.reply).unwrap();
                return Self(stream, established);
            }
        }
    }

    fn send(&mut self, frame: &[u8]) {
        let mut sealed = BytesMut::new();
        let mut sealing = self.1.encoder.begin(frame).unwrap();
        while sealing.step(&mut sealed).unwrap() {}
        self.0.write_all(&sealed).unwrap();
    }

    fn receive(&mut self) -> StreamFrame {
        loop {
            if let Some(frame) = self.1.decoder.next_frame().unwrap() {
                return StreamFrame::decode(&frame).unwrap();
            }
            let bytes = some_of(&mut self.0);
            self.1.decoder.read_buffer().extend_from_slice(&bytes);
        }
    }
}

fn some_of(stream: &mut TcpStream) -> Vec<u8> {
    let mut buffer = [0; 512];
    let length = stream.read(&mut buffer).unwrap();
    assert!(length > 0, "the node closed the stream");
    buffer[..length].to_vec()
}

#[test]
fn an_older_node_that_asks_to_join_or_opens_a_stream_is_refused_and_logged_seldom() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let mut old = Datagrams::new(&node.cluster);
    for _ in 0..3 {
        old.send(node, &recorded("datagram-knock"));
        let refusal = old.receive(|packet| match packet {
            Packet::Refused { nonce: 7, refusal } => Some(refusal),
            other => panic!("{other:?}"),
        });
        assert!(matches!(
            refusal,
            JoinRefusal::Fingerprint(Fingerprint { protocol: 12, .. })
        ));
    }
    for _ in 0..3 {
        let mut stream = TcpStream::connect(node.ports.cluster).unwrap();
        let keys = keys_of(&node.cluster);
        let (handshake, greeting) =
            Handshake::initiator(&keys, PEERS, rand::rng().random()).unwrap();
        stream.write_all(&greeting).unwrap();
        let mut stream = Stream::shake(stream, handshake);
        stream.send(&recorded("hello"));
        let answer = stream.receive();
        assert!(
            matches!(&answer, Frame::Refused(reason) if reason.contains(REMEDY)),
            "{answer:?}"
        );
    }
    assert_eq!(warnings(node, "refused by or refusing a node"), 1);
    assert_eq!(warnings(node, "dropped a stream"), 1);
    assert_eq!(node.members().unwrap().len(), 1);
}

#[test]
fn an_older_seed_that_welcomes_is_not_joined() {
    older_seed_is_not_joined("datagram-welcome");
}

#[test]
fn an_older_seed_that_refuses_is_not_joined() {
    older_seed_is_not_joined("datagram-refused-settings");
}

/// The seed answers with the recorded datagram of that name.
fn older_seed_is_not_joined(name: &str) {
    let mut cluster = Cluster::new();
    let mut old = Datagrams::new(&cluster.name);
    let seed = old.socket.local_addr().unwrap().to_string();
    let mut node = cluster.prepare().seeds([seed]);
    node.launch();
    let asked = old.receive(|packet| match packet {
        Packet::Hello(hello) => Some(hello.nonce),
        other => panic!("{other:?}"),
    });
    let mut answer = Datagram::decode(&recorded(name)).unwrap();
    match &mut answer {
        Datagram::Control(Packet::Welcome(welcome)) => welcome.nonce = asked,
        Datagram::Control(Packet::Refused { nonce, .. }) => *nonce = asked,
        other => panic!("{other:?}"),
    }
    old.send(&node, &answer.encode().unwrap());
    assert_eq!(warnings(&node, "refused by or refusing a node"), 1);
    node.await_ready();
    assert_eq!(node.members().unwrap().len(), 1);
}

/// A member of e69b8ac0 reports older members, so this node dials them. Here a node of this release
/// plays that member: it is killed, and the old node answers at its address.
#[test]
fn an_older_node_that_answers_at_the_address_of_a_member_gets_no_link() {
    let mut cluster = Cluster::start(2);
    // Killed, it stays a member for some seconds, in which the other node dials it again.
    cluster.nodes[1].kill();
    let listener = TcpListener::bind(cluster.nodes[1].ports.cluster).unwrap();
    listener.set_nonblocking(true).unwrap();
    let (stream, _) = eventually("a stream", SOON, || {
        listener.accept().map_err(|error| error.to_string())
    });
    stream.set_nonblocking(false).unwrap();
    let handshake = Handshake::responder(keys_of(&cluster.name), PEERS, rand::rng().random());
    let mut stream = Stream::shake(stream, handshake);
    assert!(matches!(stream.receive(), Frame::Hello(hello) if hello.protocol == 13));
    stream.send(&recorded("hello"));
    assert_eq!(warnings(&cluster.nodes[0], "no link to a member"), 1);
}
