# Read by the database's image when it makes a new data directory: the account of Weft, and a table to try.
# shellcheck shell=bash disable=SC2154
docker_process_sql <<END
CREATE USER weft@'%' IDENTIFIED BY '${WEFT_DB_PASSWORD}';
GRANT REPLICATION SLAVE, BINLOG MONITOR, BINLOG REPLAY, BINLOG ADMIN, SLAVE MONITOR ON *.* TO weft@'%';
GRANT ALL ON weft.* TO weft@'%';
GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, INDEX, REFERENCES ON shop.* TO weft@'%';
CREATE DATABASE shop;
CREATE TABLE shop.orders (id BIGINT PRIMARY KEY AUTO_INCREMENT, item VARCHAR(100) NOT NULL);
END
