//! Converts the parameters and results of the sync gateway's prepared statements.

use mysql_async::{Row, Value};
use weft_core::outputs::gateway::condition::SqlParameter;

pub(crate) fn bound(parameters: &[SqlParameter]) -> Vec<Value> {
    let value = |parameter: &SqlParameter| match parameter {
        SqlParameter::Null => Value::NULL,
        SqlParameter::Int(number) => Value::Int(*number),
        SqlParameter::UInt(number) => Value::UInt(*number),
        SqlParameter::Double(number) => Value::Double(*number),
        SqlParameter::Text(text) => Value::Bytes(text.clone().into_bytes()),
    };
    parameters.iter().map(value).collect()
}

/// The values of a row that was selected with [`printed`](weft_core::capture::binlog::pack::printed), in the form of the text
/// protocol. `None` is NULL.
pub(crate) fn selected(row: Row) -> Vec<Option<Vec<u8>>> {
    let bytes = |value| match value {
        Value::Bytes(bytes) => Some(bytes),
        Value::Int(number) => Some(number.to_string().into_bytes()),
        Value::UInt(number) => Some(number.to_string().into_bytes()),
        Value::Float(number) => Some(format!("{:e}", f64::from(number)).into_bytes()),
        Value::Double(number) => Some(format!("{number:e}").into_bytes()),
        // Dates and times are selected as text.
        Value::NULL | Value::Date(..) | Value::Time(..) => None,
    };
    row.unwrap().into_iter().map(bytes).collect()
}
