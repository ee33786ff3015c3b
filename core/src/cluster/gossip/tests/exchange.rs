//! Tests how gossip messages are split, authenticated and reassembled, and that replays are rejected.

use std::net::SocketAddr;
use std::time::Duration;

use proptest::prelude::*;

use crate::cluster::gossip::exchange::{DatagramExchange, MESSAGE_BYTES_MAX, Received};
use crate::cluster::gossip::key::{GossipKey, KeyRing};
use crate::cluster::gossip::packet::{IncarnationId, PACKET_BYTES_MAX, Packet, PacketKind, PacketRejection};

fn ring(token: &str, cluster: &str) -> KeyRing {
    KeyRing { own: GossipKey::from_token(token.as_bytes(), cluster), others: Vec::new() }
}

fn keys() -> KeyRing {
    ring("secret", "shop")
}

fn at(port: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], port))
}

const NOW: Duration = Duration::from_secs(100);

/// A node at port 1 that knows the one at port 2.
fn acquainted() -> (DatagramExchange, DatagramExchange) {
    let (mut a, mut b) = (DatagramExchange::new(IncarnationId(1)), DatagramExchange::new(IncarnationId(2)));
    let knock = a.send(NOW, &keys(), at(2), b"lost");
    assert_eq!(knock.len(), 1, "nothing is said to nobody");
    let answer = b.receive(NOW, &keys(), at(1), &knock[0]);
    let Ok(Received::Answer(welcome)) = answer else { panic!("{answer:?}") };
    assert_eq!(a.receive(NOW, &keys(), at(2), &welcome), Ok(Received::Nothing));
    (a, b)
}

#[test]
fn a_message_arrives_once_however_often_its_datagram_does() {
    let (mut a, mut b) = acquainted();
    let announcement = a.send(NOW, &keys(), at(2), b"hello");
    assert_eq!(announcement.len(), 1);
    assert_eq!(b.receive(NOW, &keys(), at(1), &announcement[0]), Ok(Received::Message(b"hello".to_vec())));
    for _ in 0..3 {
        assert_eq!(b.receive(NOW, &keys(), at(9), &announcement[0]), Err(PacketRejection::Stale));
    }
    // The receiver can reply without a probe.
    assert_eq!(b.send(NOW, &keys(), at(1), b"hello").len(), 1);
}

#[test]
fn late_messages_are_taken_within_the_window_and_refused_behind_it() {
    let (mut a, mut b) = acquainted();
    let announcement: Vec<_> = (0..200u8).flat_map(|n| a.send(NOW, &keys(), at(2), &[n])).collect();
    let mut hear = |n: u8| b.receive(NOW, &keys(), at(1), &announcement[usize::from(n)]);
    for n in [100, 37, 99, 101, 199, 136] {
        assert_eq!(hear(n), Ok(Received::Message(vec![n])), "{n}");
    }
    for n in [100, 37, 135, 136, 199, 0] {
        assert_eq!(hear(n), Err(PacketRejection::Stale), "{n}");
    }
}

#[test]
fn what_was_said_to_a_node_does_not_reach_the_one_that_follows_it() {
    let (mut a, mut b) = acquainted();
    let recorded = a.send(NOW, &keys(), at(2), b"old");
    b.receive(NOW, &keys(), at(1), &recorded[0]).expect("it is for b");
    let mut restarted = DatagramExchange::new(IncarnationId(3));
    let answer = restarted.receive(NOW, &keys(), at(1), &recorded[0]);
    let Ok(Received::Outdated(welcome)) = answer else { panic!("{answer:?}") };
    // The reply tells the sender the new incarnation.
    assert_eq!(a.receive(NOW, &keys(), at(2), &welcome), Ok(Received::Nothing));
    let announcement = a.send(NOW, &keys(), at(2), b"new");
    assert_eq!(
        restarted.receive(NOW, &keys(), at(1), &announcement[0]),
        Ok(Received::Message(b"new".to_vec()))
    );
}

#[test]
fn a_node_that_answers_from_another_address_is_found_at_the_one_dialled() {
    let (mut a, mut b) = (DatagramExchange::new(IncarnationId(1)), DatagramExchange::new(IncarnationId(2)));
    let knock = a.send(NOW, &keys(), at(2), b"lost");
    let Ok(Received::Answer(welcome)) = b.receive(NOW, &keys(), at(1), &knock[0]) else {
        panic!("no answer")
    };
    assert_eq!(a.receive(NOW, &keys(), at(77), &welcome), Ok(Received::Nothing));
    let announcement = a.send(NOW, &keys(), at(2), b"hello");
    assert_eq!(b.receive(NOW, &keys(), at(1), &announcement[0]), Ok(Received::Message(b"hello".to_vec())));
    // Nothing arrives from the dialled address itself, so it is probed again after a while.
    assert_eq!(a.send(NOW + Duration::from_secs(1), &keys(), at(2), b"hello").len(), 2);
}

#[test]
fn a_node_hears_neither_itself_nor_another_cluster_or_token() {
    let (mut a, mut b) = acquainted();
    let announcement = a.send(NOW, &keys(), at(2), b"hello");
    assert_eq!(a.receive(NOW, &keys(), at(1), &announcement[0]), Ok(Received::Nothing));
    for other in [ring("other", "shop"), ring("secret", "shop2")] {
        assert_eq!(b.receive(NOW, &other, at(1), &announcement[0]), Err(PacketRejection::Forged));
    }
    let both = KeyRing { others: vec![keys().own], ..ring("other", "shop") };
    assert_eq!(b.receive(NOW, &both, at(1), &announcement[0]), Ok(Received::Message(b"hello".to_vec())));
}

#[test]
fn the_longest_message_arrives_and_a_longer_one_is_not_begun() {
    let (mut a, mut b) = acquainted();
    let message = vec![7; MESSAGE_BYTES_MAX];
    let parts = a.send(NOW, &keys(), at(2), &message);
    let heard: Vec<_> = parts.iter().map(|part| b.receive(NOW, &keys(), at(1), part)).collect();
    assert_eq!((heard.len(), heard.last()), (255, Some(&Ok(Received::Message(message.clone())))));
    assert_eq!(a.send(NOW, &keys(), at(2), &[message, vec![7]].concat()), Vec::<Vec<u8>>::new());
}

#[test]
fn the_format_is_told_before_the_seal() {
    let (mut a, mut b) = acquainted();
    let mut announcement = a.send(NOW, &keys(), at(2), b"hello").remove(0);
    announcement[0] = 2;
    assert_eq!(b.receive(NOW, &keys(), at(1), &announcement), Err(PacketRejection::Version(2)));
}

proptest! {
    #[test]
    fn long_messages_arrive_in_any_order_of_their_parts(
        bytes in 0..20_000usize,
        order in Just((0..20).collect::<Vec<usize>>()).prop_shuffle(),
    ) {
        let (mut a, mut b) = acquainted();
        let message: Vec<u8> = (0..bytes).map(|n| (n % 251) as u8).collect();
        let parts = a.send(NOW, &keys(), at(2), &message);
        prop_assert!(parts.iter().all(|part| part.len() <= PACKET_BYTES_MAX));
        let mut heard = Vec::new();
        for part in order.into_iter().filter_map(|at| parts.get(at)) {
            match b.receive(NOW, &keys(), at(1), part) {
                Ok(Received::Message(message)) => heard.push(message),
                other => prop_assert_eq!(other, Ok(Received::Nothing)),
            }
        }
        prop_assert!(heard == [message] || (bytes == 0 && heard.is_empty()));
    }

    #[test]
    fn a_datagram_with_any_bit_changed_is_refused(byte in 0usize..65, bit in 0..8u8) {
        let (mut a, mut b) = acquainted();
        let mut announcement = a.send(NOW, &keys(), at(2), b"hello").remove(0);
        prop_assert_eq!(announcement.len(), 65);
        announcement[byte] ^= 1u8 << bit;
        prop_assert!(b.receive(NOW, &keys(), at(1), &announcement).is_err());
    }

    #[test]
    fn no_datagram_makes_the_reader_panic(bytes: Vec<u8>, from: u64, to in 0..4u64, number: u64, part: u8) {
        let mut b = acquainted().1;
        let _ = b.receive(NOW, &keys(), at(1), &bytes);
        // Nor does a sender that has the key but sends nonsense.
        for kind in [PacketKind::Probe, PacketKind::ProbeReply, PacketKind::Part] {
            for parts in [0, 1, part, 255] {
                let (from, to) = (IncarnationId(from), IncarnationId(to));
                let packet = Packet { kind, from, to, number, part, parts, body: &bytes };
                let _ = b.receive(NOW, &keys(), at(1), &packet.seal(&keys()));
            }
        }
    }
}
