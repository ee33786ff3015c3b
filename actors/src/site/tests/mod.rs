//! The fixture and the basic tests for a site's Raft group, with several nodes in one process and on paused
//! time.

mod cuts;
mod leases;
mod membership;
mod removal;
mod restarts;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weft_core::cluster::site::{CommandVerdict, Member, NodeFacts, SiteCommand, SiteFacts};

use super::{Group, GroupArgs, GroupView, RaftDisk, Timing};
use crate::ports::{CallHandler, Calls};
use crate::testing::group::{ModelRaftDisk, Wires};

/// Longer than anything may take.
const LONG: Duration = Duration::from_secs(30);

/// A site's nodes, by name.
#[derive(Default)]
struct TestSite {
    wires: Wires,
    listed: Vec<Member>,
    nodes: BTreeMap<String, Node>,
}

struct Node {
    group: Group,
    disk: ModelRaftDisk,
    member: Member,
}

fn member(name: &str) -> Member {
    Member { name: name.into(), peer: format!("{name}:7400"), zone: String::new() }
}

impl TestSite {
    /// Starts the nodes, and waits until all follow one leader.
    async fn of(names: &[&str]) -> TestSite {
        let mut site =
            TestSite { listed: names.iter().map(|name| member(name)).collect(), ..TestSite::default() };
        for name in names {
            site.start(name).await;
        }
        site.leader_of(names).await;
        site
    }

    async fn start(&mut self, name: &str) {
        self.start_with(member(name), ModelRaftDisk::default()).await;
    }

    async fn start_with(&mut self, member: Member, disk: ModelRaftDisk) {
        let calls = self.wires.calls_of(&member.name);
        self.start_calling(member, disk, calls).await;
    }

    async fn start_calling(&mut self, member: Member, disk: ModelRaftDisk, calls: Arc<dyn Calls>) {
        let args = GroupArgs {
            site: "sh".into(),
            node: member.clone(),
            members: self.listed.clone(),
            heard_of: None,
            disk: Arc::new(disk.clone().reopened()),
            calls,
            timing: Timing::default(),
        };
        let group = Group::start(args).await.expect("a sound disk");
        self.wires.plug(&member, Arc::new(group.clone()));
        self.nodes.insert(member.name.clone(), Node { group, disk, member });
    }

    /// The node is gone without a word; its disk is left.
    async fn kill(&mut self, name: &str) -> Node {
        let node = self.nodes.remove(name).expect("it runs");
        self.wires.unplug(&node.member);
        node.group.stop().await;
        node
    }

    async fn stop(self) {
        for node in self.nodes.into_values() {
            node.group.stop().await;
        }
    }

    fn group(&self, name: &str) -> &Group {
        &self.nodes[name].group
    }

    fn view(&self, name: &str) -> GroupView {
        self.group(name).view().borrow().clone()
    }

    /// The leader that all these nodes follow, once they do; all have a lease then.
    async fn leader_of(&self, names: &[&str]) -> String {
        let mut leader = None;
        self.until("one leader and leases", || {
            let leaders: Vec<_> = names.iter().map(|name| self.view(name).leader).collect();
            leader.clone_from(&leaders[0]);
            leaders[0].is_some()
                && leaders.iter().all(|other| *other == leaders[0])
                && names.iter().all(|name| self.group(name).has_lease())
        })
        .await;
        leader.expect("waited for")
    }

    async fn until(&self, what: &str, mut holds: impl FnMut() -> bool) -> Duration {
        let began = Instant::now();
        while !holds() {
            if began.elapsed() > LONG {
                let seen: Vec<_> = self
                    .nodes
                    .keys()
                    .map(|name| (name, self.view(name), self.group(name).has_lease()))
                    .collect();
                panic!("never: {what}; seen {seen:#?}");
            }
            sleep(Duration::from_millis(5)).await;
        }
        began.elapsed()
    }

    /// All nodes plan for one instance, of which all hold a copy.
    fn coordinate(&self) {
        for name in self.nodes.keys() {
            self.coordinate_at(name);
        }
    }

    /// This node plans so too. Who is to serve does.
    fn coordinate_at(&self, name: &str) {
        let group = self.group(name);
        let state = group.state();
        group.coordinate(Arc::new(move || {
            let mut nodes = BTreeMap::<String, NodeFacts>::new();
            for (instance, assigned) in &state.borrow().instances {
                nodes.entry(assigned.node.clone()).or_default().serving.insert(instance.clone());
            }
            let instances = BTreeMap::from([("sh.main".to_owned(), std::num::NonZeroU32::MIN)]);
            SiteFacts { nodes, instances }
        }));
    }

    /// Who serves the instance, as this node knows.
    fn server(&self, name: &str) -> Option<String> {
        let state = self.group(name).state().borrow().clone();
        state.instances.get("sh.main").map(|assignment| assignment.node.clone())
    }
}

fn drain(node: &str) -> SiteCommand {
    SiteCommand::Drain { node: node.into() }
}

#[tokio::test(start_paused = true)]
async fn a_node_alone_leads_at_once_and_keeps_its_lease() {
    let began = Instant::now();
    let site = TestSite::of(&["a"]).await;
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    assert_eq!(site.group("a").propose(drain("a")).await, Ok(CommandVerdict::Changed));
    let mut lease = site.group("a").lease();
    lease.mark_unchanged();
    sleep(LONG).await;
    assert!(!lease.has_changed().expect("it runs") && *lease.borrow());
}

/// Started on a full disk, it once did not end at SIGTERM either.
#[tokio::test(start_paused = true)]
async fn a_node_whose_disk_is_full_ends_when_it_is_told_to() {
    let site = TestSite::of(&["a"]).await;
    site.nodes["a"].disk.fill();
    let group = site.group("a").clone();
    let proposed = tokio::spawn(async move { group.propose(drain("a")).await });
    sleep(Duration::from_secs(3)).await;
    assert!(!proposed.is_finished(), "nothing is agreed that is not on disk");
    let began = Instant::now();
    site.stop().await;
    assert!(began.elapsed() < Duration::from_secs(3), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn commands_are_taken_at_every_node_and_seen_by_all() {
    let site = TestSite::of(&["a", "b", "c"]).await;
    for name in ["a", "b", "c"] {
        assert_eq!(site.group(name).propose(drain(name)).await, Ok(CommandVerdict::Changed));
        assert_eq!(site.group(name).propose(drain(name)).await, Ok(CommandVerdict::Unchanged));
        for reader in ["a", "b", "c"] {
            let state = site.group(reader).read().await.expect("there is a leader");
            assert!(state.draining.contains(name), "{reader} reads what {name} was told");
        }
    }
    site.until("the state is the same everywhere", || {
        ["a", "b", "c"].iter().all(|name| site.group(name).state().borrow().draining.len() == 3)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_site_that_is_restarted_knows_what_was_agreed_before_anyone_speaks() {
    let mut site = TestSite::of(&["a", "b", "c"]).await;
    // More than one snapshot's worth.
    for n in 0..1100 {
        let command = if n % 2 == 0 { drain("b") } else { SiteCommand::Undrain { node: "b".into() } };
        assert_eq!(site.group("a").propose(command).await, Ok(CommandVerdict::Changed), "{n}");
    }
    assert_eq!(site.group("a").propose(drain("c")).await, Ok(CommandVerdict::Changed));
    // That an entry was agreed is durable with the next one.
    assert_eq!(site.group("a").propose(drain("c")).await, Ok(CommandVerdict::Unchanged));
    let leader = site.leader_of(&["a", "b", "c"]).await;
    let mut disks = Vec::new();
    for name in ["a", "b", "c"] {
        disks.push((name, site.kill(name).await.disk));
    }
    for (name, disk) in disks {
        site.start_with(member(name), disk).await;
        if name == leader {
            assert!(site.group(name).state().borrow().draining.contains("c"));
            assert!(!site.group(name).has_lease());
        }
    }
    site.leader_of(&["a", "b", "c"]).await;
    let state = site.group("b").read().await.expect("there is a leader");
    assert_eq!(state.draining.iter().collect::<Vec<_>>(), ["c"]);
    // The log does not go back to the beginning any more: a new node gets a snapshot.
    site.start("d").await;
    site.leader_of(&["a", "b", "c", "d"]).await;
    assert!(site.group("d").state().borrow().draining.contains("c"));
    assert!(site.nodes["d"].disk.entries(0..500).expect("memory").is_empty());
}

#[tokio::test(start_paused = true)]
async fn what_is_no_question_is_declined_and_strangers_are_not_listened_to() {
    let site = TestSite::of(&["a"]).await;
    let ask = async |question: &str| {
        let answer = site.group("a").answer(question.as_bytes().to_vec()).await;
        String::from_utf8(answer).expect("JSON")
    };
    assert!(ask("").await.contains("run the same release"));
    assert!(ask(&"[".repeat(10_000)).await.contains("run the same release"));
    assert!(ask(r#"{"group":7,"request":"Led"}"#).await.contains("OtherGroup"));
    assert!(ask(r#"{"group":null,"request":"Led"}"#).await.contains("OtherGroup"));
    assert!(ask(r#"{"group":null,"request":{"Standing":{"asks":7}}}"#).await.contains("Settled"));
}
