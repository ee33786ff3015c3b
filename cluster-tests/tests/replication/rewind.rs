//! Tests `weft channel rewind`, with which a one-way channel rewrites every row that changed since a given
//! moment.

use cluster_tests::nodes::{PATIENCE, run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::Flavour;
use cluster_tests::wait::wait_until;

use crate::pair::{BJ, ONE_WAY, Pair, SH, wait_rows};

on_both_flavours! {
    what_was_damaged_or_loaded_from_a_dump_is_as_at_the_source_again_though_the_node_is_killed
}

const TABLES: &str = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20), u INT UNIQUE); \
                      CREATE TABLE loaded (id INT PRIMARY KEY, v INT)";
/// Rows, each changed by transactions of its own.
const ROWS: u32 = 1_500;

impl Pair {
    /// The newest change of sh, once bj has it.
    async fn newest(&self) -> String {
        let report = self.deployment.status(SH).await.expect("the node answers");
        let source =
            report.sources.iter().find(|source| source.instance == "sh.main").expect("it is captured");
        let newest = source.scn.clone().expect("something was changed");
        wait_until(PATIENCE, "the newest change is applied", async || {
            let direction = self.deployment.direction(BJ, "orders", "sh.main").await?;
            if direction.watermark.as_ref() >= Some(&newest) { Ok(()) } else { Err(format!("{direction:?}")) }
        })
        .await;
        newest
    }

    /// Runs the command at the source's node, until it says what became of it: a busy server takes its time to end the
    /// sessions of before. Gives the exit status, and what it said.
    fn rewind(&self, since: &str) -> (Option<i32>, String) {
        let admin = self.deployment.admin_url(SH);
        let command = ["channel", "rewind", "orders", "--since", since, "--admin", &admin];
        let mut ended = run_program(&command);
        for _ in 0..10 {
            if !ended.2.contains("it may have been carried out") {
                break;
            }
            ended = run_program(&command);
        }
        let (status, out, err) = ended;
        (status, out + &err)
    }
}

async fn what_was_damaged_or_loaded_from_a_dump_is_as_at_the_source_again_though_the_node_is_killed(
    flavour: Flavour,
) {
    let mut pair = Pair::of([flavour; 2], TABLES, ONE_WAY).await;
    pair.sh.execute("INSERT INTO shop.loaded VALUES (1, 1), (2, 1), (3, 1)").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.loaded"]).await;
    pair.bj.execute("CREATE TABLE shop.dump AS SELECT * FROM shop.loaded").await;
    let since = pair.newest().await;

    let insert = |id: u32| format!("INSERT INTO shop.t VALUES ({id}, 'old', {id})");
    let update = |id: u32| format!("UPDATE shop.t SET v = 'new' WHERE id = {id}");
    let statements: Vec<String> = (1..=ROWS).map(insert).chain((1..=ROWS).map(update)).collect();
    pair.sh.execute(&statements.join(";")).await;
    // A unique value goes from one row to another: at bj it is there already when the first row comes again.
    pair.sh.execute("UPDATE shop.t SET u = NULL WHERE id = 7; UPDATE shop.t SET u = 7 WHERE id = 8").await;
    pair.sh.execute("DELETE FROM shop.t WHERE id = 9; UPDATE shop.loaded SET v = 2 WHERE id = 1").await;
    pair.sh.execute("DELETE FROM shop.loaded WHERE id = 2; INSERT INTO shop.loaded VALUES (4, 2)").await;
    wait_equal(&[&pair.sh, &pair.bj], &["shop.t", "shop.loaded"]).await;
    pair.newest().await;

    pair.bj
        .execute("DELETE FROM shop.t WHERE id % 3 = 0; UPDATE shop.t SET v = 'odd' WHERE id % 5 = 0")
        .await;
    pair.bj.execute("INSERT INTO shop.t VALUES (9, 'gone', 9)").await;
    pair.bj.execute("DELETE FROM shop.loaded; INSERT INTO shop.loaded SELECT * FROM shop.dump").await;
    let (status, said) = pair.rewind(&since);
    assert_eq!((status, said.as_str()), (Some(0), "rewind orders to bj.main: done\n"));
    pair.deployment.kill9(BJ);
    pair.sh.execute("INSERT INTO shop.t VALUES (0, 'meanwhile', 0)").await;
    pair.deployment.start(BJ);
    let equal = async { wait_equal(&[&pair.sh, &pair.bj], &["shop.t", "shop.loaded"]).await };
    let older = async {
        loop {
            let old = pair.bj.text("SELECT COUNT(*) FROM shop.t WHERE v = 'old'").await;
            assert_eq!(old, ["0"], "an older state was written");
        }
    };
    tokio::select! {
        () = equal => {}
        () = older => {}
    }
    pair.newest().await;
    pair.untroubled(BJ, "sh.main").await;
    let recorded = pair.bj.text("SELECT COUNT(*) > 0 FROM weft.conflict WHERE verdict = 'rewound'").await;
    assert_eq!(recorded, ["1"], "it is on the record");
    refuses_what_cannot_be(&pair, &since).await;
}

async fn refuses_what_cannot_be(pair: &Pair, since: &str) {
    let refused = |since: &str, said: &str| {
        let (status, text) = pair.rewind(since);
        assert!(status == Some(1) && text.contains(said) && text.trim_end().lines().count() == 1, "{text}");
    };
    // Who takes the direction over raises its epoch.
    let owner = "SELECT MAX(epoch) FROM weft.mark WHERE channel = 'orders'";
    let before = pair.bj.text(owner).await;
    refused("2000-01-01T00:00:00Z", "does not reach back to 2000-01-01 00:00:00. Its oldest SCN");
    refused("2000-01-01T00:00:00Z", "had joined its site");
    refused("99-1-1", "has applied nothing after");
    assert_eq!(pair.bj.text(owner).await, before, "the direction was interrupted");
    for server in [&pair.bj, &pair.sh] {
        server.execute("ALTER TABLE shop.loaded ADD w INT NOT NULL DEFAULT 3").await;
    }
    pair.sh.execute("INSERT INTO shop.loaded VALUES (5, 5, 5)").await;
    wait_rows(&pair.bj, "SELECT w FROM shop.loaded WHERE id = 5", &["5"]).await;
    refused(since, "was altered at sh.main at SCN");
}
