//! The cases for the advice test: tables that do not match and sessions that log no rows. Each lists the
//! expected stops and what the operator then runs.

use cluster_tests::servers::Flavour;
use weft_core::common::stop::StopCode;

/// What somebody types who reads a reason.
#[derive(Debug, Clone, Copy)]
pub enum Typed {
    /// The statement that the reason has, at the target.
    Statement,
    /// This at the target; `{}` stands for the words behind these in the reason, up to a comma.
    With(&'static str, &'static str),
    /// This at the target, as the reason has it in words.
    Words(&'static str),
    /// The same, kept out of the binlog.
    Unlogged(&'static str),
    /// The same at both sites.
    Everywhere(&'static str),
    /// The source's `CREATE TABLE`, at the target.
    Create,
    /// The statements that the reason has to run there, then its command.
    Run,
    /// The command of the reason.
    Command,
    /// The commands that skip the change, and copy the table.
    SkipAndCopy,
}

use Typed::{Command, Create, Everywhere, Run, SkipAndCopy, Statement, Unlogged, With, Words};

/// A table `t` in a database, and a channel, of its own.
pub struct Case {
    /// Of the database and the channel.
    pub name: &'static str,
    /// None: of both.
    pub only: Option<Flavour>,
    pub two_ways: bool,
    /// What there is at each site before the nodes start.
    pub source: &'static str,
    pub target: &'static str,
    /// What the source writes then.
    pub write: &'static str,
    /// The code of each stop in turn, words of its reason, and what is typed then.
    pub advice: &'static [(StopCode, &'static str, Typed)],
    /// What the source writes in the end, where what stopped the direction is skipped.
    pub after: &'static str,
    /// What is alike at both sites then.
    pub columns: &'static str,
}

const ONE_WAY: Case = Case {
    name: "",
    only: None,
    two_ways: false,
    source: "CREATE TABLE t (id INT PRIMARY KEY, v INT)",
    target: "CREATE TABLE t (id INT PRIMARY KEY, v INT)",
    write: "INSERT INTO t VALUES (1, 1000)",
    advice: &[],
    after: "SELECT 1",
    columns: "*",
};

/// Servers print none of these labels as it is.
const LABELS: &str = r"SET NAMES utf8mb4; CREATE TABLE t (id INT PRIMARY KEY, e ENUM('😀', '😎'), s SET('😀', '😎'), b ENUM('a\\b', 'c\nd')) COLLATE utf8mb4_bin";

const BYTE_LABELS: &str = "CREATE TABLE t (id INT PRIMARY KEY, e ENUM(X'FF', 'a') CHARACTER SET binary, \
                           w ENUM('a', 'b') CHARACTER SET ucs2, x SET('a', 'é') CHARACTER SET utf32)";

const PARTS: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT) PARTITION BY RANGE (id) (PARTITION p VALUES LESS THAN (9)); \
                     CREATE TABLE u (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1)";

const NO_PAD_KEY: &str =
    "CREATE TABLE t (id VARCHAR(9) COLLATE utf8mb4_uca1400_czech_nopad_ai_ci PRIMARY KEY, v INT)";

/// In one line, all behind its first would be a comment.
const SWAP: &str = "RENAME TABLE t TO old -- keep it\n, u TO t";

pub const CASES: &[Case] = &[
    Case {
        name: "column_lacks",
        source: "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1); ALTER TABLE t ADD plan VARCHAR(10) NOT NULL \
                 DEFAULT 'it''s', ADD n INT NOT NULL, ADD d DECIMAL(8,2) DEFAULT 1.50, ADD at DATETIME DEFAULT '2020-01-02'",
        target: "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)",
        write: "INSERT INTO t VALUES (2, 'paid', 7, 8, NULL)",
        advice: &[
            (StopCode::ColumnMissing, "no column plan at bj.main", Statement),
            (StopCode::ColumnMissing, "no column n at bj.main", Statement),
            (StopCode::ColumnMissing, "no column d at bj.main", Statement),
            (StopCode::ColumnMissing, "no column at at bj.main", Statement),
        ],
        ..ONE_WAY
    },
    Case {
        name: "table_lacks",
        target: "SELECT 1",
        advice: &[(StopCode::TableMissing, ".t", Create)],
        ..ONE_WAY
    },
    Case {
        name: "database_lacks",
        target: "DROP DATABASE database_lacks",
        advice: &[(StopCode::TableMissing, "database_lacks", Create)],
        ..ONE_WAY
    },
    Case {
        name: "replaced",
        only: Some(Flavour::MariaDb),
        write: "INSERT INTO t VALUES (1, 1); CREATE OR REPLACE DATABASE replaced; \
                CREATE TABLE replaced.t (id INT PRIMARY KEY, v INT); INSERT INTO replaced.t VALUES (2, 2)",
        advice: &[
            (StopCode::DdlNotReplicated, "CREATE OR REPLACE DATABASE", Run),
            (StopCode::TableMissing, ".t", Create),
        ],
        ..ONE_WAY
    },
    Case {
        name: "no_engine",
        only: Some(Flavour::MySql),
        target: "CREATE TABLE t (id INT PRIMARY KEY, v INT) ENGINE = MyISAM",
        advice: &[(StopCode::TableDiffers, "ENGINE = InnoDB", Words("ALTER TABLE t ENGINE = InnoDB"))],
        ..ONE_WAY
    },
    Case {
        name: "no_transactions",
        only: Some(Flavour::MariaDb),
        two_ways: true,
        target: "CREATE TABLE t (id INT PRIMARY KEY, v INT) ENGINE = Aria",
        advice: &[(StopCode::TableDiffers, "ENGINE = InnoDB", Statement)],
        ..ONE_WAY
    },
    Case {
        name: "odd_labels",
        source: LABELS,
        target: LABELS,
        write: "INSERT INTO t VALUES (1, 2, 2, 1), (2, 1, 3, 2)",
        ..ONE_WAY
    },
    Case {
        name: "byte_labels",
        source: BYTE_LABELS,
        target: BYTE_LABELS,
        write: "INSERT INTO t VALUES (1, 1, 1, 3), (2, 2, 2, 1)",
        columns: "id, HEX(e), w, x",
        ..ONE_WAY
    },
    Case {
        name: "no_literal",
        source: "CREATE TABLE t (id INT, e ENUM('', 'a'), PRIMARY KEY (id, e))",
        target: "CREATE TABLE t (e ENUM('', 'a'), id INT, PRIMARY KEY (id, e))",
        write: "SET sql_mode = ''; INSERT INTO t VALUES (1, 'none of them'); UPDATE t SET id = 2",
        advice: &[(StopCode::TableDiffers, "no_literal.t", Words("ALTER TABLE t MODIFY id INT FIRST"))],
        columns: "id, e + 0",
        ..ONE_WAY
    },
    Case {
        name: "evicts_uuid",
        only: Some(Flavour::MariaDb),
        two_ways: true,
        source: "CREATE TABLE t (id UUID PRIMARY KEY, v INT UNIQUE)",
        target: "CREATE TABLE t (id UUID PRIMARY KEY, v INT UNIQUE); INSERT INTO t VALUES (UUID(), 1000)",
        write: "INSERT INTO t VALUES (UUID(), 1000)",
        advice: &[],
        ..ONE_WAY
    },
    Case {
        name: "cannot_evict",
        only: Some(Flavour::MariaDb),
        two_ways: true,
        source: "SET GLOBAL mysql56_temporal_format = OFF; CREATE TABLE t (id DATETIME PRIMARY KEY, v INT UNIQUE); \
                 SET GLOBAL mysql56_temporal_format = ON",
        target: "CREATE TABLE t (id DATETIME PRIMARY KEY, v INT UNIQUE); INSERT INTO t VALUES ('2001-01-01', 1000)",
        write: "INSERT INTO t VALUES ('2002-01-01', 1000)",
        advice: &[(StopCode::RowRejected, "cannot_evict.t", Words("DELETE FROM t WHERE v = 1000"))],
        ..ONE_WAY
    },
    Case {
        name: "another_srid",
        only: Some(Flavour::MySql),
        source: "CREATE TABLE t (id INT PRIMARY KEY, g POINT)",
        target: "CREATE TABLE t (g POINT SRID 4326, id INT PRIMARY KEY)",
        write: "INSERT INTO t VALUES (1, POINT(1, 2))",
        advice: &[(StopCode::ValueDoesNotFit, "(3643)", Words("ALTER TABLE t MODIFY g POINT"))],
        columns: "id, HEX(g)",
        ..ONE_WAY
    },
    Case {
        name: "is_a_view",
        target: "CREATE VIEW t AS SELECT 1 AS id",
        advice: &[
            (StopCode::TableMissing, "is a view", Words("DROP VIEW t")),
            (StopCode::TableMissing, "is_a_view.t", Create),
        ],
        ..ONE_WAY
    },
    Case {
        name: "no_default",
        target: "CREATE TABLE t (id INT PRIMARY KEY, v INT, z INT NOT NULL)",
        advice: &[(
            StopCode::TableDiffers,
            "'z' doesn't have a default value",
            Words("ALTER TABLE t ALTER z SET DEFAULT 0"),
        )],
        columns: "id, v",
        ..ONE_WAY
    },
    Case {
        name: "out_of_range",
        target: "CREATE TABLE t (id INT PRIMARY KEY, v TINYINT)",
        advice: &[(StopCode::ValueDoesNotFit, "'v' at row 1 (1264)", Words("ALTER TABLE t MODIFY v INT"))],
        ..ONE_WAY
    },
    Case {
        name: "not_null",
        target: "CREATE TABLE t (id INT PRIMARY KEY, v INT NOT NULL)",
        write: "INSERT INTO t VALUES (1, NULL)",
        advice: &[(
            StopCode::ValueDoesNotFit,
            "column v of not_null.t",
            With("Alter the column to ", "ALTER TABLE t MODIFY v {}"),
        )],
        ..ONE_WAY
    },
    Case {
        name: "lost_character",
        source: "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(9) CHARACTER SET utf8mb4)",
        target: "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(9) CHARACTER SET latin1)",
        write: "SET NAMES utf8mb4; INSERT INTO t VALUES (1, '東')",
        advice: &[(
            StopCode::ValueDoesNotFit,
            "lost_character.t",
            Words("ALTER TABLE t MODIFY v VARCHAR(9) CHARACTER SET utf8mb4"),
        )],
        ..ONE_WAY
    },
    Case {
        name: "decimals",
        source: "CREATE TABLE t (id INT PRIMARY KEY, v DECIMAL(12,4))",
        target: "CREATE TABLE t (id INT PRIMARY KEY, v DECIMAL(10,2))",
        write: "INSERT INTO t VALUES (1, 1.2345)",
        advice: &[(
            StopCode::ValueDoesNotFit,
            "4 decimal places",
            With("Alter the column to ", "ALTER TABLE t MODIFY v {}"),
        )],
        ..ONE_WAY
    },
    Case {
        name: "constraint_fails",
        target: "CREATE TABLE t (id INT PRIMARY KEY, v BIGINT, CONSTRAINT small CHECK (v < 10))",
        advice: &[(StopCode::RowRejected, "small", Words("ALTER TABLE t DROP CONSTRAINT small"))],
        ..ONE_WAY
    },
    Case {
        name: "trigger_refuses",
        target: "CREATE TABLE t (id INT PRIMARY KEY, v BIGINT); CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SIGNAL \
                 SQLSTATE '45000' SET MESSAGE_TEXT = 'closed'",
        advice: &[(StopCode::RowRejected, "closed (1644)", Words("DROP TRIGGER g"))],
        ..ONE_WAY
    },
    Case {
        name: "trigger_writes",
        target: "CREATE TABLE t (id INT PRIMARY KEY, v BIGINT); CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW INSERT \
                 INTO audit VALUES (1)",
        advice: &[(
            StopCode::TableMissing,
            "audit' doesn't exist (1146)",
            Words("CREATE TABLE audit (n INT)"),
        )],
        ..ONE_WAY
    },
    Case {
        name: "partition_lacks",
        target: "CREATE TABLE t (id INT, v INT, PRIMARY KEY (id, v)) PARTITION BY RANGE (v) (PARTITION p VALUES LESS THAN \
                 (10))",
        source: "CREATE TABLE t (id INT, v INT, PRIMARY KEY (id, v))",
        advice: &[(
            StopCode::RowRejected,
            "value 1000 (1526)",
            Words("ALTER TABLE t ADD PARTITION (PARTITION q VALUES LESS THAN MAXVALUE)"),
        )],
        ..ONE_WAY
    },
    Case {
        name: "another_key",
        target: "CREATE TABLE t (id INT, v INT PRIMARY KEY)",
        advice: &[(StopCode::KeyDiffers, "another_key.t", Statement)],
        ..ONE_WAY
    },
    Case {
        name: "no_key",
        target: "CREATE TABLE t (id INT, v INT)",
        advice: &[(StopCode::KeyDiffers, "no_key.t", Statement)],
        ..ONE_WAY
    },
    Case {
        name: "value_taken",
        source: "CREATE TABLE t (id INT PRIMARY KEY, v INT UNIQUE)",
        target: "CREATE TABLE t (id INT PRIMARY KEY, v INT UNIQUE); INSERT INTO t VALUES (9, 1000)",
        advice: &[(
            StopCode::RowRejected,
            "the row (id = 1) of value_taken.t",
            Words("DELETE FROM t WHERE v = 1000"),
        )],
        ..ONE_WAY
    },
    Case {
        name: "key_of_another_type",
        two_ways: true,
        target: "CREATE TABLE t (id VARCHAR(9) PRIMARY KEY, v INT)",
        advice: &[(StopCode::KeyDiffers, "varchar(9) at the target", Words("ALTER TABLE t MODIFY id INT"))],
        ..ONE_WAY
    },
    Case {
        name: "key_lacks",
        two_ways: true,
        target: "CREATE TABLE t (v INT PRIMARY KEY)",
        advice: &[
            (StopCode::ColumnMissing, "no column id at bj.main", Words("ALTER TABLE t ADD id INT FIRST")),
            (StopCode::KeyDiffers, "key_lacks.t", Statement),
        ],
        ..ONE_WAY
    },
    Case {
        name: "key_ends_in_space",
        only: Some(Flavour::MariaDb),
        two_ways: true,
        source: NO_PAD_KEY,
        target: NO_PAD_KEY,
        write: "INSERT INTO t VALUES ('a ', 1000)",
        advice: &[
            (
                StopCode::UnusableKey,
                "column id",
                Everywhere("SET sql_log_bin = 0; UPDATE t SET id = RTRIM(id)"),
            ),
            (StopCode::UnusableKey, "!key_ends_in_space.t", SkipAndCopy),
        ],
        after: "INSERT INTO t VALUES ('b', 2000)",
        ..ONE_WAY
    },
    Case {
        name: "key_in_capitals",
        source: "CREATE TABLE t (Id INT PRIMARY KEY, v INT)",
        target: "CREATE TABLE t (id INT PRIMARY KEY, V INT)",
        after: "UPDATE t SET v = 7; INSERT INTO t VALUES (2, 2); DELETE FROM t WHERE id = 2",
        ..ONE_WAY
    },
    Case {
        name: "as_statement",
        write: "SET SESSION binlog_format = 'STATEMENT'; INSERT INTO t VALUES (1, 1000)",
        advice: &[
            (StopCode::RowsNotLogged, "as_statement.t at bj.main", Words("INSERT INTO t VALUES (1, 1000)")),
            (StopCode::RowsNotLogged, "binlog_format = ROW", Command),
        ],
        after: "INSERT INTO t VALUES (2, 2000)",
        ..ONE_WAY
    },
    Case {
        name: "row_image",
        source: "CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1)",
        target: "CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1)",
        write: "SET SESSION binlog_row_image = 'MINIMAL'; UPDATE t SET v = 2",
        advice: &[
            (StopCode::RowsNotLogged, "row_image.t at bj.main", Words("UPDATE t SET v = 2")),
            (StopCode::RowsNotLogged, "binlog_row_image = FULL", Command),
        ],
        after: "SET SESSION binlog_row_image = FULL; UPDATE t SET v = 3",
        ..ONE_WAY
    },
    Case {
        name: "not_for_a_line",
        source: PARTS,
        target: PARTS,
        write: SWAP,
        advice: &[
            (StopCode::DdlNotReplicated, "in a session with SET sql_log_bin = 0", Unlogged(SWAP)),
            (StopCode::DdlNotReplicated, "RENAME TABLE", Command),
        ],
        after: "INSERT INTO t VALUES (2, 2)",
        ..ONE_WAY
    },
    Case {
        name: "deduplicated",
        only: Some(Flavour::MariaDb),
        write: "INSERT INTO t VALUES (1, 1), (2, 1); ALTER IGNORE TABLE t ADD UNIQUE (v)",
        advice: &[(StopCode::DdlNotReplicated, "ALTER IGNORE TABLE", Run)],
        ..ONE_WAY
    },
    Case {
        name: "not_replaced",
        only: Some(Flavour::MariaDb),
        write: "INSERT INTO t VALUES (1, 1); BEGIN NOT ATOMIC DECLARE CONTINUE HANDLER FOR 1062 DO 0; CREATE OR REPLACE \
                TABLE t (id INT PRIMARY KEY) SELECT 1 AS id UNION ALL SELECT 1; END; \
                CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (2, 2)",
        advice: &[(StopCode::DdlNotReplicated, "DROP TABLE", Run), (StopCode::TableMissing, ".t", Create)],
        ..ONE_WAY
    },
    Case {
        name: "exchanged",
        source: PARTS,
        target: PARTS,
        write: "ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u",
        advice: &[(StopCode::DdlNotReplicated, "ALTER TABLE t EXCHANGE PARTITION", Run)],
        after: "INSERT INTO t VALUES (2, 2)",
        ..ONE_WAY
    },
];
