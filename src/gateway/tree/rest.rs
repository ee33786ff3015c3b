//! Serves `/PATH.json?ns=APP`, the REST interface of the tree.

use std::sync::Arc;

use actix_web::http::header::{ACCEPT, ETAG, IF_MATCH, RETRY_AFTER};
use actix_web::http::{Method, StatusCode};
use actix_web::{HttpRequest, HttpResponse, ResponseError, web};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use weft_core::outputs::gateway::tree::error::TreeError;
use weft_core::outputs::gateway::tree::new_value::{NewValue, PathWrites};
use weft_core::outputs::gateway::tree::path::{TreeKey, TreePath};
use weft_core::outputs::gateway::tree::query::TreeQuery;
use weft_core::outputs::gateway::tree::rest::{RestOptions, generated_key, hash_of_tag, tag_of_hash};
use weft_core::outputs::gateway::tree::value::{ObjectWriter, TreeValue};
use weft_core::outputs::gateway::tree::view::{TreeSelection, within_limit};

use super::writes::TreeWrite;
use super::{events, now_ms, source};
use crate::gateway::access::bearer;
use crate::gateway::problem::{GatewayProblem, ProblemCode};
use crate::gateway::state::{GatewayApp, GatewayState};
use crate::gateway::tokens::AppCaller;
use crate::gateway::write::read_body;

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// A request whose application and caller are known.
struct RestCall {
    request: HttpRequest,
    app: Arc<GatewayApp>,
    caller: AppCaller,
    path: TreePath,
    options: RestOptions,
}

pub(super) async fn serve(
    request: HttpRequest,
    state: web::Data<GatewayState>,
    payload: web::Payload,
) -> HttpResponse {
    let respond = async {
        let call = RestCall::new(request, &state).await?;
        if call.request.method() == Method::GET { call.get().await } else { call.write(payload).await }
    };
    respond.await.unwrap_or_else(|problem| error_response(&problem))
}

/// Returns an error as Firebase does, which answers every denial with 401.
pub(super) fn error_response(problem: &GatewayProblem) -> HttpResponse {
    let is_denied = matches!(problem.code, ProblemCode::Forbidden | ProblemCode::NotFound);
    let mut response =
        HttpResponse::build(if is_denied { StatusCode::UNAUTHORIZED } else { problem.status_code() });
    if matches!(problem.code, ProblemCode::Limited | ProblemCode::Unavailable) {
        response.insert_header((RETRY_AFTER, "1"));
    }
    response.json(json!({ "error": problem.detail }))
}

/// Returns the application that the parameter `ns` names.
pub(super) fn app_of(
    request: &HttpRequest,
    state: &GatewayState,
    name: Option<&str>,
) -> Result<Arc<GatewayApp>, GatewayProblem> {
    state.app(request, name.ok_or(TreeError::Malformed("add ns=APP to name the application"))?)
}

impl RestCall {
    async fn new(request: HttpRequest, state: &GatewayState) -> Result<RestCall, GatewayProblem> {
        let parameters =
            Vec::from_iter(form_urlencoded::parse(request.query_string().as_bytes()).into_owned());
        let options = RestOptions::parse(&parameters)?;
        let app = app_of(&request, state, options.app.as_deref())?;
        let decoded = percent_decode_str(request.path()).decode_utf8();
        let decoded = decoded.map_err(|_| TreeError::Malformed("the path is not UTF-8"))?;
        let path = TreePath::parse(decoded.strip_suffix(".json").unwrap_or(&decoded))?;
        let caller = app.caller(options.token.as_deref().or_else(|| bearer(&request))).await?;
        Ok(RestCall { request, app, caller, path, options })
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.request.headers().get(name).map(|value| value.to_str().unwrap_or("not ASCII"))
    }

    fn wants_tag(&self) -> bool {
        self.header("x-firebase-etag").is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    async fn get(self) -> Result<HttpResponse, GatewayProblem> {
        if self.header(ACCEPT.as_str()).is_some_and(|accepted| accepted.contains("text/event-stream")) {
            if self.options.is_shallow {
                return Err(TreeError::Unsupported("shallow event streams").into());
            }
            return events::open(
                self.app,
                self.caller,
                TreeSelection { path: self.path, query: self.options.query },
            )
            .await;
        }
        let value = self.read(self.options.query.clone()).await?;
        let hash = self.wants_tag().then(|| value.hash());
        let value = if self.options.is_shallow { value.shallow() } else { value };
        Ok(self.respond(StatusCode::OK, self.json_of(&value)?, hash))
    }

    async fn read(&self, query: TreeQuery) -> Result<TreeValue, GatewayProblem> {
        let _permit = self.app.reads.admit(&self.caller.claims)?;
        let selection = TreeSelection { path: self.path.clone(), query };
        let snapshot = source::rows(&self.app, &self.caller.claims, &selection).await?;
        Ok(selection.value(&snapshot.of.table, &snapshot.rows))
    }

    /// A table is always an object, even if its keys look like the indexes of an array.
    fn json_of(&self, value: &TreeValue) -> Result<Vec<u8>, TreeError> {
        let mut json = Vec::new();
        if self.path.keys().len() == 1 {
            value.write_children(&mut json)
        } else {
            value.write_json(&mut json)
        }
        within_limit(json)
    }

    async fn write(self, payload: web::Payload) -> Result<HttpResponse, GatewayProblem> {
        let method = self.request.method();
        let hash = self.header(IF_MATCH.as_str()).map(|tag| hash_of_tag(tag).to_owned());
        let replaces = method == Method::PUT || method == Method::DELETE;
        if hash.is_some() && !replaces {
            return Err(TreeError::Unsupported("if-match with methods other than PUT and DELETE").into());
        }
        if !self.options.query.keeps_everything() || self.options.is_shallow {
            return Err(TreeError::Query("only GET takes a query").into());
        }
        if self.caller.claims.subject().is_none() {
            return Err(GatewayProblem::new(
                ProblemCode::Unauthorized,
                "a write requires a token with the claim sub",
            ));
        }
        let (body, _permits) = read_body(&self.app, &self.request, payload).await?;
        let wants_tag = replaces && (hash.is_some() || self.wants_tag());
        let write =
            TreeWrite::prepare(&self.app, &self.caller.claims, self.parse_writes(&body)?, hash).await?;
        match write.commit(&self.app, &self.caller.claims).await {
            Err(problem) if problem.code == ProblemCode::Stale => {
                return self.current(StatusCode::PRECONDITION_FAILED).await;
            }
            outcome => outcome?,
        }
        // The write is committed, so a read that fails now must not turn the response into an error.
        if wants_tag && let Ok(response) = self.current(StatusCode::OK).await {
            return Ok(response);
        }
        Ok(self.respond(StatusCode::OK, self.echo(&write.into_values()), None))
    }

    fn parse_writes(&self, body: &[u8]) -> Result<PathWrites, TreeError> {
        let json = || serde_json::from_slice::<Value>(body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(body));
        let now_ms = now_ms();
        let (path, json) = match self.request.method().as_str() {
            "PATCH" => return NewValue::parse_update(json()?, &self.path, now_ms),
            "PUT" => (self.path.clone(), json()?),
            "POST" => (self.path.join(&generated_key(now_ms, rand::random()))?, json()?),
            "DELETE" => (self.path.clone(), Value::Null),
            _ => return Err(TreeError::Unsupported("methods other than GET, PUT, PATCH, POST and DELETE")),
        };
        let value = NewValue::parse(json, &path, now_ms)?;
        Ok(vec![(path, value)])
    }

    /// Responds with the value that the path has now, and its tag.
    async fn current(&self, status: StatusCode) -> Result<HttpResponse, GatewayProblem> {
        let value = self.read(TreeQuery::default()).await?;
        Ok(self.respond(status, self.json_of(&value)?, Some(value.hash())))
    }

    /// Returns the body of the response to a write: what was written, or the key that was generated.
    fn echo(&self, written: &[(TreePath, TreeValue)]) -> Vec<u8> {
        let relative = |path: &TreePath| {
            Vec::from_iter(path.keys()[self.path.keys().len()..].iter().map(TreeKey::as_str)).join("/")
        };
        match (self.request.method().as_str(), written) {
            ("POST", [(path, _)]) => json!({ "name": relative(path) }).to_string().into_bytes(),
            ("PUT" | "DELETE", [(_, value)]) => value.to_json(),
            _ => {
                let mut json = Vec::new();
                let mut object = ObjectWriter::new(&mut json);
                written.iter().for_each(|(path, value)| value.write_json(object.member(&relative(path))));
                object.finish();
                json
            }
        }
    }

    fn respond(&self, status: StatusCode, json: Vec<u8>, hash: Option<String>) -> HttpResponse {
        let is_silent = self.options.is_silent && status == StatusCode::OK;
        let mut response = HttpResponse::build(if is_silent { StatusCode::NO_CONTENT } else { status });
        if let Some(hash) = &hash {
            response.insert_header((ETAG, tag_of_hash(hash)));
        }
        if is_silent {
            response.finish()
        } else {
            response.content_type("application/json; charset=utf-8").body(json)
        }
    }
}
