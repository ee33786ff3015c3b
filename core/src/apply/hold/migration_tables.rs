//! Recognizes the tables in which migration frameworks record what they have run. A write to such a table
//! must not overtake a held statement, or the target would list a migration that has not run there.

use crate::common::tables::{NameCase, TableFilter, TableName};

/// Those of Django, Rails, Laravel, Flyway, Liquibase (two), Alembic and Prisma.
const OF_FRAMEWORKS: [&str; 8] = [
    "*.django_migrations",
    "*.schema_migrations",
    "*.migrations",
    "*.flyway_schema_history",
    "*.databasechangelog",
    "*.databasechangeloglock",
    "*.alembic_version",
    "*._prisma_migrations",
];

/// A channel's `migration_tables`. Names are matched without regard to case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MigrationTables(TableFilter);

impl MigrationTables {
    pub fn new(patterns: &TableFilter) -> MigrationTables {
        MigrationTables(patterns.in_lower_case())
    }

    pub fn contains(&self, table: &TableName) -> bool {
        self.0.chooses(&NameCase::Ignored.name(table.clone()))
    }
}

impl Default for MigrationTables {
    fn default() -> MigrationTables {
        MigrationTables(TableFilter::new(OF_FRAMEWORKS))
    }
}
