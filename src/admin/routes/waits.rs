//! The entries of the HTTP route table that return a position, or wait until an instance has applied one.

use actix_web::web;

use super::openapi::BodyShape;
use super::{ApiRoute, get};
use crate::admin::waits::{self, InstancePosition, Waited};
use crate::config::Role::Reader;

/// Any token may use them, because applications wait in order to read their own writes.
pub(super) fn routes() -> Vec<ApiRoute> {
    vec![
        get(
            "/v1/instances/{name}/position",
            Reader,
            || web::to(waits::position),
            "Get a position that covers everything that an instance has committed",
        )
        .giving(BodyShape::of::<InstancePosition>()),
        get(
            "/v1/instances/{name}/wait",
            Reader,
            || web::to(waits::wait),
            "Wait until an instance has applied another instance's changes; returns status 504 after the timeout",
        )
        .with_query(&[
            ("from", "The full name of the source instance. It is required."),
            ("position", "Wait only for the changes up to this position of the source. The default is now."),
            ("gtid", "Wait for this GTID or GTID set. The status is 409 if the source does not have it."),
            ("channel", "Wait only for the tables of this channel."),
            ("timeout", "The longest time to wait, such as 500ms or 2m. The default is 30s."),
        ])
        .giving(BodyShape::of::<Waited>()),
    ]
}
