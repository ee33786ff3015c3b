//! Tests the applier's session at one node of a Galera cluster, while applications write through another.

use cluster_tests::servers::GaleraCluster;
use weft_actors::ports::Target;
use weft_core::apply::applier::step::{Found, Isolation, LockBy, Outcome, Step};
use weft_core::common::scn::Scn;
use weft_mysql::apply::ServerTarget;

use crate::sessions::support::{Pair, SOURCE, installed, mark, ok, options, requests};

const TABLES: &str = "CREATE DATABASE s; CREATE TABLE s.t (id INT PRIMARY KEY, v INT NOT NULL, CHECK (v > 0)); \
                      CREATE TABLE s.ballast (id INT PRIMARY KEY)";

/// Galera let both transactions commit, the other node's first, if Weft's had not written the row. The ballast keeps the
/// other one from reaching the row before Weft commits. If it does get there first, Weft's transaction must fail as well.
#[tokio::test]
async fn a_batch_fails_if_another_node_writes_a_row_that_it_has_only_locked() {
    let (source, mut cluster) = tokio::join!(installed(1, SOURCE), GaleraCluster::start(&[2, 3], TABLES));
    source.execute(TABLES).await;
    let pair = Pair { source, target: cluster.nodes.remove(0) };
    let other = &cluster.nodes[0];
    let rows = requests(&pair.capture("INSERT INTO t VALUES (1, 5), (2, 5)").await, LockBy::PrimaryKey);
    for sql_only in [false, true] {
        let mut options = options(&pair.target);
        (options.sql_only, options.by_version) = (sql_only, true);
        let target = ServerTarget::new(options);
        let recovered = target.recover(1, Some(Scn::ZERO)).await.expect("the target is free");
        let mut session = target.session(0, recovered.epoch).await.expect("the epoch is ours");
        for rival in [Some("UPDATE t SET v = 2 WHERE id = 1"), Some("INSERT INTO t VALUES (2, 2)"), None] {
            other.execute("DELETE FROM s.t; INSERT INTO s.t VALUES (1, 1); TRUNCATE s.ballast").await;
            ok(&mut session, Step::Begin(Isolation::RepeatableRead)).await;
            let locked = session.run(Step::Lock(rows.clone())).await;
            assert!(
                matches!(&locked, Outcome::Locked(found) if found[0] != Found::No && found[1] == Found::No),
                "{locked:?}"
            );
            ok(&mut session, Step::WriteMark(Box::new(mark(7)))).await;
            let Some(rival) = rival else {
                ok(&mut session, Step::Commit).await;
                for node in [&pair.target, other] {
                    assert_eq!(node.text("SELECT * FROM s.t").await, ["1|1"], "the rows were only locked");
                }
                continue;
            };
            other
                .execute(&format!(
                    "USE s; BEGIN; INSERT INTO ballast SELECT seq FROM seq_1_to_20000; {rival}; COMMIT"
                ))
                .await;
            let outcome = session.run(Step::Commit).await;
            assert!(matches!(outcome, Outcome::Deadlock), "{rival}, sql_only = {sql_only}: {outcome:?}");
            ok(&mut session, Step::RollBack).await;
        }
    }
}
