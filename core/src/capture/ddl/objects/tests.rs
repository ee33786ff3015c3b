//! Tests of statements on stored objects. The statements are written as MariaDB 10.11 and MySQL 8.4 log them.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::definition::{ObjectDefinition, ObjectDifference, PrintedObject, differences};
use super::history::ObjectHistory;
use super::scope::{has_objects, wanted_in, with_objects};
use super::signature::{shortened, sign, signed_text};
use super::statement::ObjectStatement;
use super::trigger::{ReplayedTable, why_by_sql};
use super::{ObjectKind, StoredObject};
use crate::capture::binlog::settings::{SessionCollations, SessionSettings};
use crate::capture::ddl::origin::{OF_A_COPY, StatementId};
use crate::capture::ddl::settlement::Settlement;
use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem};
use crate::common::flavour::Flavour;
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::{TableFilter, TableName};
use crate::common::time::Micros;
use crate::common::transaction::{Ddl, DdlKind};

const LATIN1: u16 = 8;
const UTF8MB4: u16 = 45;
const ANSI_QUOTES: u64 = 1 << 2;

fn session(flavour: Flavour, client: u16) -> SessionSettings {
    SessionSettings {
        collations: Some(SessionCollations { client, connection: client, server: UTF8MB4 }),
        invoker: Some(("a`pp".to_owned(), "%".to_owned())),
        ..SessionSettings::plain(flavour, Micros(7))
    }
}

fn read_in(settings: &SessionSettings, text: &str) -> ObjectStatement {
    ObjectStatement::read("shop", text, Some(settings)).unwrap_or_else(|| panic!("{text} is about an object"))
}

fn read(text: &str) -> ObjectStatement {
    read_in(&session(Flavour::MariaDb, UTF8MB4), text)
}

fn names(statement: &ObjectStatement) -> String {
    statement.objects.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn statements_on_objects_are_recognized_and_others_are_not() {
    for (text, wanted) in [
        (
            "CREATE OR REPLACE ALGORITHM=MERGE DEFINER=`a`@`%` SQL SECURITY INVOKER VIEW `v`(`a`) AS SELECT 1",
            "view shop.v",
        ),
        (
            "CREATE DEFINER=`event`@`view` TRIGGER IF NOT EXISTS crm.tr BEFORE INSERT ON t FOR EACH ROW DO 1",
            "trigger crm.tr",
        ),
        (
            "CREATE DEFINER=`a`@`%` AGGREGATE FUNCTION `f``;`(a INT) RETURNS int(11)\nRETURN 1",
            "function shop.f`;",
        ),
        ("SET STATEMENT max_statement_time = 1 FOR DROP PROCEDURE IF EXISTS p", "procedure shop.p"),
        ("/* weft copy */ DROP VIEW a, crm.b CASCADE", "view shop.a, view crm.b"),
        ("ALTER DEFINER='a'@'%' EVENT e RENAME TO crm.do", "event shop.e, event crm.do"),
    ] {
        assert_eq!(names(&read(text)), wanted, "{text}");
    }
    for text in [
        "CREATE FUNCTION f RETURNS STRING SONAME 'f.so'",
        "CREATE AGGREGATE FUNCTION f RETURNS INT SONAME 'f.so'",
        "CREATE DEFINER=`a`@`%` PACKAGE p AS PROCEDURE q; END",
        "CREATE TABLE event (id INT)",
        "CREATE USER view",
        "GRANT TRIGGER ON shop.* TO a",
        "",
    ] {
        assert_eq!(ObjectStatement::read("shop", text, None), None, "{text}");
    }
}

#[test]
fn a_name_in_double_quotes_ends_where_the_session_says() {
    let settings = SessionSettings { sql_mode: ANSI_QUOTES, ..session(Flavour::MariaDb, UTF8MB4) };
    let dropped = read_in(&settings, r#"DROP VIEW "a\", "b`""; DROP TABLE t""#);
    assert_eq!(dropped.text(), r#"DROP VIEW IF EXISTS `shop`.`a\`, `shop`.`b``"; DROP TABLE t`"#);
}

#[test]
fn an_event_is_disabled_elsewhere_and_keeps_its_definer() {
    let create = "CREATE DEFINER=a EVENT enable ON SCHEDULE EVERY 1 DAY";
    for (logged, wanted) in [
        (format!("{create} DO CALL enable()"), format!("{create} DISABLE ON SLAVE DO CALL enable()")),
        (format!("{create} COMMENT 'do' DO DO 1"), format!("{create} DISABLE ON SLAVE COMMENT 'do' DO DO 1")),
        (format!("{create} ENABLE DO DO 1"), format!("{create} DISABLE ON SLAVE DO DO 1")),
        (format!("{create} DISABLE DO DO 1"), format!("{create} DISABLE DO DO 1")),
        (format!("{create} DISABLE ON REPLICA DO DO 1"), format!("{create} DISABLE ON SLAVE DO DO 1")),
        ("ALTER EVENT e ENABLE".into(), "ALTER DEFINER=`a``pp`@`%` EVENT e DISABLE ON SLAVE".into()),
        (
            "ALTER DEFINER=CURRENT_USER() EVENT e DO DO 1".into(),
            "ALTER DEFINER=`a``pp`@`%` EVENT e DO DO 1".into(),
        ),
        (
            "/*!50106 ALTER*/ /*!50117 DEFINER=a*/ /*!50106 EVENT e ENABLE */".into(),
            "ALTER DEFINER=a EVENT e DISABLE ON SLAVE".into(),
        ),
    ] {
        let text = read(&logged).text();
        assert_eq!(words(&text), wanted);
        assert_eq!(words(&read(&text).text()), wanted, "a relay passes it on as it is");
    }
    let unnamed = SessionSettings { invoker: None, ..session(Flavour::MySql, UTF8MB4) };
    assert!(read_in(&unnamed, "ALTER EVENT e ENABLE").obstacle.is_some());
    assert_eq!(read_in(&unnamed, "ALTER PROCEDURE p COMMENT 'x'").obstacle, None);
}

#[test]
fn comments_cannot_make_the_target_read_other_names() {
    assert_eq!(
        words(&read("ALTER PROCEDURE /*M!110800 shop. */ p COMMENT 'x'").text()),
        "ALTER PROCEDURE shop. p COMMENT 'x'"
    );
    let hidden = "ALTER DEFINER=a EVENT e /*M! RENAME TO mysql.e */ COMMENT 'x'";
    assert!(read_in(&session(Flavour::MySql, UTF8MB4), hidden).doubt.is_some());
    let body = "CREATE DEFINER=a PROCEDURE p()\nBEGIN -- a */\n/* b */ DO 1; END";
    assert_eq!(read(body).text(), body);
}

#[test]
fn the_character_set_of_the_session_is_kept_where_the_text_allows_it() {
    let client = |client, text: &str| {
        let settings = session(Flavour::MySql, client);
        let added = read_in(&settings, text).settings_elsewhere(settings).added;
        added.into_iter().map(|variable| variable.value).collect::<String>()
    };
    let head = "CREATE DEFINER=`a`@`%` PROCEDURE";
    assert_eq!(client(LATIN1, &format!("{head} `p`()\nDO 'e'")), "'latin1'");
    assert_eq!(client(LATIN1, &format!("{head} `p`()\nDO 'é'")), "");
    assert_eq!(client(UTF8MB4, &format!("{head} `p`()\nDO 'é'")), "'utf8mb4'");
    // The server prints comments and names in UTF-8, amid the client's latin1.
    let latin1 = |rest: &str| read_in(&session(Flavour::MySql, LATIN1), &format!("{head} {rest}"));
    assert!(latin1("`p`()\n    COMMENT 'Ã©'\nDO 'Ã©'").text().ends_with("COMMENT 'é'\nDO 'Ã©'"));
    for rest in ["`Ã©`()\nDO 1", "`p`()\nDO _utf8mb4'Ã©'", "`p`()\nDO '\u{fffd}'"] {
        assert!(latin1(rest).obstacle.is_some(), "{rest}");
    }
}

#[test]
fn a_channel_has_the_triggers_of_its_tables_and_the_other_objects_of_whole_schemas() {
    let tables = with_objects(TableFilter::new(["shop.*", "crm.*", "!crm.audit"]));
    assert!(has_objects(&tables) && tables.chooses(&TableName::new("shop", "t")));
    assert_eq!(["shop", "crm", "mysql"].map(|schema| wanted_in(&tables, schema).len()), [5, 1, 0]);
    for (text, wanted) in [
        ("DROP VIEW a, crm.b, mysql.user", Some("view shop.a")),
        ("DROP PROCEDURE crm.p", None),
        ("DROP TRIGGER crm.tr", Some("trigger crm.tr")),
        ("CREATE TRIGGER crm.tr AFTER INSERT ON people FOR EACH ROW DO 1", Some("trigger crm.tr")),
        ("CREATE TRIGGER crm.tr AFTER INSERT ON audit FOR EACH ROW DO 1", None),
        ("CREATE TRIGGER pt_osc_shop_t_ins AFTER INSERT ON t FOR EACH ROW DO 1", None),
    ] {
        assert_eq!(read(text).is_wanted(&tables), wanted.is_some(), "{text}");
        assert_eq!(read(text).within(&tables).as_ref().map(names).as_deref(), wanted, "{text}");
    }
    for text in ["DROP VIEW SHOP.v", "ALTER EVENT e RENAME TO crm.e"] {
        assert!(read(text).within(&tables).is_some_and(|statement| statement.doubt.is_some()), "{text}");
    }
    let view = read("CREATE DEFINER=a VIEW v AS SELECT * FROM t JOIN crm.audit")
        .within(&tables)
        .expect("it is whole");
    let involved: Vec<String> = view.involved().iter().map(ToString::to_string).collect();
    assert_eq!(involved, ["shop.(stored objects)", "shop.v", "shop.t"]);
}

fn id(origin: u32, log_pos: u64) -> StatementId {
    shortened(StatementId { origin: InstanceId(origin), scn: Scn::of_transaction(1, 1, log_pos) })
}

fn logged(text: &str) -> Ddl {
    Ddl { kind: DdlKind::Other, schema: "shop".to_owned(), statement: text.to_owned(), tables: Vec::new() }
}

#[test]
fn only_what_weft_ran_on_an_object_is_taken_for_signed() {
    let mut settings = SessionSettings { auto_increment_increment: 2, ..session(Flavour::MySql, UTF8MB4) };
    assert_eq!(signed_text(&logged("DROP VIEW v"), 9, &settings), None);
    sign(&mut settings, None);
    assert_eq!(signed_text(&logged("DROP VIEW v"), 9, &settings), Some(format!("{OF_A_COPY}DROP VIEW v")));
    assert_eq!(signed_text(&logged("DROP USER v"), 9, &settings), None);
}

/// What the target 2 makes of a statement of the source 1, after it has run these itself. The first `known` have come back.
fn concurrent(own: &[&str], known: usize, arriving: &str) -> Option<(Settlement, bool)> {
    let entry = |(at, text): (u32, &&str)| CatalogEntry {
        id: CatalogId(at),
        began: Scn::of_transaction(1, 1, at.into()),
        what: CatalogItem::Ddl { schema: "shop".to_owned(), statement: (*text).to_owned() },
    };
    let catalog: Vec<CatalogEntry> = (1..).zip(own).map(entry).collect();
    let history = ObjectHistory::of(&catalog, (InstanceId(2), Scn::ZERO), &TableFilter::new(["shop.*"]));
    let accounted: BTreeSet<StatementId> = (1..).take(known).map(|at| id(2, at)).collect();
    let change = history.concurrent((id(1, 99), &read(arriving)), &accounted)?;
    Some((change.settlement, change.needs_equal_objects))
}

#[test]
fn a_change_that_the_source_did_not_know_of_is_a_twin_only_in_the_same_order() {
    let [one, two] = ["ALTER PROCEDURE p COMMENT '1'", "ALTER PROCEDURE P COMMENT '2'"];
    assert_eq!(concurrent(&[one], 1, two), None);
    assert_eq!(concurrent(&["DROP FUNCTION p", "/* weft copy */ DROP PROCEDURE p"], 0, two), None);
    assert_eq!(concurrent(&[id(1, 99).sign(one).as_str()], 0, one), None);
    assert_eq!(concurrent(&[two, one], 1, one), Some((Settlement::Twin(id(2, 2)), false)));
    assert_eq!(concurrent(&[one, two], 0, one), Some((Settlement::Twin(id(2, 1)), true)));
    assert_eq!(concurrent(&[one, two], 0, two), Some((Settlement::DoneBy(id(2, 2)), true)));
    assert_eq!(concurrent(&[one], 0, two), Some((Settlement::DoneBy(id(2, 1)), true)));
}

fn procedure(name: &str, parts: &[(&str, &str)]) -> ObjectDefinition {
    ObjectDefinition {
        object: StoredObject { kind: ObjectKind::Procedure, name: TableName::new("shop", name) },
        table: None,
        parts: parts.iter().map(|(part, text)| ((*part).to_owned(), (*text).to_owned())).collect(),
        printed: None,
    }
}

#[test]
fn definitions_differ_by_their_parts_and_a_hidden_one_is_never_equal() {
    let left = [
        procedure("a", &[]),
        procedure("c", &[("body", "")]),
        procedure("d", &[("body", "1"), ("sql_mode", "")]),
    ];
    let right = [
        procedure("b", &[]),
        procedure("c", &[("body", "")]),
        procedure("d", &[("body", "1"), ("sql_mode", "ANSI")]),
    ];
    let found = |is_one_flavour| {
        Vec::from_iter(differences(&left, &right, is_one_flavour).into_iter().map(|(_, how)| how))
    };
    let mut wanted = vec![ObjectDifference::OnlyLeft, ObjectDifference::OnlyRight, ObjectDifference::Hidden];
    assert_eq!(found(false), wanted);
    wanted.push(ObjectDifference::Parts(vec!["sql_mode".to_owned()]));
    assert_eq!(found(true), wanted);
}

#[test]
fn a_copy_creates_only_the_object_that_was_asked_for_and_in_its_sql_mode() {
    let creation = |statement: &str| {
        let printed = PrintedObject {
            statement: statement.to_owned(),
            sql_mode: "ANSI_QUOTES,NO_BACKSLASH_ESCAPES".to_owned(),
            time_zone: None,
            collations: (UTF8MB4, UTF8MB4),
        };
        ObjectDefinition { printed: Some(printed), ..procedure("p\\", &[]) }.creation(Flavour::MariaDb)
    };
    let (_, settings) =
        creation(r#"CREATE DEFINER="a"@"%" PROCEDURE "p\"() DO '\'"#).expect("it is that one");
    assert!(settings.has_ansi_quotes() && !settings.escapes());
    for other in
        [r#"CREATE DEFINER="a"@"%" PROCEDURE mysql."p\"() DO 1"#, r#"DROP PROCEDURE "p\""#, "DROP TABLE t"]
    {
        assert!(creation(other).is_err(), "{other}");
    }
}

#[test]
fn a_trigger_fires_twice_wherever_rows_are_not_applied_as_events() {
    let plain = ReplayedTable {
        name: TableName::new("shop", "t"),
        flavour: Flavour::MariaDb,
        columns: vec!["id int".to_owned()],
        is_versioned: false,
        omits_generated: false,
        computes_generated: false,
        may_replay: true,
    };
    assert_eq!(why_by_sql((&plain, &plain), false, false), None);
    assert!(why_by_sql((&plain, &plain), true, false).is_some());
    let wider = ReplayedTable { columns: vec!["id bigint".to_owned()], ..plain.clone() };
    assert_eq!(why_by_sql((&wider, &plain), false, true), None);
    for target in [
        wider,
        ReplayedTable { flavour: Flavour::MySql, ..plain.clone() },
        ReplayedTable { may_replay: false, ..plain.clone() },
        ReplayedTable { is_versioned: true, ..plain.clone() },
    ] {
        assert!(why_by_sql((&plain, &target), false, false).is_some(), "{target:?}");
    }
}

proptest! {
    #[test]
    fn a_signature_comes_back_from_the_settings_that_carry_it(origin: u32, log_pos in 0..1_u64 << 40) {
        let (id, mut settings) = (id(origin, log_pos), session(Flavour::MariaDb, UTF8MB4));
        sign(&mut settings, Some(id));
        let thread_id: u32 = settings.added[0].value.parse().expect("a number");
        let text = signed_text(&logged("DROP VIEW v"), thread_id, &settings).expect("it is signed");
        prop_assert_eq!(StatementId::in_comment(&text).map(shortened), Some(id));
    }

    #[test]
    fn no_statement_breaks_the_reader(
        verb in prop::sample::select(vec!["CREATE", "ALTER", "DROP"]),
        rest in prop::collection::vec(prop::sample::select(vec![
            "DEFINER", "=", "CURRENT_USER", "EVENT", "VIEW", "TRIGGER", "PROCEDURE", "é", "ON", "ENABLE", "DISABLE", "DO", "AS",
            "RENAME", "TO", "\n    COMMENT", "'Ã©'", "(", ")", ".", "/*!1", "*/", "`", "'",
        ]), 0..12),
    ) {
        let text = format!("{verb} {}", rest.join(" "));
        if let Some(statement) = ObjectStatement::read("shop", &text, Some(&session(Flavour::MySql, LATIN1))) {
            prop_assert!(statement.text().starts_with(verb) && !statement.objects.is_empty());
        }
    }
}
