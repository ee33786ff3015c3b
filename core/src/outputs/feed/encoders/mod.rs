//! Encodes a feed in the [format](FeedFormat) that its reader has chosen.
//!
//! | Module | Purpose |
//! |---|---|
//! | `common` | What the formats of Canal and Maxwell have in common. |
//! | `wkt` | Geometries as text. |
//! | `canal` | Canal's flat messages. |
//! | `maxwell` | Maxwell's messages. |

mod canal;
mod common;
mod maxwell;
mod wkt;

use std::sync::OnceLock;

use super::avro::AvroEnvelopes;
use super::change::{ChangeEncoder, FeedTable, RowChange};
use super::envelope::Envelopes;
use super::format::FeedFormat;
use super::output::FeedOutput;
use super::position::FeedPosition;
use super::select::{FeedView, ShownStatement};
use crate::common::byte_cursor::Malformed;
use crate::common::time::Micros;
use crate::common::transaction::TransactionHeader;
use canal::CanalMessages;
use maxwell::MaxwellMessages;

#[derive(Debug)]
pub struct FormatEncoder(ChosenEncoder);

#[derive(Debug)]
enum ChosenEncoder {
    Debezium(Envelopes),
    Canal(CanalMessages),
    Maxwell(Box<MaxwellMessages>),
    Avro(Box<AvroEnvelopes>),
}

/// Evaluates the expression with whichever encoder was chosen.
macro_rules! with_chosen {
    ($chosen:expr, $encoder:ident => $expression:expr) => {
        match $chosen {
            ChosenEncoder::Debezium($encoder) => $expression,
            ChosenEncoder::Canal($encoder) => $expression,
            ChosenEncoder::Maxwell($encoder) => $expression,
            ChosenEncoder::Avro($encoder) => $expression,
        }
    };
}

/// What the chosen encoder has computed for a table. It is filled for the table's first row.
#[derive(Debug, Default)]
pub struct FormatTable {
    debezium: OnceLock<<Envelopes as ChangeEncoder>::Prepared>,
    canal: OnceLock<<CanalMessages as ChangeEncoder>::Prepared>,
    maxwell: OnceLock<<MaxwellMessages as ChangeEncoder>::Prepared>,
    avro: OnceLock<<AvroEnvelopes as ChangeEncoder>::Prepared>,
}

impl FormatEncoder {
    pub fn new(format: FeedFormat) -> FormatEncoder {
        FormatEncoder(match format {
            FeedFormat::Debezium => ChosenEncoder::Debezium(Envelopes::default()),
            FeedFormat::DebeziumTyped => ChosenEncoder::Debezium(Envelopes::with_types()),
            FeedFormat::Canal => ChosenEncoder::Canal(CanalMessages::default()),
            FeedFormat::Maxwell => ChosenEncoder::Maxwell(Box::default()),
            FeedFormat::Avro => ChosenEncoder::Avro(Box::default()),
        })
    }
}

fn encode_row<E: ChangeEncoder<Output = FeedOutput>>(
    encoder: &mut E,
    table: &OnceLock<E::Prepared>,
    (view, change, now): (&FeedView, &RowChange<'_>, Micros),
    out: &mut FeedOutput,
) -> Result<(), Malformed> {
    encoder.row(view, table.get_or_init(|| E::prepare(view, change.table)), change, now, out)
}

impl ChangeEncoder for FormatEncoder {
    type Prepared = FormatTable;
    type Output = FeedOutput;

    fn prepare(_: &FeedView, _: &FeedTable) -> FormatTable {
        FormatTable::default()
    }

    fn is_full(out: &FeedOutput) -> bool {
        out.is_full()
    }

    fn is_midway(&self) -> bool {
        with_chosen!(&self.0, encoder => encoder.is_midway())
    }

    fn begin(&mut self, header: &TransactionHeader, is_existing: bool) {
        with_chosen!(&mut self.0, encoder => encoder.begin(header, is_existing));
    }

    fn row(
        &mut self,
        view: &FeedView,
        table: &FormatTable,
        change: &RowChange<'_>,
        now: Micros,
        out: &mut FeedOutput,
    ) -> Result<(), Malformed> {
        let row = (view, change, now);
        match &mut self.0 {
            ChosenEncoder::Debezium(encoder) => encode_row(encoder, &table.debezium, row, out),
            ChosenEncoder::Canal(encoder) => encode_row(encoder, &table.canal, row, out),
            ChosenEncoder::Maxwell(encoder) => encode_row(&mut **encoder, &table.maxwell, row, out),
            ChosenEncoder::Avro(encoder) => encode_row(&mut **encoder, &table.avro, row, out),
        }
    }

    fn statement(&mut self, view: &FeedView, statement: &ShownStatement, now: Micros, out: &mut FeedOutput) {
        with_chosen!(&mut self.0, encoder => encoder.statement(view, statement, now, out));
    }

    fn end(&mut self, position: &FeedPosition, out: &mut FeedOutput) {
        with_chosen!(&mut self.0, encoder => encoder.end(position, out));
    }
}
