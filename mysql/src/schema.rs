//! Defines the tables of the schema `weft`, in which Weft stores its own state in each instance.
//!
//! All names compare by bytes (`utf8mb4_bin`), so that two channels whose names differ only in case never
//! share a row. The tables use InnoDB, so that their rows commit together with the replicated data.

pub mod gateway_clients;
pub mod homes;

use weft_core::common::tables::TableName;
use xxhash_rust::xxh3::xxh3_64;

use super::dialect::Dialect;

/// Columns that were added to a table after the first release. Their definitions match those in `create`.
#[derive(Debug, Clone, Copy)]
pub struct AddedColumns {
    pub table: &'static str,
    /// The column whose presence shows that the table has been upgraded.
    pub column: &'static str,
    pub alter: &'static str,
    /// If false, replication continues without the column when the account lacks the ALTER privilege, which
    /// no release has required.
    pub is_needed: bool,
}

/// The error that a server returns if a column of [`ADDED`] is still missing.
pub(crate) const UNKNOWN_COLUMN: u16 = 1054;

/// The added columns, in release order. All have a default, so that nodes of the previous release can keep
/// writing.
pub const ADDED: [AddedColumns; 6] =
    [CONFLICT_ADDED, CAPTURE_ADDED, START_ADDED, KIND_ADDED, MERGED_ADDED, EARLIER_ADDED];

const CAPTURE_ADDED: AddedColumns = AddedColumns {
    table: "capture",
    column: "versions_to",
    is_needed: true,
    alter: "\
ALTER TABLE `weft`.`capture`
  ADD COLUMN `versions_to` BIGINT UNSIGNED NOT NULL DEFAULT 0 COMMENT 'newest row version of earlier epochs, in microseconds since 1970 UTC'",
};

const START_ADDED: AddedColumns = AddedColumns {
    table: "start",
    column: "instance",
    is_needed: true,
    alter: "\
ALTER TABLE `weft`.`start`
  ADD COLUMN `instance` VARCHAR(130) NOT NULL DEFAULT '' COMMENT 'instance whose binlog the SCN refers to; empty for this instance',
  ADD COLUMN `asked` TEXT NULL COMMENT 'value of the start key when the channel started; NULL for now'",
};

const CONFLICT_ADDED: AddedColumns = AddedColumns {
    table: "conflict",
    column: "ruling",
    is_needed: true,
    alter: "\
ALTER TABLE `weft`.`conflict`
  ADD COLUMN `ruling` VARCHAR(16) NULL COMMENT 'result of the channel''s conflict rule; open until resolved; NULL if there is no rule',
  ADD COLUMN `ruled_by` VARCHAR(64) NULL COMMENT 'rule or reason that determined the ruling',
  ADD COLUMN `ruled_at` TIMESTAMP(6) NULL,
  ADD COLUMN `base_time` BIGINT UNSIGNED NULL COMMENT 'version of the row that the incoming change overwrote at its origin',
  ADD COLUMN `base_origin` INT UNSIGNED NULL,
  ADD COLUMN `stands_for_time` BIGINT UNSIGNED NULL COMMENT 'version of the change whose row was restored',
  ADD COLUMN `stands_for_origin` INT UNSIGNED NULL,
  ADD COLUMN `row_key` LONGTEXT NULL COMMENT 'the primary key as SQL; NULL if the row that lost cannot be restored',
  ADD COLUMN `loser` LONGTEXT NULL COMMENT 'the row that lost, as SQL; NULL if it was deleted',
  ADD KEY `ruling` (`ruling`, `id`),
  ADD KEY `key_hash` (`key_hash`, `id`)",
};

const KIND_ADDED: AddedColumns = AddedColumns {
    table: "conflict",
    column: "kind",
    is_needed: false,
    alter: "\
ALTER TABLE `weft`.`conflict`
  ADD COLUMN `kind` VARCHAR(16) NULL COMMENT 'the value inserts means that both sites inserted a row with this key'",
};

const MERGED_ADDED: AddedColumns = AddedColumns {
    table: "conflict",
    column: "merged",
    is_needed: false,
    alter:
        "\
ALTER TABLE `weft`.`conflict`
  ADD COLUMN `merged` LONGTEXT NULL COMMENT 'for a merged row, the values taken from each site and those that were lost, as JSON'",
};

const EARLIER_ADDED: AddedColumns = AddedColumns {
    table: "capture",
    column: "earlier",
    is_needed: false,
    alter: "\
ALTER TABLE `weft`.`capture`
  ADD COLUMN `earlier` MEDIUMTEXT NULL COMMENT 'starting positions of earlier epochs, one per line'",
};

/// Creates the schema where it is missing.
pub const CREATE_SCHEMA: &str =
    "CREATE DATABASE IF NOT EXISTS `weft` CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";

/// A table of the schema.
#[derive(Debug, Clone, Copy)]
pub struct WeftTable {
    pub name: &'static str,
    /// Creates it where it is missing.
    pub create: &'static str,
}

/// All tables, in the order in which they are created.
pub const TABLES: [WeftTable; 5] = [
    WeftTable { name: "mark", create: MARK },
    WeftTable { name: "heartbeat", create: HEARTBEAT },
    WeftTable { name: "capture", create: CAPTURE },
    WeftTable { name: "start", create: START },
    WeftTable { name: "conflict", create: CONFLICT },
];

/// One row per shard of each channel into this instance: see `weft_core::capture::mark`.
const MARK: &str = "\
CREATE TABLE IF NOT EXISTS `weft`.`mark` (
  `channel` VARCHAR(64) NOT NULL,
  `source` VARCHAR(130) NOT NULL COMMENT 'instance that the channel reads from, as site.instance',
  `shard` SMALLINT UNSIGNED NOT NULL,
  `epoch` BIGINT UNSIGNED NOT NULL COMMENT 'increased by each recovery, so that a replaced node can no longer write',
  `body` LONGBLOB NOT NULL,
  PRIMARY KEY (`channel`, `source`, `shard`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";

/// One row for each instance whose heartbeat has reached this server. Rows whose name begins with `/clock/`
/// store readings of the server's clock for times when heartbeats were missing. The row `/copy` counts
/// chunks.
const HEARTBEAT: &str = "\
CREATE TABLE IF NOT EXISTS `weft`.`heartbeat` (
  `instance` VARCHAR(130) NOT NULL,
  `written` BIGINT UNSIGNED NOT NULL COMMENT 'microseconds since 1970 UTC, by the clock of the node',
  `node` VARCHAR(64) NOT NULL,
  PRIMARY KEY (`instance`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";

/// Where the captured history of the instance begins: its newest epoch.
const CAPTURE: &str = "\
CREATE TABLE IF NOT EXISTS `weft`.`capture` (
  `instance` VARCHAR(130) NOT NULL,
  `epoch` INT UNSIGNED NOT NULL COMMENT 'SCN epoch of the server, increased when capture moves to another server',
  `server_id` INT UNSIGNED NOT NULL,
  `file` VARCHAR(255) NOT NULL,
  `position` BIGINT UNSIGNED NOT NULL,
  `gtid` TEXT NOT NULL COMMENT 'GTIDs captured earlier; if the file number is 0, the epoch starts after them',
  `versions_to` BIGINT UNSIGNED NOT NULL DEFAULT 0 COMMENT 'newest row version of earlier epochs, in microseconds since 1970 UTC',
  `earlier` MEDIUMTEXT NULL COMMENT 'starting positions of earlier epochs, one per line',
  PRIMARY KEY (`instance`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";

/// Where each channel from this instance starts. A row that names another instance was restored from a dump.
const START: &str = "\
CREATE TABLE IF NOT EXISTS `weft`.`start` (
  `channel` VARCHAR(64) NOT NULL,
  `after_scn` VARCHAR(64) NOT NULL COMMENT 'the channel begins after this SCN (exclusive)',
  `instance` VARCHAR(130) NOT NULL DEFAULT '' COMMENT 'instance whose binlog the SCN refers to; empty for this instance',
  `asked` TEXT NULL COMMENT 'value of the start key when the channel started; NULL for now',
  PRIMARY KEY (`channel`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";

/// The conflict log: both rows, their versions and the verdict; also changes that were skipped.
const CONFLICT: &str = "\
CREATE TABLE IF NOT EXISTS `weft`.`conflict` (
  `id` BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  `at` TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6),
  `channel` VARCHAR(64) NOT NULL,
  `source` VARCHAR(130) NOT NULL,
  `scn` VARCHAR(64) NOT NULL COMMENT 'SCN of the incoming change',
  `table_schema` VARCHAR(64) NOT NULL DEFAULT '',
  `table_name` VARCHAR(64) NOT NULL DEFAULT '',
  `key_hash` CHAR(32) NOT NULL DEFAULT '' COMMENT 'hexadecimal',
  `incoming` LONGTEXT NULL COMMENT 'the incoming row as JSON; NULL if it was deleted',
  `local` LONGTEXT NULL COMMENT 'the existing row as JSON; NULL if there was none',
  `incoming_time` BIGINT UNSIGNED NULL COMMENT 'microseconds since 1970 UTC',
  `incoming_origin` INT UNSIGNED NULL,
  `local_time` BIGINT UNSIGNED NULL COMMENT 'microseconds since 1970 UTC',
  `local_origin` INT UNSIGNED NULL,
  `verdict` VARCHAR(64) NOT NULL COMMENT 'result of last-write-wins',
  `ruling` VARCHAR(16) NULL COMMENT 'result of the channel''s conflict rule; open until resolved; NULL if there is no rule',
  `ruled_by` VARCHAR(64) NULL COMMENT 'rule or reason that determined the ruling',
  `ruled_at` TIMESTAMP(6) NULL,
  `base_time` BIGINT UNSIGNED NULL COMMENT 'version of the row that the incoming change overwrote at its origin',
  `base_origin` INT UNSIGNED NULL,
  `stands_for_time` BIGINT UNSIGNED NULL COMMENT 'version of the change whose row was restored',
  `stands_for_origin` INT UNSIGNED NULL,
  `row_key` LONGTEXT NULL COMMENT 'the primary key as SQL; NULL if the row that lost cannot be restored',
  `loser` LONGTEXT NULL COMMENT 'the row that lost, as SQL; NULL if it was deleted',
  `kind` VARCHAR(16) NULL COMMENT 'the value inserts means that both sites inserted a row with this key',
  `merged` LONGTEXT NULL COMMENT 'for a merged row, the values taken from each site and those that were lost, as JSON',
  PRIMARY KEY (`id`),
  KEY `ruling` (`ruling`, `id`),
  KEY `key_hash` (`key_hash`, `id`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";

/// The copy jobs into this instance. The table is created with the first job, so it is not among [`TABLES`].
pub const COPY: &str = "\
CREATE TABLE IF NOT EXISTS `weft`.`copy` (
  `channel` VARCHAR(64) NOT NULL,
  `source` VARCHAR(130) NOT NULL,
  `table_schema` VARCHAR(64) NOT NULL,
  `table_name` VARCHAR(64) NOT NULL COMMENT 'name at the source; empty in the row that lists the tables handled by start = copy',
  `ordered` BIGINT UNSIGNED NOT NULL COMMENT 'number of times that a copy was requested',
  `body` LONGTEXT NOT NULL COMMENT 'JSON',
  PRIMARY KEY (`channel`, `source`, `table_schema`, `table_name`)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";

/// The held-table queues of the directions into this instance. Created with the first queue.
pub const LINE: WeftTable = WeftTable {
    name: "line",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`line` (
  `channel` VARCHAR(64) NOT NULL,
  `source` VARCHAR(130) NOT NULL,
  `id` BIGINT UNSIGNED NOT NULL COMMENT 'time at which the tables were held, in microseconds; their marks use the channel name line/ID',
  `begins` VARCHAR(64) NOT NULL COMMENT 'SCN up to which all changes were applied at that time',
  `held_at` VARCHAR(64) NOT NULL COMMENT 'SCN of the change that caused the hold',
  `tables` LONGTEXT NOT NULL COMMENT 'the held tables as JSON, by their names at the source',
  `why` LONGTEXT NOT NULL,
  `orders` LONGTEXT NOT NULL COMMENT 'changes to pass or skip, one line of JSON each',
  PRIMARY KEY (`channel`, `source`, `id`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

/// The outcome of each replicated DDL statement. Created once a channel replicates DDL.
pub const DDL: WeftTable = WeftTable {
    name: "ddl",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`ddl` (
  `channel` VARCHAR(64) NOT NULL,
  `source` VARCHAR(130) NOT NULL,
  `scn` VARCHAR(64) NOT NULL,
  `at` TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6),
  `origin` VARCHAR(64) NOT NULL COMMENT 'where the statement first ran, as given in its signature',
  `outcome` VARCHAR(16) NOT NULL COMMENT 'begun, ran, needless, twin, echo, skipped; gap if changes from this SCN on were lost',
  `twin` VARCHAR(64) NULL COMMENT 'origin of the equivalent statement at this instance',
  `definitions` TEXT NOT NULL COMMENT 'while the outcome is begun, digests of the table definitions before the statement',
  `statement` LONGTEXT NOT NULL,
  PRIMARY KEY (`channel`, `source`, `scn`),
  KEY `origin` (`origin`),
  KEY `twin` (`twin`),
  KEY `at` (`at`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

/// The `outcome` of a row of [`DDL`] that represents all statements in a gap that the direction skipped.
pub(crate) const SKIPPED_GAP: &str = "gap";

/// The secret with which the sync gateway signs its clients' offsets. Created when an application is first served.
pub const GATEWAY: WeftTable = WeftTable {
    name: "gateway",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`gateway` (
  `name` VARCHAR(64) NOT NULL,
  `secret` VARBINARY(64) NOT NULL,
  PRIMARY KEY (`name`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

/// The approvals of the migrations that were run at this instance. Created with the first.
pub const MIGRATION: WeftTable = WeftTable {
    name: "migration",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`migration` (
  `instance` VARCHAR(130) NOT NULL COMMENT 'rows that name another instance were restored from a dump and are ignored',
  `id` VARCHAR(32) NOT NULL,
  `channel` VARCHAR(64) NOT NULL,
  `who` TEXT NOT NULL COMMENT 'name of the token that started the migration',
  `may_destroy` TINYINT UNSIGNED NOT NULL COMMENT '1 if statements that delete rows or drop tables are approved too',
  `started` BIGINT UNSIGNED NOT NULL COMMENT 'microseconds since 1970 UTC',
  `after_scn` VARCHAR(64) NOT NULL COMMENT 'the approved statements begin after this SCN (exclusive)',
  `through_scn` VARCHAR(64) NOT NULL COMMENT 'the approved statements end at this SCN (inclusive)',
  `finished` TINYINT UNSIGNED NOT NULL DEFAULT 0,
  `expires` BIGINT NOT NULL COMMENT 'time after which it cannot be renewed, in seconds since 1970 UTC',
  PRIMARY KEY (`instance`, `id`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

/// The fence of this instance, and the last switchover to it. Created with the first switchover.
pub const SWITCHOVER: WeftTable = WeftTable {
    name: "switchover",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`switchover` (
  `instance` VARCHAR(130) NOT NULL COMMENT 'rows that name another instance were restored from a dump and are ignored',
  `body` LONGTEXT NOT NULL COMMENT 'JSON',
  PRIMARY KEY (`instance`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

/// The progress of continuous comparison, by channel and table. Created when it is first written.
pub const VERIFY: WeftTable = WeftTable {
    name: "verify",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`verify` (
  `channel` VARCHAR(64) NOT NULL,
  `table_schema` VARCHAR(64) NOT NULL,
  `table_name` VARCHAR(64) NOT NULL COMMENT 'name at the first instance of the channel',
  `body` LONGTEXT NOT NULL COMMENT 'JSON',
  PRIMARY KEY (`channel`, `table_schema`, `table_name`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

/// Tables that must be compared, and tables that are known to differ. Created with the first mark.
pub const UNVERIFIED: WeftTable = WeftTable {
    name: "unverified",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`unverified` (
  `instance` VARCHAR(130) NOT NULL COMMENT 'rows that name another instance were restored from a dump and are ignored',
  `channel` VARCHAR(64) NOT NULL COMMENT 'empty for every channel of the instance',
  `table_schema` VARCHAR(64) NOT NULL,
  `table_name` VARCHAR(64) NOT NULL COMMENT 'name at this instance; empty for every table',
  `cause` VARCHAR(32) NOT NULL,
  `since` BIGINT UNSIGNED NOT NULL COMMENT 'first marked, microseconds since 1970 UTC',
  `marked` BIGINT UNSIGNED NOT NULL COMMENT 'last marked, microseconds since 1970 UTC',
  `different` BIGINT UNSIGNED NOT NULL COMMENT 'number of keys that are known to differ',
  `problem` TEXT NULL COMMENT 'the table or column that only some instances have',
  PRIMARY KEY (`instance`, `channel`, `table_schema`, `table_name`, `cause`)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

/// The credits of merged rows: see `weft_core::apply::applier::merge`. Created once the instance uses the merge rule.
pub const CREDIT: WeftTable = WeftTable {
    name: "credit",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`credit` (
  `key_hash` CHAR(32) NOT NULL COMMENT 'hash of the row key, in hexadecimal',
  `opened` BIGINT UNSIGNED NOT NULL COMMENT 'microseconds since 1970 UTC',
  `body` LONGTEXT NOT NULL COMMENT 'JSON',
  PRIMARY KEY (`key_hash`),
  KEY `opened` (`opened`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

/// Rows that arrived without their parents: see `weft_core::transport::cascade`. Created once a two-way channel has a foreign key.
pub const ORPHAN: WeftTable = WeftTable {
    name: "orphan",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`orphan` (
  `id` BIGINT UNSIGNED NOT NULL AUTO_INCREMENT,
  `at` TIMESTAMP(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6),
  `channel` VARCHAR(64) NOT NULL,
  `table_schema` VARCHAR(64) NOT NULL,
  `table_name` VARCHAR(64) NOT NULL,
  `key_hash` CHAR(32) NOT NULL COMMENT 'hash of the row key, in hexadecimal',
  `foreign_key` VARCHAR(64) NOT NULL,
  `row_json` LONGTEXT NOT NULL COMMENT 'the columns of the primary key and of the foreign key',
  `noted` BIGINT UNSIGNED NOT NULL DEFAULT 1 COMMENT 'number of times that the row was found without its parent',
  `problem` VARCHAR(16) NULL COMMENT 'why the row stays without its parent; NULL until that is decided',
  PRIMARY KEY (`id`),
  UNIQUE KEY `orphan` (`key_hash`, `foreign_key`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

/// Works around a MariaDB bug with FULLTEXT indexes and savepoints: see `crate::apply::deferred`. The table is
/// always empty, and is created on MariaDB targets.
pub const FULLTEXT_GUARD: WeftTable = WeftTable {
    name: "fulltext_guard",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`fulltext_guard` (
  `session` BIGINT UNSIGNED NOT NULL,
  `word` CHAR(1) NULL,
  PRIMARY KEY (`session`),
  FULLTEXT KEY `word` (`word`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

/// The statements that create the schema and everything in it, for a DBA to run.
pub fn statements() -> impl Iterator<Item = &'static str> {
    let tables = TABLES
        .into_iter()
        .chain([LINE, DDL, MIGRATION, SWITCHOVER, VERIFY, UNVERIFIED, CREDIT, ORPHAN, FULLTEXT_GUARD])
        .chain(homes::TABLES)
        .chain([GATEWAY, gateway_clients::CLIENT])
        .map(|table| table.create);
    [CREATE_SCHEMA].into_iter().chain(tables).chain([COPY])
}

/// The statements that give an account what a source instance needs; `weft uninstall` needs more.
pub fn source_grants(dialect: Dialect, user: &str) -> String {
    let account = account(user);
    let privileges = dialect.read_privileges().join(", ");
    format!(
        "CREATE DATABASE IF NOT EXISTS weft; GRANT ALL PRIVILEGES ON weft.* TO {account}; GRANT SELECT, {privileges} \
         ON *.* TO {account}"
    )
}

/// The account as SQL, from any host.
pub fn account(user: &str) -> String {
    format!("'{}'@'%'", user.replace('\'', "''"))
}

/// The name of the user-level lock (`GET_LOCK`) that a shard's session holds at the target. The session that
/// holds the lock owns the shard. `source` is the full name of the source instance.
///
/// Lock names are limited to 64 characters, so the name is `weft.<hash>.<shard>`. The hash is 16 hexadecimal
/// digits of XXH3-64 over the channel, a zero byte and the source.
pub fn owner_lock(channel: &str, source: &str, shard: u16) -> String {
    let hash = xxh3_64(format!("{channel}\0{source}").as_bytes());
    format!("weft.{hash:016x}.{shard}")
}

/// The name of the lock that a session holds while it runs DDL on the table.
pub fn statement_lock(table: &TableName) -> String {
    format!("weft.ddl.{:016x}", xxh3_64(table.quoted().to_lowercase().as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_names_differ_by_channel_source_and_shard_and_stay_short() {
        let long = "x".repeat(64);
        let name = owner_lock(&long, &"y".repeat(130), u16::MAX);
        assert!(name.starts_with("weft.") && name.len() <= 64, "{name}");
        let orders = owner_lock("orders", "sh.main", 0);
        assert_ne!(orders, owner_lock("orders", "sh.main", 1));
        assert_ne!(orders, owner_lock("orders", "bj.main", 0));
        assert_ne!(owner_lock("a", "bc", 0), owner_lock("ab", "c", 0));
    }
}
