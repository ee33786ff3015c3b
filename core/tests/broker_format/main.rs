//! The decisions behind replication through a message broker: the message format, the window and the membership.

use std::net::SocketAddr;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use weft_core::cluster::gossip::announcement::NodeAnnouncement;
use weft_core::cluster::gossip::liveness::{GossipMember, Members, NodeLocation, NodeRun};
use weft_core::cluster::gossip::relayed::{MemberList, RELAYED_EVERY, RelayedMember, RelayedMembers};
use weft_core::cluster::site::health::{DependencyHealth, HealthThresholds};
use weft_core::transport::link::broker::address::BrokerAddress;
use weft_core::transport::link::broker::message::{BROKER_MESSAGE_BYTES_MAX, BrokerMessage};
use weft_core::transport::link::broker::repeats::{REMEMBERED_MAX, RecentMessages};
use weft_core::transport::link::broker::window::{BrokerWindow, WINDOW_BYTES_MAX, WINDOW_BYTES_MIN};

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn message<'a>(name: &'a str, datagrams: &'a [Vec<u8>]) -> BrokerMessage<'a> {
    let datagrams = datagrams.iter().map(Vec::as_slice).collect();
    BrokerMessage { cluster: name, sender: name, recipient: name, datagrams }
}

proptest! {
    #[test]
    fn a_message_is_read_back_and_any_damage_is_noticed(
        name in "[a-z0-9_-]{1,64}",
        datagrams in vec(vec(any::<u8>(), 1..300), 1..=3),
        place in any::<usize>(),
        bit in 0..8_u8,
    ) {
        let mut bytes = message(&name, &datagrams).encode();
        prop_assert_eq!(BrokerMessage::decode(&bytes).map(|(read, _)| read), Ok(message(&name, &datagrams)));
        let place = place % bytes.len();
        prop_assert!(BrokerMessage::decode(&bytes[..place]).is_err());
        bytes[place] ^= 1 << bit;
        prop_assert!(BrokerMessage::decode(&bytes).is_err());
    }
}

#[test]
fn the_largest_message_fits_the_limit_and_others_are_refused() {
    let name = "n".repeat(64);
    let largest = message(&name, &vec![vec![7; 16_000]; 3]).encode();
    assert!(largest.len() <= BROKER_MESSAGE_BYTES_MAX && BrokerMessage::decode(&largest).is_ok());
    for datagrams in [vec![], vec![vec![]], vec![vec![7; 16_001]], vec![vec![7]; 4]] {
        assert!(BrokerMessage::decode(&message(&name, &datagrams).encode()).is_err());
    }
}

#[test]
fn a_host_named_broker_is_not_taken_for_one() {
    let address = BrokerAddress { broker: "bus", node: "bj-1" };
    assert_eq!(BrokerAddress::parse(&address.to_string()), Some(address));
    assert_eq!(BrokerAddress::parse("broker:7400"), None);
}

#[test]
fn repeats_are_recognised_within_a_limited_memory() {
    let mut recent = RecentMessages::default();
    assert!((0..=REMEMBERED_MAX as u64).all(|checksum| recent.is_new(checksum)));
    assert!(!recent.is_new(1) && recent.is_new(0));
}

/// Runs rounds of one packet each, and returns the window after them.
fn rounds(
    window: &mut BrokerWindow,
    now: &mut Duration,
    count: u32,
    round_trip: Duration,
    is_full: bool,
) -> u64 {
    for _ in 0..count {
        window.acknowledged(*now, *now + round_trip, is_full);
        *now += round_trip;
    }
    window.bytes()
}

#[test]
fn the_window_follows_the_queueing_delay() {
    let (mut window, mut now) = (BrokerWindow::default(), Duration::ZERO);
    assert_eq!(rounds(&mut window, &mut now, 5, ms(100), false), WINDOW_BYTES_MIN, "it is not used");
    assert_eq!(rounds(&mut window, &mut now, 1, ms(140), true), 2 * WINDOW_BYTES_MIN);
    assert_eq!(rounds(&mut window, &mut now, 5, ms(300), true), 2 * WINDOW_BYTES_MIN);
    assert_eq!(rounds(&mut window, &mut now, 5, ms(100), true), WINDOW_BYTES_MAX);
    assert_eq!(rounds(&mut window, &mut now, 1, ms(400), true), WINDOW_BYTES_MAX / 2);
    assert_eq!(rounds(&mut window, &mut now, 9, ms(3_000), true), WINDOW_BYTES_MIN);
    assert_eq!(rounds(&mut window, &mut now, 210, ms(3_000), true), WINDOW_BYTES_MAX, "the path has changed");
}

fn site(alive: &[(&str, bool)]) -> Members {
    let member = |(id, alive): &(&str, bool)| {
        let run =
            NodeRun { id: (*id).to_owned(), generation: 1, address: SocketAddr::from(([10, 0, 0, 1], 7400)) };
        let place = NodeLocation { site: "bj".to_owned(), ..NodeLocation::default() };
        let announcement = NodeAnnouncement { config: 17, ..NodeAnnouncement::default() };
        ((*id).to_owned(), GossipMember { run, place, alive: *alive, announcement })
    };
    alive.iter().map(member).collect()
}

#[test]
fn members_behind_a_broker_live_as_long_as_their_site_says() {
    let mut relayed = RelayedMembers::default();
    let mut report = |reporter: &str, at: u64, alive: &[(&str, bool)]| {
        let members = RelayedMember::of_site(&site(alive), "bj");
        relayed.record(reporter, MemberList::new("bj", members, ms(at), ms(10_000)));
        (relayed.merged_with(&Members::new(), ms(at)), relayed.merged_with(&Members::new(), ms(at + 10_000)))
    };
    let (both, second_dead) = ([("bj-1", true), ("bj-2", true)], [("bj-1", true), ("bj-2", false)]);
    let nobody = site(&[("bj-1", false), ("bj-2", false)]);
    assert_eq!(report("bj-2", 0, &both), (site(&both), nobody));
    assert_eq!(report("bj-1", 2_000, &second_dead).0, site(&both), "bj-2 has just reported itself");
    assert_eq!(report("bj-1", 4_000, &second_dead).0, site(&second_dead));
    assert_eq!(report("bj-1", 60_000, &[("bj-1", true)]).0, site(&[("bj-1", true)]), "bj-2 was removed");
}

/// The serving node has the slowest replies, and needs longest to reconnect. The other node has neither problem.
#[test]
fn a_broker_that_is_down_for_all_is_better_for_nobody() {
    for delay_max in [1_000, 5_000, 60_000] {
        let thresholds = HealthThresholds::site_behind_broker(ms(delay_max));
        let (every, fails_at) = (RELAYED_EVERY.as_millis() as u64, 20 * delay_max + 50_000);
        for (outage, phase) in (0..40).flat_map(|step| (0..8).map(move |phase| (step * delay_max / 4, phase)))
        {
            // The connections to the other site survive a short outage.
            let reconnects_in =
                if ms(outage) <= thresholds.pause_max { 2_000 } else { 4 * delay_max + 4_000 };
            let mut serving = DependencyHealth::new(thresholds, ms(0));
            let mut other = serving;
            let (mut serving_due, mut other_due) = (phase * (every + delay_max) / 8, 0);
            for now in (0..fails_at + outage + 10 * delay_max + 30_000).step_by(delay_max as usize / 20) {
                let is_up = |late: u64| !(fails_at..fails_at + outage + late).contains(&now);
                if now >= serving_due && is_up(reconnects_in) {
                    serving.answered(ms(now));
                    serving_due = now + every + delay_max * 4 / 5;
                }
                if now >= other_due && is_up(0) {
                    other.answered(ms(now));
                    other_due = now + every;
                }
                let claims = other.counts(false, ms(now)) && !serving.counts(true, ms(now));
                assert!(!claims, "delay_max {delay_max}, down for {outage} ms from {fails_at}, at {now}");
            }
        }
    }
}
