//! The requests and responses of Electric's HTTP protocol, as `@electric-sql/client` and TanStack DB use it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;

use super::error::GatewayError;
use super::merge::{RowDelta, ShapeChanges};
use super::offset::ShapeOffset;
use super::shape::{Shape, ShapeRequest};
use super::window::txid;
use crate::outputs::feed::change::RowOperation;
use crate::transport::filter::transform::parse::{ConditionDialect, Expr, Literal, Operand, parse};

/// The body of a response that makes the client take a new snapshot.
pub const MUST_REFETCH: &str = r#"[{"headers":{"control":"must-refetch"}}]"#;

const PARAMETER_BYTES_MAX: usize = 1_024;
const HANDLE_BYTES_MAX: usize = 64;
const WRITTEN: &str = "writing to memory does not fail";

/// The query string of `GET /v1/apps/APP/shape`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShapeQuery {
    pub shape: ShapeRequest,
    /// `None` starts a snapshot.
    pub offset: Option<String>,
    /// The client's label for its copy of the shape. It is safe in a header.
    pub handle: Option<String>,
    /// The response waits for a change.
    pub is_live: bool,
    /// The response includes everything that was committed before the request.
    pub is_fresh: bool,
}

fn invalid(why: impl Into<String>) -> GatewayError {
    GatewayError::Invalid(why.into())
}

impl ShapeQuery {
    /// Takes the decoded names and values. Unknown names are ignored, because clients add some to defeat caches.
    ///
    /// # Errors
    /// A parameter is missing, repeated or malformed, or asks for a feature that the gateway lacks.
    pub fn parse<'a>(
        pairs: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<ShapeQuery, GatewayError> {
        let mut given = BTreeMap::new();
        for (name, value) in pairs {
            refuse_unsupported(name, value)?;
            if given.insert(name, value).is_some() {
                return Err(invalid(format!("the parameter {name} is given twice")));
            }
        }
        let get = |name: &str| given.get(name).copied();
        let required =
            |name: &str| get(name).ok_or_else(|| invalid(format!("the parameter {name} is missing")));
        let flag = |name: &str| match get(name) {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(_) => Err(invalid(format!("the parameter {name} must be true or false"))),
        };
        let handle = get("handle").filter(|handle| !handle.is_empty());
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        if handle.is_some_and(|handle| handle.len() > HANDLE_BYTES_MAX || !handle.bytes().all(is_plain)) {
            return Err(invalid(
                "the parameter handle must be the header electric-handle of an earlier response",
            ));
        }
        let condition = get("where").filter(|text| !text.trim().is_empty());
        Ok(ShapeQuery {
            shape: ShapeRequest {
                table: names(required("table")?, '.')?.join("."),
                columns: get("columns").map(|list| names(list, ',')).transpose()?,
                filter: condition.map(|text| filter(text, &given)).transpose()?,
            },
            offset: Some(required("offset")?).filter(|offset| *offset != "-1").map(str::to_owned),
            handle: handle.map(str::to_owned),
            is_live: flag("live")?,
            is_fresh: flag("fresh")?,
        })
    }
}

/// A client that asked for one of these would misread an ordinary response, and lose rows.
fn refuse_unsupported(name: &str, value: &str) -> Result<(), GatewayError> {
    let advice = match (name, value) {
        ("live_sse" | "experimental_live_sse", "false") | ("log", "full") => return Ok(()),
        ("live_sse" | "experimental_live_sse", _) => "use long polling",
        ("log", _) => "use log=full, which is TanStack DB's eager mode",
        ("offset", "now") => "start with offset=-1",
        _ if name.starts_with("subset__") => "use where, and TanStack DB's eager mode",
        _ => return Ok(()),
    };
    Err(invalid(format!("{name}={value} is not supported; {advice}")))
}

/// Splits a list of names, each of which may be in double quotes.
fn names(list: &str, separator: char) -> Result<Vec<String>, GatewayError> {
    let (mut names, mut name, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut rest = list.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '"' if is_quoted && rest.next_if_eq(&'"').is_some() => name.push(c),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => name.push(c),
            _ if c == separator => names.push(std::mem::take(&mut name)),
            ' ' if name.is_empty() => {}
            _ => name.push(c),
        }
    }
    names.push(name);
    match is_quoted || names.iter().any(String::is_empty) {
        true => Err(invalid("a name in table or columns is empty, or its quote is not closed")),
        false => Ok(names),
    }
}

fn filter(text: &str, given: &BTreeMap<&str, &str>) -> Result<Expr, GatewayError> {
    let expr = parse(text, ConditionDialect::Gateway)
        .map_err(|error| invalid(format!("where is invalid {error}")))?;
    expr.substitute(&mut |_, operand| match operand {
        Operand::Literal(literal) => Ok(vec![literal.clone()]),
        Operand::Variable(path) => {
            let name = format!("params[{}]", path.join("."));
            match given.get(name.as_str()) {
                Some(value) if value.len() <= PARAMETER_BYTES_MAX => {
                    Ok(vec![Literal::Text((*value).to_owned())])
                }
                Some(_) => Err(invalid(format!("{name} is longer than {PARAMETER_BYTES_MAX} bytes"))),
                None => Err(invalid(format!("the parameter {name} is missing"))),
            }
        }
        Operand::List(_) => Err(invalid("in where, IN needs a list such as ($1, $2)")),
        Operand::Subquery(_) => Err(invalid("where may not contain a subquery")),
    })
}

/// The header `electric-schema`. It contains only printable ASCII.
pub fn schema_header(shape: &Shape) -> String {
    let (layout, mut header) = (&shape.layout, String::from("{"));
    for at in &shape.columns {
        header.push_str(if header.len() > 1 { ",\"" } else { "\"" });
        for unit in layout.version.columns[*at].name.encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte @ b' '..=b'~') if byte != b'"' && byte != b'\\' => header.push(char::from(byte)),
                _ => write!(header, "\\u{unit:04x}").expect(WRITTEN),
            }
        }
        write!(header, "\":{{\"type\":\"{}\"", layout.types[*at].name()).expect(WRITTEN);
        if let Some(place) = layout.key().position(|key| key == *at) {
            write!(header, ",\"pk_index\":{place}").expect(WRITTEN);
        }
        header.push('}');
    }
    header + "}"
}

/// The messages that bring a client to `offset`. `is_page` says that they belong to a snapshot.
pub fn response_body(shape: &Shape, changes: &ShapeChanges, offset: &ShapeOffset, is_page: bool) -> Vec<u8> {
    let row_bytes: usize = changes.rows.iter().map(|delta| delta.row.image().len()).sum();
    let mut out = Vec::with_capacity(256 + row_bytes + changes.rows.len() * (128 + 24 * shape.columns.len()));
    out.push(b'[');
    if !changes.rows.is_empty() {
        let mut messages = MessageWriter::new(shape);
        changes.rows.iter().for_each(|delta| messages.write(&mut out, delta));
    }
    if offset.cursor.is_some() {
        out.pop_if(|last| *last == b',');
    } else {
        // This settles TanStack DB's writes with lower numbers, which the snapshot may contain.
        if let Some(gtid) = offset.position.gtid.as_ref().filter(|_| is_page) {
            let next = txid(gtid).saturating_add(1);
            write!(
                out,
                r#"{{"headers":{{"control":"snapshot-end","xmin":"{next}","xmax":"{next}","xip_list":[]}}}},"#
            )
            .expect(WRITTEN);
        }
        out.extend_from_slice(br#"{"headers":{"control":"up-to-date""#);
        if !changes.txids.is_empty() {
            out.extend_from_slice(br#","txids":"#);
            serde_json::to_writer(&mut out, &changes.txids).expect(WRITTEN);
        }
        out.extend_from_slice(b"}}");
    }
    out.push(b']');
    out
}

/// Writes the messages of one shape's rows.
struct MessageWriter<'a> {
    shape: &'a Shape,
    /// Starts with the table's name, and is reused for each row's key.
    key: String,
    table_bytes: usize,
    /// For each of the shape's columns, its name as JSON, and whether it belongs to the key.
    members: Vec<(Vec<u8>, bool)>,
}

impl<'a> MessageWriter<'a> {
    fn new(shape: &'a Shape) -> MessageWriter<'a> {
        let (layout, name) = (&shape.layout, &shape.layout.version.name);
        let key = format!(
            "\"{}\".\"{}\"/",
            name.schema.as_str().replace('"', "\"\""),
            name.table.as_str().replace('"', "\"\"")
        );
        let member = |at: &usize| {
            let mut name = Vec::new();
            write_string(&mut name, &layout.version.columns[*at].name);
            (name, layout.key().any(|key| key == *at))
        };
        MessageWriter {
            shape,
            table_bytes: key.len(),
            key,
            members: shape.columns.iter().map(member).collect(),
        }
    }

    /// Appends a message and a comma.
    fn write(&mut self, out: &mut Vec<u8>, RowDelta { operation, row }: &RowDelta) {
        self.key.truncate(self.table_bytes);
        self.key.push_str(row.key());
        out.extend_from_slice(br#"{"key":"#);
        write_string(out, &self.key);
        out.extend_from_slice(br#","value":{"#);
        for (at, (name, is_key)) in self.shape.columns.iter().zip(&self.members) {
            if *is_key || *operation != RowOperation::Delete {
                out.extend_from_slice(name);
                out.push(b':');
                match row.value(*at) {
                    Some(text) => write_string(out, text),
                    None => out.extend_from_slice(b"null"),
                }
                out.push(b',');
            }
        }
        out.pop_if(|last| *last == b',');
        out.extend_from_slice(br#"},"headers":{"operation":"#);
        match operation {
            RowOperation::Insert => write!(out, r#""insert","hash":"{}"}}}},"#, row.hash()),
            RowOperation::Update => write!(out, r#""update","hash":"{}"}}}},"#, row.hash()),
            RowOperation::Delete => out.write_all(br#""delete"}},"#),
        }
        .expect(WRITTEN);
    }
}

fn write_string(out: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(out, text).expect(WRITTEN);
}
