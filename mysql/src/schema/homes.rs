//! The tables of home maps. They are created with the first map.

use super::WeftTable;

pub const TABLES: [WeftTable; 3] = [HOME, MISROUTED, HOME_MAP];

const HOME: WeftTable = WeftTable {
    name: "home",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`home` (
  `map` VARCHAR(64) NOT NULL,
  `bucket` SMALLINT UNSIGNED NOT NULL,
  `writable` TINYINT UNSIGNED NOT NULL COMMENT '1 if applications may write the rows of the bucket at this instance',
  PRIMARY KEY (`map`, `bucket`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

const HOME_MAP: WeftTable = WeftTable {
    name: "home_map",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`home_map` (
  `instance` VARCHAR(130) NOT NULL COMMENT 'rows that name another instance were restored from a dump and are ignored',
  `map` VARCHAR(64) NOT NULL,
  `body` LONGTEXT NOT NULL COMMENT 'JSON',
  PRIMARY KEY (`instance`, `map`)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};

const MISROUTED: WeftTable = WeftTable {
    name: "misrouted",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`misrouted` (
  `instance` VARCHAR(130) NOT NULL COMMENT 'rows that name another instance were restored from a dump and are ignored',
  `map` VARCHAR(64) NOT NULL,
  `scn` VARCHAR(64) NOT NULL,
  `committed` BIGINT UNSIGNED NOT NULL COMMENT 'microseconds since 1970 UTC',
  `table_schema` VARCHAR(64) NOT NULL,
  `table_name` VARCHAR(64) NOT NULL,
  `row_key` TEXT NOT NULL COMMENT 'the primary key',
  `bucket` SMALLINT UNSIGNED NULL COMMENT 'NULL if the key has no bucket',
  `kind` VARCHAR(16) NOT NULL COMMENT 'misrouted, unmapped or late',
  PRIMARY KEY (`instance`, `map`, `scn`)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};
