//! The journal of a simulation run. It keeps the last lines for a failure message, and a digest that shows
//! whether a seed is reproducible.

use std::collections::VecDeque;

use crate::sim::time::now_ms;

/// Lines that are kept for a failure.
const KEPT_MAX: usize = 300;
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;

/// The lines of a run.
#[derive(Debug)]
pub struct RunJournal {
    lines: VecDeque<String>,
    digest: u64,
    verbose: bool,
}

impl RunJournal {
    pub fn new(verbose: bool) -> RunJournal {
        RunJournal { lines: VecDeque::new(), digest: FNV_OFFSET, verbose }
    }

    pub fn note(&mut self, what: impl AsRef<str>) {
        let ms = now_ms();
        let line = format!("{:>4}.{:03} {}", ms / 1000, ms % 1000, what.as_ref());
        if self.verbose {
            println!("{line}");
        }
        self.digest =
            line.bytes().fold(self.digest, |digest, byte| (digest ^ u64::from(byte)).wrapping_mul(FNV_PRIME));
        self.lines.push_back(line);
        if self.lines.len() > KEPT_MAX {
            self.lines.pop_front();
        }
    }

    /// Of all lines so far (FNV-1a).
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The last lines.
    pub fn tail(&self) -> String {
        self.lines.iter().map(|line| format!("{line}\n")).collect()
    }
}
