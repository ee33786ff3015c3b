//! Runs the Node.js scripts in `cluster-tests/gateway-clients`, which use unmodified client libraries. A script
//! sends requests to its test through `support.js`.

use std::path::Path;
use std::process::Stdio;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

use super::{GatewayWorld, tokens};
use crate::browser::chromium;

/// Starts each line of a script's output that is a request.
const MARKER: &str = "weft-request:";

impl GatewayWorld {
    /// Runs a script, and returns the value that it passes to `finish`.
    ///
    /// # Panics
    /// If the script fails, or ends without calling `finish`.
    pub async fn script(&mut self, name: &str, input: Value) -> Value {
        let refuse = async |_: &mut GatewayWorld, asked: Value| -> Value {
            panic!("{name} asks for {asked}, so the test must run it with script_with")
        };
        self.script_with(name, input, refuse).await
    }

    /// Like [`GatewayWorld::script`]. `respond` handles the script's calls of `ask`, for example by killing a node.
    pub async fn script_with(
        &mut self,
        name: &str,
        input: Value,
        mut respond: impl AsyncFnMut(&mut GatewayWorld, Value) -> Value,
    ) -> Value {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let installed = Command::new(root.join("../scripts/install-gateway-clients")).status().await;
        assert!(installed.is_ok_and(|status| status.success()), "scripts/install-gateway-clients failed");
        let urls = Vec::from_iter((0..self.ports.len()).map(|node| self.url(node)));
        let settings = json!({
            "input": input, "urls": urls, "marker": MARKER, "secret": tokens::SECRET, "chromium": chromium(),
        });
        let mut script = Command::new("node")
            .arg(name)
            .current_dir(root.join("gateway-clients"))
            .env("WEFT_GATEWAY_TEST", settings.to_string())
            // Firebase's SDK would send even connections to 127.0.0.1 through a proxy that these name.
            .env_remove("HTTP_PROXY")
            .env_remove("http_proxy")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("scripts/install-deps test installs Node.js");
        let mut replies = script.stdin.take().expect("it is piped");
        let mut lines = BufReader::new(script.stdout.take().expect("it is piped")).lines();
        let mut result = None;
        while let Some(line) = lines.next_line().await.expect("scripts print UTF-8") {
            let Some(request) = line.strip_prefix(MARKER) else {
                if !line.is_empty() {
                    eprintln!("{name}: {line}");
                }
                continue;
            };
            let mut request: Value = serde_json::from_str(request).expect("support.js sends JSON");
            let value = request["value"].take();
            let text = request["text"].as_str().unwrap_or_default();
            let site = request["site"].as_u64().unwrap_or_default() as usize;
            let reply = match request["verb"].as_str() {
                Some("sql") => {
                    self.servers[site].execute(text).await;
                    Value::Null
                }
                Some("query") => Value::from(self.servers[site].text(text).await),
                Some("ask") => respond(self, value).await,
                Some("finish") => {
                    result = Some(value);
                    Value::Null
                }
                _ => panic!("{name} sent the unknown request {request}"),
            };
            let reply = format!("{}\n", json!({ "id": request["id"], "value": reply }));
            if replies.write_all(reply.as_bytes()).await.is_err() {
                break;
            }
        }
        let status = script.wait().await.expect("the script is a child of this process");
        assert!(status.success(), "{name} failed with {status}; its messages are above");
        result.unwrap_or_else(|| panic!("{name} ended without calling finish"))
    }
}
