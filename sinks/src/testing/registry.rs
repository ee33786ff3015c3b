//! A schema registry for tests. It has the part of Confluent's API that producers and consumers use, and the default rule that
//! a new version must be able to read the previous one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use apache_avro::Schema;
use apache_avro::schema_compatibility::{Compatibility, SchemaCompatibility};
use serde_json::{Value, json};

use super::http::{HttpRequest, serve_http};

#[derive(Default)]
pub struct RegistryContents {
    /// A schema's id is its index plus 1.
    pub schemas: Vec<String>,
    /// The indexes of each subject's versions.
    pub subjects: BTreeMap<String, Vec<usize>>,
    /// The compatibility level is NONE.
    pub accepts_all: bool,
    /// The value that the header `Authorization` must have.
    pub login: Option<String>,
}

pub struct MockRegistry {
    pub url: String,
    contents: Arc<Mutex<RegistryContents>>,
}

impl MockRegistry {
    pub fn start() -> MockRegistry {
        let contents = Arc::new(Mutex::new(RegistryContents::default()));
        let served = contents.clone();
        let address = serve_http(move |request| {
            let (status, body) = served.lock().expect("nothing panics with the lock").reply(&request);
            (status, body.to_string())
        });
        MockRegistry { url: format!("http://{address}"), contents }
    }

    pub fn contents(&self) -> MutexGuard<'_, RegistryContents> {
        self.contents.lock().expect("nothing panics with the lock")
    }
}

impl RegistryContents {
    fn reply(&mut self, request: &HttpRequest) -> (u16, Value) {
        let refusal =
            |status: u16, message: &str| (status, json!({ "error_code": status, "message": message }));
        if self.login.as_deref().is_some_and(|login| request.header("authorization") != Some(login)) {
            return refusal(401, "Unauthorized");
        }
        let path = request.target().split('?').next().unwrap_or_default();
        match Vec::from_iter(path.split('/').skip(1))[..] {
            ["subjects"] => (200, json!(Vec::from_iter(self.subjects.keys()))),
            ["schemas", "ids", id] => {
                match id.parse::<usize>().ok().and_then(|id| self.schemas.get(id.checked_sub(1)?)) {
                    Some(schema) => (200, json!({ "schema": schema })),
                    None => refusal(404, "Schema not found"),
                }
            }
            ["subjects", subject, "versions"] => {
                let body: Value = serde_json::from_str(&request.body).unwrap_or_default();
                match self.register(subject, body["schema"].as_str().unwrap_or_default()) {
                    Ok(index) => (200, json!({ "id": index + 1 })),
                    Err((status, message)) => refusal(status, message),
                }
            }
            _ => refusal(404, "Not found"),
        }
    }

    fn register(&mut self, subject: &str, text: &str) -> Result<usize, (u16, &'static str)> {
        let new = Schema::parse_str(text).map_err(|_| (422, "Invalid schema"))?;
        let versions = self.subjects.entry(subject.to_owned()).or_default();
        if let Some(known) = versions.iter().find(|index| self.schemas[**index] == text) {
            return Ok(*known);
        }
        let previous = versions.last().and_then(|index| Schema::parse_str(&self.schemas[*index]).ok());
        let is_readable =
            |old: &Schema| matches!(SchemaCompatibility::can_read(old, &new), Ok(Compatibility::Full));
        if !self.accepts_all && previous.is_some_and(|old| !is_readable(&old)) {
            return Err((409, "The schema is incompatible with an earlier schema"));
        }
        versions.push(self.schemas.len());
        self.schemas.push(text.to_owned());
        Ok(self.schemas.len() - 1)
    }
}
