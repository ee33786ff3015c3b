//! What clients and operators write for the sync gateway. Each line of the input is read as the query string of a shape, as a
//! rule, as an offset, and as the body of a write.

use weft_core::capture::binlog::image::{DATETIME2, LONG, NEWDECIMAL, VARCHAR};
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::tables::TableName;
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::condition::BoundCondition;
use weft_core::outputs::gateway::electric::ShapeQuery;
use weft_core::outputs::gateway::offset::{OffsetKey, parse_signed};
use weft_core::outputs::gateway::rule::AccessRule;
use weft_core::outputs::gateway::write::{OPERATIONS_MAX, WriteRequest};

pub fn run(data: &[u8]) {
    let (table, key) = (table(), OffsetKey::new(b"secret", "app"));
    let claims = serde_json::from_str(r#"{"sub":"ann","lists":[7,"8"],"org":{"id":1.5}}"#).map(Claims::new);
    let claims = claims.expect("they are an object");
    for line in String::from_utf8_lossy(data).lines() {
        let query = ShapeQuery::parse(line.split('&').filter_map(|pair| pair.split_once('=')));
        if let Some(Ok(condition)) =
            query.ok().and_then(|query| Some(BoundCondition::new(query.shape.filter?, &table)))
        {
            has_only_parameters(&condition, &table);
        }
        if let Ok(rule) = AccessRule::parse(line) {
            let members = vec![vec![Some("7".to_owned()), None]; rule.memberships().len()];
            if let Ok(condition) = rule.bind(&table, &claims, &members) {
                assert_eq!(rule.check(&table), Ok(()), "a rule that can be bound fits its table");
                has_only_parameters(&condition, &table);
            }
        }
        if let Ok(write) = WriteRequest::parse(line.as_bytes()) {
            assert!(write.operations.len() <= OPERATIONS_MAX);
        }
        assert!(key.verify(line).is_none(), "an offset was forged");
        if let Some((tag, offset)) = parse_signed(line) {
            assert_eq!(key.verify(&key.sign(&tag, &offset)), Some((tag, offset)));
        }
    }
}

/// The SQL consists of a fixed set of words, whatever the text was.
fn has_only_parameters(condition: &BoundCondition, table: &TableVersion) {
    const WORDS: &str =
        "t `n` `d` `s` `b` `at` AND OR NOT IN NULL TRUE FALSE CAST CONCAT AS BINARY DECIMAL DATETIME UNHEX";
    let sql = condition.sql(table);
    let mut words = sql
        .text
        .split(|c: char| " ().,?<=>".contains(c) || c.is_ascii_digit())
        .filter(|word| !word.is_empty());
    assert!(words.all(|word| WORDS.split(' ').any(|known| known == word)), "{}", sql.text);
    assert_eq!(sql.text.matches('?').count(), sql.parameters.len());
}

fn table() -> TableVersion {
    let column = |(name, type_code, meta, collation): (&str, u8, u16, u16)| Column {
        name: name.to_owned(),
        type_code,
        meta,
        nullable: true,
        unsigned: false,
        collation,
        column_type: None,
        default: None,
        generated: false,
        labels: Vec::new(),
    };
    // The collations are utf8mb4_bin and binary.
    let columns = [
        ("n", LONG, 0, 0),
        ("d", NEWDECIMAL, 0x020a, 0),
        ("s", VARCHAR, 80, 46),
        ("b", VARCHAR, 80, 63),
        ("at", DATETIME2, 6, 0),
    ];
    TableVersion {
        name: TableName::new("d", "t"),
        columns: columns.map(column).into(),
        primary_key: vec![0],
        unique_keys: Vec::new(),
        foreign_keys: Vec::new(),
        exact: true,
    }
}
