//! `POST /v1/held/pass`: passes exactly the changes that the caller has seen and named.

use std::collections::BTreeSet;
use std::sync::Arc;

use actix_web::http::StatusCode;
use actix_web::{HttpResponse, web};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use weft_core::hold::waiting::WayOut;

use super::{HeldTables, all, await_result, command_for, require_admin, tell};
use crate::admin::access::Caller;
use crate::admin::audit::{Change, Outcome, carry_out};
use crate::admin::problem::Refusal;
use crate::admin::{AdminState, CommandError, fresh, input};
use crate::words::counted;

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

impl Outcome for PassedChanges {
    fn outcome(&self) -> String {
        let passed = format!("passed {}", counted(self.passed, "change"));
        [passed].into_iter().chain(self.problems.iter().cloned()).collect::<Vec<_>>().join("; ")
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
    let gone = (selection.numbers.len() + selection.statements.len()).saturating_sub(texts.len()) as u64;
    let work = move |state: Arc<dyn AdminState>| async move {
        Ok::<_, CommandError>(PassedChanges { gone, ..pass(state.as_ref(), &chosen).await })
    };
    Ok(fresh(StatusCode::OK, carry_out(&state, &caller, change, work).await?))
}

async fn pass(state: &dyn AdminState, chosen: &[(HeldTables, bool)]) -> PassedChanges {
    let mut result = PassedChanges::default();
    // The waiting statements come first. Once a held change has run, its tables move on to them.
    for (one, _) in chosen {
        result.problems.extend(one.problem.clone());
        if !one.waiting.is_empty() {
            match state.held().pass_waiting(one).await {
                Ok(()) => result.passed += one.waiting.len() as u64,
                Err(error) => result.problems.push(error.to_string()),
            }
        }
    }
    let mut passes = Vec::new();
    for (one, is_selected) in chosen {
        passes.extend(is_selected.then(|| pass_held(state, one)));
    }
    for passed in join_all(passes).await {
        match passed {
            Ok(()) => result.passed += 1,
            Err(error) => result.problems.push(error.to_string()),
        }
    }
    result
}

async fn pass_held(state: &dyn AdminState, one: &HeldTables) -> Result<(), CommandError> {
    tell(state, command_for(one, WayOut::Pass)?).await?;
    if one.held.statement.is_some() { await_result(state, one).await } else { Ok(()) }
}
