//! The entries of the HTTP route table for held tables and migrations.

use actix_web::web;

use super::openapi::BodyShape;
use super::{ApiRoute, get, post};
use crate::admin::held::{self, HeldSelection, HeldTables, PassedChanges};
use crate::admin::migrations::{self, Migration, MigrationProgress, StartMigration};
use crate::config::Role::{Operator, Viewer};

/// The longest list of changes to pass, in bytes.
const SELECTION_BYTES_MAX: usize = 2 << 20;

pub(super) fn routes() -> Vec<ApiRoute> {
    vec![
        get(
            "/v1/held",
            Viewer,
            || web::to(held::list),
            "List the held tables of all sites, with their sizes, the waiting statements and the possible actions",
        )
        .giving(BodyShape::list_of::<HeldTables>()),
        post(
            "/v1/held/{number}/{verb}",
            Operator,
            || web::to(held::command),
            "Run a held change (pass) or discard it (skip); passing a change that deletes rows or drops tables \
             requires the role admin",
        )
        .giving(BodyShape::of::<HeldTables>()),
        post(
            "/v1/held/pass",
            Operator,
            || web::to(held::pass_selection),
            "Pass several held changes and waiting statements at once; if one of them deletes rows or drops tables, \
             this requires the role admin",
        )
        .taking([BodyShape::of::<HeldSelection>()])
        .giving(BodyShape::of::<PassedChanges>())
        .up_to(SELECTION_BYTES_MAX),
        post(
            "/v1/instances/{name}/migrations",
            Operator,
            || web::to(migrations::start),
            "Start approving the statements of a migration; those that delete rows or drop tables are approved only \
             for the role admin",
        )
        .taking([BodyShape::of::<StartMigration>()])
        .giving(BodyShape::of::<Migration>()),
        post(
            "/v1/instances/{name}/migrations/{id}/renew",
            Operator,
            || web::to(migrations::renew),
            "Approve the statements that a running migration has issued so far; repeat this every second",
        )
        .giving(BodyShape::of::<Migration>()),
        post(
            "/v1/instances/{name}/migrations/{id}/finish",
            Operator,
            || web::to(migrations::finish),
            "Approve the last statements of a migration, and end its approval",
        )
        .giving(BodyShape::of::<Migration>()),
        get(
            "/v1/instances/{name}/migrations/{id}",
            Viewer,
            || web::to(migrations::show),
            "Find out which sites have applied a migration, and what the others lack",
        )
        .giving(BodyShape::of::<MigrationProgress>()),
    ]
}
