//! Measures how many numbered single-row updates the gateway commits.

use std::time::Instant;

use serde_json::json;
use tokio::task::JoinSet;

use super::{LoadSize, start};
use crate::bench::figures::Spread;
use crate::gateway::token;

pub(super) const CLIENTS: u64 = 200;

/// Each client updates its own row, and has one write in flight.
pub(super) async fn rate(size: LoadSize) -> Spread {
    let (world, http, writes_each) = (start().await, reqwest::Client::new(), size.of(100));
    let fill = format!("INSERT INTO shop.item SELECT seq, 0, 0, NULL FROM shop.seq_1_to_{CLIENTS}");
    world.servers[0].execute(&fill).await;
    let url = format!("{}/write", world.app_url(0));
    let mut last = 0;
    size.repeat(async || {
        let (first, mut clients, began) = (last + 1, JoinSet::new(), Instant::now());
        last += writes_each;
        for id in 1..=CLIENTS {
            clients.spawn(write_all(http.clone(), url.clone(), id, first..=last));
        }
        clients.join_all().await;
        let took = began.elapsed();
        let stored =
            world.servers[0].query::<u64>(&format!("SELECT COUNT(*) FROM shop.item WHERE n = {last}")).await;
        assert_eq!(stored, [CLIENTS]);
        (CLIENTS * writes_each) as f64 / took.as_secs_f64()
    })
    .await
}

async fn write_all(http: reqwest::Client, url: String, id: u64, numbers: std::ops::RangeInclusive<u64>) {
    let token = token(json!({ "sub": format!("user-{id}") }));
    for seq in numbers {
        let body = format!(
            r#"{{"client":"c{id}","seq":{seq},"instance":"sh.main","ops":[
            {{"op":"update","table":"shop.item","key":{{"id":{id}}},"values":{{"n":{seq}}}}}]}}"#
        );
        let request =
            http.post(&url).bearer_auth(&token).header("content-type", "application/json").body(body);
        let response = request.send().await.expect("the gateway responds");
        let (status, text) = (response.status(), response.text().await.unwrap_or_default());
        assert!(status.is_success(), "{status} {text}");
    }
}
