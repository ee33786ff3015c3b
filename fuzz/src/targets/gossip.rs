//! Fuzzes gossip: raw datagrams, correctly authenticated datagrams with arbitrary contents, and the state
//! that nodes publish about themselves.

use std::net::SocketAddr;
use std::time::Duration;

use arbitrary::{Result, Unstructured};
use weft_core::cluster::gossip::announcement::NodeAnnouncement;
use weft_core::cluster::gossip::exchange::{DatagramExchange, Received};
use weft_core::cluster::gossip::key::{GossipKey, KeyRing};
use weft_core::cluster::gossip::packet::{IncarnationId, Packet, PacketKind};

pub fn run(data: &[u8]) {
    let keys = KeyRing { own: GossipKey::from_cluster("shop"), others: Vec::new() };
    let mut node = DatagramExchange::new(IncarnationId(1));
    let from = SocketAddr::from(([10, 0, 0, 1], 7400));
    let _ = node.receive(Duration::ZERO, &keys, from, data);
    let mut u = Unstructured::new(data);
    for second in 0.. {
        let Ok(datagram) = sealed(&mut u, &keys) else { break };
        let now = Duration::from_secs(second);
        if let Ok(Received::Message(_)) = node.receive(now, &keys, from, &datagram) {
            assert!(node.receive(now, &keys, from, &datagram).is_err(), "a message is taken twice");
        }
        node.send(now, &keys, from, &datagram);
    }
    let Ok(text) = std::str::from_utf8(data) else { return };
    let said = NodeAnnouncement::from_pairs(text.lines().filter_map(|line| line.split_once('=')));
    let pairs = said.to_pairs();
    assert_eq!(NodeAnnouncement::from_pairs(pairs.iter().map(|(key, value)| (&key[..], &value[..]))), said);
}

fn sealed(u: &mut Unstructured, keys: &KeyRing) -> Result<Vec<u8>> {
    if u.is_empty() {
        return Err(arbitrary::Error::NotEnoughData);
    }
    let kind = *u.choose(&[PacketKind::Part, PacketKind::Part, PacketKind::Probe, PacketKind::ProbeReply])?;
    let [from, to, number, part, parts, length]: [u8; 6] = u.arbitrary()?;
    let body = u.bytes(usize::from(length).min(u.len()))?;
    let (from, to, number) =
        (IncarnationId(u64::from(from)), IncarnationId(u64::from(to)), u64::from(number));
    Ok(Packet { kind, from, to, number, part, parts, body }.seal(keys))
}
