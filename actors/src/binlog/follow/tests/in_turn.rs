//! A property test in which two nodes take turns at capturing, with random crashes, restarts and broken
//! connections.

use proptest::prelude::*;

use super::*;

#[derive(Debug, Clone)]
enum Event {
    /// The master captures so many transactions more.
    Capture(usize),
    /// Time passes, in milliseconds; 0: other tasks get a turn.
    Wait(u64),
    /// The serving node dies during capture, and the other node reads again what it had not received.
    TakeOver { dies_midway: bool },
    /// The process of the follower starts anew.
    Restart,
    /// Connections to the master are cut after so many bytes.
    Cut(u64),
}

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        5 => (1..20_usize).prop_map(Event::Capture),
        5 => prop_oneof![Just(0), 1..300_u64].prop_map(Event::Wait),
        3 => any::<bool>().prop_map(|dies_midway| Event::TakeOver { dies_midway }),
        1 => Just(Event::Restart),
        2 => (100..20_000_u64).prop_map(Event::Cut),
    ]
}

/// Two nodes and a binlog that grows. The first is the master.
struct Play {
    site: Arc<SitePipes>,
    disks: [(ModelBuffer, ModelStore); 2],
    nodes: [SiteNode; 2],
    master: usize,
    log: Vec<Logged>,
}

const NAMES: [&str; 2] = ["a", "b"];

impl Play {
    async fn begin() -> Play {
        let disks = [0, 1].map(|_| (ModelBuffer::default(), ModelStore::default()));
        let nodes = [0, 1].map(|at| Play::process(&disks, at));
        let mut play = Play { site: Arc::default(), disks, nodes, master: 0, log: Vec::new() };
        play.assign([]).await;
        play
    }

    fn process(disks: &[(ModelBuffer, ModelStore); 2], at: usize) -> SiteNode {
        let (buffer, store) = disks[at].clone();
        SiteNode::start(NAMES[at], Arc::new(buffer), store)
    }

    async fn assign(&mut self, cuts: impl IntoIterator<Item = u64>) {
        let (master, other) = (self.master, 1 - self.master);
        self.nodes[master].capture().await;
        self.nodes[master].listen(&self.site, cuts);
        self.nodes[other].follow(&self.site, NAMES[master]).await;
    }

    async fn happens(&mut self, event: Event) {
        let next = self.log.len() as u64 + 1;
        match event {
            Event::Capture(count) => {
                self.log.extend(log(next..=next + count as u64 - 1));
                capture(&self.nodes[self.master].args, &self.log);
            }
            Event::Wait(0) => tokio::task::yield_now().await,
            Event::Wait(ms) => tokio::time::sleep(Duration::from_millis(ms)).await,
            Event::TakeOver { dies_midway } => {
                if dies_midway {
                    let large =
                        Logged { keys: vec![1, 2, 3, 4], part_rows: 1, ..log(next..=next)[0].clone() };
                    capture_one(&self.nodes[self.master].args, &large, false);
                    self.log.push(large);
                }
                let died = self.master;
                // The ledger of a replicator that is only stopped lives on.
                if self.log.len().is_multiple_of(2) {
                    self.nodes[died].stop().await;
                    self.nodes[died] = Play::process(&self.disks, died);
                }
                self.master = 1 - died;
                self.assign([]).await;
                capture(&self.nodes[self.master].args, &self.log);
            }
            Event::Restart => {
                let other = 1 - self.master;
                self.nodes[other].stop().await;
                self.nodes[other] = Play::process(&self.disks, other);
                self.nodes[other].follow(&self.site, NAMES[self.master]).await;
            }
            Event::Cut(bytes) => {
                self.nodes[self.master].listen(&self.site, [bytes, bytes / 2, bytes * 2]);
                let other = 1 - self.master;
                self.nodes[other].follow(&self.site, NAMES[self.master]).await;
            }
        }
    }

    async fn ends(&mut self) {
        self.happens(Event::Capture(3)).await;
        let newest = self.log.last().expect("some were captured").scn();
        let alone = undisturbed(&self.log);
        for node in &self.nodes {
            node.reaches(newest).await;
        }
        // What moves without frames is reported within half a second.
        tokio::time::sleep(Duration::from_secs(2)).await;
        for node in &self.nodes {
            check(node, &alone);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    /// In the end, both nodes have exactly the history of a node that was never interrupted.
    #[test]
    fn nodes_that_take_over_from_each_other_hold_one_history(events in prop::collection::vec(any_event(), 1..25)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
        runtime.expect("a runtime").block_on(async {
            let mut play = Play::begin().await;
            for event in events {
                play.happens(event).await;
            }
            play.ends().await;
        });
    }
}
