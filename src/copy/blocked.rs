//! Names the direction that blocks a copy. A copier only notices that it makes no progress; the status knows why.

use weft_actors::copier::report::{CopiedTable, CopyState, DirectionCopy};
use weft_actors::status::{ChannelState, ChannelStatus};

/// Adds the cause to the problem of an unfinished copy, if a direction that it needs is not applying changes.
///
/// A copy always needs its own direction. It needs the opposite direction only to resynchronize or to compare, so that
/// one is named only if the copy reports a problem and none of its tables is being worked on.
pub fn name_cause(copy: &mut DirectionCopy, directions: &[ChannelStatus]) {
    if copy.is_at_rest() {
        return;
    }
    let is_active = |table: &CopiedTable| matches!(table.state, CopyState::Copying | CopyState::Comparing);
    let is_stalled = copy.problem.is_some() && !copy.tables.iter().any(is_active);
    let blocked = directions
        .iter()
        .filter(|one| one.name == copy.channel && (one.to == copy.to || is_stalled) && is_blocked(one))
        .min_by_key(|one| one.to != copy.to);
    let Some(direction) = blocked else { return };
    let cause = describe(direction);
    copy.problem = Some(match (copy.problem.take(), &direction.reason) {
        (Some(problem), Some(reason)) if problem.contains(reason.as_str()) => problem,
        (Some(problem), _) => format!("{problem}; {cause}"),
        (None, _) => cause,
    });
}

/// What a dead node reported may be out of date, and a direction that starts without a reason is about to run.
fn is_blocked(direction: &ChannelStatus) -> bool {
    let is_idle = match direction.state {
        ChannelState::Stopped | ChannelState::Paused => true,
        ChannelState::Starting => direction.reason.is_some(),
        ChannelState::Running | ChannelState::Copying => false,
    };
    is_idle && direction.last_heard_ms.is_none()
}

fn describe(direction: &ChannelStatus) -> String {
    let ChannelStatus { name, from, to, state, reason, .. } = direction;
    let what = format!("channel {name} from {from} to {to} is {}", state.as_str());
    match (state, reason) {
        (ChannelState::Paused, _) => format!("{what}; to continue, run weft channel resume {name} --to {to}"),
        (_, Some(reason)) => format!("{what}: {reason}"),
        (_, None) => what,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn direction(from: &str, to: &str, state: &str, reason: Option<&str>) -> ChannelStatus {
        let status = json!({
            "name": "orders", "from": from, "to": to, "node": "n", "state": state, "reason": reason,
            "transactions_applied": 0, "rows_applied": 0, "rows_skipped": 0, "conflicts": 0
        });
        serde_json::from_value(status).expect("a direction")
    }

    fn copy_to_bj(problem: Option<&str>) -> DirectionCopy {
        DirectionCopy {
            channel: "orders".to_owned(),
            from: "sh.main".to_owned(),
            to: "bj.main".to_owned(),
            problem: problem.map(str::to_owned),
            ..DirectionCopy::default()
        }
    }

    fn problem_of(mut copy: DirectionCopy, directions: &[ChannelStatus]) -> String {
        name_cause(&mut copy, directions);
        copy.problem.unwrap_or_default()
    }

    #[test]
    fn a_copy_names_the_reason_why_its_own_direction_does_not_run() {
        let back = direction("bj.main", "sh.main", "stopped", Some("other cause"));
        for state in ["stopped", "starting"] {
            let own = direction("sh.main", "bj.main", state, Some("--accept no-primary-key"));
            let problem = problem_of(copy_to_bj(Some("behind")), &[back.clone(), own]);
            assert!(problem.starts_with("behind; ") && problem.contains("sh.main to bj.main"), "{problem}");
            assert!(problem.ends_with("--accept no-primary-key"), "{problem}");
        }
        let paused = problem_of(copy_to_bj(None), &[direction("sh.main", "bj.main", "paused", None)]);
        assert!(paused.ends_with("weft channel resume orders --to bj.main"), "{paused}");
    }

    #[test]
    fn the_opposite_direction_is_named_only_by_a_copy_that_is_stalled() {
        let directions = [
            direction("sh.main", "bj.main", "copying", Some("0 of 1 table done")),
            direction("bj.main", "sh.main", "stopped", Some("disk full")),
        ];
        let problem = problem_of(copy_to_bj(Some("behind")), &directions);
        assert!(problem.contains("bj.main to sh.main") && problem.ends_with("disk full"), "{problem}");
        assert_eq!(problem_of(copy_to_bj(None), &directions), "");
        assert_eq!(problem_of(copy_to_bj(Some("sh.main: disk full")), &directions), "sh.main: disk full");
    }

    #[test]
    fn finished_copies_other_channels_and_dead_nodes_add_no_cause() {
        let stopped = || direction("sh.main", "bj.main", "stopped", Some("disk full"));
        assert_eq!(problem_of(DirectionCopy { ended: true, ..copy_to_bj(None) }, &[stopped()]), "");
        let unrelated = [
            ChannelStatus { name: "crm".to_owned(), ..stopped() },
            ChannelStatus { last_heard_ms: Some(60_000), ..stopped() },
            direction("sh.main", "bj.main", "starting", None),
        ];
        assert_eq!(problem_of(copy_to_bj(None), &unrelated), "");
    }
}
