//! Refuses to capture a server whose binlog filter (`binlog_do_db`, `binlog_ignore_db`) hides replicated
//! tables or Weft's own. The binlog itself gives no sign that rows are missing.

use std::collections::BTreeSet;

use crate::common::stop::{Reason, StopCode};
use crate::common::tables::{NameCase, TableFilter, TableName, WEFT_SCHEMA};

/// Returns the reason for stopping capture if any of the `unlogged` tables is `sent` to other instances or
/// belongs to Weft.
pub fn refuse_unlogged(
    instance: &str,
    unlogged: &[TableName],
    sent: &[TableFilter],
    names: NameCase,
) -> Option<Reason> {
    let sent: Vec<TableFilter> = sent.iter().map(|filter| names.filter(filter.clone())).collect();
    let is_sent = |table: &&TableName| sent.iter().any(|filter| filter.chooses(table));
    let schemas: BTreeSet<&str> =
        unlogged.iter().filter(is_sent).map(|table| table.schema.as_str()).collect();
    let fix = "Restart the server without binlog_do_db and binlog_ignore_db";
    if schemas.is_empty() {
        let hides_marks = unlogged.iter().any(|table| table.schema == WEFT_SCHEMA);
        let text = format!("a binlog filter at {instance} hides the schema {WEFT_SCHEMA}. {fix}");
        return hides_marks.then(|| StopCode::ServerSetting.because(text));
    }
    Some(StopCode::ServerSetting.because(format!(
        "a binlog filter at {instance} hides the replicated schema {}. {fix}. Rows that are written until \
         then do not reach the other sites, and weft verify finds them",
        Vec::from_iter(schemas).join(", ")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_filter_of_replicated_tables_or_of_the_marks_is_refused() {
        let refusal = |schema, names| {
            refuse_unlogged("sh.main", &[TableName::new(schema, "t")], &[TableFilter::new(["Shop.*"])], names)
        };
        assert_eq!([refusal("logs", NameCase::Ignored), refusal("shop", NameCase::Matters)], [None, None]);
        assert!(refusal("shop", NameCase::Ignored).is_some_and(|why| why.text.contains("schema shop")));
        assert!(refusal("weft", NameCase::Matters).is_some_and(|why| why.text.contains("schema weft")));
    }
}
