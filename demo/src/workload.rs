//! Generates the demo's workload: the tables of a shop, and each site's transactions as a pure function of
//! the seed.
//!
//! Most transactions touch rows that the other site also touches at some time. Every [`CONFLICT_EVERY`]th
//! transaction is a deliberate conflict. Both sites follow the same schedule, so at the same moment they
//! write the same row or unique value, or one deletes an order to which the other adds a line.

/// The number of transactions from one deliberate conflict to the next.
pub const CONFLICT_EVERY: u64 = 10;

/// The numbers of initial rows. Their ids start at 1.
const USERS: u64 = 300;
const GOODS: u64 = 100;
const ORDERS: u64 = 2_000;
/// Each of those orders has the line 1. Lines that are added have greater numbers.
pub const FIRST_LINES: u64 = ORDERS;
/// The ids of new orders and users start here, above those of the initial rows.
const NEW_IDS_FROM: u64 = 10_000;
/// How many of its transactions back a site looks for an order to change.
const RECENT: u64 = 600;

/// Statements that make the shop, once on each side before replication begins.
pub fn schema() -> Vec<String> {
    let table = |name: &str, columns: &str| {
        format!(
            "CREATE TABLE shop.{name} ({columns}) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci"
        )
    };
    let rows = |count: u64, row: &dyn Fn(u64) -> String| -> String {
        (1..=count).map(row).collect::<Vec<_>>().join(",")
    };
    let placed = "2026-01-01 00:00:00";
    vec![
        String::from("CREATE DATABASE shop"),
        table(
            "users",
            "id BIGINT PRIMARY KEY, email VARCHAR(60) NOT NULL, balance INT NOT NULL, UNIQUE KEY email (email)",
        ),
        table("stock", "sku INT PRIMARY KEY, quantity INT NOT NULL, note VARCHAR(40)"),
        table(
            "orders",
            "id BIGINT PRIMARY KEY, user_id BIGINT NOT NULL, cents INT NOT NULL, state VARCHAR(10) NOT NULL, \
             placed DATETIME(6) NOT NULL",
        ),
        table(
            "order_lines",
            "order_id BIGINT NOT NULL, line BIGINT NOT NULL, sku INT NOT NULL, PRIMARY KEY (order_id, line), \
             FOREIGN KEY (order_id) REFERENCES shop.orders (id) ON DELETE CASCADE",
        ),
        table("probe", "id BIGINT PRIMARY KEY, sent DATETIME(6) NOT NULL"),
        format!("INSERT INTO shop.users VALUES {}", rows(USERS, &|id| format!("({id},'user{id}@shop',100)"))),
        format!("INSERT INTO shop.stock VALUES {}", rows(GOODS, &|sku| format!("({sku},1000,NULL)"))),
        format!(
            "INSERT INTO shop.orders VALUES {}",
            rows(ORDERS, &|id| format!("({id},{},{},'paid','{placed}')", 1 + id % USERS, 100 + id))
        ),
        format!("INSERT INTO shop.order_lines SELECT id, 1, 1 + id % {GOODS} FROM shop.orders"),
    ]
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    Insert,
    Update,
    Delete,
}

/// One statement of a transaction, and how its rows are counted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DemoStatement {
    pub kind: ChangeKind,
    pub sql: String,
}

/// The `number`-th transaction (from 0) of a site, given by its index.
pub fn transaction(seed: u64, site: usize, number: u64) -> Vec<DemoStatement> {
    if number.is_multiple_of(CONFLICT_EVERY) {
        // The site is not part of this seed, so both sites pick the same row.
        return conflicting(&mut SeededRandom::new([seed, number, u64::MAX]), site, number);
    }
    ordinary(&mut SeededRandom::new([seed, number, site as u64]), site, number)
}

fn ordinary(random: &mut SeededRandom, site: usize, number: u64) -> Vec<DemoStatement> {
    match random.below(100) {
        0..40 => vec![
            insert_order(own_id(site, number), random),
            insert_line(own_id(site, number), own_id(site, number), random),
            update(format!(
                "UPDATE shop.stock SET quantity = quantity - 1 WHERE sku = {}",
                1 + random.below(GOODS)
            )),
        ],
        40..60 => {
            let state = ["paid", "packed", "sent"][random.below(3) as usize];
            let id = any_order(random, number);
            vec![update(format!("UPDATE shop.orders SET state = '{state}' WHERE id = {id}"))]
        }
        60..72 => {
            let (amount, id) = (1 + random.below(50), 1 + random.below(USERS));
            vec![update(format!("UPDATE shop.users SET balance = balance + {amount} WHERE id = {id}"))]
        }
        72..80 => {
            let sku = 1 + random.below(GOODS - 2);
            vec![update(format!(
                "UPDATE shop.stock SET note = 'shelf {number}' WHERE sku BETWEEN {sku} AND {}",
                sku + 2
            ))]
        }
        80..90 => vec![delete_order(any_order(random, number))],
        90..96 => vec![insert_user(own_id(site, number), &format!("new{}", own_id(site, number)))],
        _ => {
            // This moves a unique value from row to row. The server rejects it if the value is taken.
            let (id, name) = (1 + random.below(USERS), random.below(40));
            vec![update(format!("UPDATE shop.users SET email = 'nick{name}@shop' WHERE id = {id}"))]
        }
    }
}

fn conflicting(random: &mut SeededRandom, site: usize, number: u64) -> Vec<DemoStatement> {
    let first_deletes = random.below(2) as usize;
    let subject = random.below(GOODS);
    match random.below(5) {
        0 => vec![update(format!(
            "UPDATE shop.stock SET quantity = {}, note = 'counted at site {site}' WHERE sku = {}",
            900 + number % 100,
            1 + subject
        ))],
        // The same primary key.
        1 => vec![insert_order(shared_id(number), &mut SeededRandom::new([number, site as u64, 0]))],
        // Different rows, the same unique value.
        2 => vec![insert_user(own_id(site, number), &format!("duel{number}"))],
        _ if site == first_deletes => vec![delete_order(1 + random.below(ORDERS))],
        3 => vec![insert_line(1 + random.below(ORDERS), own_id(site, number), random)],
        _ => {
            let id = 1 + random.below(ORDERS);
            vec![update(format!("UPDATE shop.orders SET state = 'disputed' WHERE id = {id}"))]
        }
    }
}

fn insert_order(id: u64, random: &mut SeededRandom) -> DemoStatement {
    let (user, cents) = (1 + random.below(USERS), 100 + random.below(100_000));
    let sql = format!("INSERT INTO shop.orders VALUES ({id},{user},{cents},'new',NOW(6))");
    DemoStatement { kind: ChangeKind::Insert, sql }
}

/// Inserts nothing if the order is gone.
fn insert_line(order: u64, line: u64, random: &mut SeededRandom) -> DemoStatement {
    let sku = 1 + random.below(GOODS);
    let sql =
        format!("INSERT INTO shop.order_lines SELECT id, {line}, {sku} FROM shop.orders WHERE id = {order}");
    DemoStatement { kind: ChangeKind::Insert, sql }
}

fn insert_user(id: u64, name: &str) -> DemoStatement {
    DemoStatement {
        kind: ChangeKind::Insert,
        sql: format!("INSERT INTO shop.users VALUES ({id},'{name}@shop',100)"),
    }
}

fn delete_order(id: u64) -> DemoStatement {
    DemoStatement { kind: ChangeKind::Delete, sql: format!("DELETE FROM shop.orders WHERE id = {id}") }
}

fn update(sql: String) -> DemoStatement {
    DemoStatement { kind: ChangeKind::Update, sql }
}

/// Returns an id that no other site generates.
const fn own_id(site: usize, number: u64) -> u64 {
    NEW_IDS_FROM + number * 3 + site as u64
}

/// Returns an id that both sites generate.
const fn shared_id(number: u64) -> u64 {
    NEW_IDS_FROM + number * 3 + 2
}

/// Picks an order that either site may have placed recently, or one of the initial orders.
fn any_order(random: &mut SeededRandom, number: u64) -> u64 {
    let back = 1 + random.below(RECENT);
    match number.checked_sub(back) {
        Some(then) => own_id(random.below(2) as usize, then),
        None => 1 + random.below(ORDERS),
    }
}

/// A seeded pseudorandom generator: SplitMix64 (Steele, Lea, Flood: "Fast splittable pseudorandom number
/// generators", 2014).
struct SeededRandom(u64);

impl SeededRandom {
    fn new(seeds: [u64; 3]) -> SeededRandom {
        let mut random = SeededRandom(0);
        for seed in seeds {
            random.0 = random.next() ^ seed;
        }
        random
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number from 0 to `end`, exclusive. The modulo bias is too small to matter.
    fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_transactions() {
        for number in 0..200 {
            assert_eq!(transaction(7, 0, number), transaction(7, 0, number));
        }
        assert!((0..200).any(|number| transaction(7, 0, number) != transaction(8, 0, number)));
    }

    #[test]
    fn in_a_duel_both_sites_want_the_same() {
        let (mut same_key, mut same_email) = (0, 0);
        for number in (0..2_000).step_by(CONFLICT_EVERY as usize) {
            let [here, there] = [0, 1].map(|site| transaction(1, site, number).remove(0).sql);
            let [here_order, there_order] =
                [&here, &there].map(|sql| sql.strip_prefix("INSERT INTO shop.orders VALUES (").map(id_of));
            if here_order.is_some() {
                assert_eq!(here_order, there_order);
                same_key += 1;
            }
            if here.starts_with("INSERT INTO shop.users") {
                let email = format!("'duel{number}@shop'");
                assert!(here.contains(&email) && there.contains(&email) && here != there, "{here} {there}");
                same_email += 1;
            }
        }
        assert!(same_key > 20 && same_email > 20, "{same_key} {same_email}");
    }

    fn id_of(rest: &str) -> String {
        rest.chars().take_while(char::is_ascii_digit).collect()
    }

    #[test]
    fn ordinary_transactions_never_give_the_other_sites_ids() {
        let ids = |site: usize| -> Vec<String> {
            (1..2_000)
                .filter(|number: &u64| !number.is_multiple_of(CONFLICT_EVERY))
                .flat_map(|number| transaction(1, site, number))
                .filter(|statement| statement.kind == ChangeKind::Insert)
                .filter_map(|statement| statement.sql.split_once('(').map(|(_, rest)| id_of(rest)))
                .collect()
        };
        let here = ids(0);
        assert!(here.len() > 500 && ids(1).iter().all(|id| !here.contains(id)));
    }
}
