//! Compares the stored objects of a schema. They are reported like a table, under [one name](TableName::stored_objects_of).

use std::time::Duration;

use weft_core::capture::ddl::objects::definition::{ObjectDefinition, ObjectDifference, differences};
use weft_core::capture::ddl::objects::scope::{carries, wanted_in};
use weft_core::common::tables::{NameCase, TableFilter, TableName};
use weft_mysql::checked_query::TextRow;
use weft_mysql::grants::{CURRENT_USER, Grants, SHOW_GRANTS};
use weft_mysql::objects::privileges::lacking_to_read;
use weft_mysql::objects::query::ObjectQuery;
use weft_mysql::table_name_case::{NAME_CASE, SCHEMAS};

use super::Side;
use crate::phrases::counted;
use crate::verify::report::TableReport;
use crate::verify::{ComparisonListener, PairToCompare, VerifyError};

/// Differing definitions are read this many times, with this pause, because a DDL statement may still be in
/// flight.
const READINGS: u32 = 3;
const READ_AGAIN_AFTER: Duration = Duration::from_secs(1);

impl Side {
    /// The filter as the server compares names, and whether it ignores case.
    async fn in_own_case(&mut self, filter: &TableFilter) -> Result<(TableFilter, bool), VerifyError> {
        let setting = self.query("reading lower_case_table_names", NAME_CASE.to_owned()).await?;
        let case = NameCase::of_setting(setting.first().copied().unwrap_or_default());
        Ok((case.filter(filter.clone()), case == NameCase::Ignored))
    }

    /// The names under which the objects of the channel's schemas are reported.
    pub(in crate::verify) async fn stored_object_names(
        &mut self,
        filter: &TableFilter,
    ) -> Result<Vec<TableName>, VerifyError> {
        let (filter, _) = self.in_own_case(filter).await?;
        let mut schemas: Vec<String> = self.query("listing schemas", SCHEMAS.to_owned()).await?;
        schemas.retain(|schema| !wanted_in(&filter, schema).is_empty());
        Ok(schemas.iter().map(|schema| TableName::stored_objects_of(schema)).collect())
    }

    /// The `GRANT` statements without which the server would hide some of the objects; None: it shows them all.
    async fn missing_grants(
        &mut self,
        filter: &TableFilter,
        schema: &str,
    ) -> Result<Option<String>, VerifyError> {
        let (filter, _) = self.in_own_case(filter).await?;
        let doing = "reading the privileges of Weft's account";
        let user: Vec<String> = self.query(doing, CURRENT_USER.to_owned()).await?;
        let lines: Vec<String> = self.query(doing, SHOW_GRANTS.to_owned()).await?;
        let grants = Grants::parse(&user.concat(), lines.iter().map(String::as_str));
        Ok(lacking_to_read(self.dialect, &grants, &wanted_in(&filter, schema)).statements(&grants))
    }

    async fn objects(
        &mut self,
        filter: &TableFilter,
        schema: &str,
    ) -> Result<Vec<ObjectDefinition>, VerifyError> {
        let (filter, ignores_case) = self.in_own_case(filter).await?;
        let mut all: Vec<ObjectDefinition> = Vec::new();
        for wanted in wanted_in(&filter, schema) {
            let query = ObjectQuery::of(self.dialect, &wanted);
            let values: Vec<&str> = query.values.iter().map(String::as_str).collect();
            let rows = self.session.rows::<TextRow>(query.sql.clone(), &values).await;
            let rows =
                rows.map_err(|error| self.failed(&format!("reading the stored objects of {schema}"), error))?;
            all.extend(query.definitions(rows, ignores_case));
        }
        all.retain(|one| carries(&filter, &one.object, one.table.as_ref()));
        Ok(all)
    }
}

/// Compares the objects that `found` is named after.
pub(in crate::verify) async fn compare(
    (left, right): (&mut Side, &mut Side),
    pair: &PairToCompare,
    found: &mut TableReport,
    listener: &mut dyn ComparisonListener,
) -> Result<(), VerifyError> {
    let (schema, is_one_flavour) =
        (found.table.schema.clone(), left.dialect.flavour() == right.dialect.flavour());
    for (side, filter) in [(&mut *left, &pair.left_tables), (&mut *right, &pair.right_tables)] {
        if let Some(fix) = side.missing_grants(filter, &schema).await? {
            let problem = format!(
                "Weft's account at {} cannot see all stored objects of {schema}; run this on that server: {fix}",
                side.name
            );
            listener.line(format!("could not compare: {problem}"));
            found.problems.push(problem);
        }
    }
    if !found.problems.is_empty() {
        return Ok(());
    }
    let mut readings = 0;
    let (count, different) = loop {
        let (at_left, at_right) = (
            left.objects(&pair.left_tables, &schema).await?,
            right.objects(&pair.right_tables, &schema).await?,
        );
        let different = differences(&at_left, &at_right, is_one_flavour);
        readings += 1;
        if different.is_empty() || readings == READINGS {
            break (at_left.len(), different);
        }
        tokio::time::sleep(READ_AGAIN_AFTER).await;
    };
    if different.is_empty() {
        listener.line(format!("{}: identical ({})", found.table, counted(count, "object")));
    }
    for (object, difference) in different {
        let line = match difference {
            ObjectDifference::OnlyLeft => format!("{object} is missing at {}", right.name),
            ObjectDifference::OnlyRight => format!("{object} is missing at {}", left.name),
            ObjectDifference::Parts(parts) => format!("{object} differs in {}", parts.join(", ")),
            ObjectDifference::Hidden => {
                let problem =
                    format!("Weft's account may not read the definition of {object}; run weft check");
                listener.line(format!("could not compare: {problem}"));
                found.problems.push(problem);
                continue;
            }
        };
        listener.line(line.clone());
        found.shape.push(line);
    }
    Ok(())
}
