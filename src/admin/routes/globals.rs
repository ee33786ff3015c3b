//! The entries of the HTTP route table that wait for a global binlog, or let an instance continue.

use actix_web::web;

use super::openapi::BodyShape;
use super::{ApiRoute, get, post};
use crate::admin::globals::{self, Skipped, SyncedLog};
use crate::config::Role::{Operator, Reader};

pub(super) fn routes() -> Vec<ApiRoute> {
    vec![
        get(
            "/v1/instances/{name}/sync",
            Reader,
            || web::to(globals::sync),
            "Wait until a global binlog has everything that its members have committed; returns status 504 after the timeout",
        )
        .with_query(&[("timeout", "The longest time to wait, such as 500ms or 2m. The default is 30s.")])
        .giving(BodyShape::of::<SyncedLog>()),
        post(
            "/v1/instances/{name}/skip",
            Operator,
            || web::to(globals::skip),
            "Resume an instance after lost transactions if no channel reads it, or abandon what a global binlog waits for",
        )
        .giving(BodyShape::of::<Skipped>()),
    ]
}
