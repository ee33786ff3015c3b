//! Makes masks and `where` filters follow the data when DDL moves it to another table or column name.
//!
//! The [provenance](crate::capture::ddl::lineage::provenance) of a table lists the other names of its data, and every mask and filter that is
//! configured for one of those names applies. Where that cannot be decided, the table's rows are not delivered.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use super::mask::Mask;
use super::parse::Expr;
use super::{Condition, TableTransform, Transforms};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::ddl::lineage::provenance::{Alias, AliasKind, Provenance};
use crate::capture::ddl::online_tools::helper_finder::HelperFinder;
use crate::common::catalog::{CatalogEntry, CatalogItem, TableVersion, is_same_column};
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableName};

/// Why a table's transform must be updated before its rows are delivered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Exposure {
    #[error(
        "the statement at SCN {scn} may have moved data into it from {from}, which has a mask or a where filter; give it \
         a transform with the same mask and where, or with reviewed_at = \"{scn}\" if it needs different ones"
    )]
    TableMoved { from: TableName, scn: Scn },
    #[error(
        "the statement at SCN {scn} renamed the column {from}, which a mask or a where filter names, and its data is now \
         in {to}; correct the column names in the transform, and add reviewed_at = \"{scn}\" to it"
    )]
    ColumnMoved { from: String, to: String, scn: Scn },
    #[error(
        "the default of its column {column} is computed from the masked column {input}; give {column} a mask, or the mask \
         \"none\" to deliver it unchanged"
    )]
    Computed { column: String, input: String },
    #[error(
        "CREATE TABLE ... SELECT filled it at SCN {scn}, and the binlog does not say whether that read masked or filtered \
         data; exclude the table, or give it a transform with reviewed_at = \"{scn}\" and any mask or where that it needs"
    )]
    Selected { scn: Scn },
}

/// The transform that applies to one version of a table.
#[derive(Debug)]
pub struct Followed {
    /// None: its rows are delivered unchanged.
    pub transform: Option<TableTransform>,
    /// Set if the configuration still has the old names. Copy, verify and repair use the configured names, so a channel stops.
    pub outdated: Option<Exposure>,
}

impl Transforms {
    /// Whether any table has a mask or a `where` filter.
    pub fn hides_data(&self) -> bool {
        self.list.iter().any(TableTransform::hides_data)
    }

    /// The transform for a table whose definition has its provenance [attached](Provenance::attach).
    ///
    /// # Errors
    /// No transform is known to be safe.
    pub fn follow(&self, table: &TableVersion) -> Result<Followed, Exposure> {
        let own = self.of(&table.name);
        if !self.hides_data() {
            return Ok(Followed { transform: own.cloned(), outdated: None });
        }
        let provenance = Provenance::attached_to(table);
        let transform = own.cloned().unwrap_or_else(|| TableTransform::new(table.name.clone()));
        if let Some(scn) = provenance.selected_at.filter(|scn| !transform.has_reviewed(*scn)) {
            return Err(Exposure::Selected { scn });
        }
        let related = self.related(&table.name, &provenance);
        let mut follower = Follower { table, provenance: &provenance, transform, outdated: None };
        follower.follow_masks(&related);
        follower.mask_computed_columns();
        follower.follow_conditions(&related)?;
        let Follower { transform, outdated, .. } = follower;
        Ok(Followed { transform: (own.is_some() || transform.hides_data()).then_some(transform), outdated })
    }

    /// Whether the table may hold data that a mask or a filter hides.
    pub fn may_hide_data_of(&self, table: &TableName, provenance: &Provenance) -> bool {
        !self.related(table, provenance).is_empty() || self.hides_data() && provenance.selected_at.is_some()
    }

    /// The masked or filtered tables that the schema history does not mention. It cannot tell where their data is.
    pub fn untraced<E: Borrow<CatalogEntry>>(&self, catalog: &[E]) -> Vec<TableName> {
        let fold = |name: &TableName| NameCase::Ignored.name(name.clone());
        let mut untraced: Vec<TableName> =
            self.list.iter().filter(|one| one.hides_data()).map(|one| one.table.clone()).collect();
        for entry in catalog.iter().map(Borrow::borrow) {
            let named = match &entry.what {
                _ if untraced.is_empty() => break,
                CatalogItem::Table(table) => vec![table.name.clone()],
                CatalogItem::Ddl { schema, statement } => match classify(schema, statement) {
                    Statement::Ddl(ddl) => ddl.tables,
                    _ => continue,
                },
                CatalogItem::Format(_) | CatalogItem::Server { .. } | CatalogItem::Note { .. } => continue,
            };
            untraced.retain(|table| named.iter().all(|name| fold(name) != fold(table)));
        }
        untraced
    }

    /// The transforms that hide data under one of the table's names, its own first.
    fn related(&self, table: &TableName, provenance: &Provenance) -> Vec<Related<'_>> {
        let (own, folded) = (self.of(table), NameCase::Ignored.name(table.clone()));
        let mut related = Vec::from_iter(own.map(|transform| Related { transform, moved_at: None }));
        for transform in self.list.iter().filter(|transform| transform.table != *table) {
            let name = NameCase::Ignored.name(transform.table.clone());
            let aliases = || provenance.tables.iter().filter(|alias| alias.name == name);
            if let Some(alias) = aliases().find(|alias| is_unreviewed(alias, own)) {
                related.push(Related { transform, moved_at: Some(alias.scn) });
            } else if own.is_none() && (name == folded || is_helper_of(&folded, &name))
                || aliases().any(|alias| is_meant_later(alias, transform))
            {
                related.push(Related { transform, moved_at: None });
            }
        }
        related.retain(|one| one.transform.hides_data());
        related
    }
}

struct Related<'a> {
    transform: &'a TableTransform,
    /// The statement that moved data from the transform's table into this one.
    moved_at: Option<Scn>,
}

/// An online schema change may have begun before the schema history, so its helper tables are also known by their names.
fn is_helper_of(table: &TableName, real: &TableName) -> bool {
    HelperFinder::default().is_helper(table, std::slice::from_ref(real), |named| named == real)
}

/// Whether the data had the name earlier, and the table's own transform was not written with that in mind.
fn is_unreviewed<Name>(alias: &Alias<Name>, own: Option<&TableTransform>) -> bool {
    alias.kind == AliasKind::Earlier && !own.is_some_and(|own| own.has_reviewed(alias.scn))
}

/// Whether the transform uses a name that the data gets only later. A reader that is behind meets such rows.
fn is_meant_later<Name>(alias: &Alias<Name>, transform: &TableTransform) -> bool {
    alias.kind == AliasKind::Later || alias.kind == AliasKind::TakenOver && transform.has_reviewed(alias.scn)
}

struct Follower<'a> {
    table: &'a TableVersion,
    provenance: &'a Provenance,
    /// Starts as the table's own transform.
    transform: TableTransform,
    outdated: Option<Exposure>,
}

impl Follower<'_> {
    /// The columns that `by` may mean with a name. Each has the statement that took the name from it, if there is one.
    fn meant(
        &self,
        by: &TableTransform,
        is_name: impl Fn(&str) -> bool,
    ) -> Vec<(usize, Option<&Alias<String>>)> {
        let aliases = || self.provenance.columns.iter().filter(|(_, alias)| is_name(&alias.name));
        let later = aliases().filter(|(_, alias)| is_meant_later(alias, by)).map(|(at, _)| (*at, None));
        let present = self.table.columns.iter().enumerate().filter(|(_, column)| is_name(&column.name));
        let earlier = aliases().filter(|(_, alias)| is_unreviewed(alias, Some(&self.transform)));
        later
            .chain(present.map(|(at, _)| (at, None)))
            .chain(earlier.map(|(at, alias)| (*at, Some(alias))))
            .collect()
    }

    fn column_moved(&self, at: usize, alias: &Alias<String>) -> Exposure {
        Exposure::ColumnMoved {
            from: alias.name.clone(),
            to: self.table.columns[at].name.clone(),
            scn: alias.scn,
        }
    }

    /// The column's name at the target, and whether it has a mask. None: the provenance names a column that the table lacks.
    fn column(&self, at: usize) -> Option<(String, bool)> {
        let name = self.transform.target_column(&self.table.columns.get(at)?.name);
        Some((name.to_owned(), self.transform.mask(name).is_some()))
    }

    /// Masks a column for which the table's own transform says nothing; false: it does.
    fn add_mask(&mut self, at: usize, mask: Mask) -> bool {
        let Some((name, false)) = self.column(at) else { return false };
        let is_exempt = self.transform.review.unmasked.iter().any(|exempt| is_same_column(exempt, &name));
        !is_exempt && self.transform.masks.insert(name, mask).is_none()
    }

    fn follow_masks(&mut self, related: &[Related<'_>]) {
        let mut found = BTreeSet::new();
        for &Related { transform: by, moved_at } in related {
            for (name, mask) in &by.masks {
                let meant = self.meant(by, |source| is_same_column(by.target_column(source), name));
                let meant = meant.into_iter().filter(|(at, _)| *at < self.table.columns.len());
                let meant: Vec<_> =
                    meant.map(|(at, alias)| (at, alias.map(|alias| self.column_moved(at, alias)))).collect();
                for (at, renamed) in meant {
                    found.insert(name);
                    if self.add_mask(at, *mask) {
                        let moved = moved_at.map(|scn| Exposure::TableMoved { from: by.table.clone(), scn });
                        self.outdated = self.outdated.take().or(moved).or(renamed);
                    }
                }
            }
        }
        // A mask whose column was not found under any name stays, so that the transform is reported as not fitting.
        let names: Vec<String> = (0..).map_while(|at| self.column(at)).map(|(name, _)| name).collect();
        let is_present = |masked: &str| names.iter().any(|name| is_same_column(name, masked));
        self.transform.masks.retain(|name, _| is_present(name) || !found.contains(name));
    }

    /// A target computes generated columns itself, so only a computed default stops a channel.
    fn mask_computed_columns(&mut self) {
        let (mut has_changed, provenance) = (true, self.provenance);
        while std::mem::take(&mut has_changed) {
            for &(at, input) in &provenance.inputs {
                let Some((input, true)) = self.column(input) else { continue };
                if self.add_mask(at, Mask::Null) {
                    has_changed = true;
                    let column = &self.table.columns[at];
                    let computed = || Exposure::Computed { column: column.name.clone(), input };
                    self.outdated = self.outdated.take().or((!column.generated).then(computed));
                }
            }
        }
    }

    /// A row must fulfil the conditions of all related transforms.
    fn follow_conditions(&mut self, related: &[Related<'_>]) -> Result<(), Exposure> {
        let mut all: Vec<Condition> = Vec::new();
        for &Related { transform: by, moved_at } in related {
            let Some(mut condition) = by.condition.clone() else { continue };
            let mut outdated = moved_at.map(|scn| Exposure::TableMoved { from: by.table.clone(), scn });
            self.rename_columns(by, &mut condition.expr, &mut outdated)?;
            if all.iter().all(|known| known.expr != condition.expr) {
                self.outdated = self.outdated.take().or(outdated);
                all.push(condition);
            }
        }
        self.transform.condition = all.into_iter().reduce(|one, other| Condition {
            text: format!("({}) AND ({})", one.text, other.text),
            expr: Expr::All(vec![one.expr, other.expr]),
        });
        Ok(())
    }

    /// Gives each column in the expression its name in this version of the table.
    fn rename_columns(
        &self,
        by: &TableTransform,
        expr: &mut Expr,
        outdated: &mut Option<Exposure>,
    ) -> Result<(), Exposure> {
        let name = match expr {
            Expr::All(list) | Expr::Any(list) => {
                return list.iter_mut().try_for_each(|one| self.rename_columns(by, one, outdated));
            }
            Expr::Not(inner) => return self.rename_columns(by, inner, outdated),
            Expr::IsNull(name) | Expr::Compare(name, ..) | Expr::In(name, _) => name,
        };
        let mut meant = self.meant(by, |column| is_same_column(column, name));
        meant.retain(|(at, _)| *at < self.table.columns.len());
        let Some(&(first, renamed)) = meant.first() else { return Ok(()) };
        // After a swap the old or the new owner of the name may be meant, and a wrong guess would deliver hidden rows.
        if let Some((at, alias)) =
            meant.iter().find_map(|(at, alias)| Some((*at, alias.filter(|_| *at != first)?)))
        {
            return Err(self.column_moved(at, alias));
        }
        *outdated = outdated.take().or(renamed.map(|alias| self.column_moved(first, alias)));
        name.clone_from(&self.table.columns[first].name);
        Ok(())
    }
}

#[cfg(test)]
#[path = "follow_tests.rs"]
mod tests;
