//! Tests of single cases of the conflict resolver, with changes that conflict, arrive late or are lost.

use std::collections::BTreeMap;

use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::time::Micros;
use weft_core::common::version::Version;
use weft_core::transport::filter::resolver::{
    CaseDecision, Close, ConflictCase, ConflictingRow, Entry, PureRule, Resolution, Row, Rule, Ruling,
    RulingReason, WebhookReplies, WebhookReply, Winner, decide_case, opens,
};
use weft_core::transport::filter::verdict::Verdict;

/// The deciding instance, and two others.
const D: u32 = 1;
const A: u32 = 2;
const B: u32 = 3;

fn v(time: u64, origin: u32) -> Version {
    Version::new(Micros(time), InstanceId(origin))
}

fn row(n: u64) -> Option<Row> {
    Some(Row::from([("n".to_owned(), Some(n.to_string()))]))
}

fn side(version: Version, n: u64) -> ConflictingRow {
    ConflictingRow { version, row: row(n) }
}

/// An open conflict as last-write-wins left it.
fn met(id: u64, incoming: ConflictingRow, base: Option<Version>, local: ConflictingRow) -> Entry {
    let verdict = if incoming.version > local.version { Verdict::IncomingWon } else { Verdict::LocalWon };
    assert!(opens(verdict, incoming.version, Some(local.version)));
    Entry {
        id,
        scn: Scn::ZERO,
        age_us: 0,
        incoming,
        base,
        local,
        verdict,
        ruling: Ruling::Open,
        stands_for: None,
    }
}

/// If a conflict was overturned, its resolver write has the time 21.
fn case(entries: Vec<Entry>, newest: Version, row: Option<Row>) -> ConflictCase {
    let is_overturned = entries.iter().any(|entry| entry.ruling == Ruling::Overturned);
    ConflictCase {
        entries,
        newest: Some(newest),
        last_verdict: is_overturned.then_some(v(21, D)),
        verdicts: [].into(),
        overwritten: Vec::new(),
        row,
    }
}

fn column() -> Rule {
    Rule::Pure(PureRule::Column("n".to_owned()))
}

/// A before B before the deciding instance.
fn sites() -> Rule {
    Rule::Pure(PureRule::SitePriority(BTreeMap::from([
        (InstanceId(A), 0),
        (InstanceId(B), 1),
        (InstanceId(D), 2),
    ])))
}

fn ruled(case: &ConflictCase, rule: &Rule) -> Resolution {
    match decide_case(case, rule, &WebhookReplies::new()) {
        CaseDecision::Resolution(ruled) => ruled,
        other => panic!("{other:?}"),
    }
}

fn rulings(ruled: &Resolution) -> Vec<(u64, Ruling, RulingReason)> {
    let mut rulings: Vec<_> =
        ruled.closes.iter().map(|close| (close.entry, close.ruling, close.why)).collect();
    rulings.sort_by_key(|(entry, ..)| *entry);
    rulings
}

#[test]
fn the_row_that_lost_by_time_is_written_if_the_rule_wants_it() {
    let lost = met(1, side(v(10, A), 9), Some(v(1, D)), side(v(20, D), 5));
    let got = ruled(&case(vec![lost], v(20, D), row(5)), &column());
    let stands_for = Some(v(10, A));
    let close = Close { entry: 1, ruling: Ruling::Overturned, why: RulingReason::Column, stands_for };
    assert_eq!(got, Resolution { write: Some(1), closes: vec![close] });
    let won = met(1, side(v(20, A), 9), Some(v(1, D)), side(v(10, D), 5));
    let got = ruled(&case(vec![won], v(20, A), row(9)), &column());
    assert_eq!((got.write, rulings(&got)), (None, vec![(1, Ruling::Upheld, RulingReason::Column)]));
}

#[test]
fn the_first_of_the_sites_keeps_its_delete_too() {
    let deleted = ConflictingRow { version: v(10, A), row: None };
    let got = ruled(&case(vec![met(1, deleted, None, side(v(20, D), 5))], v(20, D), row(5)), &sites());
    assert_eq!(
        (got.write, rulings(&got)),
        (Some(1), vec![(1, Ruling::Overturned, RulingReason::SitePriority)])
    );
}

#[test]
fn equal_rows_are_no_question() {
    let got =
        ruled(&case(vec![met(1, side(v(10, A), 5), None, side(v(20, D), 5))], v(20, D), row(5)), &sites());
    assert_eq!((got.write, rulings(&got)), (None, vec![(1, Ruling::Upheld, RulingReason::SameRow)]));
}

/// A changed the row, and changed it again before it heard of anything: both lost by time.
#[test]
fn of_two_changes_of_one_site_the_later_one_is_judged() {
    let first = met(1, side(v(10, A), 9), Some(v(1, D)), side(v(20, D), 5));
    let second = met(2, side(v(11, A), 7), Some(v(10, A)), side(v(20, D), 5));
    let got = ruled(&case(vec![first, second], v(20, D), row(5)), &column());
    assert_eq!(got.write, Some(2));
    assert_eq!(
        rulings(&got),
        [(1, Ruling::Upheld, RulingReason::Followed), (2, Ruling::Overturned, RulingReason::Column)]
    );
}

/// All changes of a transaction share a version. The first was written again: a row that nobody had ever seen.
#[test]
fn of_the_changes_of_one_transaction_the_last_is_judged() {
    let first = met(1, side(v(10, A), 9), Some(v(1, D)), side(v(20, D), 5));
    let second = |local| met(2, side(v(10, A), 7), Some(v(10, A)), local);
    let got = ruled(&case(vec![first.clone(), second(side(v(20, D), 5))], v(20, D), row(5)), &column());
    assert_eq!(got.write, Some(2));
    assert_eq!(
        rulings(&got),
        [(1, Ruling::Upheld, RulingReason::Followed), (2, Ruling::Overturned, RulingReason::Column)]
    );
    // Row by row, a verdict may come between them.
    let decided = Entry { ruling: Ruling::Overturned, stands_for: Some(v(10, A)), ..first };
    let got = ruled(&case(vec![decided, second(side(v(21, D), 9))], v(21, D), row(9)), &column());
    assert_eq!((got.write, rulings(&got)), (Some(2), vec![(2, Ruling::Overturned, RulingReason::Followed)]));
}

/// The resolver wrote A's first change again, as the deciding instance's own. Then A's second change arrives,
/// which is based on the first. The rule must not be asked whether the first may stay.
#[test]
fn a_change_made_upon_the_row_that_a_verdict_chose_follows_it() {
    let mut decided = met(1, side(v(10, A), 9), Some(v(1, D)), side(v(20, D), 5));
    (decided.ruling, decided.stands_for) = (Ruling::Overturned, Some(v(10, A)));
    let second = met(2, side(v(11, A), 2), Some(v(10, A)), side(v(21, D), 9));
    let got = ruled(&case(vec![decided.clone(), second], v(21, D), row(9)), &column());
    assert_eq!((got.write, rulings(&got)), (Some(2), vec![(2, Ruling::Overturned, RulingReason::Followed)]));
    // Later than the verdict by its own clock: it is there already, and stays.
    let second = met(2, side(v(30, A), 2), Some(v(10, A)), side(v(21, D), 9));
    let got = ruled(&case(vec![decided, second], v(30, A), row(2)), &column());
    assert_eq!((got.write, rulings(&got)), (None, vec![(2, Ruling::Upheld, RulingReason::Followed)]));
}

/// The resolver gave A's row to all sites. B, which ranks after A and before the deciding site, had changed
/// the row meanwhile. The current row still counts as A's, although the deciding site wrote it.
#[test]
fn a_row_that_a_verdict_chose_keeps_the_rank_of_the_site_it_came_from() {
    let mut decided = met(1, side(v(10, A), 9), Some(v(1, D)), side(v(20, D), 5));
    (decided.ruling, decided.stands_for) = (Ruling::Overturned, Some(v(10, A)));
    let late = met(2, side(v(30, B), 4), Some(v(1, D)), side(v(21, D), 9));
    let got = ruled(&case(vec![decided.clone(), late], v(30, B), row(4)), &sites());
    assert_eq!(
        (got.write, rulings(&got)),
        (Some(2), vec![(2, Ruling::Overturned, RulingReason::SitePriority)])
    );
    // Once an application of the deciding site changed the row, it is its own, be it with the same values again.
    let late = met(2, side(v(30, B), 4), Some(v(1, D)), side(v(25, D), 9));
    let got = ruled(&case(vec![decided, late], v(30, B), row(4)), &sites());
    assert_eq!((got.write, rulings(&got)), (None, vec![(2, Ruling::Upheld, RulingReason::SitePriority)]));
}

/// A went on from its row, and B's beat that. It was equal to the one in the table, so the binlog knows of the first verdict alone.
#[test]
fn a_verdict_that_found_its_row_in_the_table_is_followed_by_that_rows_next_change() {
    let chosen = |entry: Entry| Entry {
        ruling: Ruling::Overturned,
        stands_for: Some(entry.incoming.version),
        ..entry
    };
    let entries = vec![
        chosen(met(1, side(v(10, A), 9), Some(v(1, D)), side(v(20, D), 5))),
        Entry { ruling: Ruling::Superseded, ..met(2, side(v(11, A), 3), Some(v(10, A)), side(v(21, D), 9)) },
        chosen(met(3, side(v(12, B), 9), Some(v(1, D)), side(v(21, D), 9))),
        met(4, side(v(13, B), 1), Some(v(12, B)), side(v(21, D), 9)),
    ];
    let case = ConflictCase { verdicts: [(v(21, D), v(10, A))].into(), ..case(entries, v(21, D), row(9)) };
    assert_eq!(rulings(&ruled(&case, &column())), [(4, Ruling::Overturned, RulingReason::Followed)]);
}

#[test]
fn a_newer_change_from_elsewhere_supersedes_and_one_of_the_same_site_is_judged() {
    let lost = || met(1, side(v(10, A), 9), Some(v(1, D)), side(v(20, D), 5));
    let got = ruled(&case(vec![lost()], v(30, B), row(7)), &column());
    assert_eq!((got.write, rulings(&got)), (None, vec![(1, Ruling::Superseded, RulingReason::NewerChange)]));
    let got = ruled(&case(vec![lost()], v(30, D), row(7)), &column());
    assert_eq!(got.write, Some(1));
    let got = ruled(&case(vec![lost()], v(30, D), row(12)), &column());
    assert_eq!((got.write, rulings(&got)), (None, vec![(1, Ruling::Upheld, RulingReason::Column)]));
    let gone = ConflictCase { newest: None, ..case(vec![lost()], v(20, D), row(5)) };
    assert_eq!(rulings(&ruled(&gone, &column())), [(1, Ruling::Superseded, RulingReason::Expired)]);
    let evicted = case(vec![lost()], v(20, D).evicted(), None);
    assert_eq!(rulings(&ruled(&evicted, &column())), [(1, Ruling::Superseded, RulingReason::NewerChange)]);
}

/// A took over what B had written and changed it. A's change comes first, and the deciding site does
/// not know B's: it looks like a conflict with what was there before, and is none.
#[test]
fn a_change_whose_base_is_still_on_its_way_waits_for_it() {
    let early = met(1, side(v(12, A), 3), Some(v(11, B)), side(v(10, D), 8));
    let waiting = case(vec![early.clone()], v(12, A), row(3));
    assert_eq!(decide_case(&waiting, &column(), &WebhookReplies::new()), CaseDecision::Wait);
    let late = met(2, side(v(11, B), 9), Some(v(10, D)), side(v(12, A), 3));
    let got = ruled(&case(vec![early.clone(), late], v(12, A), row(3)), &column());
    assert_eq!(got.write, None);
    assert_eq!(
        rulings(&got),
        [(1, Ruling::Upheld, RulingReason::Followed), (2, Ruling::Upheld, RulingReason::Followed)]
    );
}

/// The link from B is cut. The row of before was written again after a minute, over both changes that had been made upon it.
#[test]
fn a_change_whose_base_stays_away_stands_and_is_heard_again_when_that_comes() {
    let early = Entry { age_us: u64::MAX, ..met(1, side(v(12, A), 3), Some(v(11, B)), side(v(10, D), 8)) };
    let got = ruled(&case(vec![early.clone()], v(12, A), row(3)), &column());
    assert_eq!((got.write, rulings(&got)), (None, vec![(1, Ruling::Upheld, RulingReason::BaseMissing)]));
    for (seen_at_b, write, ruling, why) in [
        (v(10, D), None, Ruling::Upheld, RulingReason::Followed),
        (v(1, D), Some(1), Ruling::Overturned, RulingReason::Column),
    ] {
        let late = met(2, side(v(11, B), 9), Some(seen_at_b), side(v(12, A), 3));
        let entries = vec![Entry { ruling: Ruling::Upheld, ..early.clone() }, late];
        let got = ruled(&case(entries, v(12, A), row(3)), &column());
        assert_eq!(got.write, write);
        assert_eq!(rulings(&got), [(1, ruling, why), (2, Ruling::Upheld, RulingReason::Followed)]);
    }
}

/// The deciding site's own row was written again. B had changed that row before the verdict, and A has changed B's.
#[test]
fn a_change_waits_for_a_base_that_is_older_than_the_verdict_which_it_meets() {
    let decided = |origin| Entry {
        ruling: Ruling::Overturned,
        stands_for: Some(v(10, D)),
        ..met(1, side(v(11, origin), 5), Some(v(1, D)), side(v(10, D), 9))
    };
    let early = met(2, side(v(30, A), 3), Some(v(15, B)), side(v(21, D), 9));
    let waiting = case(vec![decided(A), early.clone()], v(30, A), row(3));
    assert_eq!(decide_case(&waiting, &column(), &WebhookReplies::new()), CaseDecision::Wait);
    let late = met(3, side(v(15, B), 4), Some(v(10, D)), side(v(30, A), 3));
    let got = ruled(&case(vec![decided(A), early.clone(), late], v(30, A), row(3)), &column());
    assert_eq!(got.write, None);
    // Where B's row had won by time, its next change came without a record, and was not made upon the row of the verdict.
    let got = ruled(&case(vec![decided(B), early], v(30, A), row(3)), &column());
    assert_eq!((got.write, rulings(&got)), (Some(2), vec![(2, Ruling::Overturned, RulingReason::Column)]));
}

/// As before, but the verdict is later than A's transaction too, and the minute is over before B's change comes.
#[test]
fn of_the_changes_that_lost_ahead_of_their_base_the_last_is_heard_again() {
    let closed = |ruling, entry| Entry { ruling, stands_for: Some(v(10, D)), ..entry };
    let verdict = || side(v(21, D), 9);
    let entries = vec![
        closed(Ruling::Overturned, met(1, side(v(11, A), 5), Some(v(1, D)), side(v(10, D), 9))),
        closed(Ruling::Upheld, met(2, side(v(16, A), 3), Some(v(15, B)), verdict())),
        closed(Ruling::Upheld, met(3, side(v(16, A), 2), Some(v(16, A)), verdict())),
        met(4, side(v(15, B), 4), Some(v(10, D)), verdict()),
    ];
    assert_eq!(ruled(&case(entries, v(21, D), row(9)), &column()).write, Some(3));
}

/// While B's change was away, the deciding site wrote the row once more, and lost that to A's next change.
#[test]
fn a_row_is_not_heard_again_if_its_own_site_has_gone_on() {
    let closed = |entry| Entry { ruling: Ruling::Upheld, ..entry };
    let entries = vec![
        closed(met(1, side(v(12, A), 3), Some(v(11, B)), side(v(10, D), 8))),
        closed(met(2, side(v(14, A), 4), Some(v(12, A)), side(v(13, D), 2))),
        met(3, side(v(11, B), 1), Some(v(1, D)), side(v(14, A), 4)),
    ];
    assert_eq!(ruled(&case(entries, v(14, A), row(4)), &column()).write, None);
}

/// Three sites changed one row at the same time.
#[test]
fn of_three_rows_the_best_is_written_once() {
    let first = met(1, side(v(10, A), 7), Some(v(1, D)), side(v(20, D), 5));
    let second = met(2, side(v(12, B), 9), Some(v(1, D)), side(v(20, D), 5));
    let got = ruled(&case(vec![first, second], v(20, D), row(5)), &column());
    assert_eq!(got.write, Some(2));
    assert_eq!(
        rulings(&got),
        [(1, Ruling::Superseded, RulingReason::Column), (2, Ruling::Overturned, RulingReason::Column)]
    );
}

#[test]
fn a_webhook_is_asked_for_each_contest_and_its_answer_holds_for_that_contest_only() {
    let rule = Rule::Webhook { fallback: PureRule::Column("n".to_owned()) };
    let lost = met(1, side(v(10, A), 9), Some(v(1, D)), side(v(20, D), 5));
    let asked = case(vec![lost], v(20, D), row(5));
    let CaseDecision::Ask(contest) = decide_case(&asked, &rule, &WebhookReplies::new()) else {
        panic!("it is asked")
    };
    assert!(contest.challenger_came_in && contest.standing.version == v(20, D));
    let answered = |answer| WebhookReplies::from([(1, (v(20, D), answer))]);
    let by = |case: &ConflictCase, answer| match decide_case(case, &rule, &answered(answer)) {
        CaseDecision::Resolution(ruled) => (ruled.write, ruled.closes[0].why),
        other => panic!("{other:?}"),
    };
    assert_eq!(by(&asked, WebhookReply::Winner(Winner::Challenger)), (Some(1), RulingReason::Webhook));
    assert_eq!(by(&asked, WebhookReply::Winner(Winner::Standing)), (None, RulingReason::Webhook));
    assert_eq!(by(&asked, WebhookReply::Nothing), (Some(1), RulingReason::Fallback));
    // The row was changed while it was asked.
    let changed = case(asked.entries.clone(), v(22, D), row(1));
    assert_eq!(by(&changed, WebhookReply::Winner(Winner::Challenger)), (None, RulingReason::NewerChange));
}

#[test]
fn a_row_that_cannot_be_written_leaves_the_last_write() {
    let lost = met(1, side(v(10, A), 9), Some(v(1, D)), side(v(20, D), 5));
    let got = ruled(&case(vec![lost], v(20, D), row(5)), &column()).abandoned(RulingReason::DuplicateKey);
    assert_eq!((got.write, rulings(&got)), (None, vec![(1, Ruling::Abandoned, RulingReason::DuplicateKey)]));
}

#[test]
fn evictions_and_changes_of_one_place_are_no_case_for_a_rule() {
    use Verdict::{IncomingEvicted, IncomingWon, LocalEvicted, LocalWon};
    assert!(opens(IncomingWon, v(2, A), Some(v(1, D))) && opens(LocalWon, v(1, A), Some(v(2, D))));
    assert!(!opens(IncomingWon, v(2, A), Some(v(1, A))));
    assert!(!opens(IncomingWon, v(2, A).evicted(), Some(v(1, D))));
    assert!(!opens(IncomingWon, v(2, A), Some(v(1, D).evicted())));
    assert!(!opens(IncomingEvicted, v(2, A), Some(v(1, D))) && !opens(LocalEvicted, v(2, A), Some(v(1, D))));
    assert!(!opens(IncomingWon, v(2, A), None));
}

#[test]
fn rulings_are_read_as_they_are_spelled() {
    for ruling in Ruling::GIVEN.into_iter().chain([Ruling::Open]) {
        assert_eq!(Ruling::from_text(ruling.as_str()), ruling);
    }
    assert_eq!(Ruling::from_text("of another release"), Ruling::None);
}
