//! The table in which the sync gateway remembers its clients' writes. It is created when an application first needs it.

use super::WeftTable;

pub const CLIENT: WeftTable = WeftTable {
    name: "client",
    create: "\
CREATE TABLE IF NOT EXISTS `weft`.`client` (
  `id` BINARY(32) NOT NULL COMMENT 'SHA-256 of the instance, the application, the user and the client',
  `seq` BIGINT UNSIGNED NOT NULL COMMENT 'number of the last write of the client',
  `written` DATE NOT NULL COMMENT 'day of that write in UTC; the row is deleted 31 days later',
  `outcome` MEDIUMTEXT NOT NULL COMMENT 'JSON',
  PRIMARY KEY (`id`),
  KEY `written` (`written`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
};
