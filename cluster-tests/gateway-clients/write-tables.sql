CREATE DATABASE shop CHARACTER SET utf8mb4;
CREATE TABLE shop.todo (
  id INT PRIMARY KEY,
  list_id INT NOT NULL,
  title VARCHAR(60) NOT NULL DEFAULT '',
  done BOOLEAN NOT NULL DEFAULT FALSE,
  likes INT NOT NULL DEFAULT 0 CHECK (likes >= 0),
  owner VARCHAR(20) NOT NULL DEFAULT 'nobody',
  secret VARCHAR(20) NULL,
  KEY (list_id),
  FULLTEXT (title)
);
CREATE TABLE shop.journal (
  id BIGINT AUTO_INCREMENT PRIMARY KEY,
  author VARCHAR(20) NOT NULL,
  n INT NOT NULL,
  code VARCHAR(40) NULL UNIQUE,
  KEY (author)
);
CREATE TABLE shop.member (
  user_id VARCHAR(20),
  list_id INT,
  PRIMARY KEY (user_id, list_id),
  KEY (list_id)
);
CREATE TABLE shop.note (id INT PRIMARY KEY, list_id INT NOT NULL, body TEXT, KEY (list_id));
CREATE TABLE shop.kinds (
  id VARBINARY(8) PRIMARY KEY,
  big BIGINT UNSIGNED,
  price DECIMAL(30, 4),
  ratio DOUBLE,
  flag BIT(1),
  size ENUM('small', 'large'),
  stamp TIMESTAMP(3) NULL,
  doc JSON,
  photo BLOB,
  latin VARCHAR(10) CHARACTER SET latin1
);
CREATE TABLE shop.news (id INT PRIMARY KEY)
