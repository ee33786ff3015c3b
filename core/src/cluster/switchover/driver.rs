//! The state machine that drives a switchover. It runs on the node that serves the new instance, and decides
//! the next step.
//!
//! Only the phase is stored. A node that takes over repeats the steps of that phase, all of which are
//! idempotent.

use serde::{Deserialize, Serialize};

use super::order::{SwitchoverOrder, SwitchoverRefusal};
use super::record::{Switchover, SwitchoverId, SwitchoverPhase, UnprovenSource};
use crate::common::scn::Scn;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SwitchoverStep {
    /// Send the order to the old instance.
    AtOld(SwitchoverOrder),
    /// Send the order to the new instance.
    AtNew(SwitchoverOrder),
    /// Wait until the transactions have ended that are now open or prepared at the old instance.
    Drain,
    /// Wait until the new instance has everything that the other instances have committed so far.
    Prove,
    /// Find out what the new instance may lack. Unless `is_closed`, the old instance may still commit more.
    Assess { is_closed: bool },
}

/// If two seals of an instance are equal, no application is known to have committed there between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceSeal {
    /// See [`WriteFence::serial`](super::record::WriteFence::serial).
    pub serial: u64,
    /// The last commit of an account that bypasses `read_only`.
    pub bypassed_at: Option<Scn>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepReport {
    Passed,
    /// The old instance is fenced.
    Sealed(FenceSeal),
    Assessed(Vec<UnprovenSource>),
    /// The step failed or is not finished, for this reason. An order may have been carried out nevertheless.
    Waits(String),
    Refused(SwitchoverRefusal),
}

/// The progress within one phase.
#[derive(Debug, Default)]
pub struct SwitchoverDriver {
    of: Option<(SwitchoverId, SwitchoverPhase)>,
    /// How many steps of the phase have passed.
    passed: usize,
    seal: Option<FenceSeal>,
    refusal: Option<SwitchoverRefusal>,
    at_risk: Option<Vec<UnprovenSource>>,
    waits_for: Option<String>,
}

/// In the phase `Closing`, no application can commit at the old instance once so many steps have passed.
const CLOSED_AFTER: usize = 2;

/// The steps that lead out of the switchover's phase.
fn steps(switchover: &Switchover) -> Vec<SwitchoverStep> {
    let Switchover { id, force, .. } = *switchover;
    let close = || SwitchoverStep::AtOld(SwitchoverOrder::Close { id, to: switchover.to.clone(), force });
    match switchover.phase {
        SwitchoverPhase::Preparing => vec![SwitchoverStep::Drain, SwitchoverStep::Prove],
        // The second order shows whether the fence held throughout the proof.
        SwitchoverPhase::Closing => vec![close(), SwitchoverStep::Drain, SwitchoverStep::Prove, close()],
        SwitchoverPhase::Opening => vec![SwitchoverStep::AtNew(SwitchoverOrder::Open(id))],
        SwitchoverPhase::Aborting => {
            vec![SwitchoverStep::AtOld(SwitchoverOrder::Reopen { id, to: switchover.to.clone() })]
        }
        SwitchoverPhase::Done if switchover.fence_pending => vec![close()],
        SwitchoverPhase::Done | SwitchoverPhase::Aborted => Vec::new(),
    }
}

impl SwitchoverDriver {
    /// Why the last step did not pass.
    pub fn waits_for(&self) -> Option<&str> {
        self.waits_for.as_deref()
    }

    /// Returns the next step for the stored switchover, or `None` if nothing is left to do.
    pub fn step(&mut self, switchover: &Switchover, now_ms: u64) -> Option<SwitchoverStep> {
        let of = Some((switchover.id, switchover.phase));
        if self.of != of {
            *self = SwitchoverDriver { of, ..SwitchoverDriver::default() };
        }
        let steps = steps(switchover);
        if steps.is_empty() {
            return None;
        }
        let can_expire = matches!(switchover.phase, SwitchoverPhase::Preparing | SwitchoverPhase::Closing);
        let next = match steps.into_iter().nth(self.passed) {
            None => completed(switchover, now_ms),
            Some(_) if self.gives_up(switchover) => self.given_up(switchover),
            Some(step) if !can_expire || now_ms < switchover.deadline_ms => return Some(step),
            Some(_) if !switchover.force => self.given_up(switchover),
            Some(_) => match &self.at_risk {
                None => return Some(SwitchoverStep::Assess { is_closed: self.passed >= CLOSED_AFTER }),
                Some(at_risk) => Switchover {
                    phase: SwitchoverPhase::Opening,
                    old_site_fenced: self.seal.is_some(),
                    fence_pending: self.seal.is_none(),
                    at_risk: at_risk.clone(),
                    problem: self.waits_for.clone(),
                    ..switchover.clone()
                },
            },
        };
        // If this cannot be stored at once, the proof may be out of date by the time that it can.
        (self.passed, self.seal, self.at_risk) = (0, None, None);
        let advance = SwitchoverOrder::Advance { from: switchover.phase, next: Box::new(next) };
        Some(SwitchoverStep::AtNew(advance))
    }

    /// Takes the result of the step that [`step`](Self::step) returned last.
    pub fn report(&mut self, switchover: &Switchover, step: &SwitchoverStep, report: StepReport) {
        let is_advance = matches!(step, SwitchoverStep::AtNew(SwitchoverOrder::Advance { .. }));
        match report {
            StepReport::Passed if is_advance => {}
            StepReport::Passed => self.pass(),
            StepReport::Sealed(seal) if self.passed == 0 || self.seal == Some(seal) => {
                self.seal = Some(seal);
                self.pass();
            }
            StepReport::Sealed(seal) => {
                (self.passed, self.seal) = (1, Some(seal));
                self.waits_for = Some(format!(
                    "{} accepted writes although it was fenced. Stop the applications whose accounts bypass \
                     read_only",
                    switchover.from
                ));
            }
            StepReport::Assessed(at_risk) => self.at_risk = Some(at_risk),
            StepReport::Waits(why) => self.waits_for = Some(why),
            StepReport::Refused(refusal) if matches!(step, SwitchoverStep::AtOld(_)) => {
                (self.passed, self.seal) = (0, None);
                self.waits_for = Some(refusal.at(&switchover.from));
                self.refusal = Some(refusal);
            }
            StepReport::Refused(refusal) => self.waits_for = Some(refusal.at(&switchover.to)),
        }
    }

    fn pass(&mut self) {
        self.passed += 1;
        self.refusal = None;
    }

    /// Whether the old instance's refusal is final.
    fn gives_up(&self, switchover: &Switchover) -> bool {
        match (switchover.phase, &self.refusal) {
            (SwitchoverPhase::Closing, Some(refusal)) => {
                !switchover.force || *refusal == SwitchoverRefusal::Superseded
            }
            (SwitchoverPhase::Done, Some(refusal)) => *refusal != SwitchoverRefusal::ReadOnly,
            _ => false,
        }
    }

    fn given_up(&self, switchover: &Switchover) -> Switchover {
        let why = match (&self.refusal, &self.waits_for) {
            (Some(refusal), _) => refusal.at(&switchover.from),
            (None, Some(why)) => format!("it did not finish within its timeout: {why}"),
            (None, None) => "it did not finish within its timeout".to_owned(),
        };
        let phase = match switchover.phase {
            SwitchoverPhase::Done => return Switchover { fence_pending: false, ..switchover.clone() },
            SwitchoverPhase::Preparing => SwitchoverPhase::Aborted,
            _ => SwitchoverPhase::Aborting,
        };
        Switchover { phase, problem: Some(why), ..switchover.clone() }
    }
}

/// The switchover after all steps of its phase have passed.
fn completed(switchover: &Switchover, now_ms: u64) -> Switchover {
    let same = switchover.clone();
    let writes_closed_ms = switchover.closed_at_ms.map(|closed| now_ms.saturating_sub(closed));
    match switchover.phase {
        SwitchoverPhase::Preparing => {
            Switchover { phase: SwitchoverPhase::Closing, closed_at_ms: Some(now_ms), ..same }
        }
        SwitchoverPhase::Closing => {
            Switchover { phase: SwitchoverPhase::Opening, old_site_fenced: true, ..same }
        }
        SwitchoverPhase::Opening => Switchover { phase: SwitchoverPhase::Done, writes_closed_ms, ..same },
        SwitchoverPhase::Aborting => Switchover { phase: SwitchoverPhase::Aborted, writes_closed_ms, ..same },
        SwitchoverPhase::Done => Switchover { old_site_fenced: true, fence_pending: false, ..same },
        SwitchoverPhase::Aborted => same,
    }
}
