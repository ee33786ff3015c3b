//! pt-online-schema-change and gh-ost, at a site that takes writes from applications and from the other site.

use std::process::Command;
use std::time::Duration;

use cluster_tests::nodes::{run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server};

use super::support::{Application, TABLES, TWO_WAYS, logged, pass, wait_alike, wait_held, wait_settled};
use crate::pair::{ONE_WAY, Pair, insert_many};
use crate::repair::assert_says;

on_both_flavours! {
    pt_online_schema_change_at_a_site_that_only_receives_loses_no_row
    the_statements_of_gh_ost_arrive_as_one_alter_and_a_users_table_of_such_a_name_as_it_is
}

/// Runs a program to its end, which must be a good one.
pub async fn run(mut command: Command) {
    let ran = tokio::task::spawn_blocking(move || command.output()).await.expect("it ran");
    let ran = ran.expect("it is installed: make test-deps");
    assert!(
        ran.status.success(),
        "{}{}",
        String::from_utf8_lossy(&ran.stdout),
        String::from_utf8_lossy(&ran.stderr)
    );
}

async fn pt_online_schema_change(server: &Server, alter: &str) {
    run(pt_osc(server, alter)).await;
}

fn pt_osc(server: &Server, alter: &str) -> Command {
    let mut command = Command::new("pt-online-schema-change");
    let at = format!("h=127.0.0.1,P={},u=root,D=shop,t=t", server.port());
    // Slowly, so that rows arrive which it has copied already.
    command.args([
        "--execute",
        "--no-version-check",
        "--recursion-method=none",
        "--chunk-size=100",
        "--sleep=0.1",
        "--alter",
        alter,
        &at,
    ]);
    command
}

/// Rows that it has copied are changed at the source all the while.
async fn pt_online_schema_change_at_a_site_that_only_receives_loses_no_row(flavour: Flavour) {
    let create = format!("{TABLES}; {}", insert_many(flavour, "t", "20000000 + seq, 0", 1_000));
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], &create, ONE_WAY).await;
    let application = Application::start(sh, &["t"]);
    let altering = pt_online_schema_change(bj, "ADD INDEX (v)");
    let changing = async {
        for step in 1.. {
            sh.execute(&format!("UPDATE shop.t SET v = {step} WHERE id = 20000000 + {step}; DELETE FROM shop.t WHERE id = 20000300 + {step}")).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! { () = altering => {}, () = changing => {} }
    application.finish(&[sh, bj]).await;
    wait_equal(&[sh, bj], &["shop.t"]).await;
    // A copy under a name of its own is not found in time.
    let mut named = pt_osc(bj, "ADD w INT");
    named.args(["--new-table-name=other", "--no-swap-tables", "--no-drop-new-table", "--no-drop-triggers"]);
    run(named).await;
    let (_, out, err) = run_program(&["check", "--config", &deployment.config().display().to_string()]);
    assert_says(&(out + &err), &["pt-online-schema-change copies table shop.t", "without --new-table-name"]);
}

#[tokio::test]
async fn pt_online_schema_change_loses_no_row_that_arrives_meanwhile_and_arrives_as_one_alter() {
    let create = format!("{TABLES}; {}", insert_many(Flavour::MariaDb, "t", "20000000 + seq, 0", 1_000));
    let Pair { sh, bj, deployment } = &Pair::start(&create, TWO_WAYS).await;
    let applications = [sh, bj].map(|server| Application::start(server, &["t"]));
    pt_online_schema_change(sh, "ADD w INT NOT NULL DEFAULT 3, ADD INDEX (v)").await;
    wait_settled(bj, "ADD w", "ran").await;
    pt_online_schema_change(sh, "MODIFY v BIGINT").await;
    assert_says(
        &pass(deployment, "MODIFY v").await.why,
        &["gh-ost --database='shop' --table='t' --alter='MODIFY v BIGINT'"],
    );
    for application in applications {
        application.finish(&[sh, bj]).await;
    }
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!([logged(bj, "ADD w").await, logged(bj, "MODIFY v").await, logged(bj, "_t_").await], [1, 1, 0]);
}

/// What gh-ost 1.1 has a server run: no registry has the program.
async fn gh_ost(server: &Server, alter: &str, columns: &str) {
    server.execute(&format!(
        "USE shop; drop /* gh-ost */ table if exists `shop`.`_t_ghc`; \
         create /* gh-ost */ table `shop`.`_t_ghc` (id bigint unsigned auto_increment primary key, hint varchar(64)); \
         create /* gh-ost */ table `shop`.`_t_gho` like `shop`.`t`; alter /* gh-ost */ table `shop`.`_t_gho` {alter}; \
         alter /* gh-ost */ table `shop`.`_t_gho` AUTO_INCREMENT=7; insert /* gh-ost */ into _t_ghc (hint) values ('state'); \
         insert /* gh-ost */ ignore into _t_gho ({columns}) select {columns} from t; \
         create /* gh-ost */ table `shop`.`_t_del` (id int auto_increment primary key) comment='ghost-cut-over-sentry'; \
         drop /* gh-ost */ table if exists `shop`.`_t_del`; \
         rename /* gh-ost */ table `shop`.`t` to `shop`.`_t_del`, `shop`.`_t_gho` to `shop`.`t`; \
         drop /* gh-ost */ table if exists `shop`.`_t_ghc`; DROP TABLE _t_del"
    ))
    .await;
}

async fn the_statements_of_gh_ost_arrive_as_one_alter_and_a_users_table_of_such_a_name_as_it_is(
    flavour: Flavour,
) {
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], TABLES, TWO_WAYS).await;
    gh_ost(sh, "ADD w INT", "id, v").await;
    sh.execute("USE shop; UPDATE t SET w = 1; CREATE TABLE _t_old LIKE t; CREATE TABLE _t_new LIKE t; INSERT INTO _t_new VALUES (1, 1, 1)").await;
    wait_settled(bj, "_t_new", "ran").await;
    // What is held is run with the same tool at the other site, and is done by that.
    gh_ost(sh, "MODIFY v BIGINT", "id, v, w").await;
    wait_held(deployment, "bj.main", "--alter='MODIFY v BIGINT'").await;
    assert_eq!([logged(bj, "ADD w").await, logged(bj, "_t_gh").await], [1, 0]);
    gh_ost(bj, "MODIFY v BIGINT", "id, v, w").await;
    wait_settled(bj, "MODIFY v", "twin").await;
    wait_settled(sh, "MODIFY v", "twin").await;
    wait_alike(deployment, &[sh, bj]).await;
}
