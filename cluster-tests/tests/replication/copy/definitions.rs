//! Tests that a copy preserves table definitions exactly, including hostile names, comments, labels and
//! defaults.

use cluster_tests::on_both_flavours;
use cluster_tests::profile::is_quick_profile;
use cluster_tests::servers::{Flavour, Server, ServerOptions};
use mysql_async::prelude::Queryable;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use weft_core::common::tables::quote;
use weft_mysql::connect::{SessionRole, connect};

use super::{COPY, ended, paste, wait_copies, weft};
use crate::ddl::support::{ONE_WAY, pass};
use crate::pair::{Pair, wait_rows};
use crate::repair::assert_says;

on_both_flavours! {
    hostile_texts_stay_text_in_copies_ddl_comparisons_repairs_and_advice
    a_users_text_never_runs_as_two_statements
    defaults_that_servers_print_inexactly_arrive_exactly
}

const INJECTION: &str = "t\nx int key); insert into other.mark values (7); -- x";
const PIECES: [&str; 22] = [
    "\n",
    "\r",
    "`",
    "'",
    "\"",
    "\\",
    "; ",
    ",",
    ")",
    "\n) ",
    "-- ",
    "#",
    "/*",
    "*/",
    "/*!",
    "?",
    ":a",
    "$(exit 1)",
    "é",
    "表",
    "\n  PRIMARY KEY ",
    " NOT NULL",
];
const MARK: &str = "CREATE DATABASE other; CREATE TABLE other.mark (id INT PRIMARY KEY)";

fn string(text: &str) -> String {
    format!("'{}'", text.replace('\\', r"\\").replace('\'', "''"))
}

/// The first is the known attack, the next ones have every piece between them, and the rest are random.
fn hostile_texts() -> Vec<String> {
    let mut rng = StdRng::seed_from_u64(1);
    let mut random = |_| (0..3).map(|_| PIECES[rng.random_range(0..PIECES.len())]).collect::<String>();
    let texts = PIECES
        .chunks(4)
        .map(<[&str]>::concat)
        .chain((0..if is_quick_profile() { 2 } else { 80 }).map(&mut random));
    let numbered = texts.enumerate().map(|(number, text)| format!("{text}{number}"));
    [INJECTION.to_owned()].into_iter().chain(numbered).collect()
}

fn table(text: &str) -> String {
    format!("shop.{}", quote(text))
}

async fn assert_same_tables(Pair { sh, bj, .. }: &Pair, texts: &[String]) {
    for text in texts {
        // MySQL's SHOW CREATE TABLE also shows whether a character set was inherited, which a copy does not keep.
        let about = |what: &str| {
            format!("SELECT {what} WHERE TABLE_SCHEMA = 'shop' AND TABLE_NAME = {} ORDER BY 1", string(text))
        };
        for query in [
            format!("SELECT * FROM {} ORDER BY 1", table(text)),
            about(
                "COLUMN_NAME, COLUMN_TYPE, COLLATION_NAME, COLUMN_DEFAULT, COLUMN_COMMENT FROM information_schema.COLUMNS",
            ),
            about("INDEX_NAME, COLUMN_NAME, INDEX_COMMENT FROM information_schema.STATISTICS"),
            about("TABLE_NAME, TABLE_COMMENT FROM information_schema.TABLES"),
        ] {
            let wanted = sh.text(&query).await;
            assert!(!wanted.is_empty(), "{query}");
            wait_rows(bj, &query, &Vec::from_iter(wanted.iter().map(String::as_str))).await;
        }
    }
}

async fn each(server: &Server, texts: &[String], statements: impl Fn(String, String, String) -> String) {
    let all: Vec<String> =
        texts.iter().map(|text| statements(table(text), quote(text), string(text))).collect();
    server.execute(&format!("SET NAMES utf8mb4; {}", all.join("; "))).await;
}

async fn hostile_texts_stay_text_in_copies_ddl_comparisons_repairs_and_advice(flavour: Flavour) {
    let (mut pair, texts) = (Pair::bare([flavour; 2], &format!("{ONE_WAY}{COPY}")).await, hostile_texts());
    pair.sh.execute("CREATE DATABASE shop COLLATE utf8mb4_bin").await;
    pair.bj.execute(MARK).await;
    each(&pair.sh, &texts, |table, name, text| {
        format!(
            "CREATE TABLE {table} ({name} VARCHAR(64) PRIMARY KEY COMMENT {text}, v VARCHAR(64) DEFAULT {text}, \
             e ENUM('a', {}), KEY {name} (v) COMMENT {text}) COMMENT {text}; \
             INSERT INTO {table} VALUES ({text}, DEFAULT, 2), ('b', 'b', 1)",
            // A label with a question mark cannot be told from one with an emoji.
            text.replace('?', "")
        )
    })
    .await;
    pair.deployment.start_all().await;
    let Pair { sh, bj, deployment } = &pair;
    assert_eq!(ended(deployment).await["rows"], 2 * texts.len());
    assert_same_tables(&pair, &texts).await;

    for one in texts.chunks(1) {
        each(sh, one, |table, _, text| {
            format!("ALTER TABLE {table} ADD w VARCHAR(64) DEFAULT {text} COMMENT {text}; UPDATE {table} SET v = CONCAT(v, '+')")
        })
        .await;
        wait_rows(bj, &format!("SELECT COUNT(*) FROM {} WHERE v LIKE '%+'", table(&one[0])), &["2"]).await;
    }
    let column = r#""x" CHAR(9) DEFAULT 'a\' COMMENT 'insert into other.mark values (8) -- :b'"#;
    let other_rules = "SET sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI_QUOTES'";
    sh.execute(&format!("{other_rules}; ALTER TABLE {} ADD {column}", table(INJECTION))).await;
    pass(deployment, "NO_BACKSLASH_ESCAPES").await;
    each(sh, &texts, |table, _, _| format!("UPDATE {table} SET w = CONCAT(w, 'x')")).await;
    assert_same_tables(&pair, &texts).await;

    each(bj, &texts, |table, _, _| format!("UPDATE {table} SET v = 'wrong'")).await;
    weft(deployment, "verify", 1).await;
    weft(deployment, "repair orders --apply", 0).await;
    assert_same_tables(&pair, &texts).await;

    each(bj, &texts, |table, name, _| format!("INSERT INTO {table} ({name}) VALUES ('surplus')")).await;
    weft(deployment, "copy start orders --to bj.main --wait", 1).await;
    let copies = wait_copies(deployment, "it answers", |_| true).await;
    for waiting in copies[0]["tables"].as_array().expect("it has tables") {
        let problem = waiting["problem"].as_str().expect("it waits for approval");
        let (_, advice) = problem.split_once("to delete them, run: ").expect("it has advice");
        paste(deployment, advice.rsplit_once("; to keep them").expect("it has both commands").0).await;
    }
    weft(deployment, "copy list --wait", 0).await;
    assert_same_tables(&pair, &texts).await;
    assert_eq!(bj.text("SELECT * FROM other.mark").await, [""; 0]);
}

async fn a_users_text_never_runs_as_two_statements(flavour: Flavour) {
    let server = Server::start(ServerOptions::of(flavour, 11)).await;
    server.execute(MARK).await;
    let mut conn = connect(&server.endpoint(), SessionRole::Control).await.expect("it answers");
    // MySQL cannot prepare the second kind.
    for first in ["CREATE TABLE other.t (id INT)", "ALTER DATABASE other COLLATE utf8mb4_bin"] {
        let error =
            conn.run_single(&format!("{first}; INSERT INTO other.mark VALUES (7)")).await.expect_err(first);
        assert_says(&error.to_string(), &["error in your SQL syntax"]);
        conn.run_single(first).await.expect("it is one statement");
    }
    conn.query_drop("SET collation_connection = utf32_bin").await.expect("it is a collation");
    conn.run_single("ALTER TABLE other.t COMMENT 'é表?'").await.expect("it is one statement");
    let comment = "SELECT TABLE_COMMENT FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'other' AND TABLE_NAME = 't'";
    assert_eq!(server.text(comment).await, ["é表?"]);
    assert_eq!(server.text("SELECT * FROM other.mark").await, [""; 0]);
}

async fn defaults_that_servers_print_inexactly_arrive_exactly(flavour: Flavour) {
    let numbers = [
        "FLOAT NOT NULL DEFAULT 1234.5678",
        "FLOAT DEFAULT -16777216",
        "FLOAT UNSIGNED DEFAULT 3.4028234e38",
        "FLOAT(12, 4) DEFAULT 1234.5678",
        "FLOAT DEFAULT (1234.5678)",
        "DOUBLE NOT NULL DEFAULT 0.30000000000000004",
        "DOUBLE DEFAULT -1.2345678901234567e-300",
        "DOUBLE(30, 20) DEFAULT 0.1234567890123456789",
    ];
    let strings = [
        "VARBINARY(4) NOT NULL DEFAULT X'FF00275C'",
        "BINARY(4) DEFAULT X'F09F98'",
        "VARCHAR(4) CHARACTER SET utf8mb4 NOT NULL DEFAULT X'F09F98803F'",
        "CHAR(2) CHARACTER SET utf16 DEFAULT X'D83DDE00'",
        "CHAR(2) CHARACTER SET cp932 DEFAULT X'8790'",
        "VARCHAR(2) CHARACTER SET latin1 DEFAULT X'81E9'",
    ];
    let (mut columns, mut values) = (Vec::new(), Vec::new());
    for (at, column) in numbers.iter().chain(&strings).enumerate() {
        columns.push(format!("c{at} {column}"));
        values.push(if at < numbers.len() {
            format!("CAST(c{at} AS DOUBLE)")
        } else {
            format!("HEX(c{at})")
        });
    }
    let mut pair = Pair::bare([flavour; 2], &format!("{ONE_WAY}{COPY}")).await;
    pair.sh
        .execute(&format!(
            "CREATE DATABASE shop; CREATE TABLE shop.t (id INT PRIMARY KEY, {})",
            columns.join(", ")
        ))
        .await;
    pair.deployment.start_all().await;
    ended(&pair.deployment).await;
    pair.sh.execute("INSERT INTO shop.t (id) VALUES (1)").await;
    pair.bj.execute("INSERT INTO shop.t (id) VALUES (2)").await;
    let row = |id| format!("SELECT {} FROM shop.t WHERE id = {id}", values.join(", "));
    assert_eq!(pair.bj.text(&row(2)).await, pair.sh.text(&row(1)).await);
}
