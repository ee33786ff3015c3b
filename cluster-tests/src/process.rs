//! Child processes for tests. They never outlive the test process, and they can be frozen, measured, or given
//! a shifted clock or a small disk. Any failure panics.

use std::env::consts::ARCH;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use weft::process::{self, Signal};

/// Unit of CPU times in `/proc`: the kernel shows hundredths of a second whatever its own clock does.
const TICK: Duration = Duration::from_millis(10);

/// A child process; killed when dropped, and by the kernel when the test process dies.
#[derive(Debug)]
pub struct Process(process::Process);

impl Process {
    /// Starts the command without standard input.
    ///
    /// # Panics
    /// If the program is not there: says how to get it.
    pub fn spawn(mut command: Command) -> Process {
        command.stdin(Stdio::null());
        let program = command.get_program().to_string_lossy().into_owned();
        Process(process::Process::spawn(command).unwrap_or_else(|error| {
            panic!("cannot start {program}: {error}; scripts/install-deps installs what the tests need")
        }))
    }

    /// How the process ended; None while it runs.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.0.exit_status().expect("a child of ours can be waited for")
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// CPU time that the process has used so far, in steps of 10 ms.
    pub fn cpu_time(&self) -> Duration {
        let path = format!("/proc/{}/stat", self.id());
        let stat = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
        // The name of the program, in parentheses, may hold spaces. Source: proc_pid_stat(5).
        let behind_name = stat.rsplit(") ").next().expect("a split gives something");
        let ticks = behind_name.split(' ').skip(11).take(2).map(|field| field.parse::<u64>().ok());
        let ticks = ticks.sum::<Option<u64>>().expect("user and system time are numbers");
        TICK * u32::try_from(ticks).expect("less than a year")
    }

    /// Waits until the process has ended by itself.
    pub fn wait(&mut self) -> ExitStatus {
        self.0.wait().expect("a child of ours can be waited for")
    }

    /// Memory that the process holds, the pages of its mapped files left out.
    pub fn memory_kib(&self) -> u64 {
        own_memory_kib(&format!("/proc/{}/status", self.id())).expect("the process runs")
    }

    /// Watches from now on how much memory the process holds.
    pub fn watch_memory(&self) -> MemoryWatch {
        let most_kib = Arc::new(AtomicU64::new(0));
        let (status, noted) = (format!("/proc/{}/status", self.id()), Arc::downgrade(&most_kib));
        thread::spawn(move || {
            // Ends with the watch, or with the process.
            while let (Some(most_kib), Some(held)) = (noted.upgrade(), own_memory_kib(&status)) {
                most_kib.fetch_max(held, Ordering::Relaxed);
                drop(most_kib);
                thread::sleep(Duration::from_millis(50));
            }
        });
        MemoryWatch { most_kib }
    }

    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Stops the process with SIGSTOP, and waits until all its threads have stopped, since one that still
    /// runs could respond.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
        let began = Instant::now();
        while !self.stands_still() {
            assert!(began.elapsed() < Duration::from_secs(30), "process {} does not stop", self.id());
            thread::sleep(Duration::from_millis(1));
        }
    }

    fn stands_still(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.id())).expect("a child is there");
        let mut states = threads.filter_map(|thread| {
            // One that ended meanwhile is still too.
            let stat = std::fs::read_to_string(thread.ok()?.path().join("stat")).ok()?;
            stat.rsplit(") ").next()?.chars().next()
        });
        states.all(|state| matches!(state, 'T' | 't' | 'Z' | 'X'))
    }

    pub fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) {
        self.0.signal(signal).expect("a child that is not reaped takes signals");
    }
}

/// The environment of a process whose clock is an hour behind.
pub fn an_hour_behind() -> [(&'static str, String); 3] {
    let library = format!("/usr/lib/{ARCH}-linux-gnu/faketime/libfaketimeMT.so.1");
    [
        ("LD_PRELOAD", library),
        ("FAKETIME", "-1h".to_owned()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
    ]
}

/// The most memory that a process held while it was watched, the pages of its mapped files left out.
#[derive(Debug)]
pub struct MemoryWatch {
    most_kib: Arc<AtomicU64>,
}

impl MemoryWatch {
    pub fn most_mib(&self) -> u64 {
        self.most_kib.load(Ordering::Relaxed) >> 10
    }
}

/// None: the process has ended.
fn own_memory_kib(status: &str) -> Option<u64> {
    let text = std::fs::read_to_string(status).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// The same program and arguments, with an empty disk at `at` that nobody else sees and that goes with the process.
pub(crate) fn on_small_disk(plain: &Command, at: &Path, mib: u32) -> Command {
    let mount = format!("mkdir -p \"$0\" && mount -t tmpfs -o size={mib}m weft \"$0\" && exec \"$@\"");
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", &mount]).arg(at).arg(plain.get_program()).args(plain.get_args());
    command
}

/// The command, for which `/etc/hosts` has all names that there are. It writes `file`.
pub(crate) fn without_name_server(command: &Command, file: &Path) -> Command {
    let script = r#"echo 'hosts: files' > "$0" && mount --bind "$0" /etc/nsswitch.conf && exec "$@""#;
    let mut apart = Command::new("unshare");
    apart.args(["--mount", "sh", "-c", script]).arg(file).arg(command.get_program()).args(command.get_args());
    apart
}

/// The clock of a process, by a file that says how wrong it is.
#[derive(Debug, Clone)]
pub struct MovableClock(pub PathBuf);

impl MovableClock {
    /// Sets the clock's offset, for example `+5h`, which takes effect within a second. It must also be called
    /// before the process starts.
    pub fn move_by(&self, by: &str) {
        let next = self.0.with_extension("next");
        std::fs::write(&next, by).and_then(|()| std::fs::rename(next, &self.0)).expect("writable");
    }

    /// What gives it to a process.
    pub(crate) fn environment(&self) -> [(&'static str, String); 4] {
        let [library, _, monotonic] = an_hour_behind();
        let file = ("FAKETIME_TIMESTAMP_FILE", self.0.display().to_string());
        [library, file, ("FAKETIME_CACHE_DURATION", "1".to_owned()), monotonic]
    }
}
