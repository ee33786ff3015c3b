//! The gateway's listener and configuration: tokens, origins, TLS, limits, `weft apply` and `weft check`.

use cluster_tests::ports::Port;
use serde_json::{Value, json};

use crate::operator::run_script;
use crate::writing::plan;

#[tokio::test]
async fn the_listener_checks_tokens_and_origins_and_follows_weft_apply() {
    let certified = rcgen::generate_simple_self_signed(["localhost".to_owned(), "127.0.0.1".to_owned()]);
    let (certified, spare) = (certified.expect("a certificate"), Port::take());
    let input = json!({
        "cert": certified.cert.pem(), "key": certified.signing_key.serialize_pem(), "sparePort": spare.number(),
    });
    run_script(&mut plan().start().await, "listener.js", input).await;
}

#[tokio::test]
async fn weft_check_finds_what_would_break_an_application() {
    run_script(&mut plan().prepare().await, "check-app.js", Value::Null).await;
}
