//! Lists the source tables that a copy includes. Helper tables of gh-ost and pt-online-schema-change are
//! never copied.

use weft_actors::copier::sites::TableQuestion;
use weft_actors::node::fill::CopyError;
use weft_core::capture::ddl::online_tools::helper_finder::HelperFinder;
use weft_core::common::tables::{TableFilter, TableName};

use super::plan::CopyPlanner;

/// The channel's tables at the source.
pub struct SourceTables {
    pub copied: Vec<TableName>,
    pub helpers: Vec<TableName>,
}

impl CopyPlanner<'_> {
    /// Lists the tables, except those that `without` chooses.
    ///
    /// # Errors
    /// This and the following methods fail if the source cannot be queried.
    pub async fn source_tables(self, without: TableFilter) -> Result<SourceTables, CopyError> {
        let (route, from) = (self.route, &self.route.direction.from);
        let copied: Vec<TableName> = self.look(from, TableQuestion::Tables { without }).await?;
        if !copied.iter().any(|table| table.table.starts_with('_')) {
            return Ok(SourceTables { copied, helpers: Vec::new() });
        }
        let (finder, all): (HelperFinder, Vec<TableName>) = self.look(from, TableQuestion::Helpers).await?;
        let is_protected =
            |real: &TableName| route.hides_data_of(real) || all.contains(real) && !route.carries(real);
        let globs = route.tables().globs;
        // A table that the channel lists by its full name is wanted, whatever it is called.
        let is_helper = |table: &TableName| {
            finder.is_helper(table, &all, is_protected) && !globs.contains(&table.to_string())
        };
        let (helpers, copied) = copied.into_iter().partition(is_helper);
        Ok(SourceTables { copied, helpers })
    }

    /// Resolves the table names that an operator gave. Without names, returns all tables.
    pub(super) async fn named(self, names: &[String]) -> Result<Vec<TableName>, CopyError> {
        let (route, channel, from) = (self.route, &self.route.channel.name, &self.route.direction.from);
        let SourceTables { mut copied, helpers } = self.source_tables(TableFilter::default()).await?;
        let count =
            |tables: &[TableName], name| tables.iter().filter(|table| route.is_called(table, name)).count();
        if let Some(name) = names.iter().find(|name| count(&copied, name.as_str()) != 1) {
            return Err(CopyError::Waits(match count(&helpers, name) {
                0 => format!(
                    "{name} does not match exactly one table of channel {channel} at {from}; give the name \
                     as schema.table"
                ),
                _ => format!(
                    "{name} at {from} is a helper table of gh-ost or pt-online-schema-change, and those are never copied; \
                     if it is a table of your own, add its full name to the channel's tables"
                ),
            }));
        }
        copied.retain(|table| names.is_empty() || names.iter().any(|name| route.is_called(table, name)));
        Ok(copied)
    }
}
