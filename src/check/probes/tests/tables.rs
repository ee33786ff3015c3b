//! Tests the findings about table definitions.

use super::*;

#[test]
fn sums_that_cannot_add_up_are_named_and_so_are_triggers_that_fire_twice() {
    let text = format!("{CONFIG}\nconflict = \"merge\"\nsums = [\"shop.orders.Total\"]");
    let merging = Deployment::parse(Path::new("weft.toml"), &text).expect("sound");
    let of = |change: fn(&mut TableFacts)| {
        let found = found_in(&merging, true, |facts| {
            let table = &mut facts.tables[0];
            table.columns.push(ColumnFacts { name: "total".to_owned(), ..table.columns[0].clone() });
            change(table);
        });
        found.into_iter().map(|(_, code)| code).collect::<Vec<_>>()
    };
    assert_eq!(of(|table| table.columns[1].column_type = "decimal(9,2) unsigned".to_owned()), [""; 0]);
    assert_eq!(of(|table| table.columns[1].column_type = "double".to_owned()), ["sum-type"]);
    assert_eq!(of(|table| table.columns[1].nullable = true), ["sum-nullable"]);
    assert_eq!(of(|table| table.columns[1].generated = true), ["sum-generated"]);
    assert_eq!(of(|table| table.keys[0].column = "total".to_owned()), ["sum-in-key"]);
    assert_eq!(of(|table| table.columns.truncate(1)), ["no-such-sum"]);
    assert_eq!(of(|table| table.triggers.push("audit".to_owned())), ["triggers", "merge-triggers"]);
}

#[test]
fn sequences_stay_out_and_tables_versioned_by_transactions_are_refused_by_name() {
    let of = |change: &dyn Fn(&mut InstanceFacts)| found(|facts| change(facts));
    assert_eq!(
        of(&|facts| facts.sequences = vec![TableName::new("shop", "numbers")]),
        [(Level::Warning, "sequence")]
    );
    assert_eq!(
        of(&|facts| facts.tables[0].versioned_by_transaction = true),
        [(Level::Error, "versioned-by-transaction")]
    );
    assert_eq!(of(&|facts| facts.tables[0].forbids_overlaps = true), [(Level::Error, "period-key")]);
}

#[test]
fn a_key_over_a_generated_column_is_refused_where_updates_have_no_value_of_it() {
    for (version, expected) in
        [("10.11.19-MariaDB", &[][..]), ("11.8.9-MariaDB", &[(Level::Error, "generated-key")][..])]
    {
        let found = found(|facts| {
            facts.version = version.to_owned();
            facts.tables[0].columns[0].generated = true;
        });
        assert_eq!(found, expected, "{version}");
    }
}

#[test]
fn a_column_that_decides_is_in_every_table_and_has_an_order() {
    let rule = "[channels.orders]\nconflict = \"column\"\ncolumn = \"at\"";
    let deployment = Deployment::parse(Path::new("weft.toml"), &CONFIG.replace("[channels.orders]", rule))
        .expect("accepted");
    let found = |column_type: Option<&str>| {
        let mut facts = good("sh.main", 1);
        facts.tables[0].columns.extend(column_type.map(|kind| ColumnFacts {
            name: "at".to_owned(),
            column_type: kind.to_owned(),
            collation: None,
            nullable: true,
            auto_increment: false,
            generated: false,
        }));
        let subject = CheckedInstance {
            facts: &facts,
            is_source: true,
            is_target: true,
            conflict_window: Duration::from_secs(604_800),
            channels: deployment.channels.values().collect(),
            feeds: deployment.feeds.values().collect(),
        };
        instance(&subject).iter().map(|finding| (finding.level, finding.code)).collect::<Vec<_>>()
    };
    assert_eq!(found(Some("timestamp(6)")), []);
    assert_eq!(found(None), [(Level::Error, "no-deciding-column")]);
    assert_eq!(found(Some("varchar(20)")), [(Level::Error, "deciding-column-type")]);
}

#[test]
fn between_the_flavours_triggers_fire_and_only_missing_columns_count() {
    let mysql = |_: &mut InstanceFacts, to: &mut InstanceFacts| {
        to.version = "9.7.4".to_owned();
        to.tables[0].columns[0].column_type = "int".to_owned();
    };
    assert_eq!(found_between(mysql), []);
    let firing = |from: &mut InstanceFacts, to: &mut InstanceFacts| {
        mysql(from, to);
        to.tables[0].triggers.push("t".to_owned());
    };
    assert_eq!(found_between(firing), [(Level::Warning, "flavours")]);
    let renamed = |from: &mut InstanceFacts, to: &mut InstanceFacts| {
        mysql(from, to);
        to.tables[0].columns[0].name = "number".to_owned();
    };
    assert_eq!(found_between(renamed), [(Level::Warning, "table-differs")]);
}

#[test]
fn keys_that_the_ends_compare_otherwise_are_errors_two_ways() {
    let text = |facts: &mut InstanceFacts, name: &str, id| {
        facts.tables[0].columns[0].column_type = "varchar(9)".to_owned();
        facts.tables[0].columns[0].collation = Some(name.to_owned());
        facts.tables[0].keys[0].collation = Some(Collation { name: name.to_owned(), id });
    };
    for version in ["10.11.19-MariaDB-log", "9.7.4"] {
        let found = |there, id| {
            found_between(|from, to| {
                text(from, "utf8mb4_bin", 46);
                text(to, there, id);
                to.version = version.to_owned();
            })
        };
        assert_eq!(found("utf8mb4_bin", 46), []);
        assert_eq!(found("utf8mb4_general_ci", 45), [(Level::Error, "key-differs")], "{version}");
    }
}

#[test]
fn tables_that_cannot_be_replicated_are_errors_of_their_channel() {
    let change = |change: fn(&mut TableFacts)| {
        found(move |facts| change(&mut facts.tables[0])).into_iter().map(|(_, code)| code).collect::<Vec<_>>()
    };
    assert_eq!(change(|table| table.keys.clear()), ["no-primary-key"]);
    assert_eq!(change(|table| table.transactional = false), ["not-transactional"]);
    let unordered = |table: &mut TableFacts| {
        let parent = TableName::new("shop", "parent");
        table.unordered.push(Unordered { constraint: "fk".to_owned(), parent, why: NoCommonKey::NotUnique });
    };
    assert_eq!(change(unordered), ["foreign-key"]);
    assert_eq!(change(|table| table.triggers.push("t".to_owned())), ["triggers"]);
    let collated = |id| Some(Collation { name: "latin1_german2_ci".to_owned(), id });
    let key =
        |collation| KeyColumnFacts { key: "u".to_owned(), column: "id".to_owned(), prefix: false, collation };
    let keyed = move |id| found(move |facts| facts.tables[0].keys.push(key(collated(id))));
    assert_eq!(keyed(31), []);
    assert_eq!(keyed(45), []);
    let prefixed = KeyColumnFacts { prefix: true, ..key(None) };
    let expression = KeyColumnFacts { column: String::new(), ..prefixed.clone() };
    assert_eq!(found(|facts| facts.tables[0].keys.push(prefixed)), []);
    assert_eq!(found(|facts| facts.tables[0].keys.push(expression)), [(Level::Error, "prefix-key")]);
    let taken_out = |facts: &mut InstanceFacts| {
        facts.tables[0].name = TableName::new("shop", "audit_log");
        facts.tables[0].keys.clear();
    };
    assert_eq!(found(taken_out), []);
}

#[test]
fn a_schema_with_another_default_collation_is_reported_before_it_has_a_table() {
    let mut deployment = deployment();
    let channel = deployment.channels.get_mut("orders").expect("the contract's channel");
    channel.ddl = DdlPolicy::Replicate;
    let [from, to] =
        [("sh.main", "utf8mb4_general_ci"), ("bj.main", "latin1_swedish_ci")].map(|(name, collation)| {
            let schemas = ["shop", "other", "mysql"].map(|schema| (schema.to_owned(), collation.to_owned()));
            InstanceFacts { tables: Vec::new().into(), schema_collations: schemas.into(), ..good(name, 1) }
        });
    let findings =
        link(&CheckedDirection { channel, from: &from, to: &to, first: true, upstream: Vec::new() });
    let [finding] = &findings[..] else { panic!("{findings:?}") };
    assert_eq!((finding.level, finding.code), (Level::Warning, "schema-differs"));
    assert!(finding.fix.starts_with("ALTER DATABASE `shop`"), "{}", finding.fix);
}

#[test]
fn unique_keys_are_listed_if_two_sites_can_contest_them() {
    let with = |key: &str, columns: &[&str], prefix: bool| {
        found_between(|from, to| {
            let part = |column: &&str| KeyColumnFacts {
                key: key.to_owned(),
                column: (*column).to_owned(),
                prefix,
                collation: None,
            };
            for facts in [from, to] {
                facts.tables[0].keys.retain(|other| other.key != key);
                facts.tables[0].keys.extend(columns.iter().map(part));
            }
        })
    };
    let noted = [(Level::Note, "unique-keys")];
    assert_eq!(with("by_path", &["path"], false), noted);
    assert_eq!(with("PRIMARY", &["id"], true), noted);
    assert_eq!(with("with_id", &["path", "id"], false), []);
}

#[test]
fn a_table_that_is_system_versioned_at_either_site_is_noted_two_ways() {
    assert_eq!(found_between(|from, _| from.tables[0].is_versioned = true), [(Level::Note, "own-history")]);
    assert_eq!(found_between(|_, to| to.tables[0].is_versioned = true), [(Level::Note, "own-history")]);
}

#[test]
fn triggers_are_to_be_dropped_only_where_the_application_does_not_write() {
    let mut facts = good("bj.main", 2);
    facts.tables[0].triggers.push("audit".to_owned());
    let two_ways = deployment().channels["orders"].clone();
    let mut one_way = two_ways.clone();
    one_way.directions.truncate(1);
    for (channel, may_drop) in [(&two_ways, false), (&one_way, true)] {
        let subject = CheckedInstance {
            facts: &facts,
            is_source: !may_drop,
            is_target: true,
            conflict_window: Duration::from_secs(604_800),
            channels: vec![channel],
            feeds: Vec::new(),
        };
        let findings = instance(&subject);
        let finding = findings.iter().find(|finding| finding.code == "triggers").expect("a warning");
        assert_eq!(finding.fix.contains("drop"), may_drop, "{}", finding.fix);
    }
}
