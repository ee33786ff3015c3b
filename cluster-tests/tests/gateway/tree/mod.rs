//! Tests of the JSON tree, over REST, event streams and WebSocket.

mod load;
mod rest;
mod sdk;
mod sockets;

use cluster_tests::gateway::token;
use serde_json::json;

pub const TABLES: &str = "CREATE DATABASE shop CHARACTER SET utf8mb4; \
    CREATE TABLE shop.todo (id INT PRIMARY KEY, list_id INT NOT NULL, title VARCHAR(200), \
        done TINYINT(1) NOT NULL DEFAULT 0, likes INT NOT NULL DEFAULT 0, price DECIMAL(8, 2), extra JSON, \
        hidden VARCHAR(20) DEFAULT 'hidden', KEY (list_id)); \
    CREATE TABLE shop.message (id VARCHAR(40) COLLATE utf8mb4_bin PRIMARY KEY, list_id INT NOT NULL, \
        body MEDIUMTEXT, sent BIGINT, KEY (list_id)); \
    CREATE TABLE shop.setting (name VARCHAR(40) PRIMARY KEY, body JSON); \
    CREATE TABLE shop.member (list_id INT, user_id VARCHAR(40), PRIMARY KEY (user_id, list_id)); \
    CREATE TABLE shop.note (list_id INT, name VARCHAR(40), body VARCHAR(200), PRIMARY KEY (list_id, name)); \
    CREATE TABLE shop.unlisted (id INT PRIMARY KEY)";

pub const RULES: &str = r#"
[apps.shop.tables."shop.todo"]
columns = ["id", "list_id", "title", "done", "likes", "price", "extra"]
read = "list_id IN $lists"
write = "list_id IN $lists"

[apps.shop.tables."shop.message"]
columns = ["id", "list_id", "body", "sent"]
read = "list_id IN $lists"
write = "list_id IN $lists"

[apps.shop.tables."shop.setting"]
columns = ["name", "body"]
read = "public"
write = "name = $sub"
document = "body"

[apps.shop.tables."shop.note"]
columns = ["list_id", "name", "body"]
read = "list_id IN (SELECT list_id FROM shop.member WHERE user_id = $sub)"
write = "list_id IN (SELECT list_id FROM shop.member WHERE user_id = $sub)"
"#;

/// Returns the token of a user who may read and write list 7.
pub fn ann() -> String {
    token(json!({ "sub": "ann", "lists": [7] }))
}
