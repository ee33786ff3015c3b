//! Tests of parsing DDL, of deciding whether it runs or is held, of column histories, and of schema change
//! tools.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::approval::{DdlContext, StatementFate, judge};
use super::column_edit::TableEdit;
use super::column_history::ColumnHistory;
use super::history::{Precedent, TableHistory};
use super::initial_value::InitialValue;
use super::lineage::{Lineage, Lineages};
use super::online_tools::{HelperTables, ToolStep};
use super::origin::StatementId;
use super::statement::{Locking, SchemaChange};
use crate::capture::binlog::classify::{Statement, classify};
use crate::capture::binlog::settings::SessionSettings;
use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem};
use crate::common::flavour::Flavour;
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::{NameCase, TableFilter, TableName};
use crate::common::time::Micros;
use crate::common::transaction::Ddl;

const HERE: InstanceId = InstanceId(1);
const THERE: StatementId = StatementId { origin: InstanceId(0xab), scn: scn(7) };

const fn scn(at: u64) -> Scn {
    Scn::of_transaction(1, 1, at)
}

fn table(name: &str) -> TableName {
    TableName::new("shop", name)
}

fn ddl(text: &str) -> Ddl {
    match classify("shop", text) {
        Statement::Ddl(ddl) | Statement::DataChange(ddl) => ddl,
        other => panic!("{other:?}"),
    }
}

fn change(text: &str) -> SchemaChange {
    SchemaChange::read(ddl(text))
}

/// At the SCNs 1, 2 and so on.
fn catalog(statements: &[&str]) -> Vec<CatalogEntry> {
    let entry = |(id, text): (u32, &&str)| CatalogEntry {
        id: CatalogId(id),
        began: scn(id.into()),
        what: CatalogItem::Ddl { schema: "shop".to_owned(), statement: (*text).to_owned() },
    };
    (1..).zip(statements).map(entry).collect()
}

/// One way and two ways, of a small table with rows whose key is the text `id`: `r` runs, `h` is held, `u` cannot be run.
fn judged(text: &str) -> String {
    judged_at(text, true, None)
}

fn judged_at(text: &str, has_rows: bool, exceeded_limit: Option<u64>) -> String {
    let (tables, settings) =
        (TableFilter::new(["shop.*"]), SessionSettings::plain(Flavour::MySql, Micros(1)));
    let (key, precedent) = ([("id".to_owned(), true)], Precedent::None);
    let letter = |two_way| {
        let settings = Some(&settings);
        let around = DdlContext {
            source: "sh.main",
            target: "bj.main",
            two_way,
            tables: &tables,
            settings,
            key: &key,
            precedent: &precedent,
            trips_delete_guard: false,
            has_rows,
            exceeded_limit,
        };
        match judge(&change(text), &around) {
            StatementFate::Run => 'r',
            StatementFate::Hold(_) => 'h',
            StatementFate::Unrunnable(_) => 'u',
        }
    };
    [false, true].map(letter).iter().collect()
}

#[test]
fn each_kind_of_statement_runs_or_is_held_as_the_table_says() {
    let kinds = [
        (
            "rr",
            "CREATE TABLE t (id INT, s SET('select'))|CREATE TABLE t (LIKE u)|CREATE DATABASE shop|ALTER DATABASE CHARSET utf8mb4|\
             CREATE UNIQUE INDEX i ON t (a)|DROP INDEX i ON t|ALTER TABLE t ADD a INT, DROP b, ADD KEY (a), DROP KEY k|\
             ALTER TABLE t ADD (a INT, vector INT UNIQUE KEY)|ALTER TABLE t ADD user UUID DEFAULT 'uuid()' AFTER version|\
             ALTER TABLE t ADD at DATETIME(6) DEFAULT NOW(6) ON UPDATE NOW(6)|ALTER TABLE t ALTER a DROP DEFAULT, COMMENT = 'x'|\
             ALTER TABLE t ADD CONSTRAINT f FOREIGN KEY (a) REFERENCES u (id), DROP FOREIGN KEY g|\
             SET STATEMENT lock_wait_timeout = 1 FOR ALTER TABLE t NOWAIT RENAME INDEX a TO b, ALGORITHM = INSTANT|\
             ALTER TABLE t MODIFY a BIGINT|ALTER TABLE t ADD a INT, CHANGE b c INT|\
             ALTER TABLE t RENAME COLUMN a TO b|ALTER TABLE t COMMENT 'x' ENGINE = MyISAM|ALTER TABLE t ADD CHECK (a > 0)|\
             ALTER TABLE t ADD a INT PARTITION BY HASH (id)|\
             ALTER TABLE t ADD a INT REMOVE PARTITIONING|ALTER TABLE t ADD PARTITION (PARTITION p VALUES IN (1))|\
             ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES u (id) ON DELETE SET NULL|ALTER TABLE t DROP SYSTEM VERSIONING|\
             RENAME TABLE t TO u|ALTER TABLE t ADD a INT DEFAULT (1--1), RENAME TO u|/*!40000 ALTER TABLE t DISABLE KEYS */|\
             ALTER TABLE t DROP PRIMARY KEY|DROP INDEX `PRIMARY` ON t|ALTER TABLE t MODIFY `ID` CHAR(9)|\
             ALTER TABLE t DROP id, ADD PRIMARY KEY (a)|ALTER TABLE t ADD a INT KEY|ALTER TABLE t CONVERT TO CHARACTER SET latin1|\
             ALTER TABLE t ADD a CHAR(36) DEFAULT UUID()|ALTER TABLE t ADD a DATE DEFAULT (CURDATE() + 1)|\
             ALTER TABLE t ADD a INT AUTO_INCREMENT UNIQUE|CREATE TABLE t LIKE other.t|\
             /* by gh-ost */ ALTER TABLE t ADD at DATETIME DEFAULT NOW()",
        ),
        ("rh", "TRUNCATE t|DROP TABLE t, u"),
        (
            "hh",
            "RENAME TABLE other.t TO u|ALTER TABLE t ADD a INT DEFAULT (1--1), RENAME TO other.t|DROP DATABASE shop|\
             CREATE OR REPLACE SEQUENCE t AS INT|ALTER TABLE t REORGANIZE PARTITION p INTO (PARTITION p VALUES IN (1))|\
             CREATE OR REPLACE TABLE t (id INT)|ALTER TABLE t TRUNCATE PARTITION p|ALTER TABLE t DISCARD TABLESPACE|\
             ALTER TABLE t DROP id|ALTER IGNORE TABLE t ADD UNIQUE (a)|ALTER TABLE t RENAME TO u, ENGINE = BLACKHOLE|\
             ALTER TABLE t ADD a INT /*M! , ADD b INT */|/* by pt-online-schema-change */ DROP TABLE t",
        ),
        (
            "uu",
            "DELETE FROM t|CREATE TABLE t SELECT 1 AS id|DROP TABLE t; DROP TABLE u|ALTER TABLE t COMMENT '\u{fffd}'",
        ),
    ];
    for (wanted, statement) in
        kinds.iter().flat_map(|(wanted, all)| all.split('|').map(move |one| (wanted, one)))
    {
        assert_eq!(judged(statement), *wanted, "{statement}");
    }
}

#[test]
fn the_number_of_rows_at_the_target_decides_whether_a_statement_deletes_or_blocks_anything() {
    for (statement, empty, large) in [
        ("DROP TABLE t", "rh", "rh"),
        ("DROP DATABASE IF EXISTS shop", "rh", "hh"),
        ("ALTER IGNORE TABLE t ADD UNIQUE (a)", "rh", "hh"),
        ("ALTER TABLE t DROP id", "rr", "hh"),
        ("ALTER TABLE t PARTITION BY HASH (id)", "rr", "hh"),
        ("DROP INDEX `PRIMARY` ON t", "rr", "hh"),
        ("ALTER TABLE t MODIFY a BIGINT", "rr", "rr"),
        ("ALTER TABLE t IMPORT TABLESPACE", "hh", "hh"),
    ] {
        let found = [judged_at(statement, false, None), judged_at(statement, true, Some(9))];
        assert_eq!(found, [empty, large], "{statement}");
    }
    for two_way in [false, true] {
        assert_eq!(Locking::of(two_way, false, true), Locking::Never);
        assert_eq!(Locking::of(two_way, true, true), Locking::AsNeeded);
        assert_ne!(Locking::of(two_way, false, false), Locking::Never);
    }
}

#[test]
fn a_renamed_table_keeps_the_history_of_its_columns() {
    let history = catalog(&[
        "ALTER TABLE t RENAME COLUMN a TO b",
        "ALTER TABLE t RENAME COLUMN b TO c, RENAME TO u",
        "CREATE TABLE t (a INT)",
        "RENAME TABLE t TO x, u TO t, x TO u",
    ]);
    let mut all = Lineages::default();
    history.iter().for_each(|entry| all.take(entry));
    for (name, present) in [("t", Some("c")), ("u", None)] {
        for lineage in [all.of(&table(name)), Lineage::of(&history, &table(name), scn(9))] {
            assert_eq!(lineage.present_name("a", Scn::ZERO), present, "{name}");
        }
    }
}

#[test]
fn what_is_run_on_a_large_table_takes_no_lock_and_still_says_the_same() {
    for (given, run) in [
        ("ALTER TABLE t ADD a INT -- why", "ALTER TABLE t LOCK=NONE, ADD a INT -- why"),
        (
            "ALTER TABLE t WAIT 5 ALGORITHM INSTANT, DROP a, LOCK = SHARED",
            "ALTER TABLE t WAIT 5 LOCK=NONE, ALGORITHM DEFAULT, DROP a, LOCK = NONE",
        ),
        ("CREATE INDEX i ON t (a) ALGORITHM = COPY # why", "CREATE INDEX i ON t (a)  LOCK=NONE # why"),
        ("ALTER ONLINE TABLE t ADD a INT", "ALTER  TABLE t LOCK=NONE, ADD a INT"),
        ("CREATE TABLE t (id INT) START TRANSACTION", "CREATE TABLE t (id INT)"),
    ] {
        let text = change(given).text(THERE, &[table("t")], Locking::Never);
        assert_eq!(text, format!("/* weft {THERE} */ {run}"));
        assert_eq!((change(&text).wording, change(&text).signature()), (change(given).wording, Some(THERE)));
    }
}

/// A statement was once held again after every `pass`, because it had the lock hint of a relay, or of a
/// server that needs no lock for it.
#[test]
fn what_an_operator_passes_takes_the_lock_that_it_needs() {
    for (given, run) in [
        ("ALTER TABLE t ADD a INT", "ALTER TABLE t ADD a INT"),
        ("ALTER TABLE t LOCK=NONE, ADD a INT", "ALTER TABLE t LOCK=DEFAULT, ADD a INT"),
        ("ALTER ONLINE TABLE t ADD a INT", "ALTER  TABLE t ADD a INT"),
        ("ALTER TABLE t DROP a, ALGORITHM INSTANT", "ALTER TABLE t DROP a, ALGORITHM DEFAULT"),
        ("CREATE INDEX i ON t (a) ALGORITHM=INPLACE LOCK=NONE # why", "CREATE INDEX i ON t (a)  # why"),
    ] {
        let text = change(given).text(THERE, &[table("t")], Locking::AsNeeded);
        assert_eq!(text, format!("/* weft {THERE} */ {run}"));
        assert_eq!(change(&text).wording, change(given).wording);
    }
}

#[test]
fn a_signature_outlives_the_servers_own_words_for_a_drop_and_is_not_piled_up_by_relays() {
    let dropped = change("DROP TABLE t, other.t").text(THERE, &[table("t")], Locking::AsWritten);
    assert_eq!(dropped, format!("DROP TABLE IF EXISTS `shop`.`t`, `weft`.`{THERE}`"));
    assert!(THERE.to_string().len() <= 64, "it is the name of a table");
    assert_eq!(change(&format!("{dropped} /* generated by server */")).signature(), Some(THERE));
    let once = change("TRUNCATE t").text(THERE, &[], Locking::AsWritten);
    assert_eq!(change(&once).text(THERE, &[], Locking::AsWritten), once);
    assert_eq!(change("/* weft is fine */ TRUNCATE t").signature(), None);
}

#[test]
fn a_statement_is_paired_only_with_what_its_source_did_not_know_of() {
    let signed = format!("/* weft {THERE} */ ALTER TABLE t LOCK=NONE, ADD z INT");
    let own = |at| StatementId { origin: HERE, scn: scn(at) };
    let precedent = |history: &[&str], accounted: &[u64], text: &str| {
        let accounted: BTreeSet<StatementId> = accounted.iter().copied().map(own).collect();
        TableHistory::of(&catalog(history), (HERE, Scn::ZERO), &[table("t")])
            .precedent((THERE, &change(text)), &accounted)
    };
    let script = [
        "alter table `t` add column `x` int",
        "ALTER TABLE u DROP x",
        "ALTER TABLE t DROP x",
        "ALTER TABLE t ADD x INT",
    ];
    let add = "ALTER TABLE shop.t ADD x INT, ALGORITHM = INPLACE";
    assert_eq!(precedent(&script, &[], add), Precedent::Twin(own(1)));
    assert_eq!(precedent(&script, &[3], add), Precedent::Twin(own(4)));
    assert_eq!(precedent(&script, &[1, 4], add), Precedent::None);
    assert_eq!(precedent(&script, &[4], add), Precedent::Conflicting(own(1), script[0].to_owned()));
    assert_eq!(
        precedent(&script, &[3], "ALTER TABLE t ADD x TEXT"),
        Precedent::Conflicting(own(4), script[3].to_owned())
    );
    assert_eq!(precedent(&[&signed], &[], "ALTER TABLE t ADD z INT"), Precedent::Itself);
    assert_eq!(precedent(&["TRUNCATE t"], &[], "TRUNCATE t"), Precedent::None);
    let by_hand_before = [
        script[0],
        "CREATE TABLE IF NOT EXISTS `weft`.`ddl` (a INT)",
        "/* weft copy */ ALTER TABLE t AUTO_INCREMENT = 9",
    ];
    assert_eq!(precedent(&by_hand_before, &[], add), Precedent::None);
}

#[test]
fn a_new_column_holds_what_the_statement_that_added_it_gave_whatever_came_later() {
    let literal = |text: &str| Some(InitialValue::Literal(text.to_owned()));
    for (definition, filling) in [
        ("INT DEFAULT -1.5e3 NOT NULL", literal("-1.5e3")),
        ("CHAR(9) DEFAULT _utf8mb4 'it''s' COMMENT 'x'", literal("_utf8mb4 'it''s'")),
        ("TEXT DEFAULT ('x')", literal("'x'")),
        ("BIT DEFAULT b'1' FIRST", literal("b'1'")),
        (
            "DATETIME(3) DEFAULT CURRENT_TIMESTAMP(3) ON UPDATE NOW(3)",
            Some(InitialValue::Now { decimals: 3 }),
        ),
        ("INT NOT NULL", Some(InitialValue::Zero)),
        ("INT", Some(InitialValue::Null)),
        ("INT DEFAULT (x)", Some(InitialValue::Computed("x".into()))),
        ("INT DEFAULT (id + 1)", Some(InitialValue::Computed("id + 1".into()))),
        ("INT NOT NULL AUTO_INCREMENT UNIQUE", None),
    ] {
        let add = format!("ALTER TABLE t ADD KEY a (id), ADD COLUMN a {definition}, ADD z INT DEFAULT 9");
        let history = [
            "ALTER TABLE t ADD b INT DEFAULT 8",
            "ALTER TABLE t DROP b",
            &add,
            "ALTER TABLE t ALTER a DROP DEFAULT",
            "ALTER TABLE t RENAME COLUMN a TO b",
        ];
        assert_eq!(
            Lineage::of(&catalog(&history), &table("t"), scn(9)).filling("b"),
            filling.map(|filling| (scn(3), filling)),
            "{definition}"
        );
    }
}

#[test]
fn a_column_tells_its_names_since_it_was_added_and_whether_a_target_may_get_its_type() {
    let history = catalog(&[
        "ALTER TABLE t CHANGE older a INT",
        "ALTER TABLE t DROP a, ADD a INT",
        "ALTER TABLE t ADD z INT, CHANGE COLUMN a `b */` INT",
        "ALTER TABLE t RENAME INDEX i TO c, RENAME COLUMN `b */` TO C",
        "ALTER TABLE t CHANGE C c BIGINT",
        "ALTER TABLE t2 CHANGE x c INT",
        "ALTER TABLE t MODIFY c TEXT",
        "ALTER TABLE t MODIFY COLUMN c DATE",
    ]);
    let both = &["b */", "a"][..];
    for (name, known, former, retyped_to) in
        [("c", 7, both, Some("bigint")), ("c", 8, both, None), ("z", 8, &[], None)]
    {
        let mut column = crate::capture::binlog::testing::column(name, 3, 0, 0);
        column.default = Some("' /* weft '".into());
        let lineage = Lineage::of(&history[..known], &table("t"), scn(6));
        ColumnHistory::of(lineage.column(name, scn(6)).expect("it was there"), scn(6)).tell(&mut column);
        let (default, told) = ColumnHistory::told(&column);
        assert_eq!((default, told.retyped_to.as_deref()), (Some("' /* weft '"), retyped_to));
        assert_eq!(told.former_names, former);
    }
}

#[test]
fn a_column_tells_its_type_by_the_name_that_servers_print() {
    for (written, printed) in [
        ("INTEGER UNSIGNED", "int"),
        ("Numeric(9, 2)", "decimal"),
        ("DOUBLE PRECISION", "double"),
        ("BOOL", "tinyint"),
        ("CHARACTER(3) CHARACTER SET latin1", "char"),
        ("CHAR(3) CHARACTER SET binary", "binary"),
        ("CHAR VARYING(3)", "varchar"),
        ("NATIONAL CHARACTER VARYING(3)", "varchar"),
    ] {
        let history = catalog(&[&format!("ALTER TABLE t MODIFY c {written}")]);
        let lineage = Lineage::of(&history, &table("t"), scn(6));
        let told = ColumnHistory::of(lineage.column("c", scn(6)).expect("it was there"), scn(6));
        assert_eq!(told.retyped_to.as_deref(), Some(printed), "{written}");
    }
}

/// What other sites get of these statements.
fn sent(statements: &[&str]) -> Vec<String> {
    let all = catalog(statements);
    let step = |(at, text): (u64, &&str)| match HelperTables::before(&all, scn(at), NameCase::Matters)
        .take(&ddl(text))
    {
        ToolStep::None => Some((*text).to_owned()).filter(|text| !ddl(text).tables.is_empty()),
        ToolStep::Hidden => None,
        ToolStep::StandsFor(meant) => Some(meant.statement),
    };
    (1..).zip(statements).filter_map(step).collect()
}

const PT_BEGINS: [&str; 3] = [
    "CREATE TABLE `shop`.`_t_new` (\n  `id` int)",
    "ALTER TABLE `shop`.`_t_new` ADD a INT",
    "CREATE DEFINER=`root`@`%` TRIGGER `pt_osc_shop_t_del` AFTER DELETE ON `shop`.`t` FOR EACH ROW DELETE FROM _t_new",
];

#[test]
fn a_run_of_a_tool_is_one_alter_however_it_ends() {
    let pt = |end: &[&str]| sent(&[&PT_BEGINS[..], end].concat());
    let alter = "/* by pt-online-schema-change */ ALTER TABLE `shop`.`t` ADD a INT";
    assert_eq!(
        pt(&["RENAME TABLE t TO _t_old, _t_new TO t", "DROP TABLE _t_old", "DROP TABLE t"]),
        [alter, "DROP TABLE t"]
    );
    assert_eq!(
        pt(&["DROP TABLE t", "RENAME TABLE _t_new TO t"]),
        ["/* by pt-online-schema-change */ DROP TABLE t", alter]
    );
    assert_eq!(
        pt(&["DROP TRIGGER IF EXISTS shop.pt_osc_shop_t_del", "DROP TABLE _t_new", "DROP TABLE t"]),
        ["DROP TABLE t"]
    );
    let in_two_steps = [
        "create /* gh-ost */ table _t_gho like t",
        "alter /* gh-ost */ table _t_gho DROP a",
        "alter /* gh-ost */ table t rename _t_del",
        "alter /* gh-ost */ table _t_gho rename t",
        "DROP TABLE _t_del",
    ];
    assert_eq!(sent(&in_two_steps), ["/* by gh-ost */ ALTER TABLE `shop`.`t` DROP a"]);
    let without_comments = [
        "create table _t_ghc (id bigint, hint varchar(64))",
        "create table _t_gho like t",
        "alter table _t_gho DROP a",
        "create table _t_del (id int)",
        "DROP TABLE _t_del",
        "alter table t rename _t_del",
        "alter table _t_gho rename t",
        "DROP TABLE _t_ghc",
    ];
    assert_eq!(sent(&without_comments), sent(&in_two_steps));
}

/// A person may fill such a table with other values than the old one has.
#[test]
fn rows_are_a_tools_only_once_it_has_shown_itself() {
    let hides = |upto: u64| {
        HelperTables::hide(&catalog(&PT_BEGINS), scn(upto + 1), NameCase::Matters, &table("_t_new"))
    };
    assert_eq!([hides(2), hides(3)], [false, true]);
    let by_hand = [
        "CREATE TABLE _t_new LIKE t",
        "ALTER TABLE _t_new ADD a INT",
        "RENAME TABLE t TO _t_old, _t_new TO t",
    ];
    assert_eq!(sent(&by_hand), by_hand);
    assert_eq!(sent(&[PT_BEGINS[0], by_hand[2]]), [by_hand[2]]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4096))]

    #[test]
    fn no_order_of_words_breaks_the_reading(
        head in prop::sample::select(vec!["ALTER TABLE t", "CREATE TABLE t", "CREATE INDEX i ON t", "DROP INDEX", "RENAME TABLE t", "CREATE"]),
        words in prop::collection::vec(prop::sample::select(
            "ADD DROP LOCK ALGORITHM = , ( ) DEFAULT NOW 'é START TRANSACTION ON LIKE REFERENCES WAIT . /*! */ ; t TO TRIGGER"
                .split(' ').collect::<Vec<_>>()), 0..9),
    ) {
        let text = format!("{head} {}", words.join(" "));
        prop_assert_eq!(judged(&text).len(), 2);
        prop_assert!(change(&text).text(THERE, &[], Locking::Never).contains(&THERE.to_string()));
        prop_assert!(sent(&[PT_BEGINS[0], &text]).len() <= 1);
        Lineage::of(&catalog(&[&text]), &table("t"), scn(9)).filling("t");
    }
}

/// Servers reserve few of their words, and people write names without quotes.
#[test]
fn a_name_that_is_a_word_of_the_language_is_read_as_if_it_stood_in_quotes() {
    let names = "online offline wait nowait algorithm partitioning remove vector system period versioning comment \
                 start transaction engine exchange truncate discard import modify serial now user next version \
                 charset byte temporary sequence view event tables value first after quick";
    let statements = "CREATE TABLE ? (id INT)|CREATE TABLE t (? INT)|CREATE TABLE t LIKE ?|DROP TABLE ?|TRUNCATE TABLE ?|\
                      ALTER TABLE ? ADD a INT|ALTER TABLE ?.t DROP a|ALTER TABLE t ADD ? INT|ALTER TABLE t DROP ?|\
                      ALTER TABLE t ADD COLUMN a INT AFTER ?|ALTER TABLE t MODIFY ? INT|ALTER TABLE t CHANGE a ? INT|\
                      ALTER TABLE t RENAME COLUMN ? TO a|ALTER TABLE t ADD INDEX ? (a)|CREATE INDEX ? ON t (a)|\
                      CREATE INDEX i ON ? (a)|CREATE INDEX i ON t (?)|DROP INDEX ? ON t|DROP INDEX i ON ?|\
                      ALTER TABLE t DROP ?, RENAME TO u|ALTER TABLE t ADD INDEX ? (a, b), RENAME TO u|\
                      ALTER TABLE t ALTER ? SET DEFAULT 1|ALTER TABLE t ADD a INT DEFAULT 0 AFTER ?|\
                      ALTER TABLE t ADD CONSTRAINT ? FOREIGN KEY (?) REFERENCES ? (?)|RENAME TABLE ? TO u, t TO ?";
    let read = |text: &str| {
        let change = change(text);
        let run = [Locking::Never, Locking::AsNeeded].map(|locking| change.text(THERE, &[], locking));
        let SchemaChange { ddl, verb, related, wording, .. } = change;
        let edit = TableEdit::read("shop", text);
        format!("{:?} {:?} {verb:?} {related:?} {wording} {run:?} {edit:?}", ddl.kind, ddl.tables)
            .replace('`', "")
    };
    let mut misread = Vec::new();
    for name in names.split_whitespace() {
        for statement in statements.split('|') {
            let bare = statement.replace('?', name);
            if read(&bare) != read(&statement.replace('?', &format!("`{name}`"))) {
                misread.push(bare);
            }
        }
    }
    assert!(misread.is_empty(), "{misread:#?}");
}
