//! Implements `weft demo`. It starts two sites with a MariaDB server each on one machine, writes to both, and
//! finally checks that they are identical.
//!
//! The demo has no special access to Weft. Servers and nodes are ordinary processes, started with the calling
//! program's `weft node` and compared with its `weft verify`. Everything is measured from outside, as an
//! application would see it.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`servers`], [`sites`] | Start and stop the servers and nodes. |
//! | [`process`], [`logs`] | Manage child processes and their logs. |
//! | [`workload`], [`writer`] | Generate and run the workload. |
//! | [`probe`] | Measures the lag. |
//! | [`settle`], [`compare`] | Wait until everything is applied, and compare the sites. |
//! | [`progress`], [`report`] | Print the progress and the final report. |
//! | [`web`] | The variant that serves a web page at each site. |
//! | [`shards`] | The demo of a global binlog. |

mod compare;
mod directory;
mod error;
mod logs;
mod probe;
pub mod process;
mod progress;
mod report;
mod run;
mod servers;
mod settle;
mod shards;
pub mod sites;
pub mod web;
mod workload;
mod writer;

use std::path::PathBuf;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};

use directory::Directory;
pub use error::DemoError;
use progress::DemoProgress;
use servers::DemoServer;
pub use shards::run_shards;
use sites::DemoNode;

/// What the user asked for.
#[derive(Debug, Clone)]
pub struct DemoOptions {
    pub write_for: Duration,
    /// The directory in which the files are kept. With `None`, a temporary directory is used and removed.
    pub directory: Option<PathBuf>,
}

/// The servers and nodes that have been started so far.
#[derive(Debug, Default)]
struct DemoProcesses {
    servers: Vec<DemoServer>,
    nodes: Vec<DemoNode>,
}

impl DemoProcesses {
    /// # Errors
    /// A node has exited unexpectedly.
    fn check_alive(&mut self) -> Result<(), DemoError> {
        self.nodes.iter_mut().try_for_each(DemoNode::check_alive)
    }

    /// Stops the nodes and then the servers, because a node needs its server to drain.
    ///
    /// # Errors
    /// A node did not exit cleanly. Everything is stopped anyway.
    async fn clear(&mut self) -> Result<(), DemoError> {
        let nodes = futures::future::join_all(self.nodes.drain(..).map(DemoNode::stop)).await;
        futures::future::join_all(self.servers.drain(..).map(DemoServer::stop)).await;
        nodes.into_iter().collect()
    }
}

/// SIGTERM and SIGINT, which end a demo early.
struct Interrupts([Signal; 2]);

impl Interrupts {
    fn listen() -> Result<Interrupts, DemoError> {
        let listen = |kind| signal(kind).map_err(DemoError::Signals);
        Ok(Interrupts([listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?]))
    }

    /// Runs the work, unless a signal arrives first.
    async fn or<T>(&mut self, work: impl Future<Output = Result<T, DemoError>>) -> Result<T, DemoError> {
        let [terminate, interrupt] = &mut self.0;
        tokio::select! {
            done = work => done,
            _ = terminate.recv() => Err(DemoError::Interrupted),
            _ = interrupt.recv() => Err(DemoError::Interrupted),
        }
    }
}

/// Runs the demo, prints its report, and returns whether both sites ended up identical. SIGINT and SIGTERM
/// end it early. No process is ever left running.
///
/// # Errors
/// The demo could not run to its end.
pub async fn run(options: &DemoOptions) -> Result<bool, DemoError> {
    let mut interrupts = Interrupts::listen()?;
    servers::require()?;
    let directory = Directory::open(options.directory.clone())?;
    let progress = DemoProgress::new();
    let mut processes = DemoProcesses::default();
    let shown =
        interrupts.or(run::show(&mut processes, directory.path(), options.write_for, &progress)).await;
    let is_fine = match &shown {
        Ok(report) => report.is_identical(),
        Err(error) => matches!(error, DemoError::Interrupted),
    };
    if !is_fine {
        for (node, log) in processes.nodes.iter().map(DemoNode::log_end) {
            progress.step(&format!("the log of {node} ends with: {log}"));
        }
    }
    progress.step("stopping nodes and servers");
    let cleared = processes.clear().await;
    progress.clear();
    let report = shown?;
    progress::say(&format!("\n{}", report.render().trim_end()));
    cleared?;
    if let Some(permanent_path) = directory.permanent_path() {
        progress::say(&format!("the demo's files are in {}", permanent_path.display()));
    }
    Ok(report.is_identical())
}
