//! The entries of the HTTP route table for home maps.

use actix_web::web;

use super::openapi::BodyShape;
use super::{ApiRoute, get, post};
use crate::admin::homes::{self, HomeMap, KeyHome, MisroutedList, MoveBody, MoveResult};
use crate::config::Role::{Operator, Reader, Viewer};

/// Every token may read the maps, because routers need them.
pub(super) fn routes() -> Vec<ApiRoute> {
    vec![
        get("/v1/homes", Reader, || web::to(homes::list), "List the home maps as this site knows them")
            .giving(BodyShape::list_of::<HomeMap>()),
        get("/v1/homes/{name}", Reader, || web::to(homes::show), "Get a home map as this site knows it")
            .with_query(&[
                ("after", "Wait until the map's version is another than this one."),
                ("wait", "With `after`: return the unchanged map after this time. The default is 30s."),
            ])
            .giving(BodyShape::of::<HomeMap>()),
        get(
            "/v1/homes/{name}/lookup",
            Reader,
            || web::to(homes::lookup),
            "Get the bucket and the home of a key",
        )
        .with_query(&[("key", "The value of the key column.")])
        .giving(BodyShape::of::<KeyHome>()),
        post(
            "/v1/homes/{name}/moves",
            Operator,
            || web::to(homes::move_buckets),
            "Move buckets to another home site",
        )
        .taking([BodyShape::of::<MoveBody>()])
        .giving(BodyShape::of::<MoveResult>()),
        get(
            "/v1/homes/{name}/misrouted",
            Viewer,
            || web::to(homes::misrouted),
            "List the rows that were written at another site than their home, newest first",
        )
        .with_query(&[("limit", "How many rows to return. The default is 100, and the maximum is 10000.")])
        .giving(BodyShape::of::<MisroutedList>()),
    ]
}
