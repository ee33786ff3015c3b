//! Converts the rows of the `information_schema` queries to table definitions.

use weft_core::common::tables::TableName;

use super::query::{Aspect, DefinitionQuery};
use super::{ColumnDefinition, Definitions, KeyDefinition, KeyPart, PeriodBound, Reference, TableStorage};
use crate::checked_query::{TextRow, UnexpectedResult};

impl Definitions {
    /// Adds the result of `query`. Rows of different tables may be interleaved.
    ///
    /// # Errors
    /// A row does not have the columns that the query selects.
    pub fn add(&mut self, query: &DefinitionQuery<'_>, rows: Vec<TextRow>) -> Result<(), UnexpectedResult> {
        let added = rows.into_iter().try_for_each(|row| self.add_row(query.aspect, Fields { row, taken: 0 }));
        added.map_err(|answer| UnexpectedResult::new(answer, &query.sql))
    }

    fn add_row(&mut self, aspect: Aspect, mut fields: Fields) -> Result<(), String> {
        let table = self.0.entry(fields.table_name()?).or_default();
        match aspect {
            Aspect::Storage => {
                let engine = fields.optional()?.unwrap_or_default();
                table.storage = Some(TableStorage { engine, is_versioned: fields.flag()? });
            }
            Aspect::Columns => table.columns.push(column(&mut fields)?),
            Aspect::UniqueKeys => {
                let (name, is_hashed) = (fields.text()?, fields.flag()?);
                let part = KeyPart { column: fields.optional()?, prefix: fields.length()? };
                match table.unique_keys.iter_mut().find(|key| key.name == name) {
                    Some(key) => key.parts.push(part),
                    None => table.unique_keys.push(KeyDefinition { name, is_hashed, parts: vec![part] }),
                }
            }
            Aspect::References => {
                let (name, parent) = (fields.text()?, fields.table_name()?);
                let pair = (fields.text()?, fields.text()?);
                match table.references.iter_mut().find(|reference| reference.name == name) {
                    Some(reference) => reference.columns.push(pair),
                    None => table.references.push(Reference { name, parent, columns: vec![pair] }),
                }
            }
            Aspect::Triggers => table.triggers.push(fields.text()?),
        }
        fields.end()
    }
}

fn column(fields: &mut Fields) -> Result<ColumnDefinition, String> {
    let (name, column_type, data_type) = (fields.text()?, fields.text()?, fields.text()?);
    let (collation, default, nullable) = (fields.optional()?, fields.optional()?, fields.flag()?);
    let extra = fields.optional()?.unwrap_or_default();
    Ok(ColumnDefinition {
        name,
        column_type,
        data_type,
        collation,
        default,
        nullable,
        auto_increment: extra.contains("auto_increment"),
        follows_clock: extra.contains("on update"),
        generated: fields.flag()?,
        period: match (fields.flag()?, fields.flag()?) {
            (true, _) => Some(PeriodBound::Start),
            (_, true) => Some(PeriodBound::End),
            _ => None,
        },
        is_in_primary_key: fields.flag()?,
    })
}

/// Reads a row's columns from left to right. An error describes the unexpected content.
struct Fields {
    row: TextRow,
    taken: usize,
}

impl Fields {
    fn optional(&mut self) -> Result<Option<String>, String> {
        let field = self.row.get_mut(self.taken).ok_or_else(|| format!("only {} columns", self.taken))?;
        self.taken += 1;
        Ok(field.take())
    }

    fn text(&mut self) -> Result<String, String> {
        self.optional()?.ok_or_else(|| format!("NULL in column {}", self.taken))
    }

    fn flag(&mut self) -> Result<bool, String> {
        match self.text()?.as_str() {
            "0" => Ok(false),
            "1" => Ok(true),
            _ => Err(format!("a value other than 0 or 1 in column {}", self.taken)),
        }
    }

    fn length(&mut self) -> Result<Option<u32>, String> {
        let length = self.optional()?.map(|text| text.parse::<u32>()).transpose();
        length.map_err(|_| format!("a value that is not a length in column {}", self.taken))
    }

    fn table_name(&mut self) -> Result<TableName, String> {
        Ok(TableName::new(self.text()?, self.text()?))
    }

    fn end(self) -> Result<(), String> {
        match self.row.len() {
            width if width == self.taken => Ok(()),
            width => Err(format!("{width} columns instead of {}", self.taken)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::{Scope, TableDefinition};
    use crate::dialect::Dialect;

    /// Rows of the schema `s`, with `-` for NULL.
    fn parse(rows: &[(Aspect, &str)]) -> Result<Definitions, UnexpectedResult> {
        let mut all = Definitions::default();
        for (aspect, row) in rows {
            let row = format!("s|{row}").split('|').map(|text| (text != "-").then(|| text.into())).collect();
            all.add(&aspect.query(Dialect::from("10.11.6-MariaDB"), Scope::All), vec![row])?;
        }
        Ok(all)
    }

    fn table(all: &Definitions, name: &str) -> TableDefinition {
        all.asked_as(&TableName::new("s", name))
    }

    #[test]
    fn a_period_is_no_data_and_a_view_is_no_base_table() {
        let all = parse(&[
            (Aspect::Storage, "t|InnoDB|1"),
            (Aspect::Columns, "t|id|int(11)|int|-|-|0|auto_increment|0|0|0|1"),
            (Aspect::Columns, "view|id|int(11)|int|-|0|0||0|0|0|0"),
            (Aspect::Columns, "t|a|char(2)|char|latin1_bin|'x'|1||0|0|0|0"),
            (Aspect::Columns, "t|until|timestamp(6)|timestamp|-|-|0|STORED GENERATED|1|0|1|1"),
            (Aspect::UniqueKeys, "t|PRIMARY|0|id|-"),
            (Aspect::UniqueKeys, "t|PRIMARY|0|until|-"),
        ])
        .expect("sound rows");
        assert_eq!(all.base_tables().map(|(_, storage)| storage.is_versioned).collect::<Vec<_>>(), [true]);
        let table = table(&all, "t");
        let [id, a, until] = &table.columns[..] else { panic!("{table:?}") };
        assert!(id.auto_increment && !id.nullable && a.nullable && until.generated);
        assert_eq!((a.collation.as_deref(), a.default.as_deref()), (Some("latin1_bin"), Some("'x'")));
        assert_eq!(until.period, Some(PeriodBound::End));
        assert!(table.data_columns().eq([id, a]) && table.primary_key().eq([id]));
    }

    #[test]
    fn the_unique_key_that_the_server_has_promoted_is_the_primary_key() {
        let mut all = parse(&[
            (Aspect::Columns, "t|a|int(11)|int|-|-|0||0|0|0|1"),
            (Aspect::Columns, "t|b|int(11)|int|-|-|0||0|0|0|1"),
            (Aspect::Columns, "t|c|int(11)|int|-|-|0||0|0|0|0"),
            (Aspect::UniqueKeys, "t|by_a|0|a|-"),
            (Aspect::UniqueKeys, "t|by_a|0|b|-"),
            (Aspect::UniqueKeys, "t|by_b|0|b|-"),
            (Aspect::UniqueKeys, "t|by_b|0|a|-"),
            (Aspect::UniqueKeys, "t|by_c|0|c|-"),
            (Aspect::Columns, "nullable|a|int(11)|int|-|-|1||0|0|0|0"),
            (Aspect::UniqueKeys, "nullable|a|0|a|-"),
        ])
        .expect("sound rows");
        let name = TableName::new("s", "t");
        assert_eq!(all.key_order_queries(), [(name.clone(), "SHOW INDEX FROM `s`.`t`".to_owned())]);
        let listed = ["by_b", "by_a", "by_c"].map(|key| vec![None, None, Some(key.to_owned())]);
        all.promote_keys(&[(name, listed.to_vec())]);
        let promoted = table(&all, "t");
        assert!(promoted.primary_key().map(|column| column.name.as_str()).eq(["b", "a"]));
        assert_eq!(promoted.key_index(), "by_b");
        assert_eq!(table(&all, "nullable").primary_key().count(), 0);
    }

    #[test]
    fn parts_of_keys_are_gathered_by_table_and_name() {
        let all = parse(&[
            (Aspect::UniqueKeys, "t|k|0|a|1"),
            (Aspect::UniqueKeys, "u|k|1|b|-"),
            (Aspect::UniqueKeys, "t|k|0|-|-"),
            (Aspect::References, "t|f|other|p|a|x"),
            (Aspect::References, "t|f|other|p|b|y"),
        ])
        .expect("sound rows");
        let parts =
            [KeyPart { column: Some("a".into()), prefix: Some(1) }, KeyPart { column: None, prefix: None }];
        assert_eq!(table(&all, "t").unique_keys[0].parts, parts);
        assert!(table(&all, "u").unique_keys[0].is_hashed);
        let columns = vec![("a".into(), "x".into()), ("b".into(), "y".into())];
        let parent = TableName::new("other", "p");
        assert_eq!(table(&all, "t").references, [Reference { name: "f".into(), parent, columns }]);
    }

    #[test]
    fn another_case_of_a_name_counts_only_where_the_exact_one_is_missing() {
        let all = parse(&["T|upper", "t|lower", "u|only"].map(|row| (Aspect::Triggers, row))).expect("sound");
        let found = ["T", "t", "U", "v"].map(|name| table(&all, name).triggers.concat());
        assert_eq!(found, ["upper", "lower", "only", ""]);
    }

    #[test]
    fn a_row_that_was_not_asked_for_is_an_error() {
        for (row, said) in [
            ("t|InnoDB", "only 3 columns"),
            ("t|InnoDB|0|0", "5 columns instead of 4"),
            ("-|InnoDB|0", "NULL in column 2"),
            ("t|InnoDB|YES", "a value other than 0 or 1 in column 4"),
        ] {
            let error = parse(&[(Aspect::Storage, row)]).expect_err(row).to_string();
            assert!(error.contains(said), "{error}");
        }
    }
}
