//! Builds the OpenAPI document from the route table, and from the types of the requests and responses.

use std::collections::BTreeMap;

use actix_web::HttpResponse;
use utoipa::ToSchema;
use utoipa::openapi::path::{OperationBuilder, ParameterBuilder, ParameterIn, PathItemBuilder};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::response::ResponseBuilder;
use utoipa::openapi::schema::{ArrayBuilder, ComponentsBuilder, Object, Schema, Type};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    ContentBuilder, HttpMethod, InfoBuilder, OpenApi, OpenApiBuilder, PathsBuilder, Ref, RefOr, Required,
};

use super::{ApiRoute, routes};
use crate::admin::problem::{PROBLEM_JSON, Problem};

/// The name of the security scheme.
const TOKEN: &str = "token";

/// The media type and schema of a request or response body.
pub(super) struct BodyShape {
    media: &'static str,
    schema: RefOr<Schema>,
    /// The schemas that it refers to, by name.
    parts: Vec<(String, RefOr<Schema>)>,
}

impl BodyShape {
    pub fn of<T: ToSchema>() -> BodyShape {
        let mut parts = vec![(T::name().into_owned(), T::schema())];
        T::schemas(&mut parts);
        BodyShape { media: "application/json", schema: Ref::from_schema_name(T::name()).into(), parts }
    }

    pub fn list_of<T: ToSchema>() -> BodyShape {
        let one = BodyShape::of::<T>();
        let list = ArrayBuilder::new().items(one.schema).build();
        BodyShape { schema: RefOr::T(Schema::Array(list)), ..one }
    }

    pub fn text(media: &'static str) -> BodyShape {
        BodyShape { media, schema: RefOr::T(text()), parts: Vec::new() }
    }

    /// A JSON object whose schema is defined elsewhere.
    pub fn foreign() -> BodyShape {
        let schema = RefOr::T(Schema::Object(Object::new()));
        BodyShape { media: "application/json", schema, parts: Vec::new() }
    }
}

fn text() -> Schema {
    Schema::Object(Object::with_type(Type::String))
}

/// Serves the document.
pub(super) async fn document() -> HttpResponse {
    HttpResponse::Ok().json(describe(routes()))
}

fn describe(routes: Vec<ApiRoute>) -> OpenApi {
    let problem = BodyShape::of::<Problem>();
    let mut parts: BTreeMap<String, RefOr<Schema>> = problem.parts.into_iter().collect();
    let mut paths: BTreeMap<&'static str, PathItemBuilder> = BTreeMap::new();
    for route in routes {
        let refused = ResponseBuilder::new()
            .description("The request failed. The field `detail` says why.")
            .content(PROBLEM_JSON, ContentBuilder::new().schema(Some(problem.schema.clone())).build());
        let done = ResponseBuilder::new()
            .description("The request succeeded.")
            .content(route.answers.media, ContentBuilder::new().schema(Some(route.answers.schema)).build());
        let mut operation = OperationBuilder::new()
            .summary(Some(route.about))
            .operation_id(Some(operation_id(route.method.as_str(), route.path)))
            .response("200", done.build())
            .response("default", refused.build());
        if let Some(role) = route.needs {
            operation = operation
                .description(Some(format!("Requires the role `{role}`.")))
                .security(SecurityRequirement::new(TOKEN, [""; 0]));
        }
        let parameter = |name: &str| ParameterBuilder::new().name(name).schema(Some(text()));
        for name in in_braces(route.path) {
            let of_path = parameter(name).parameter_in(ParameterIn::Path).required(Required::True);
            operation = operation.parameter(of_path);
        }
        for (name, about) in route.query {
            let of_query = parameter(name).parameter_in(ParameterIn::Query).required(Required::False);
            operation = operation.parameter(of_query.description(Some(*about)));
        }
        if !route.takes.is_empty() {
            let mut body = RequestBodyBuilder::new();
            for taken in route.takes {
                let content = ContentBuilder::new().schema(Some(taken.schema)).build();
                body = body.content(taken.media, content);
                parts.extend(taken.parts);
            }
            operation = operation.request_body(Some(body.build()));
        }
        parts.extend(route.answers.parts);
        let item = paths.remove(route.path).unwrap_or_default();
        paths.insert(route.path, item.operation(method(route.method.as_str()), operation));
    }
    let paths = paths.into_iter().fold(PathsBuilder::new(), |all, (path, item)| all.path(path, item.build()));
    let token = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).description(Some(
        "A token created with `weft token`. It is required if the configuration sets `admin.tokens`.",
    ));
    let components = ComponentsBuilder::new()
        .schemas_from_iter(parts)
        .security_scheme(TOKEN, SecurityScheme::Http(token.build()));
    OpenApiBuilder::new()
        .info(InfoBuilder::new().title("Weft").version(env!("CARGO_PKG_VERSION")).build())
        .paths(paths)
        .components(Some(components.build()))
        .build()
}

fn method(name: &str) -> HttpMethod {
    match name {
        "POST" => HttpMethod::Post,
        "PUT" => HttpMethod::Put,
        "DELETE" => HttpMethod::Delete,
        _ => HttpMethod::Get,
    }
}

/// Returns the names of the path's parameters.
fn in_braces(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
}

/// Returns the operation's name for generated clients, such as `put_v1_channels_name`.
fn operation_id(method: &str, path: &str) -> String {
    let words = path.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    words.fold(method.to_ascii_lowercase(), |all, word| format!("{all}_{word}"))
}
