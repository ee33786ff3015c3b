//! Runs brokers for tests as child processes that never outlive the test.

use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, set_parent_process_death_signal, waitpid};

/// RabbitMQ takes seconds of CPU, on a machine that other tests keep busy.
const START_MAX: Duration = Duration::from_secs(180);

/// Whether `program` is installed. If not, the test says that it is skipped; with `CI=true` it fails.
pub(super) fn is_installed(program: &str) -> bool {
    if Path::new(program).is_file() {
        return true;
    }
    let test = thread::current().name().unwrap_or("a test").to_owned();
    let what = format!("there is no {program}: run scripts/install-deps test");
    assert!(!std::env::var("CI").is_ok_and(|ci| ci == "true"), "{test} cannot run: {what}");
    eprintln!("skipped: {test}: {what}");
    false
}

/// Killed when dropped, and by the kernel when the test's process dies.
#[derive(Debug)]
pub(super) struct ChildProcess {
    child: std::process::Child,
    log: PathBuf,
    /// The kernel kills a child when the thread that started it ends. That thread waits for the end of this channel.
    _parent: Sender<()>,
}

impl ChildProcess {
    /// Starts the command, and writes its output to `log`, which is truncated first.
    pub fn spawn(mut command: Command, log: PathBuf) -> ChildProcess {
        let output = File::create(&log).expect("the log can be written");
        command.stdin(Stdio::null()).stderr(output.try_clone().expect("a file can be shared")).stdout(output);
        // SAFETY: the closure makes one system call and touches no memory of the parent.
        unsafe {
            command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?));
        }
        let ((parent, dropped), (reply, started)) = (channel(), channel());
        thread::spawn(move || {
            let _ = reply.send(command.spawn().map_err(|error| format!("cannot start {command:?}: {error}")));
            let _ = dropped.recv();
        });
        let child = started.recv().expect("the thread answers").unwrap_or_else(|why| panic!("{why}"));
        ChildProcess { child, log, _parent: parent }
    }

    /// Waits until `ready` accepts the child's output so far.
    pub fn wait_until(&mut self, ready: impl Fn(&str) -> bool) {
        let began = Instant::now();
        loop {
            let ended = self.child.try_wait().expect("a child of ours can be waited for");
            let printed = String::from_utf8_lossy(&std::fs::read(&self.log).unwrap_or_default()).into_owned();
            assert!(
                ended.is_none() && began.elapsed() < START_MAX,
                "it did not start ({ended:?}):\n{printed}"
            );
            if ready(&printed) {
                return;
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Suspends the child, and returns once all its threads have stopped.
    pub fn freeze(&self) {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::STOP).expect("a child that is not reaped takes signals");
        waitpid(Some(pid), WaitOptions::UNTRACED).expect("a child of ours can be waited for");
    }

    pub fn thaw(&self) {
        kill_process(Pid::from_child(&self.child), Signal::CONT)
            .expect("a child that is not reaped takes signals");
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // An error means that it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
