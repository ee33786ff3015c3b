//! Lists an instance's tables and schemas, and reads what the plan of a copy needs: each table's definition,
//! its size, and any obstacle.

use mysql_async::Row;
use weft_actors::ports::TargetError;
use weft_core::apply::copy::defaults::InexactDefaults;
use weft_core::apply::copy::definition::PrintedTable;
use weft_core::apply::copy::job::{InspectedTable, Inspection};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::{NameCase, TableFilter, TableName, may_be_chosen};
use weft_core::common::time::Micros;

use super::{MISSING, TableSession, failed, is_among};
use crate::apply::errors::StepFailure;
use crate::cascades;
use crate::checked_query::CheckedQuery;
use crate::definition::{Aspect, Definitions, Scope};
use crate::table_name_case::{SCHEMAS, name_case};

impl TableSession {
    /// Lists the tables that `chosen` selects and `without` does not.
    pub async fn tables(
        &mut self,
        chosen: &TableFilter,
        without: &TableFilter,
    ) -> Result<Vec<TableName>, TargetError> {
        let failed = |error| failed(&self.options, &error);
        let all = Definitions::read(&mut self.conn, Scope::All, &[Aspect::Storage]).await.map_err(failed)?;
        let case = name_case(&mut self.conn).await.map_err(failed)?;
        let [chosen, without] = [chosen, without].map(|filter| case.filter(filter.clone()));
        let names = all.base_tables().map(|(name, _)| case.name(name.clone()));
        Ok(names.filter(|name| chosen.chooses(name) && !without.chooses(name)).collect())
    }

    /// The tables that `chosen` takes in, and that have neither a primary key nor a unique key that serves as one.
    pub async fn keyless_tables(&mut self, chosen: &TableFilter) -> Result<Vec<TableName>, TargetError> {
        let mut tables = self.tables(chosen, &TableFilter::default()).await?;
        let case = self.name_case().await?;
        let select =
            "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.COLUMNS WHERE COLUMN_KEY = 'PRI'";
        let keyed: Vec<(String, String)> =
            self.conn.query(select).await.map_err(|error| failed(&self.options, &error))?;
        let keyed: std::collections::HashSet<TableName> =
            keyed.into_iter().map(|(schema, table)| case.name(TableName::new(schema, table))).collect();
        tables.retain(|table| !keyed.contains(table));
        Ok(tables)
    }

    /// The schemas in which `chosen` may take a table in.
    pub async fn schemas(&mut self, chosen: &TableFilter) -> Result<Vec<String>, TargetError> {
        let chosen = self.name_case().await?.filter(chosen.clone());
        let mut all: Vec<String> =
            self.conn.query(SCHEMAS).await.map_err(|error| failed(&self.options, &error))?;
        all.retain(|schema| may_be_chosen(&chosen, &TableName::stored_objects_of(schema)));
        Ok(all)
    }

    pub async fn name_case(&mut self) -> Result<NameCase, TargetError> {
        name_case(&mut self.conn).await.map_err(|error| failed(&self.options, &error))
    }

    pub async fn inspect(&mut self, names: &[TableName]) -> Result<Inspection, TargetError> {
        let (flavour, mut tables, mut is_ordered) = (self.head.flavour, Vec::new(), true);
        if flavour == Flavour::MySql {
            self.run("SET SESSION information_schema_stats_expiry = 0").await?;
            is_ordered = self.first("SELECT @@GLOBAL.binlog_order_commits").await? != Some(0_u8);
        }
        for name in names {
            tables.push(match self.inspect_one(name, is_ordered).await {
                Ok(table) => Some(table),
                Err(error) if is_among(&error, &MISSING) => None,
                Err(error) => match self.options.failure(&error, "inspecting the table") {
                    lost @ StepFailure::Lost(_) => return Err(lost.into()),
                    // The table is assumed to have rows, because that is unknown.
                    why => Some(InspectedTable {
                        rows: 1,
                        obstacle: Some(why.to_string()),
                        ..InspectedTable::default()
                    }),
                },
            });
        }
        Ok(Inspection { flavour, tables })
    }

    async fn inspect_one(
        &mut self,
        name: &TableName,
        is_ordered: bool,
    ) -> Result<InspectedTable, mysql_async::Error> {
        let (quoted, at) = (name.quoted(), &self.options.target);
        let any: Option<u8> = self.conn.query_first(format!("SELECT 1 FROM {quoted} LIMIT 1")).await?;
        let shown: Option<(String, Vec<u8>)> =
            self.conn.query_first(format!("SHOW CREATE TABLE {quoted}")).await?;
        let definition = String::from_utf8_lossy(&shown.unwrap_or_default().1).into_owned();
        let printed = PrintedTable::read(&definition);
        let about = "SELECT IFNULL(TABLE_ROWS, 0), (SELECT DEFAULT_COLLATION_NAME FROM information_schema.SCHEMATA WHERE \
                     SCHEMA_NAME = ? LIMIT 1) FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?";
        let about = self.conn.exec_first(about, (&*name.schema, &*name.schema, &*name.table)).await?;
        let (estimate, collation): (u64, String) = about.unwrap_or_default();
        let is_keyless = !printed.as_ref().is_some_and(PrintedTable::has_primary_key)
            && {
                let promoted = "SELECT 1 FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? AND \
                            COLUMN_KEY = 'PRI' LIMIT 1";
                self.conn.exec_first::<u8, _, _>(promoted, (&*name.schema, &*name.table)).await?.is_none()
            };
        let has_cascades = printed.as_ref().is_some_and(|table| !table.cascade_keys(name).is_empty());
        let has_unlogged_cascades = has_cascades && !cascades::are_logged(&mut self.conn).await?;
        let obstacle = if printed.as_ref().is_some_and(PrintedTable::has_old_times) {
            Some(format!(
                "at {at}, it has date or time columns in an obsolete storage format; rebuild the table at \
                 {at}, and change any YEAR(2) to YEAR(4)"
            ))
        } else {
            (!is_ordered).then(|| {
                format!(
                    "a read at {at} could miss changes that are already in the binlog; run SET GLOBAL \
                     binlog_order_commits = ON at {at}"
                )
            })
        };
        let definition = match printed.as_ref().and_then(InexactDefaults::of) {
            Some(defaults) => {
                let values: Option<Row> = self.conn.query_first(defaults.query(name)).await?;
                let values = values.iter().flat_map(|row| (0..row.len()).map(|at| row.get_opt(at)?.ok()));
                defaults.corrected(&values.collect::<Vec<_>>())
            }
            None => definition.clone(),
        };
        Ok(InspectedTable {
            definition,
            collation,
            rows: any.map_or(0, |_| estimate.max(1)),
            obstacle,
            is_keyless,
            has_unlogged_cascades,
        })
    }

    pub(super) async fn is_missing(&mut self, name: &TableName) -> bool {
        let looked = self.conn.query_drop(format!("SELECT 1 FROM {} LIMIT 0", name.quoted())).await;
        looked.is_err_and(|error| is_among(&error, &MISSING))
    }

    /// Whether the table has a trigger or takes part in a foreign key, which would follow it if it were
    /// renamed.
    pub async fn is_tied(&mut self, name: &TableName) -> Result<bool, TargetError> {
        let ties = "SELECT 1 FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = ? AND EVENT_OBJECT_TABLE = ? UNION \
                    SELECT 1 FROM information_schema.KEY_COLUMN_USAGE WHERE REFERENCED_TABLE_NAME IS NOT NULL AND \
                    (TABLE_SCHEMA = ? AND TABLE_NAME = ? OR REFERENCED_TABLE_SCHEMA = ? AND REFERENCED_TABLE_NAME = ?)";
        let found = self.conn.exec_first::<u8, _, _>(ties, [&*name.schema, &*name.table].repeat(3)).await;
        Ok(found.map_err(|error| failed(&self.options, &error))?.is_some())
    }

    /// The server's clock, in whole seconds as commit times are.
    pub async fn clock(&mut self) -> Result<Micros, TargetError> {
        Ok(Micros::from_secs(self.first("SELECT UNIX_TIMESTAMP()").await?.unwrap_or_default()))
    }

    pub async fn packet_bytes(&mut self) -> Result<u64, TargetError> {
        Ok(self.first("SELECT @@max_allowed_packet").await?.unwrap_or_default())
    }
}
