//! Parses the body of `POST /v1/apps/APP/write`.

use serde_json::{Map, Value};

use super::{
    ClientValue, OPERATIONS_MAX, Operation, OperationKind, RowValues, WriteError, WriteNumber, WriteRequest,
    excerpt,
};

const CLIENT_BYTES_MAX: usize = 128;

impl WriteRequest {
    /// Checks the form of the request, but knows nothing of the application's tables.
    ///
    /// # Errors
    /// The body is not a write, or it is nested more than 128 levels deep.
    pub fn parse(body: &[u8]) -> Result<WriteRequest, WriteError> {
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        let document = serde_json::from_slice(body)
            .map_err(|error| WriteError::Invalid(format!("the request body is not valid JSON: {error}")))?;
        let mut members = object(Some(document), "the request body")?;
        let numbered = match ["client", "seq", "instance"].map(|name| members.remove(name)) {
            [None, None, None] => None,
            [Some(Value::String(client)), Some(seq), Some(Value::String(instance))]
                if (1..=CLIENT_BYTES_MAX).contains(&client.len()) =>
            {
                let seq =
                    seq.as_u64().ok_or_else(|| invalid("seq must be a whole number that is not negative"))?;
                Some(WriteNumber { client, seq, instance })
            }
            _ => {
                return Err(invalid(
                    "client (1 to 128 bytes of text), seq and instance must be given together",
                ));
            }
        };
        let Some(Value::Array(listed)) = members.remove("ops") else {
            return Err(invalid("ops must be a list of operations"));
        };
        no_others(&members)?;
        check_count(listed.len())?;
        Ok(WriteRequest {
            numbered,
            operations: listed.into_iter().map(operation).collect::<Result<_, _>>()?,
        })
    }

    /// Checks what can be decided without the database. `instance` is the one that this site writes to.
    ///
    /// # Errors
    /// The write has too many operations, or is meant for another instance.
    pub fn check(&self, instance: &str) -> Result<(), WriteError> {
        match &self.numbered {
            Some(number) if number.instance != instance => Err(WriteError::WrongInstance),
            _ => check_count(self.operations.len()),
        }
    }
}

fn check_count(operations: usize) -> Result<(), WriteError> {
    if operations > OPERATIONS_MAX {
        return Err(WriteError::TooLarge(format!("a write may have at most {OPERATIONS_MAX} operations")));
    }
    Ok(())
}

fn operation(written: Value) -> Result<Operation, WriteError> {
    let mut members = object(Some(written), "each operation")?;
    let table = text(&mut members, "table")?.ok_or_else(|| invalid("each operation must have a table"))?;
    let action = match text(&mut members, "op")?.as_deref() {
        Some("insert") => OperationKind::Insert { values: row(&mut members, "values")? },
        Some("update") => OperationKind::Update {
            key: row(&mut members, "key")?,
            values: row(&mut members, "values")?,
            if_hash: text(&mut members, "if_hash")?,
        },
        Some("delete") => {
            OperationKind::Delete { key: row(&mut members, "key")?, if_hash: text(&mut members, "if_hash")? }
        }
        _ => return Err(invalid("op must be insert, update or delete")),
    };
    no_others(&members)?;
    Ok(Operation { table, action })
}

fn row(members: &mut Map<String, Value>, name: &str) -> Result<RowValues, WriteError> {
    let value = |written| match written {
        Value::Null => ClientValue::Null,
        Value::Bool(truth) => ClientValue::Bool(truth),
        Value::String(text) => ClientValue::Text(text),
        other => ClientValue::Text(other.to_string()),
    };
    Ok(object(members.remove(name), name)?
        .into_iter()
        .map(|(column, written)| (column, value(written)))
        .collect())
}

fn object(value: Option<Value>, what: &str) -> Result<Map<String, Value>, WriteError> {
    match value {
        Some(Value::Object(members)) => Ok(members),
        _ => Err(WriteError::Invalid(format!("{what} must be a JSON object"))),
    }
}

fn text(members: &mut Map<String, Value>, name: &str) -> Result<Option<String>, WriteError> {
    match members.remove(name) {
        None => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(WriteError::Invalid(format!("{name} must be a string"))),
    }
}

/// A misspelled `if_hash` must not turn a conditional write into an unconditional one.
fn no_others(members: &Map<String, Value>) -> Result<(), WriteError> {
    match members.keys().next() {
        Some(name) => Err(WriteError::Invalid(format!("the member {} is not expected here", excerpt(name)))),
        None => Ok(()),
    }
}

fn invalid(detail: &str) -> WriteError {
    WriteError::Invalid(detail.to_owned())
}
