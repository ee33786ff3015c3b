//! Tests pt-online-schema-change and gh-ost at a site that receives writes from applications and from the
//! other site.

use std::process::Command;
use std::time::Duration;

use cluster_tests::nodes::{run_program, wait_equal};
use cluster_tests::on_both_flavours;
use cluster_tests::servers::{Flavour, Server, has_mysql};

use super::support::{
    Application, TABLES, TWO_WAYS, holding, logged, pass, wait_alike, wait_held, wait_settled,
};
use crate::pair::{ONE_WAY, Pair, insert_many};
use crate::repair::assert_says;

on_both_flavours! {
    pt_online_schema_change_loses_no_row_that_arrives_meanwhile_and_arrives_as_one_alter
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

pub async fn pt_online_schema_change(server: &Server, alter: &str) {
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

/// The target's binlog is read for another channel, and tells of the triggers too late for batches that do not wait for it.
async fn pt_online_schema_change_at_a_site_that_only_receives_loses_no_row(flavour: Flavour) {
    let back = "[channels.back]\nfrom = 'bj.main'\nto = 'sh.main'\ntables = ['other.*']\n";
    let pair = Pair::of([flavour; 2], &filled(flavour), &format!("{ONE_WAY}{back}")).await;
    assert_loses_no_row(&pair, &["--new-table-name=other"]).await;
}

#[tokio::test]
async fn pt_online_schema_change_is_known_by_its_copy_where_mysql_hides_its_triggers() {
    if !has_mysql("pt_online_schema_change_is_known_by_its_copy_where_mysql_hides_its_triggers") {
        return;
    }
    let mut pair = Pair::servers_of([Flavour::MySql; 2], &filled(Flavour::MySql), "", ONE_WAY).await;
    pair.bj.execute("CREATE USER weft; GRANT ALL ON *.* TO weft; REVOKE TRIGGER ON *.* FROM weft").await;
    let text = std::fs::read_to_string(pair.deployment.config()).expect("it is there");
    let text = text.replace(&pair.bj.url(), &pair.bj.url().replace("root", "weft"));
    std::fs::write(pair.deployment.config(), text).expect("it is written");
    pair.deployment.start_all().await;
    assert_loses_no_row(&pair, &[]).await;
    let (_, out, err) = run_program(&["check", "--config", &pair.deployment.config().display().to_string()]);
    assert_says(&(out + &err), &["warning  [grant-trigger] at bj.main", "GRANT TRIGGER ON `shop`.*"]);
}

fn filled(flavour: Flavour) -> String {
    format!("{TABLES}; {}", insert_many(flavour, "t", "20000000 + seq, 0", 1_000))
}

/// Rows that it has copied at the target are changed at the source all the while.
async fn assert_loses_no_row(Pair { sh, bj, .. }: &Pair, options: &[&str]) {
    let application = Application::start(sh, &["t"]);
    let mut altering = pt_osc(bj, "ADD INDEX (v)");
    altering.args(options);
    let changing = async {
        for step in 1.. {
            sh.execute(&format!("UPDATE shop.t SET v = {step} WHERE id = 20000000 + {step}; DELETE FROM shop.t WHERE id = 20000300 + {step}")).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! { () = run(altering) => {}, () = changing => {} }
    application.finish(&[sh, bj]).await;
    wait_equal(&[sh, bj], &["shop.t"]).await;
}

async fn pt_online_schema_change_loses_no_row_that_arrives_meanwhile_and_arrives_as_one_alter(
    flavour: Flavour,
) {
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], &filled(flavour), &holding(TWO_WAYS)).await;
    let applications = [sh, bj].map(|server| Application::start(server, &["t"]));
    pt_online_schema_change(sh, "ADD w INT NOT NULL DEFAULT 3, ADD INDEX (v)").await;
    wait_settled(bj, "ADD w", "ran").await;
    pt_online_schema_change(sh, "MODIFY v BIGINT").await;
    assert_says(
        &pass(deployment, "MODIFY v").await.why,
        &["pt-online-schema-change --execute --alter='MODIFY v BIGINT' D=shop,t=t"],
    );
    for application in applications {
        application.finish(&[sh, bj]).await;
    }
    wait_alike(deployment, &[sh, bj]).await;
    assert_eq!([logged(bj, "ADD w").await, logged(bj, "MODIFY v").await, logged(bj, "_t_").await], [1, 1, 0]);
}

#[tokio::test]
async fn a_statement_that_is_held_is_over_once_the_tool_has_run_as_its_reason_says() {
    let Pair { sh, bj, deployment } = &Pair::start(TABLES, &holding(TWO_WAYS)).await;
    pt_online_schema_change(sh, "MODIFY v BIGINT").await;
    sh.execute("INSERT INTO shop.t VALUES (1, 1 << 40)").await;
    let why = wait_held(deployment, "bj.main", "MODIFY v").await.why;
    let (_, advised) = why.split_once("with the same tool, run: ").expect("it names the tool");
    let mut shell = Command::new("sh");
    let here = format!("h=127.0.0.1,P={},u=root --no-version-check --recursion-method=none", bj.port());
    shell.arg("-c").arg(format!("{advised},{here}"));
    run(shell).await;
    wait_alike(deployment, &[sh, bj]).await;
}

/// What gh-ost 1.1 has a server run: no registry has the program.
pub async fn gh_ost(server: &Server, alter: &str, columns: &str) {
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
    let Pair { sh, bj, deployment } = &Pair::of([flavour; 2], TABLES, &holding(TWO_WAYS)).await;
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
