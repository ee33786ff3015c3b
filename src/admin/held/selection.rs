//! `POST /v1/held/pass`: passes exactly the changes that the caller has seen and named.

use std::collections::BTreeSet;
use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use weft_core::apply::hold::release::WayOut;
use weft_core::cluster::site::audit::AuditEffect;

use super::{HeldTables, all, await_result, command_for, require_admin, tell};
use crate::admin::access::Caller;
use crate::admin::audit::{Change, Outcome, carry_out};
use crate::admin::problem::Refusal;
use crate::admin::{AdminState, CommandError, input, uncached_json};
use crate::phrases::counted;

/// Changes to pass, taken from the response of `GET /v1/held`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HeldSelection {
    /// The numbers of held changes.
    #[serde(default)]
    pub numbers: Vec<u32>,
    /// Statements from the lists `waiting`.
    #[serde(default)]
    pub statements: Vec<SelectedStatement>,
}

/// A statement that waits in one direction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SelectedStatement {
    pub channel: String,
    /// The full name of the direction's target.
    pub to: String,
    pub scn: String,
}

/// The result of passing several changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
pub struct PassedChanges {
    /// How many changes were passed. Statements run in their original order, and may not have finished yet.
    pub passed: u64,
    /// How many of the named changes were not waiting any more.
    pub gone: u64,
    /// The changes that could not be passed, or that the target refused, each with the reason.
    pub problems: Vec<String>,
}

/// The response, and what the audit log needs besides.
#[derive(Debug, Default)]
struct PassedSelection {
    changes: PassedChanges,
    /// The channels in which something was passed.
    channels: BTreeSet<String>,
}

impl PassedSelection {
    /// Notes the result of passing `count` changes of one group.
    fn add(&mut self, one: &HeldTables, count: usize, result: Result<(), CommandError>) {
        match result {
            Ok(()) => {
                self.changes.passed += count as u64;
                self.channels.insert(one.channel.clone());
            }
            Err(error) => self.changes.problems.push(error.to_string()),
        }
    }
}

impl Outcome for PassedSelection {
    fn outcome(&self) -> String {
        let passed = format!("passed {}", counted(self.changes.passed, "change"));
        [passed].into_iter().chain(self.changes.problems.iter().cloned()).collect::<Vec<_>>().join("; ")
    }

    fn effect(&self) -> Option<AuditEffect> {
        let count = self.changes.passed;
        (count > 0).then(|| AuditEffect::PassedTogether { channels: self.channels.clone(), count })
    }
}

impl HeldSelection {
    /// Everything in the list that can be passed.
    pub fn of(all: &[HeldTables]) -> HeldSelection {
        let passable = all.iter().filter(|one| one.held.pass.is_some());
        let statements =
            all.iter().flat_map(|one| one.waiting.iter().map(|waiting| one.selected(&waiting.scn)));
        HeldSelection {
            numbers: passable.filter_map(|one| one.held.number).collect(),
            statements: Vec::from_iter(statements.collect::<BTreeSet<_>>()),
        }
    }

    /// The groups that have a selected change. In each, `waiting` keeps only the selected statements, and the flag says
    /// whether its held change is selected.
    fn among(&self, all: Vec<HeldTables>) -> Vec<(HeldTables, bool)> {
        let statements: BTreeSet<&SelectedStatement> = self.statements.iter().collect();
        let narrow = |mut one: HeldTables| {
            let waiting = std::mem::take(&mut one.waiting).into_iter();
            let waiting =
                waiting.filter(|waiting| statements.contains(&one.selected(&waiting.scn))).collect();
            one.waiting = waiting;
            // A statement that was waiting when the caller saw it may be the held one by now.
            let has_moved_up = one.held.statement.is_some()
                && one.held.pass.is_some()
                && one.held.scn.as_ref().is_some_and(|scn| statements.contains(&one.selected(scn)));
            let is_selected =
                has_moved_up || one.held.number.is_some_and(|number| self.numbers.contains(&number));
            let may_have_some = one.problem.is_some()
                && statements.iter().any(|named| named.channel == one.channel && named.to == one.to);
            (is_selected || may_have_some || !one.waiting.is_empty()).then_some((one, is_selected))
        };
        all.into_iter().filter_map(narrow).collect()
    }

    /// How many of the named changes are in none of the `chosen` groups. A statement can wait in several groups.
    fn count_gone(&self, chosen: &[(HeldTables, bool)]) -> u64 {
        let mut numbers: BTreeSet<u32> = self.numbers.iter().copied().collect();
        let mut statements: BTreeSet<&SelectedStatement> = self.statements.iter().collect();
        for (one, is_selected) in chosen {
            if let Some(number) = one.held.number {
                numbers.remove(&number);
            }
            let held = one.held.scn.as_ref().filter(|_| *is_selected);
            for scn in held.into_iter().chain(one.waiting.iter().map(|waiting| &waiting.scn)) {
                statements.remove(&one.selected(scn));
            }
        }
        (numbers.len() + statements.len()) as u64
    }
}

impl HeldTables {
    fn selected(&self, scn: &str) -> SelectedStatement {
        SelectedStatement { channel: self.channel.clone(), to: self.to.clone(), scn: scn.to_owned() }
    }
}

pub(in crate::admin) async fn pass_selection(
    caller: Caller,
    body: web::Bytes,
    state: web::Data<dyn AdminState>,
) -> Result<HttpResponse, Refusal> {
    let example =
        r#"{"numbers": [482913], "statements": [{"channel": "orders", "to": "bj.main", "scn": "…"}]}"#;
    let selection: HeldSelection = input::json(&body, example)?;
    let chosen = selection.among(state.held().describe(all(state.as_ref())).await);
    let (mut texts, mut destroys) = (Vec::new(), false);
    for (one, is_selected) in &chosen {
        let held =
            is_selected.then(|| (one.held.statement.as_ref().unwrap_or(&one.held.why), one.held.destroys));
        let waiting = one.waiting.iter().map(|waiting| (&waiting.statement, waiting.destroys));
        for (text, is_destructive) in held.into_iter().chain(waiting) {
            texts.push(format!("{} to {}: {text}", one.channel, one.to));
            destroys |= is_destructive;
        }
    }
    let subject = counted(texts.len(), "held change");
    let change = Change { action: WayOut::Pass.as_str(), subject, detail: texts.join("; ") };
    if destroys {
        require_admin(state.as_ref(), &caller, &change).await?;
    }
    let gone = selection.count_gone(&chosen);
    let work = move |state: Arc<dyn AdminState>| async move {
        Ok::<_, CommandError>(pass(state.as_ref(), &chosen).await)
    };
    let passed = carry_out(&state, &caller, change, work).await?;
    Ok(uncached_json(StatusCode::OK, PassedChanges { gone, ..passed.changes }))
}

async fn pass(state: &dyn AdminState, chosen: &[(HeldTables, bool)]) -> PassedSelection {
    let mut result = PassedSelection::default();
    let (opposed, chosen): (Vec<_>, Vec<_>) =
        chosen.iter().partition(|one| chosen.iter().any(|other| are_opposed(one, other)));
    for (HeldTables { from, to, held, .. }, _) in opposed {
        result.changes.problems.push(format!(
            "the statements from {from} on {} were not passed, because statements from {to} on those tables are held \
             too. Running both could leave the sites with different definitions, so pass them by number",
            held.tables.join(", ")
        ));
    }
    // The waiting statements come first. Once a held change has run, its tables move on to them.
    for (one, _) in &chosen {
        result.changes.problems.extend(one.problem.clone());
        if !one.waiting.is_empty() {
            let passed = state.held().pass_waiting(one).await;
            result.add(one, one.waiting.len(), passed);
        }
    }
    let (mut selected, mut passes) = (Vec::new(), Vec::new());
    for (one, is_selected) in chosen {
        if *is_selected {
            selected.push(one);
            passes.push(pass_held(state, one));
        }
    }
    let results = join_all(passes).await;
    for (one, passed) in selected.into_iter().zip(results) {
        result.add(one, 1, passed);
    }
    result
}

/// Whether each of two sites is to run statements of the other on the same table.
fn are_opposed(one: &(HeldTables, bool), other: &(HeldTables, bool)) -> bool {
    let has_statements = |(group, is_selected): &(HeldTables, bool)| {
        !group.waiting.is_empty() || *is_selected && group.held.statement.is_some()
    };
    let (forth, back) = (&one.0, &other.0);
    (&forth.channel, &forth.from, &forth.to) == (&back.channel, &back.to, &back.from)
        && has_statements(one)
        && has_statements(other)
        && forth.held.tables.iter().any(|table| back.held.tables.contains(table))
}

async fn pass_held(state: &dyn AdminState, one: &HeldTables) -> Result<(), CommandError> {
    tell(state, command_for(one, WayOut::Pass)?).await?;
    if one.held.statement.is_some() { await_result(state, one).await } else { Ok(()) }
}
