//! Benchmarks capture alone: how fast the source's node reads the binlog into its event buffer, and serves
//! the frames to a reader.

use std::time::Instant;

use weft::peer::connect::TcpPeers;
use weft_actors::ports::{PeerStream, Peers};
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableFilter;
use weft_core::transport::link::message::{FromServer, Hello, PROTOCOL, Pull, Purpose};

use super::backlog::Backlog;
use super::figures::{Figure, Spread, Target};
use super::prepared::Prepared;
use super::weft::{SH, Sites, wait_captured};
use crate::nodes::Deployment;
use crate::servers::Flavour;

/// Reading is fast, so each round repeats it this often.
const READINGS: usize = 5;

/// Measures the rows captured per second of CPU time, and the bytes served per second.
pub async fn measure(flavour: Flavour, percent: u64, rounds: u32) -> Vec<Figure> {
    let mut figures = Vec::new();
    for backlog in [Backlog::A, Backlog::B, Backlog::C] {
        let prepared = Prepared::make(flavour, backlog, percent).await;
        let (mut captured, mut read) = (Vec::new(), Vec::new());
        for round in 1..=rounds {
            let sites = Sites::source_alone(&prepared, "").await;
            let node = sites.deployment.process(SH);
            let before = node.cpu_time();
            let end = wait_captured(&sites.deployment, SH, &prepared.end).await;
            let rate = prepared.rows as f64 / (node.cpu_time() - before).as_secs_f64();
            eprintln!("  {backlog:?}, round {round}: {rate:.0} rows captured a second of CPU");
            captured.push(rate);
            for _ in 0..READINGS {
                read.push(read_all(&sites.deployment, end).await);
            }
        }
        let (name, of) = (flavour.name(), |what: &str| format!("{backlog:?}, {}: {what}", flavour.name()));
        eprintln!("  {backlog:?} on {name}: {:.0} MB/s read", Spread::of(read.iter().copied()).median);
        figures.push(Figure {
            what: of("binlog to event buffer, stamped, by one core"),
            unit: "rows/s",
            measured: Spread::of(captured),
            target: Target::AtLeast(300_000.0),
        });
        figures.push(Figure {
            what: of("event buffer to a reader on another node"),
            unit: "MB/s",
            measured: Spread::of(read),
            target: Target::AtLeast(500.0),
        });
    }
    figures
}

/// Pulls all frames up to `end` as a target's node would, and returns the megabytes per second.
async fn read_all(deployment: &Deployment, end: Scn) -> f64 {
    let mut stream = connect(deployment).await;
    let (mut began, mut bytes) = (Instant::now(), 0);
    loop {
        match stream.receive().await.expect("the node sends all that it has") {
            FromServer::Begins { .. } => began = Instant::now(),
            FromServer::Frames(frames) => bytes += frames.len(),
            FromServer::Progress { scn, .. } if scn >= end => break,
            FromServer::Refused { reason, .. } => panic!("the node does not serve the channel: {reason}"),
            _ => {}
        }
    }
    bytes as f64 / 1e6 / began.elapsed().as_secs_f64()
}

async fn connect(deployment: &Deployment) -> Box<dyn PeerStream> {
    let filter = RowFilter {
        tables: TableFilter::new(["bench.*"]),
        target: InstanceId::of("bj.main"),
        direct: Vec::new(),
    };
    let pull = Pull {
        source: "sh.main".to_owned(),
        channel: "bench".to_owned(),
        filter,
        after: None,
        renews_to: None,
        credit_bytes: u64::MAX,
        packed: false,
    };
    let hello = Hello {
        protocol: PROTOCOL,
        cluster: "test".to_owned(),
        node: "bj-1".to_owned(),
        purpose: Purpose::Pull(pull),
    };
    let address = format!("127.0.0.1:{}", deployment.peer_port(SH));
    TcpPeers::default().connect(address, hello).await.expect("the node listens")
}
