//! Tests concurrent changes at two sites to a parent row and its descendants.
//!
//! Every case runs eight times, on rows of its own: with either site in either role, in either order, and on
//! rows with and without a version. All run at once, and a failure lists every one that ended wrongly.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_tests::nodes::PATIENCE;
use cluster_tests::servers::has_mysql;
use cluster_tests::wait::wait_until;

use super::linked::Engine::{LoggingMySql, MariaDb, SilentMySql};
use super::linked::{Engine, Layout, LinkedRow, LinkedSites, RowName};
use crate::mesh::SITES;
use crate::pair::wait_rows;

/// What each case starts with. `#` stands for the leading digits of its ids.
const FAMILY: &str = "INSERT INTO parent (id) VALUES (#1), (#2); INSERT INTO child (id, up) VALUES (#1, #1), (#2, #1); \
    INSERT INTO grandchild (id, up) VALUES (#1, #1), (#2, #2); INSERT INTO loose (id, up) VALUES (#1, #1)";
const DELETE: &str = "DELETE FROM parent WHERE id = #1";
const REKEY: &str = "UPDATE parent SET id = #5 WHERE id = #1";
const ADD_CHILD: &str = "INSERT INTO child (id, up) VALUES (#3, #1)";
const UPDATE: &str = "UPDATE parent SET v = 7 WHERE id = #1";
const DELETED: &str = "parent2 loose1";

#[derive(Clone, Copy)]
struct Case {
    /// The statements of the two sites.
    a: &'static str,
    b: &'static str,
    /// The rows in the end, as `table id >parent =v` without the spaces. `|` separates alternatives, and an empty one means
    /// that the row may be gone.
    outcome: &'static str,
    /// A row that the conflict log must have.
    recorded: Option<(&'static str, i64)>,
    /// Which statement is the later one, if the outcome depends on that.
    is_b_later: Option<bool>,
    /// The outcome is the same if a server logs its cascades. Those are ordinary changes, which stay if the parent returns.
    holds_if_logged: bool,
    needs_merge: bool,
}

const CASE: Case = Case {
    a: DELETE,
    b: "",
    outcome: DELETED,
    recorded: None,
    is_b_later: None,
    holds_if_logged: false,
    needs_merge: false,
};

const CASES: [Case; 13] = [
    Case { b: ADD_CHILD, recorded: Some(("child", 3)), holds_if_logged: true, ..CASE },
    Case {
        b: "UPDATE child SET v = 7 WHERE id = #1",
        recorded: Some(("child", 1)),
        holds_if_logged: true,
        ..CASE
    },
    Case {
        b: "INSERT INTO loose (id, up) VALUES (#3, #1)",
        outcome: "parent2 loose1 loose3",
        holds_if_logged: true,
        ..CASE
    },
    Case {
        b: "INSERT INTO keeper (id, up) VALUES (#1, #1)",
        outcome: "parent1 parent2 child1>1 child2>1 grandchild1>1 grandchild2>2 loose1>1 keeper1>1",
        recorded: Some(("parent", 1)),
        ..CASE
    },
    Case {
        b: UPDATE,
        outcome: "parent1=7 parent2 child1>1 child2>1 grandchild1>1 grandchild2>2 loose1>1",
        is_b_later: Some(true),
        ..CASE
    },
    Case { b: UPDATE, recorded: Some(("parent", 1)), is_b_later: Some(false), holds_if_logged: true, ..CASE },
    Case {
        b: "UPDATE child SET up = #2 WHERE id = #1",
        outcome: "parent2 child1>2 grandchild1>1 loose1",
        ..CASE
    },
    Case {
        a: "REPLACE INTO parent (id, v) VALUES (#1, 5)",
        b: ADD_CHILD,
        outcome: "parent1=5 parent2 loose1",
        recorded: Some(("child", 3)),
        ..CASE
    },
    Case {
        a: REKEY,
        b: ADD_CHILD,
        outcome: "parent2 parent5 child1>5 child2>5 child3>5 grandchild1>1 grandchild2>2 loose1>5",
        holds_if_logged: true,
        ..CASE
    },
    Case {
        a: REKEY,
        b: "UPDATE parent SET id = #6 WHERE id = #1",
        outcome: "parent2 parent5 parent6 child1>5|child1>6 child2>5|child2>6 grandchild1>1 grandchild2>2 loose1>5|loose1>6",
        holds_if_logged: true,
        ..CASE
    },
    Case {
        a: REKEY,
        b: DELETE,
        outcome: "parent2 parent5 child1>5| child2>5| grandchild1>1| grandchild2>2| loose1>5|loose1",
        holds_if_logged: true,
        ..CASE
    },
    // The child of the evicted row stays, and so it must be reported.
    Case {
        a: "INSERT INTO parent (id, code) VALUES (#4, #0)",
        b: "INSERT INTO parent (id, code) VALUES (#3, #0); INSERT INTO child (id, up) VALUES (#3, #3)",
        outcome: "parent1 parent2 parent4 child1>1 child2>1 child3>3 grandchild1>1 grandchild2>2 loose1>1",
        recorded: Some(("parent", 3)),
        is_b_later: Some(false),
        holds_if_logged: true,
        ..CASE
    },
    // A child that follows a key keeps both increments, once each.
    Case {
        a: "UPDATE child SET v = v + 1 WHERE id = #1; UPDATE parent SET id = #5 WHERE id = #1",
        b: "UPDATE child SET v = v + 2 WHERE id = #1",
        outcome: "parent2 parent5 child1>5=3 child2>5 grandchild1>1 grandchild2>2 loose1>5",
        needs_merge: true,
        ..CASE
    },
];

/// One run of a case.
struct Trial {
    case: Case,
    /// Its ids are ten times this, plus a digit.
    number: i64,
    /// The sites that run the statements `a` and `b`.
    sites: [usize; 2],
    is_b_later: bool,
    has_versions: bool,
}

impl Trial {
    /// The sites at the two ends write.
    fn all(layout: Layout, last_site: usize) -> Vec<Trial> {
        let mut trials = Vec::new();
        for case in CASES.into_iter().filter(|case| !case.needs_merge || layout == Layout::MergingPair) {
            for variant in 0..8 {
                let sites = if variant & 1 == 0 { [0, last_site] } else { [last_site, 0] };
                let (is_b_later, has_versions) = (variant & 2 == 0, variant & 4 == 0);
                if case.is_b_later.is_none_or(|wanted| wanted == is_b_later) {
                    trials.push(Trial {
                        case,
                        number: 100 + trials.len() as i64,
                        sites,
                        is_b_later,
                        has_versions,
                    });
                }
            }
        }
        trials
    }

    fn sql(&self, statements: &str) -> String {
        statements.replace('#', &self.number.to_string()) + ";"
    }

    /// The site and the statement that come later, or those that come first.
    fn turn(&self, is_later: bool) -> (usize, String) {
        let is_b = is_later == self.is_b_later;
        (self.sites[usize::from(is_b)], self.sql(if is_b { self.case.b } else { self.case.a }))
    }

    /// What is wrong with its rows at each site, and with its records.
    fn fault(&self, rows: &[BTreeSet<LinkedRow>], recorded: &BTreeSet<RowName>) -> Option<String> {
        let words = |rows: &BTreeSet<LinkedRow>| -> Vec<String> {
            rows.iter().filter(|row| row.id / 10 == self.number).map(word).collect()
        };
        let found: Vec<Vec<String>> = rows.iter().map(words).collect();
        let unrecorded = self
            .case
            .recorded
            .filter(|(table, id)| !recorded.contains(&((*table).to_owned(), self.number * 10 + id)));
        if unrecorded.is_none()
            && found.iter().all(|own| *own == found[0] && is_outcome(own, self.case.outcome))
        {
            return None;
        }
        let ([(first, earlier), (second, later)], outcome) =
            ([false, true].map(|one| self.turn(one)), self.case.outcome);
        let found = Vec::from_iter(found.iter().map(|own| own.join(" ")));
        Some(format!(
            "{}: {earlier} then {}: {later} (rows with versions: {})\n  wanted {outcome:?}, not recorded: {unrecorded:?}\n  \
             found {found:?}",
            SITES[first], SITES[second], self.has_versions
        ))
    }
}

fn word(row: &LinkedRow) -> String {
    let up = row.up.map(|up| format!(">{}", up % 10)).unwrap_or_default();
    let v = if row.v == 0 { String::new() } else { format!("={}", row.v) };
    format!("{}{}{up}{v}", row.table, row.id % 10)
}

fn is_outcome(found: &[String], outcome: &str) -> bool {
    let is_met = |row: &str| row.split('|').any(|one| one.is_empty() || found.iter().any(|word| word == one));
    outcome.split(' ').all(is_met)
        && found.iter().all(|word| outcome.split([' ', '|']).any(|one| one == word))
}

/// MariaDB's versions have whole seconds.
async fn next_second() {
    tokio::time::sleep(Duration::from_millis(1_100)).await;
}

async fn every_case_ends_as_documented(layout: Layout, engines: &[Engine]) {
    let mut sites = LinkedSites::new(layout, engines).await;
    let trials = Trial::all(layout, engines.len() - 1);
    let families = |has_versions: bool| -> String {
        trials
            .iter()
            .filter(|trial| trial.has_versions == has_versions)
            .map(|trial| trial.sql(FAMILY))
            .collect()
    };
    for site in 0..engines.len() {
        sites.run(site, &format!("BEGIN; {} COMMIT", families(false))).await;
    }
    sites.deployment.start_all().await;
    sites.run(0, &format!("BEGIN; {} COMMIT", families(true))).await;
    sites.wait_same().await;

    sites.pause(&sites.directions).await;
    for is_later in [false, true] {
        next_second().await;
        for site in [0, engines.len() - 1] {
            let turns = trials.iter().map(|trial| trial.turn(is_later));
            let own: String = turns.filter(|(at, _)| *at == site).map(|(_, sql)| sql).collect();
            sites.run(site, own.trim_end_matches(';')).await;
        }
    }
    sites.resume(&sites.directions).await;

    let is_judged = |trial: &&Trial| trial.case.holds_if_logged || !engines.contains(&LoggingMySql);
    let judge = async || {
        let (mut rows, recorded) = (Vec::new(), sites.recorded().await);
        for site in 0..engines.len() {
            rows.push(sites.rows(site).await);
        }
        let faults =
            Vec::from_iter(trials.iter().filter(is_judged).filter_map(|trial| trial.fault(&rows, &recorded)));
        if faults.is_empty() {
            return Ok(());
        }
        let troubles = sites.troubles().await;
        Err(format!("{} of {} are wrong:\n{}\n{troubles:?}", faults.len(), trials.len(), faults.join("\n")))
    };
    // A hundred cascades take thousands of round trips, which are slow on a busy machine.
    wait_until(3 * PATIENCE, "every case has its outcome", judge).await;
    sites.wait_at_rest(3 * PATIENCE).await;
    judge().await.unwrap_or_else(|faults| panic!("once the sites were at rest, {faults}"));
}

/// Makes a test of each layout with these servers.
macro_rules! cases {
    ($($name:ident: $layout:ident $engines:expr;)*) => {
        $(#[tokio::test]
        async fn $name() {
            if $engines.iter().all(|engine| *engine == MariaDb) || has_mysql(stringify!($name)) {
                every_case_ends_as_documented(Layout::$layout, &$engines).await;
            }
        })*
    };
}

cases! {
    every_case_ends_as_documented_in_a_mariadb_pair: Pair [MariaDb; 2];
    every_case_ends_as_documented_in_a_mariadb_chain: Chain [MariaDb; 3];
    every_case_ends_as_documented_in_a_mariadb_mesh: Mesh [MariaDb; 3];
    every_case_ends_as_documented_in_a_mariadb_pair_that_merges: MergingPair [MariaDb; 2];
    every_case_ends_as_documented_in_a_mysql_pair: Pair [SilentMySql; 2];
    every_case_ends_as_documented_in_a_mysql_chain: Chain [SilentMySql; 3];
    every_case_ends_as_documented_in_a_mysql_mesh: Mesh [SilentMySql; 3];
    every_case_ends_as_documented_in_a_mysql_pair_that_merges: MergingPair [SilentMySql; 2];
    every_case_ends_as_documented_in_a_mixed_pair: Pair [MariaDb, SilentMySql];
    every_case_ends_as_documented_in_a_mixed_pair_with_logged_cascades: Pair [MariaDb, LoggingMySql];
    every_case_ends_as_documented_in_a_pair_that_logs_cascades: Pair [LoggingMySql; 2];
}

/// gz gets the new children from bj before it gets the `REPLACE` from sh, whose cascade must spare them.
#[tokio::test]
async fn with_one_link_of_a_mesh_cut_children_that_were_added_after_a_replace_survive() {
    const CUT: [(usize, usize); 2] = [(0, 2), (2, 0)];
    let mut sites = LinkedSites::new(Layout::Mesh, &[MariaDb; 3]).await;
    sites.deployment.start_all().await;
    sites.run(0, "INSERT INTO parent (id) VALUES (1), (2); INSERT INTO child (id, up) VALUES (1, 2)").await;
    sites.wait_same().await;
    sites.pause(&CUT).await;

    let children = "SELECT id, up FROM shop.child ORDER BY id";
    for (parent, child) in [(1, 2), (2, 3)] {
        sites.run(0, &format!("REPLACE INTO parent (id, v) VALUES ({parent}, 5)")).await;
        wait_rows(&sites.servers[1], &format!("SELECT v FROM shop.parent WHERE id = {parent}"), &["5"]).await;
        sites.run(1, &format!("INSERT INTO child (id, up) VALUES ({child}, {parent})")).await;
        sites.run(1, &format!("INSERT INTO grandchild (id, up) VALUES ({child}, {child})")).await;
        // The second parent has an older child, whose delete waits at gz for its cause. Later changes may wait with it.
        if parent == 1 {
            wait_rows(&sites.servers[2], children, &["1|2", "2|1"]).await;
        }
    }
    sites.run(0, "INSERT INTO child (id, up) VALUES (4, 2)").await;
    sites.resume(&CUT).await;

    let rows = Vec::from_iter(sites.wait_at_rest(PATIENCE).await.iter().map(word));
    let wanted = "child2>1 child3>2 child4>2 grandchild2>2 grandchild3>3 parent1=5 parent2=5";
    assert_eq!(rows.join(" "), wanted);
}
