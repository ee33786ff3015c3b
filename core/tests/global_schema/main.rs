//! Schema changes that reach the shards of a merged table at different times.

mod shards;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use shards::{Shards, brief, member, routes};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::TableName;
use weft_core::outputs::global::schema::{MergedSchema, merged_create};

const TABLE: &str = "id int(11) NOT NULL, v int(11) DEFAULT NULL, s varchar(10) NOT NULL, PRIMARY KEY (id)";
const ROW: [&str; 3] = ["id int=1", "v int=-2", "s varchar(10)=é"];

fn merged() -> TableName {
    TableName::new("shop", "t")
}

#[test]
fn what_accepts_more_rows_is_logged_at_the_first_shard() {
    for (clause, logged) in [
        ("ADD c INTEGER NOT NULL DEFAULT -7 AFTER id", "ADD COLUMN c int NOT NULL DEFAULT -7 AFTER id"),
        (
            "ADD COLUMN c VARCHAR(3) COMMENT 'a, b', ALGORITHM = COPY",
            "ADD COLUMN c varchar(3) NULL COMMENT 'a, b'",
        ),
        ("ADD c INT PARTITION BY KEY (id)", "ADD COLUMN c int NULL"),
        ("MODIFY v BIGINT", "MODIFY COLUMN v bigint NULL"),
        ("MODIFY s TEXT", "MODIFY COLUMN s text NULL"),
        ("ADD INDEX (s(4), v DESC)", "ADD KEY s (s(4), v DESC)"),
    ] {
        let mut shards = Shards::with(TABLE);
        assert_eq!(shards.roll(&format!("ALTER TABLE @ {clause}")), [logged, "", ""]);
        assert!(shards.0.unfinished().is_empty(), "{clause}");
    }
    let mut shards = Shards::with(TABLE);
    assert_eq!(shards.roll("CREATE INDEX by_@ ON @ (v)"), ["ADD KEY by_t_0 (v)", "", ""]);
    assert_eq!(shards.roll("DROP INDEX by_@ ON @"), ["DROP INDEX by_t_0", "", ""]);
}

#[test]
fn every_other_change_is_logged_at_the_last_shard() {
    for (sql, logged) in [
        ("ALTER TABLE @ DROP v", "DROP COLUMN v"),
        ("ALTER TABLE @ CHANGE v w INT", "RENAME COLUMN v TO w"),
        ("ALTER TABLE @ MODIFY v SMALLINT NOT NULL", "MODIFY COLUMN v smallint NOT NULL"),
        ("ALTER TABLE @ MODIFY v INT FIRST", "MODIFY COLUMN v int(11) NULL DEFAULT NULL FIRST"),
        ("ALTER TABLE @ ALTER v SET DEFAULT 4", "MODIFY COLUMN v int(11) NULL DEFAULT 4"),
        ("ALTER TABLE @ ADD UNIQUE (s)", "ADD UNIQUE KEY s (s)"),
        ("ALTER TABLE @ ADD at DATETIME DEFAULT NOW()", "ADD COLUMN at datetime NULL DEFAULT NOW()"),
        (
            "ALTER TABLE @ DROP PRIMARY KEY, ADD PRIMARY KEY (id, s)",
            "DROP PRIMARY KEY, ADD PRIMARY KEY (id, s)",
        ),
        (
            "ALTER TABLE @ CONVERT TO CHARACTER SET latin1",
            "MODIFY COLUMN s varchar(10) CHARACTER SET latin1 COLLATE latin1_swedish_ci NOT NULL",
        ),
        ("TRUNCATE @", "TRUNCATE TABLE shop.t"),
        ("DROP TABLE @", "DROP TABLE IF EXISTS shop.t"),
        ("DROP DATABASE shop", "DROP TABLE IF EXISTS shop.t"),
        ("RENAME TABLE @ TO old", "RENAME TABLE shop.t TO shop.old"),
    ] {
        let mut shards = Shards::with(TABLE);
        assert_eq!(shards.roll(sql), ["", "", logged], "{sql}");
        assert!(shards.0.unfinished().is_empty(), "{sql}");
    }
}

#[test]
fn what_concerns_one_shard_only_is_not_logged() {
    let mut shards = Shards::with(TABLE);
    for clause in
        ["ENGINE = InnoDB", "COMMENT 'x'", "ADD CHECK (v > 0)", "PARTITION BY HASH (id) PARTITIONS 2"]
    {
        assert_eq!(shards.roll(&format!("ALTER TABLE @ {clause}")), ["", "", ""], "{clause}");
    }
    assert_eq!(shards.row(1, &ROW).as_deref(), Ok("id=1 v=-2 s=é"));
}

#[test]
fn rows_of_every_shard_get_the_merged_layout() {
    let mut shards = Shards::with(TABLE);
    shards.run(
        0,
        "ALTER TABLE @ ADD c ENUM('a', 'b') NOT NULL DEFAULT 'b' FIRST, ADD d DECIMAL(5, 2) DEFAULT 1.5",
    );
    shards.run(0, "ALTER TABLE @ MODIFY v BIGINT, MODIFY s VARCHAR(300) NOT NULL");
    shards.run(1, "ALTER TABLE @ DROP s, RENAME COLUMN v TO w");
    assert_eq!(shards.row(2, &ROW).as_deref(), Ok("c=b id=1 v=-2 s=é d=1.50"));
    assert_eq!(shards.row(1, &["id int=3", "w int=NULL"]).as_deref(), Ok("c=b id=3 v=NULL s= d=1.50"));
    let [change] = &shards.0.unfinished()[..] else { panic!("one table changes") };
    assert_eq!(change.waits_for, ["shop.t_0 at s1", "shop.t_2 at s3"]);
}

#[test]
fn widened_values_stay_the_same() {
    for (narrow, wide, value, logged) in [
        ("int unsigned", "bigint", "4000000000", "4000000000"),
        ("tinyint", "mediumint", "-128", "-128"),
        ("decimal(4,1)", "decimal(20,10)", "-123.4", "-123.4000000000"),
        ("char(3)", "varchar(100)", "ab", "ab"),
        ("varchar(3)", "mediumtext", "ab", "ab"),
        ("datetime", "datetime(3)", "2020-02-03 04:05:06", "2020-02-03 04:05:06.000"),
        ("time(1)", "time(6)", "-01:02:03.5", "-01:02:03.500000"),
        ("float", "double", "0.5", "0.5"),
        ("bit(3)", "bit(20)", "5", "5"),
        ("enum('a','b')", "enum('a','b','c')", "2", "b"),
    ] {
        let mut shards = Shards::with(&format!("id int PRIMARY KEY, v {narrow}"));
        assert_eq!(shards.run(0, &format!("ALTER TABLE @ MODIFY v {wide}")).len(), 1, "{wide} is wider");
        let cell = format!("v {narrow}={value}");
        assert_eq!(shards.row(1, &["id int=1", cell.as_str()]), Ok(format!("id=1 v={logged}")));
    }
}

#[test]
fn an_incompatible_shard_stops_the_log_and_a_skip_omits_the_table_until_all_agree() {
    let mut shards = Shards::with(TABLE);
    let (alter, changed) =
        ("ALTER TABLE @ MODIFY v VARCHAR(20)", ["id int=1", "v varchar(20)=x", "s varchar(10)=y"]);
    assert!(shards.run(0, alter).is_empty());
    assert!(shards.row(1, &ROW).is_ok());
    let reason = shards.row(0, &changed).expect_err("the types disagree");
    assert!(reason.contains("shop.t_0 at s1 has the column `v` varchar(20)"), "{reason}");
    shards.0.skip(&merged());
    assert!(shards.run(1, alter).is_empty());
    assert_eq!(shards.row(2, &ROW).as_deref(), Ok("omitted"));
    assert_eq!(shards.run(2, alter), ["MODIFY COLUMN v varchar(20) NULL"]);
    assert_eq!(shards.row(0, &changed).as_deref(), Ok("id=1 v=x s=y"));
}

#[test]
fn changes_that_would_leave_wrong_rows_stop_the_log() {
    let added = ["id int=1", "v int=1", "s varchar(10)=a", "c int=1"];
    type Case<'a> = (&'a [(usize, &'a str)], &'a [&'a str], &'a str);
    let cases: [Case<'_>; 5] = [
        (&[(0, "TRUNCATE @")], &ROW, "was truncated"),
        (
            &[(0, "DROP TABLE @"), (0, "CREATE TABLE @ (id INT PRIMARY KEY, v INT, s VARCHAR(10) NOT NULL)")],
            &ROW,
            "was truncated",
        ),
        (&[(0, "ALTER TABLE @ DROP PARTITION p1")], &ROW, "without row events"),
        (
            &[(1, "ALTER TABLE @ ADD c INT DEFAULT 1"), (0, "ALTER TABLE @ ADD c INT DEFAULT 2")],
            &added,
            "another default",
        ),
        (
            &[(0, "ALTER TABLE @ DROP v"), (0, "ALTER TABLE @ ADD v INT AFTER id")],
            &ROW,
            "only when all shards have it",
        ),
    ];
    for (statements, row, expected) in cases {
        let mut shards = Shards::with(TABLE);
        for (shard, sql) in statements {
            shards.run(*shard, sql);
        }
        let reason = shards.row(0, row).expect_err(expected);
        assert!(reason.contains(expected), "{reason}");
    }
}

#[test]
fn a_second_skip_gives_up_a_truncate_that_only_one_shard_runs() {
    let mut shards = Shards::with(TABLE);
    shards.run(0, "TRUNCATE @");
    shards.0.skip(&merged());
    assert_eq!(shards.0.skippable(), [merged()]);
    assert!(shards.0.skip(&merged()).is_empty());
    assert_eq!(shards.row(0, &ROW).as_deref(), Ok("id=1 v=-2 s=é"));
}

#[test]
fn a_table_that_was_altered_outside_the_binlog_is_read_again_after_a_skip() {
    let (mut shards, row) = (Shards::with(TABLE), ["id int=1", "v int=1", "s varchar(10)=a", "c int=4"]);
    assert!(shards.row(0, &row).expect_err("c is unknown").contains("not in its binlog"));
    shards.0.skip(&merged());
    assert!(shards.0.needs_tables("s1") && !shards.0.needs_tables("s2"));
    let elements = format!("{TABLE}, c int");
    assert_eq!(brief(shards.0.join("s1", member(&[("t_0", elements.as_str())]))), ["ADD COLUMN c int NULL"]);
    assert_eq!(
        shards.row(0, &ROW).as_deref(),
        Ok("omitted"),
        "it is older than the definition that was read"
    );
    assert_eq!(shards.row(0, &row).as_deref(), Ok("id=1 v=1 s=a c=4"));
    assert!(shards.row(0, &ROW).is_err(), "the skip does not cover a later change");
}

#[test]
fn a_change_that_waits_only_for_a_member_is_logged_when_that_leaves() {
    let mut shards = Shards::with(TABLE);
    assert!(
        shards.run(0, "ALTER TABLE @ DROP v").is_empty() && shards.run(1, "ALTER TABLE @ DROP v").is_empty()
    );
    assert_eq!(brief(shards.0.leave("s3")), ["DROP COLUMN v"]);
}

#[test]
fn tables_that_exchange_their_names_are_renamed_together() {
    let mut shards = Shards::with(TABLE);
    assert_eq!(shards.roll("CREATE TABLE u LIKE @")[1..], ["", ""]);
    let logged = "RENAME TABLE shop.t TO shop.weft_renaming, shop.u TO shop.t, shop.weft_renaming TO shop.u";
    assert_eq!(shards.roll("RENAME TABLE @ TO tmp, u TO @, tmp TO u"), ["", "", logged]);
}

#[test]
fn a_merged_table_has_the_columns_and_indexes_of_its_shards_but_no_constraints() {
    let printed = "CREATE TABLE `t_1` (\n `id` bigint(20) unsigned NOT NULL AUTO_INCREMENT,\n \
        `j` longtext CHARACTER SET utf8mb4 COLLATE utf8mb4_bin DEFAULT NULL CHECK (json_valid(`j`)),\n \
        `at` timestamp(3) NOT NULL DEFAULT current_timestamp(3) ON UPDATE current_timestamp(3),\n \
        `g` int GENERATED ALWAYS AS ((`id` + 1)) STORED /*!80023 INVISIBLE */,\n PRIMARY KEY (`id`),\n KEY `g` (`g`),\n \
        CONSTRAINT `fk` FOREIGN KEY (`g`) REFERENCES `p_1` (`id`)\n) ENGINE=InnoDB AUTO_INCREMENT=9 DEFAULT CHARSET=latin1\n\
        /*!50100 PARTITION BY HASH (`id`) */";
    assert_eq!(
        merged_create(&merged(), printed, Flavour::MariaDb).expect("it is a table"),
        "CREATE TABLE IF NOT EXISTS `shop`.`t` (\n  `id` bigint(20) unsigned NOT NULL AUTO_INCREMENT,\n  \
         `j` JSON NULL DEFAULT NULL,\n  \
         `at` timestamp(3) NOT NULL DEFAULT current_timestamp(3) ON UPDATE current_timestamp(3),\n  \
         `g` int AS ((`id` + 1)) STORED INVISIBLE,\n  PRIMARY KEY (`id`),\n  KEY `g` (`g`)\n) DEFAULT CHARACTER SET latin1"
    );
}

/// Each step is a clause, the clause in the log, and a row of a shard that has run it.
const MIGRATION: [(&str, &str, &[&str]); 5] = [
    ("ADD c INT NOT NULL DEFAULT 5", "ADD COLUMN c", &["id int=1", "v int=-2", "s varchar(10)=é", "c int=5"]),
    ("MODIFY v BIGINT", "MODIFY COLUMN v bigint", &["id int=1", "v bigint=-2", "s varchar(10)=é", "c int=5"]),
    ("ADD KEY k (c)", "ADD KEY k", &["id int=1", "v bigint=-2", "s varchar(10)=é", "c int=5"]),
    (
        "RENAME COLUMN v TO w",
        "RENAME COLUMN v TO w",
        &["id int=1", "w bigint=-2", "s varchar(10)=é", "c int=5"],
    ),
    ("DROP s", "DROP COLUMN s", &["id int=1", "w bigint=-2", "c int=5"]),
];

#[test]
fn each_clause_is_logged_once_in_any_order_of_the_shards_and_through_restarts() {
    for seed in 0..100 {
        let (mut random, mut shards) = (StdRng::seed_from_u64(seed), Shards::with(TABLE));
        let (mut done, mut log, mut stored) = ([0; 3], Vec::new(), vec![shards.0.snapshot()]);
        while done != [MIGRATION.len(); 3] {
            let shard = random.random_range(0..3);
            if let Some((clause, ..)) = MIGRATION.get(done[shard]) {
                log.extend(shards.run(shard, &format!("ALTER TABLE @ {clause}")));
                stored.extend(shards.0.take_changes());
                done[shard] += 1;
            }
            if random.random_ratio(1, 5) {
                shards = Shards(MergedSchema::new(routes()));
                stored.iter().for_each(|bytes| shards.0.restore(bytes).expect("it was stored"));
            }
            let writer = random.random_range(0..3);
            let cells = if done[writer] == 0 { &ROW[..] } else { MIGRATION[done[writer] - 1].2 };
            let row = shards.row(writer, cells).unwrap_or_else(|stop| panic!("seed {seed}: {stop}"));
            let has = |step: usize| log.iter().any(|sql| sql.contains(MIGRATION[step].1));
            let s = if has(4) {
                ""
            } else if done[writer] == 5 {
                " s="
            } else {
                " s=é"
            };
            let (v, c) = (if has(3) { "w" } else { "v" }, if has(0) { " c=5" } else { "" });
            assert_eq!(
                row,
                format!("id=1 {v}=-2{s}{c}"),
                "seed {seed}: the row fits what was logged: {log:?}"
            );
        }
        let counts = MIGRATION.map(|(_, logged, _)| log.iter().filter(|sql| sql.contains(logged)).count());
        assert_eq!((counts, log.len()), ([1; 5], 5), "seed {seed}: {log:?}");
        assert!(shards.0.unfinished().is_empty(), "seed {seed}");
    }
}
