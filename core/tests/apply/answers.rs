//! Rows that a site wrote again to keep a value are no application's writes.

use std::sync::Arc;

use weft_core::delivery::Delivery;
use weft_core::filter::verdict::Verdict::{IncomingWon, LocalWon};
use weft_core::instance::InstanceId;
use weft_core::key_hash::answered;
use weft_core::time::Micros;
use weft_core::transaction::{Body, SilentKey};
use weft_core::version::Version;

use crate::paths::{local, lww, update};
use crate::script::Script;
use crate::support::{SOURCE, key, version};

fn third(time: u64) -> Version {
    Version::new(Micros(time), InstanceId(99))
}

/// The source's answer to a change of time 5, as it is cut down for a reader.
fn answer(change: Version) -> Arc<Delivery> {
    let mut delivery = Delivery::clone(&update(10, 1, 6, Some(change)));
    let Body::Rows(rows) = &mut delivery.transaction.header.body else { panic!("it has rows") };
    rows.silent.push(rows.rows[0].as_silent());
    *rows = rows.keeping(|_| true);
    Arc::new(delivery)
}

/// A third site's row upon that change, which the source passes on; it knows that site to have answered `known`.
fn passed_on(change: Version, known: Version) -> Arc<Delivery> {
    let mut delivery = Delivery::clone(&update(10, 1, 6, Some(change)));
    let Body::Rows(rows) = &mut delivery.transaction.header.body else { panic!("it has rows") };
    rows.rows[0].version = third(5);
    rows.silent.push(SilentKey { key: answered(key(1), third(5).origin), version: known });
    *rows = rows.keeping(|_| true);
    Arc::new(delivery)
}

/// Within one second an application's write may have the very version that an answer would have.
#[test]
fn an_answer_is_in_conflict_only_where_the_change_that_it_answers_is() {
    let write = |time, base| update(10, 1, time, Some(base));
    for (case, comes, here, answers, verdict) in [
        ("too late", answer(local(5)), local(9), None, None),
        ("passed on too late", passed_on(local(5), local(5)), local(9), None, None),
        ("a write that is passed on", passed_on(local(5), local(2)), local(9), None, Some(LocalWon)),
        ("a write with its version", write(6, local(5)), local(9), None, Some(LocalWon)),
        ("ahead of its change", answer(third(5)), third(2), None, None),
        ("over an answer to an earlier one", answer(third(5)), local(3), Some(third(2)), None),
        ("over a write", answer(third(5)), local(3), None, Some(IncomingWon)),
        ("the next write", write(8, version(5)), local(5), Some(version(5)), None),
        ("over a write with its version", write(8, version(5)), local(5), None, Some(IncomingWon)),
        ("over a write since", write(8, version(5)), local(6), Some(version(5)), Some(IncomingWon)),
        ("upon another answer", write(8, third(5)), local(5), Some(version(5)), None),
        ("behind its own answer", write(5, version(1)), third(5), Some(version(5)), None),
        ("behind the answer to the next", write(4, version(1)), third(5), Some(version(5)), None),
        ("behind another's answer", write(4, version(1)), third(5), Some(local(5)), Some(LocalWon)),
        ("ahead of the answer that it is upon", write(8, third(5)), version(5), None, None),
        ("over what its site has lost", write(8, third(2)), version(5), None, Some(IncomingWon)),
        ("beside what was answered", write(8, version(1)), local(3), Some(third(2)), Some(IncomingWon)),
    ] {
        let mut script = Script::new(&[1], &[(1, here)]);
        script.ledger.0.extend(answers.map(|change| (answered(key(1), here.origin), change)));
        script.run(lww(&[comes]));
        assert_eq!(script.verdicts, Vec::from_iter(verdict), "{case}");
    }
}

#[test]
fn the_ledger_learns_of_an_answer_that_is_applied_and_of_no_other() {
    for (here, learnt) in [(local(5), Some(local(5))), (local(9), None)] {
        let mut script = Script::new(&[1], &[(1, here)]);
        script.run(lww(&[answer(local(5))]));
        let mut named = script.marks.iter().flat_map(|mark| &mark.named);
        assert_eq!(
            named.find(|named| named.keys == [answered(key(1), SOURCE)]).map(|named| named.version),
            learnt
        );
    }
}
