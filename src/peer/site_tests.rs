//! Tests a site's Raft group over real sockets, with its logs on disk.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::link::calls::PeerCalls;
use weft_actors::link::server::LinkServer;
use weft_actors::link::{SourceHandle, Sources};
use weft_actors::ports::CallHandler;
use weft_actors::site::{Group, GroupArgs, Timing};
use weft_actors::testing::clock::ModelClock;
use weft_core::cluster::site::{CommandVerdict, Member, SiteCommand};
use weft_core::transport::link::handshake::LocalIdentity;

use super::connect::TcpPeers;
use super::listener::PeerListener;
use super::security::PeerSecurity;
use weft_storage::data::raft::RaftFile;

struct NoSources;

impl Sources for NoSources {
    fn source(&self, _full_name: &str) -> Option<Arc<SourceHandle>> {
        None
    }
}

/// The group of a node that listens before it knows where the others do.
#[derive(Clone, Default)]
struct Later(Arc<OnceLock<Group>>);

impl CallHandler for Later {
    fn answer(&self, question: Vec<u8>) -> BoxFuture<'_, Vec<u8>> {
        async move {
            match self.0.get() {
                Some(group) => group.answer(question).await,
                None => Vec::new(),
            }
        }
        .boxed()
    }
}

async fn listen(name: &str, address: &str) -> (PeerListener, Later) {
    let answers = Later::default();
    let server = LinkServer {
        own: LocalIdentity::new("shop", name),
        sources: Arc::new(NoSources),
        clock: Arc::new(ModelClock::default()),
        status: Arc::new(|| "{}".to_owned()),
        answers: Some(Arc::new(answers.clone())),
    };
    (
        PeerListener::bind(address, "sites.sh.nodes.x.peer", server, PeerSecurity::default())
            .await
            .expect("a free port"),
        answers,
    )
}

async fn start(node: &Member, members: &[Member], folder: &Path, answers: &Later) -> Group {
    let args = GroupArgs {
        site: "sh".into(),
        node: node.clone(),
        members: members.to_vec(),
        heard_of: None,
        disk: Arc::new(RaftFile::open(&folder.join(&node.name)).expect("a sound file")),
        calls: Arc::new(PeerCalls::new(
            Arc::new(TcpPeers::default()),
            LocalIdentity::new("shop", &node.name),
        )),
        timing: Timing::default(),
    };
    let group = Group::start(args).await.expect("a sound log");
    assert!(answers.0.set(group.clone()).is_ok());
    group
}

/// Waits until all nodes follow one leader other than `gone`. It allows a minute, because the machine may be
/// busy.
async fn leader_but(gone: &str, groups: &BTreeMap<String, (PeerListener, Group)>) -> String {
    let began = Instant::now();
    loop {
        let leaders: Vec<_> =
            groups.values().map(|(_, group)| group.view().borrow().leader.clone()).collect();
        if let Some(leader) = leaders[0].as_ref().filter(|leader| *leader != gone)
            && leaders.iter().all(|other| other.as_ref() == Some(leader))
        {
            return leader.clone();
        }
        assert!(began.elapsed() < Duration::from_secs(60), "no leader: {leaders:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_agree_over_sockets_outlive_their_leader_and_take_it_back_with_its_log() {
    let folder = tempfile::tempdir().expect("a folder");
    let (mut members, mut listening) = (Vec::new(), Vec::new());
    for name in ["sh-1", "sh-2", "sh-3"] {
        let (listener, answers) = listen(name, "127.0.0.1:0").await;
        let peer = listener.address().to_string();
        members.push(Member { name: name.into(), peer, zone: String::new() });
        listening.push((listener, answers));
    }
    let mut groups = BTreeMap::new();
    for (node, (listener, answers)) in members.iter().zip(listening) {
        let group = start(node, &members, folder.path(), &answers).await;
        groups.insert(node.name.clone(), (listener, group));
    }
    let drain = |node: &str| SiteCommand::Drain { node: node.into() };
    let first = leader_but("", &groups).await;
    for (name, (_, group)) in &groups {
        assert_eq!(group.propose(drain(name)).await, Ok(CommandVerdict::Changed));
    }

    let (listener, group) = groups.remove(&first).expect("it runs");
    listener.stop().await;
    group.stop().await;
    drop(group);
    leader_but(&first, &groups).await;
    let (_, other) = groups.values().next().expect("two are left");
    assert_eq!(other.propose(drain("x")).await, Ok(CommandVerdict::Changed));

    let node = members.iter().find(|member| member.name == first).expect("listed");
    let (listener, answers) = listen(&first, &node.peer).await;
    let group = start(node, &members, folder.path(), &answers).await;
    assert!(group.state().borrow().draining.contains(&first), "it remembers");
    groups.insert(first.clone(), (listener, group));
    leader_but("", &groups).await;
    assert_eq!(groups[&first].1.read().await.expect("there is a leader").draining.len(), 4);
}
