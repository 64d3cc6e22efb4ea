//! What depends on the bytes before it: the seals, and the names and lists of a stream.

use bytes::BytesMut;
use netdb_core::clock::{ActorNames, NodeId};
use netdb_core::machine::Instant;
use netdb_gossip::wire::{
    BatchPacker, ClusterKey, DatagramOpener, DatagramSealer, Frame, Handshake, KeyRing, PEERS,
};
use netdb_node::replication::PeerMessage;
use netdb_store::exchange::Digest;

use super::{PARTITION, StreamFrame, actor, clock, dot};

/// The keys of a cluster that has no secret.
pub fn keys_of(cluster: &str) -> KeyRing {
    KeyRing {
        current: ClusterKey::from_name(cluster),
        previous: None,
    }
}

/// Three batches of one stream: a list of settled entries in full, by its place, and as a change.
pub(super) fn batches() -> Vec<(String, Vec<u8>)> {
    let (mut packer, mut heard) = (BatchPacker::new(1_000), ActorNames::default());
    let (mut clock, mut written) = (clock(), Vec::new());
    for (name, start) in [("whole", 3), ("again", 3), ("changed", 4)] {
        clock.add(dot(start, 1));
        clock.settle(&[]);
        let digest = Digest {
            partition: PARTITION,
            asker: actor(1),
            clock: clock.clone(),
        };
        let message = PeerMessage::Digest {
            digest,
            fingerprint: 7,
            mutual: false,
        };
        packer.clear();
        assert_eq!(packer.push(&message), Ok(true));
        let bytes = packer.frame().unwrap().to_vec();
        let read = StreamFrame::decode_with(&bytes, &mut heard, Vec::new());
        assert_eq!(read, Ok(Frame::Batch(vec![message])));
        written.push((format!("list-{name}"), bytes));
    }
    written
}

/// A datagram, a handshake and the first frame behind it, as they are on the network.
pub(super) fn sealed() -> Vec<(String, Vec<u8>)> {
    let (keys, mut datagram) = (keys_of("netdb"), Vec::new());
    let mut sealer = DatagramSealer::new(&keys, NodeId(1), 2);
    sealer
        .seal_into([3; 24], b"payload", &mut datagram)
        .unwrap();
    let opened = DatagramOpener::new(keys.clone(), NodeId(4), 5).open(Instant::ZERO, &datagram);
    assert_eq!(opened.unwrap().payload, b"payload");

    let (mut initiator, greeting) = Handshake::initiator(&keys, PEERS, [6; 32]).unwrap();
    let mut responder = Handshake::responder(keys, PEERS, [7; 32]);
    let mut there = responder.push(&greeting).unwrap().unwrap();
    let mut here = initiator.push(&there.reply).unwrap().unwrap();
    let mut frame = BytesMut::new();
    assert!(
        !here
            .encoder
            .begin(b"frame")
            .unwrap()
            .step(&mut frame)
            .unwrap()
    );
    there.decoder.read_buffer().extend_from_slice(&frame);
    assert_eq!(there.decoder.next_frame().unwrap().unwrap(), "frame");
    let all = [
        ("datagram", datagram),
        ("greeting", greeting),
        ("reply", there.reply),
        ("frame", frame.to_vec()),
    ];
    all.map(|(name, bytes)| (format!("sealed-{name}"), bytes))
        .into()
}
