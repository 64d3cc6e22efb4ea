//! The encoding of SWIM messages.
//!
//! foca leaves the encoding to its user. Everything has a fixed layout in network byte order, with
//! a tag before each choice. The largest value decoded here is a header of three identities. Each
//! identity is checked ([`Identity::check`]) as it is read, so that foca never sees an invalid one.
//! Truncated or invalid bytes are an error, never a panic.
//!
//! A member that left on purpose is `Down` at incarnation [`LEFT_INCARNATION`]: this mark spreads
//! with SWIM's own gossip. No live member has that incarnation, because a node renews its identity
//! long before.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use bytes::{Buf, BufMut, TryGetError};
use foca::{Codec as _, Header, Message};
use netdb_core::clock::NodeId;

use crate::membership::member::{Identity, IdentityError, LEFT_INCARNATION};
use crate::membership::packet::SWIM_BYTES_MAX;

/// Bytes of the largest identity: id, generation, bump, tag, IPv6 address, port.
const IDENTITY_BYTES_MAX: usize = 8 + 8 + 4 + 1 + 16 + 2;
/// Bytes of the largest header: two identities, incarnation, tag, a third identity, number.
const HEADER_BYTES_MAX: usize = 3 * IDENTITY_BYTES_MAX + 2 + 1 + 1;
/// Bytes of the largest member: identity, incarnation, state.
const MEMBER_BYTES_MAX: usize = IDENTITY_BYTES_MAX + 2 + 1;

/// A SWIM message that cannot be read or written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwimCodecError {
    /// The bytes end too early.
    #[error("a swim message ends too early")]
    Truncated,
    /// The tag is unknown in every version of the protocol.
    #[error("tag {0} is unknown in a swim message")]
    Tag(u8),
    /// An identity is invalid.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Extra bytes follow a complete message.
    #[error("{0} bytes follow a complete swim message")]
    Trailing(usize),
    /// A live member has the incarnation that marks members that left.
    #[error("a live member cannot have incarnation {LEFT_INCARNATION}")]
    Incarnation,
    /// The buffer is too small for the message.
    #[error("no room left in the swim message")]
    Full,
}

impl From<TryGetError> for SwimCodecError {
    fn from(_: TryGetError) -> Self {
        Self::Truncated
    }
}

/// The codec that foca calls.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Codec;

impl foca::Codec<Identity> for Codec {
    type Error = SwimCodecError;

    fn encode_header(
        &mut self,
        header: &Header<Identity>,
        mut buf: impl BufMut,
    ) -> Result<(), SwimCodecError> {
        // foca writes headers only into an empty buffer. Requiring room for the largest header
        // costs nothing, and never leaves half a header behind.
        ensure_room(&buf, HEADER_BYTES_MAX)?;
        put_identity(&mut buf, &header.src);
        buf.put_u16(header.src_incarnation);
        put_identity(&mut buf, &header.dst);
        put_message(&mut buf, &header.message);
        Ok(())
    }

    fn decode_header(&mut self, mut buf: impl Buf) -> Result<Header<Identity>, SwimCodecError> {
        Ok(Header {
            src: take_identity(&mut buf)?,
            src_incarnation: buf.try_get_u16()?,
            dst: take_identity(&mut buf)?,
            message: take_message(&mut buf)?,
        })
    }

    fn encode_member(
        &mut self,
        member: &foca::Member<Identity>,
        mut buf: impl BufMut,
    ) -> Result<(), SwimCodecError> {
        ensure_room(&buf, MEMBER_BYTES_MAX)?;
        put_identity(&mut buf, member.id());
        buf.put_u16(member.incarnation());
        buf.put_u8(match member.state() {
            foca::State::Alive => 0,
            foca::State::Suspect => 1,
            foca::State::Down => 2,
        });
        Ok(())
    }

    fn decode_member(
        &mut self,
        mut buf: impl Buf,
    ) -> Result<foca::Member<Identity>, SwimCodecError> {
        let id = take_identity(&mut buf)?;
        let incarnation = buf.try_get_u16()?;
        let state = match buf.try_get_u8()? {
            0 => foca::State::Alive,
            1 => foca::State::Suspect,
            2 => foca::State::Down,
            tag => return Err(SwimCodecError::Tag(tag)),
        };
        Ok(foca::Member::new(id, incarnation, state))
    }
}

/// A decoded SWIM message, which can be checked before foca acts on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SwimMessage {
    pub(crate) header: Header<Identity>,
    pub(crate) updates: Vec<foca::Member<Identity>>,
}

/// Decodes a whole message; no bytes may follow it.
pub(crate) fn open(mut bytes: &[u8]) -> Result<SwimMessage, SwimCodecError> {
    let header = Codec.decode_header(&mut bytes)?;
    if header.src_incarnation == LEFT_INCARNATION {
        return Err(SwimCodecError::Incarnation);
    }
    let mut updates = Vec::new();
    if bytes.has_remaining() {
        let count = bytes.try_get_u16()?;
        // The count is not trusted: the vector grows only as members are decoded.
        for _ in 0..count {
            let update = Codec.decode_member(&mut bytes)?;
            let is_active = update.state() != foca::State::Down;
            if is_active && update.incarnation() == LEFT_INCARNATION {
                return Err(SwimCodecError::Incarnation);
            }
            updates.push(update);
        }
    }
    match bytes.remaining() {
        0 => Ok(SwimMessage { header, updates }),
        trailing => Err(SwimCodecError::Trailing(trailing)),
    }
}

/// Encodes a message again after some of its updates were removed.
pub(crate) fn close(opened: &SwimMessage) -> Result<Vec<u8>, SwimCodecError> {
    let mut bytes = Vec::with_capacity(SWIM_BYTES_MAX);
    Codec.encode_header(&opened.header, &mut bytes)?;
    if opened.header.message != Message::Announce {
        let count = u16::try_from(opened.updates.len()).map_err(|_| SwimCodecError::Full)?;
        bytes.put_u16(count);
        for update in &opened.updates {
            Codec.encode_member(update, &mut bytes)?;
        }
    }
    Ok(bytes)
}

fn ensure_room(buf: &impl BufMut, bytes: usize) -> Result<(), SwimCodecError> {
    if buf.remaining_mut() < bytes {
        Err(SwimCodecError::Full)
    } else {
        Ok(())
    }
}

fn put_identity(buf: &mut impl BufMut, identity: &Identity) {
    buf.put_u64(identity.id.0);
    buf.put_u64(identity.generation);
    buf.put_u32(identity.bump);
    match identity.addr.ip() {
        IpAddr::V4(ip) => {
            buf.put_u8(4);
            buf.put_slice(&ip.octets());
        }
        IpAddr::V6(ip) => {
            buf.put_u8(6);
            buf.put_slice(&ip.octets());
        }
    }
    buf.put_u16(identity.addr.port());
}

fn take_identity(buf: &mut impl Buf) -> Result<Identity, SwimCodecError> {
    let id = NodeId(buf.try_get_u64()?);
    let generation = buf.try_get_u64()?;
    let bump = buf.try_get_u32()?;
    let ip = match buf.try_get_u8()? {
        4 => IpAddr::V4(Ipv4Addr::from_bits(buf.try_get_u32()?)),
        6 => IpAddr::V6(Ipv6Addr::from_bits(buf.try_get_u128()?)),
        tag => return Err(SwimCodecError::Tag(tag)),
    };
    let addr = SocketAddr::new(ip, buf.try_get_u16()?);
    let identity = Identity {
        id,
        generation,
        bump,
        addr,
    };
    identity.check()?;
    Ok(identity)
}

fn put_message(buf: &mut impl BufMut, message: &Message<Identity>) {
    let mut relayed = |tag: u8, identity: &Identity, number: u8| {
        buf.put_u8(tag);
        put_identity(buf, identity);
        buf.put_u8(number);
    };
    match message {
        Message::PingReq {
            target,
            probe_number,
        } => relayed(2, target, *probe_number),
        Message::IndirectPing {
            origin,
            probe_number,
        } => relayed(3, origin, *probe_number),
        Message::IndirectAck {
            target,
            probe_number,
        } => relayed(4, target, *probe_number),
        Message::ForwardedAck {
            origin,
            probe_number,
        } => relayed(5, origin, *probe_number),
        Message::Ping(number) => buf.put_slice(&[0, *number]),
        Message::Ack(number) => buf.put_slice(&[1, *number]),
        Message::Announce => buf.put_u8(6),
        Message::Feed => buf.put_u8(7),
        Message::Gossip => buf.put_u8(8),
        Message::Broadcast => buf.put_u8(9),
        Message::TurnUndead => buf.put_u8(10),
    }
}

fn take_message(buf: &mut impl Buf) -> Result<Message<Identity>, SwimCodecError> {
    Ok(match buf.try_get_u8()? {
        0 => Message::Ping(buf.try_get_u8()?),
        1 => Message::Ack(buf.try_get_u8()?),
        2 => Message::PingReq {
            target: take_identity(buf)?,
            probe_number: buf.try_get_u8()?,
        },
        3 => Message::IndirectPing {
            origin: take_identity(buf)?,
            probe_number: buf.try_get_u8()?,
        },
        4 => Message::IndirectAck {
            target: take_identity(buf)?,
            probe_number: buf.try_get_u8()?,
        },
        5 => Message::ForwardedAck {
            origin: take_identity(buf)?,
            probe_number: buf.try_get_u8()?,
        },
        6 => Message::Announce,
        7 => Message::Feed,
        8 => Message::Gossip,
        // netdb sends no custom broadcasts, so tag 9 (Broadcast) is rejected.
        10 => Message::TurnUndead,
        tag => return Err(SwimCodecError::Tag(tag)),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::membership::member::{BUMP_MAX, GENERATION_MAX};

    fn identities() -> impl Strategy<Value = Identity> {
        let ip = prop_oneof![
            (1u32..0xdfff_ffff).prop_map(|bits| IpAddr::V4(Ipv4Addr::from_bits(bits))),
            (1u128..u128::MAX >> 8).prop_map(|bits| IpAddr::V6(Ipv6Addr::from_bits(bits))),
        ];
        (
            1..u64::MAX,
            1..=GENERATION_MAX,
            0..=BUMP_MAX,
            ip,
            1..u16::MAX,
        )
            .prop_map(|(id, generation, bump, ip, port)| Identity {
                id: NodeId(id),
                generation,
                bump,
                addr: SocketAddr::new(ip, port),
            })
    }

    fn members() -> impl Strategy<Value = foca::Member<Identity>> {
        let state = prop_oneof![
            Just(foca::State::Alive),
            Just(foca::State::Suspect),
            Just(foca::State::Down)
        ];
        (identities(), 0..LEFT_INCARNATION, state)
            .prop_map(|(id, n, s)| foca::Member::new(id, n, s))
    }

    fn messages() -> impl Strategy<Value = Message<Identity>> {
        (0u8..10, identities(), any::<u8>()).prop_map(|(kind, peer, probe_number)| match kind {
            0 => Message::Ping(probe_number),
            1 => Message::Ack(probe_number),
            2 => Message::PingReq {
                target: peer,
                probe_number,
            },
            3 => Message::IndirectPing {
                origin: peer,
                probe_number,
            },
            4 => Message::IndirectAck {
                target: peer,
                probe_number,
            },
            5 => Message::ForwardedAck {
                origin: peer,
                probe_number,
            },
            6 => Message::Announce,
            7 => Message::Feed,
            8 => Message::Gossip,
            _ => Message::TurnUndead,
        })
    }

    fn opened() -> impl Strategy<Value = SwimMessage> {
        let header = (identities(), 0..LEFT_INCARNATION, identities(), messages()).prop_map(
            |(src, src_incarnation, dst, message)| Header {
                src,
                src_incarnation,
                dst,
                message,
            },
        );
        (header, proptest::collection::vec(members(), 0..20)).prop_map(|(header, mut updates)| {
            if header.message == Message::Announce {
                updates.clear();
            }
            SwimMessage { header, updates }
        })
    }

    proptest! {
        #[test]
        fn what_is_closed_opens_the_same(message in opened()) {
            let bytes = close(&message).unwrap();
            prop_assert!(bytes.len() <= SWIM_BYTES_MAX);
            prop_assert_eq!(open(&bytes).unwrap(), message);
        }

        #[test]
        fn every_truncation_is_an_error(message in opened(), cut in any::<prop::sample::Index>()) {
            let bytes = close(&message).unwrap();
            let header_only = close(&SwimMessage { updates: Vec::new(), ..message.clone() }).unwrap().len() - 2;
            let cut = cut.index(bytes.len());
            // A header alone is a valid message; every other prefix is invalid.
            prop_assume!(cut != header_only);
            prop_assert!(open(&bytes[..cut]).is_err());
        }

        #[test]
        fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..1_400)) {
            let _ = open(&bytes);
        }

        #[test]
        fn a_full_buffer_stays_clean(member in members(), room in 0usize..MEMBER_BYTES_MAX) {
            let mut bytes = Vec::new();
            let result = foca::Codec::encode_member(&mut Codec, &member, (&mut bytes).limit(room));
            prop_assert_eq!(result, Err(SwimCodecError::Full));
            prop_assert!(bytes.is_empty());
        }
    }
}
