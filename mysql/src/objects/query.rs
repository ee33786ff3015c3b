//! The queries that read definitions of stored objects from `information_schema`.

use weft_core::capture::ddl::objects::definition::ObjectDefinition;
use weft_core::capture::ddl::objects::{ObjectKind, StoredObject};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::TableName;

use crate::checked_query::TextRow;
use crate::dialect::Dialect;

/// The name of a part of a definition, and the expression that reads it.
type DefinitionPart = (&'static str, &'static str);

const OF_ALL: [DefinitionPart; 2] = [("definer", "DEFINER"), ("collation", "COLLATION_CONNECTION")];
const OF_VIEW: [DefinitionPart; 3] =
    [("query", "VIEW_DEFINITION"), ("check option", "CHECK_OPTION"), ("security", "SECURITY_TYPE")];
const OF_MARIADB_VIEW: DefinitionPart = ("algorithm", "ALGORITHM");
/// MariaDB includes the column names in the view's query instead.
const OF_MYSQL_VIEW: DefinitionPart = (
    "columns",
    "(SELECT GROUP_CONCAT(c.COLUMN_NAME ORDER BY c.ORDINAL_POSITION) FROM information_schema.COLUMNS c WHERE \
     c.TABLE_SCHEMA = o.TABLE_SCHEMA AND c.TABLE_NAME = o.TABLE_NAME)",
);
const OF_ROUTINE: [DefinitionPart; 6] = [
    ("body", "ROUTINE_DEFINITION"),
    ("parameters", "p.list"),
    ("characteristics", "CONCAT_WS(' ', IS_DETERMINISTIC, SQL_DATA_ACCESS)"),
    ("security", "SECURITY_TYPE"),
    ("comment", "ROUTINE_COMMENT"),
    ("sql_mode", "SQL_MODE"),
];
/// Includes the return type of a function.
const PARAMETERS: &str = "SELECT SPECIFIC_NAME AS routine, GROUP_CONCAT(CONCAT_WS(' ', PARAMETER_MODE, PARAMETER_NAME, \
                          DTD_IDENTIFIER, COLLATION_NAME) ORDER BY ORDINAL_POSITION) AS list FROM \
                          information_schema.PARAMETERS WHERE SPECIFIC_SCHEMA = ? AND ROUTINE_TYPE = ? GROUP BY SPECIFIC_NAME";
const OF_TRIGGER: [DefinitionPart; 5] = [
    ("table", "EVENT_OBJECT_TABLE"),
    ("timing", "CONCAT_WS(' ', ACTION_TIMING, EVENT_MANIPULATION)"),
    ("order", "ACTION_ORDER"),
    ("body", "ACTION_STATEMENT"),
    ("sql_mode", "SQL_MODE"),
];
const OF_EVENT: [DefinitionPart; 4] = [
    ("body", "EVENT_DEFINITION"),
    (
        "schedule",
        "CONCAT_WS(' ', TIME_ZONE, EXECUTE_AT, INTERVAL_VALUE, INTERVAL_FIELD, STARTS, ENDS, ON_COMPLETION)",
    ),
    ("comment", "EVENT_COMMENT"),
    ("sql_mode", "SQL_MODE"),
];

/// Reads one object, or all of one kind in a schema.
pub struct ObjectQuery {
    pub sql: String,
    /// The values of the query's parameters.
    pub values: Vec<String>,
    asked: StoredObject,
    parts: Vec<&'static str>,
}

impl ObjectQuery {
    pub fn of(dialect: Dialect, asked: &StoredObject) -> ObjectQuery {
        let (kind, schema) = (asked.kind, asked.name.schema.to_string());
        let of_view = if dialect.flavour() == Flavour::MariaDb { OF_MARIADB_VIEW } else { OF_MYSQL_VIEW };
        let (table, prefix, mut parts) = match kind {
            ObjectKind::View => ("VIEWS", "TABLE", [&OF_VIEW[..], &[of_view]].concat()),
            ObjectKind::Trigger => ("TRIGGERS", "TRIGGER", OF_TRIGGER.to_vec()),
            ObjectKind::Event => ("EVENTS", "EVENT", OF_EVENT.to_vec()),
            ObjectKind::Function | ObjectKind::Procedure => ("ROUTINES", "ROUTINE", OF_ROUTINE.to_vec()),
        };
        parts.extend(OF_ALL);
        let columns: Vec<&str> = parts.iter().map(|(_, column)| *column).collect();
        let mut sql = format!(
            "SELECT {prefix}_SCHEMA, {prefix}_NAME, {} FROM information_schema.{table} o",
            columns.join(", ")
        );
        let mut values = Vec::new();
        if kind.is_routine() {
            sql += &format!(
                " LEFT JOIN ({PARAMETERS}) p ON p.routine = ROUTINE_NAME WHERE ROUTINE_TYPE = ? AND"
            );
            values.extend([schema.clone(), kind.keyword().to_owned(), kind.keyword().to_owned()]);
        } else {
            sql += " WHERE";
        }
        sql += &format!(" {prefix}_SCHEMA = ?");
        values.push(schema);
        if !asked.name.is_schema() {
            sql += &format!(" AND {prefix}_NAME = ?");
            values.push(asked.name.table.to_string());
        }
        if kind == ObjectKind::Trigger {
            sql += " ORDER BY ACTION_ORDER";
        }
        ObjectQuery {
            sql,
            values,
            asked: asked.clone(),
            parts: parts.into_iter().map(|(name, _)| name).collect(),
        }
    }

    /// Converts the query's result. `ignores_case` is whether the server ignores case in schema and table
    /// names. Its `information_schema` may ignore case even if the server does not.
    pub fn definitions(&self, rows: Vec<TextRow>, ignores_case: bool) -> Vec<ObjectDefinition> {
        let StoredObject { kind, name: asked } = &self.asked;
        let has_exact_name = !asked.is_schema() && matches!(kind, ObjectKind::View | ObjectKind::Trigger);
        let definition = |row: TextRow| {
            let mut texts = row.into_iter().map(Option::unwrap_or_default);
            let name = TableName::new(texts.next()?, texts.next()?);
            if !ignores_case && (name.schema != asked.schema || has_exact_name && name.table != asked.table) {
                return None;
            }
            let parts = self.parts.iter().map(|part| (*part).to_owned()).zip(texts).collect();
            let mut found = ObjectDefinition {
                object: StoredObject { kind: *kind, name },
                table: None,
                parts,
                printed: None,
            };
            // MySQL stores the semicolon after a body only if another statement followed it in the same request.
            if let Some(body) = found.parts.get_mut("body") {
                body.truncate(body.trim_end_matches(';').trim_end().len());
            }
            found.table =
                found.parts.get("table").map(|table| TableName::new(found.object.name.schema.clone(), table));
            Some(found)
        };
        rows.into_iter().filter_map(definition).collect()
    }
}
