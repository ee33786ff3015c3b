//! Tests that the same changes give the expected typed values and the exact bytes of their JSON lines.

use std::sync::Arc;

use super::{catalog, changes, output, row, scn, start, statement, table, view};
use crate::capture::binlog::testing::image;
use crate::capture::binlog::value::Value;
use crate::capture::ledger::Ledger;
use crate::common::byte_cursor::Malformed;
use crate::common::scn::Scn;
use crate::common::time::Micros;
use crate::common::transaction::TransactionHeader;
use crate::outputs::feed::change::{ChangeEncoder, FeedTable, RowChange, RowImage, RowOperation};
use crate::outputs::feed::engine::FeedEngine;
use crate::outputs::feed::position::FeedPosition;
use crate::outputs::feed::select::{FeedView, ShownStatement};

#[derive(Debug, PartialEq)]
enum Recorded {
    /// With the text of the column `v`, before and after the change.
    Row(RowOperation, [Option<String>; 2]),
    Statement(Option<String>),
    End(Scn),
}

/// An encoder that uses no JSON. Its output is full after two records.
#[derive(Default)]
struct Recorder {
    is_midway: bool,
}

fn value_at(image: Option<RowImage<'_>>, index: usize) -> Option<Value<'_>> {
    image?.values().nth(index)?.expect("the row is valid").1
}

impl ChangeEncoder for Recorder {
    /// The index of the key column.
    type Prepared = usize;
    type Output = Vec<Recorded>;

    fn prepare(_: &FeedView, table: &FeedTable) -> usize {
        usize::from(table.version.primary_key[0])
    }

    fn is_full(out: &Self::Output) -> bool {
        out.len() >= 2
    }

    fn is_midway(&self) -> bool {
        self.is_midway
    }

    fn begin(&mut self, _: &TransactionHeader, _: bool) {}

    fn row(
        &mut self,
        _: &FeedView,
        key: &usize,
        change: &RowChange<'_>,
        _: Micros,
        out: &mut Self::Output,
    ) -> Result<(), Malformed> {
        let texts = [change.before, change.after].map(|image| match value_at(image, 1) {
            Some(Value::Bytes(bytes)) => Some(String::from_utf8_lossy(bytes).into_owned()),
            _ => None,
        });
        let operations = change.operations(|| value_at(change.before, *key) != value_at(change.after, *key));
        out.extend(operations.iter().map(|operation| Recorded::Row(*operation, texts.clone())));
        self.is_midway = true;
        Ok(())
    }

    fn statement(&mut self, _: &FeedView, statement: &ShownStatement, _: Micros, out: &mut Self::Output) {
        out.push(Recorded::Statement(statement.text.clone()));
        self.is_midway = true;
    }

    fn end(&mut self, position: &FeedPosition, out: &mut Self::Output) {
        out.push(Recorded::End(position.scn));
        self.is_midway = false;
    }
}

#[test]
fn another_encoder_gets_typed_changes_and_is_resumed_when_its_output_was_full() {
    let recorded = |operation, before: Option<&str>, after: Option<&str>| {
        Recorded::Row(operation, [before.map(str::to_owned), after.map(str::to_owned)])
    };
    let mut engine = FeedEngine::with_encoder(view(vec![]), start(None), Recorder::default());
    let rows = [(None, row(1, "a")), (row(1, "a"), row(1, "b")), (row(1, "b"), row(2, "c"))];
    engine.take(changes(1, &rows, &mut Ledger::default()), &catalog()).expect("readable");
    let mut out = Vec::new();
    assert_eq!(engine.write(Micros(1), &mut out), Ok(false));
    assert_eq!(
        std::mem::take(&mut out),
        [
            recorded(RowOperation::Insert, None, Some("a")),
            recorded(RowOperation::Update, Some("a"), Some("b"))
        ]
    );
    assert!(engine.is_midway() && engine.position().scn == scn(0));
    assert_eq!(engine.write(Micros(1), &mut out), Ok(true));
    let ddl = "ALTER TABLE t ADD w INT";
    engine.take(statement(2, ddl), &catalog()).expect("readable");
    assert_eq!(engine.write(Micros(1), &mut out), Ok(true));
    assert_eq!(
        out,
        [
            recorded(RowOperation::Delete, Some("b"), Some("c")),
            recorded(RowOperation::Insert, Some("b"), Some("c")),
            Recorded::End(scn(1)),
            Recorded::Statement(Some(ddl.to_owned())),
            Recorded::End(scn(2)),
        ]
    );
}

#[test]
fn internal_columns_and_unlogged_generated_columns_have_no_value() {
    let mut version = table();
    version.columns[0].name = "!hidden!index".into();
    version.columns[1].generated = true;
    let (table, bytes) = (FeedTable::new(Arc::new(version)), image(1, None));
    let values =
        |omits_generated| [0, 1].map(|index| value_at(Some(table.image(&bytes, omits_generated)), index));
    assert_eq!(values(false), [None, Some(Value::Null)]);
    assert_eq!(values(true), [None, None]);
}

#[test]
fn the_members_of_json_lines_keep_their_order() {
    let update = changes(3, &[(row(1, "a"), row(1, "b"))], &mut Ledger::default());
    let expected = concat!(
        r#"{"key":{"id":1},"before":{"id":1,"v":"a"},"after":{"id":1,"v":"b"},"#,
        r#""source":{"connector":"weft","name":"orders","instance":"sh.main","db":"d","table":"t","#,
        r#""origin":"sh.main","snapshot":"false","server_id":7,"gtid":"0-7-3","ts_ms":5,"#,
        r#""scn":"00001-0000000001-000000000000003-0000000001"},"op":"u","#,
        r#""transaction":{"id":"0-7-3","total_order":1,"data_collection_order":1},"ts_ms":9,"id":"0-7-3/1"}"#,
        "\n",
        r#"{"status":"END","id":"0-7-3","event_count":1,"#,
        r#""position":"1.0000002a.00001-0000000001-000000000000003.0-7-3"}"#,
        "\n",
    );
    assert_eq!(String::from_utf8_lossy(&output(view(vec![]), [update]).bytes), expected);
}
