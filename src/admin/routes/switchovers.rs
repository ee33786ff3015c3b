//! The entries of the HTTP route table for switchovers.

use actix_web::web;

use super::openapi::BodyShape;
use super::{ApiRoute, get, post};
use crate::admin::switchovers::{self, StartSwitchover, SwitchoverView, WritesView};
use crate::config::Role::{Operator, Viewer};

pub(super) fn routes() -> Vec<ApiRoute> {
    vec![
        post(
            "/v1/switchovers",
            Operator,
            || web::to(switchovers::start),
            "Start moving all writes from one instance to another; forcing it requires the role admin",
        )
        .taking([BodyShape::of::<StartSwitchover>()])
        .giving(BodyShape::of::<SwitchoverView>()),
        get(
            "/v1/instances/{name}/switchover",
            Viewer,
            || web::to(switchovers::show),
            "Find out whether an instance is fenced, and how far the last switchover to it has come",
        )
        .giving(BodyShape::of::<WritesView>()),
        post(
            "/v1/instances/{name}/switchover/abort",
            Operator,
            || web::to(switchovers::abort),
            "Abort the switchover to an instance, and open the old instance again",
        )
        .giving(BodyShape::of::<WritesView>()),
        post(
            "/v1/instances/{name}/switchover/release",
            Operator,
            || web::to(switchovers::release),
            "Stop Weft's writes to a fenced instance and leave it read-only, before its primary is replaced",
        )
        .giving(BodyShape::of::<WritesView>()),
    ]
}
