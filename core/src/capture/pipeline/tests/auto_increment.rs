//! Which captured inserts count as another site's AUTO_INCREMENT values.

use super::runner::Act;
use super::{NEVER_SPILLS, captured};
use crate::common::instance::InstanceId;
use crate::common::tables::TableName;
use crate::transport::channel::auto_increment::{AutoIncrementSeries, AutoIncrementWatch};

fn foreign_values(ids: &[u32], instance: u32, step: u64) -> Vec<u64> {
    let runner = captured(&Vec::from_iter(ids.iter().map(|id| Act::Write(vec![*id]))), NEVER_SPILLS);
    let mut watch = AutoIncrementWatch::default();
    watch.columns.insert(TableName::new("d", "t"), Some("id".to_owned()));
    let series = AutoIncrementSeries { step, offset: 1 };
    let found = runner
        .frames
        .iter()
        .filter_map(|frame| watch.look(frame, &runner.catalog, InstanceId(instance), series));
    found.map(|found| found.value).collect()
}

#[test]
fn only_new_values_of_the_instance_itself_outside_its_series_are_reported() {
    assert_eq!(foreign_values(&[1, 3, 4, 5, 6], 1, 2), [4, 6]);
    assert_eq!(foreign_values(&[1, 5, 2], 1, 2), [0; 0], "an old row is restored");
    assert_eq!(foreign_values(&[2, 4], 7, 2), [0; 0], "the rows came from another site");
    assert_eq!(foreign_values(&[1, 2], 1, 1), [0; 0], "the server generates every number");
}

#[test]
fn a_row_that_existed_before_the_watch_began_is_not_reported_when_it_is_written_again() {
    let runner = captured(&[Act::Write(vec![2]), Act::Write(vec![2])], NEVER_SPILLS);
    let mut watch = AutoIncrementWatch::default();
    watch.columns.insert(TableName::new("d", "t"), Some("id".to_owned()));
    let series = AutoIncrementSeries { step: 2, offset: 1 };
    assert_eq!(watch.look(&runner.frames[1], &runner.catalog, InstanceId(1), series), None);
}
