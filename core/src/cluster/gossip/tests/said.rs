//! Tests the encoding of a node's announcement as keys and values.

use proptest::prelude::*;

use crate::cluster::gossip::announcement::{InstanceHolding, NodeAnnouncement, Role};
use crate::cluster::site::Reach;
use crate::common::formats::Formats;
use crate::common::scn::Scn;

fn any_holding() -> impl Strategy<Value = InstanceHolding> {
    (any::<bool>(), 0..9u64, 0..9u64, prop::option::of(0..9usize)).prop_map(
        |(master, newest, oldest, sites)| InstanceHolding {
            role: if master { Role::Master } else { Role::Follower },
            newest: Scn::of_transaction(1, 2, newest),
            oldest: Scn::of_transaction(1, 1, oldest),
            reach: sites.map(Reach::database_and),
        },
    )
}

proptest! {
    #[test]
    fn what_a_node_says_is_understood(
        sources in proptest::collection::btree_map("[a-z.]{1,9}", any_holding(), 0..5),
        load_percent in any::<u32>(),
    ) {
        let formats = if load_percent % 2 == 0 { Formats::Current } else { Formats::Previous };
        let announcement = NodeAnnouncement { sources, load_percent, config: u64::from(load_percent) << 40, formats };
        let pairs = announcement.to_pairs();
        prop_assert_eq!(NodeAnnouncement::from_pairs(pairs.iter().map(|(key, value)| (&key[..], &value[..]))), announcement);
    }

    #[test]
    fn no_text_makes_the_reader_panic(key: String, source: String, value: String) {
        NodeAnnouncement::from_pairs([(&key[..], &value[..]), (&format!("source:{source}")[..], &value[..])]);
    }
}

#[test]
fn what_a_newer_release_says_beside_is_skipped() {
    let announcement = NodeAnnouncement::from_pairs([
        ("source:sh.main", "master 1-2-3 1-1-1 0 sealed"),
        ("source:sh.side", "witness 1-2-3 1-1-1"),
        ("source:sh.new", "master 1-2-3"),
        ("mood", "fine"),
        ("load", "7"),
    ]);
    let holding = InstanceHolding {
        role: Role::Master,
        newest: Scn::of_transaction(1, 2, 3),
        oldest: Scn::of_transaction(1, 1, 1),
        reach: Some(Reach::NOTHING),
    };
    assert_eq!(
        announcement,
        NodeAnnouncement {
            sources: [("sh.main".to_owned(), holding)].into(),
            load_percent: 7,
            ..NodeAnnouncement::default()
        }
    );
}
