//! Tests the status of an instance worker that has no role, or whose actors crash.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use metrics_exporter_prometheus::PrometheusBuilder;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef};
use tokio::sync::watch;
use weft_core::common::stop::StopCode;
use weft_core::common::time::Micros;

use super::captured::{CapturedInstance, Inbound, Relays};
use super::instance_worker::{InstanceWorker, Role};
use super::supervisor::{Child, ChildKind};
use crate::binlog::follow::args::FollowerArgs;
use crate::ports::Peers;
use crate::shared_cell::SharedCell;
use crate::testing::buffer::ModelBuffer;
use crate::testing::peers::BreakingPeers;
use crate::testing::site::{INSTANCE, SiteNode, SitePipes};
use crate::testing::store::ModelStore;

fn worker() -> InstanceWorker {
    worker_of(
        &SiteNode::start("a", Arc::new(ModelBuffer::default()), ModelStore::default()),
        Arc::new(SitePipes::default()),
    )
}

fn worker_of(node: &SiteNode, peers: Arc<dyn Peers>) -> InstanceWorker {
    let master = watch::Sender::new(None);
    let following = FollowerArgs {
        capture: node.args.clone(),
        watermarks: Arc::new(node.store.clone()),
        peers,
        master: master.subscribe(),
        cluster: "shop".into(),
        node: node.name.clone(),
        window_bytes: 2000,
    };
    InstanceWorker {
        instance: INSTANCE.to_owned(),
        captured: Some(Arc::new(CapturedInstance::new(
            following,
            master,
            Inbound::default(),
            Relays::default(),
        ))),
        directions: Vec::new(),
        resolver: None,
        role: watch::Sender::new(Role::Rest),
        reach_check: SharedCell::default(),
    }
}

/// The node was cut off from its site, and its last lag of a few milliseconds hid that no node was reading
/// the database.
#[tokio::test(start_paused = true)]
async fn a_node_that_rests_shows_a_lag_that_grows_until_it_has_nothing_to_do_with_the_instance() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = ::metrics::set_default_local_recorder(&recorder);
    let lag = || {
        let text = recorder.handle().render();
        let line = text.lines().find(|line| line.starts_with("weft_binlog_lag_seconds{")).map(str::to_owned);
        line.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
    };
    let worker = Arc::new(worker());
    let args = &worker.captured.as_ref().expect("it is captured").args;
    args.status_cell.update(|status| status.unread_since = Some(Micros::from_secs(910)));
    worker.captured.iter().for_each(|captured| captured.show());
    assert_eq!(lag(), Some(90.0), "it has never read one");
    // The clock stands at 1000 s: the last heartbeat came 40 s ago.
    let at = Micros::from_secs(960);
    args.status_cell.update(|status| status.heartbeat = Some((at, at)));
    let keeping = tokio::spawn(worker.clone().keep());
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(lag(), Some(40.0));
    worker.role.send_replace(Role::Leave);
    keeping.await.expect("it ends");
    assert!(lag().is_some_and(f64::is_nan), "{:?}", lag());
}

/// A removed node restarts and never gets a role. Clients that still pull from it would otherwise wait
/// forever.
#[tokio::test(start_paused = true)]
async fn a_node_that_never_gets_a_part_sends_its_readers_to_others() {
    let worker = Arc::new(worker());
    let args = worker.captured.as_ref().expect("it is captured").args.clone();
    let keeping = tokio::spawn(worker.clone().keep());
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(args.status_cell.get().stop_reason, None, "it may be about to");
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(args.status_cell.get().stop_reason.is_some_and(|why| why.code == StopCode::NodeNotReady));
    worker.role.send_replace(Role::Serve { epoch: 1 });
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert_eq!(args.status_cell.get().stop_reason, None, "it has a part now");
    worker.role.send_replace(Role::Leave);
    keeping.await.expect("it ends");
}

/// Readers are refused with that reason, and so their directions stop.
#[tokio::test(start_paused = true)]
async fn a_capture_or_a_follower_that_panics_again_and_again_stands_still_all_the_time() {
    for role in [Role::Serve { epoch: 1 }, Role::Follow] {
        let (buffer, store) = (Arc::new(ModelBuffer::default()), ModelStore::default());
        let node = SiteNode::asking("a", buffer, store, || panic!("an invariant is broken"));
        let worker = Arc::new(worker_of(&node, Arc::new(BreakingPeers)));
        worker.captured.iter().for_each(|captured| captured.is_served_at(Some("b".to_owned())));
        worker.role.send_replace(role.clone());
        let keeping = tokio::spawn(worker.clone().keep());
        tokio::time::sleep(Duration::from_secs(5)).await;
        for _ in 0..600 {
            let status = node.args.status_cell.get();
            let says = status.stop_reason.as_ref().is_some_and(|why| why.code == StopCode::InternalError);
            assert!(says && status.fails_here && !status.running, "{role}: {status:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        worker.role.send_replace(Role::Leave);
        keeping.await.expect("it ends");
    }
}

/// Does nothing.
struct Idle;

impl Actor for Idle {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _myself: ActorRef<()>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }
}

/// When the supervisor dies, all actors of the instance end with it. They were once never restarted.
#[tokio::test(start_paused = true)]
async fn a_post_whose_supervisor_died_begins_anew() {
    let supervisors: Arc<Mutex<Vec<ActorCell>>> = Arc::default();
    let started = supervisors.clone();
    let child = Child {
        kind: ChildKind::Resolver,
        name: INSTANCE.to_owned(),
        start: Arc::new(move |supervisor| {
            started.lock().expect("no holder of the lock panics").push(supervisor.clone());
            async move { Ok(Actor::spawn_linked(None, Idle, (), supervisor).await?.0.get_cell()) }.boxed()
        }),
        report_crash: Arc::new(|_, _| {}),
    };
    let worker = Arc::new(InstanceWorker { resolver: Some(child), ..worker() });
    worker.role.send_replace(Role::Serve { epoch: 1 });
    let keeping = tokio::spawn(worker.clone().keep());
    tokio::time::sleep(Duration::from_secs(3)).await;
    let known = || supervisors.lock().expect("no holder of the lock panics").clone();
    assert_eq!(known().len(), 1);
    known()[0].kill();
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(known().len(), 2, "it is started again");
    worker.role.send_replace(Role::Leave);
    keeping.await.expect("it ends");
}
