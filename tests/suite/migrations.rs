//! Tests `weft migrate` and `weft held pass --all` against a fake node.

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use weft::admin::CommandError;
use weft::admin::held::{HeldDetails, HeldTableSize, HeldTables, WaitingStatement};
use weft::admin::migrations::{
    Migration, MigrationProgress, MigrationState, MigrationTarget, MigrationTargetState, Migrations,
    NewApproval, Renewal,
};
use weft_core::cluster::site::audit::AuditEffect;

use crate::admin::{command, start, words};

/// A migration at sh.main is applied everywhere. One at bj.main never reaches gz.main, and one at gz.main expires.
pub struct FakeMigrations;

fn migration(from: String, state: MigrationState) -> Migration {
    let (id, channel, who) = ("7".to_owned(), "orders".to_owned(), "deploy".to_owned());
    let (after, through) = ("1-1-4".to_owned(), "1-1-9".to_owned());
    Migration { id, channel, from, who, may_destroy: true, state, after, through }
}

impl Migrations for FakeMigrations {
    fn start(
        &self,
        instance: String,
        request: NewApproval,
    ) -> BoxFuture<'_, Result<Migration, CommandError>> {
        let started =
            Migration { may_destroy: request.may_destroy, ..migration(instance, MigrationState::Running) };
        ready(Ok(started)).boxed()
    }

    fn renew(&self, instance: String, renewal: Renewal) -> BoxFuture<'_, Result<Migration, CommandError>> {
        let state = match (instance.as_str(), renewal.is_last) {
            ("gz.main", _) => MigrationState::Expired,
            (_, true) => MigrationState::Finished,
            (_, false) => MigrationState::Running,
        };
        ready(Ok(migration(instance, state))).boxed()
    }

    fn progress(
        &self,
        instance: String,
        _: String,
    ) -> BoxFuture<'_, Result<MigrationProgress, CommandError>> {
        let applied = instance == "sh.main";
        let target = MigrationTarget {
            channel: "orders".to_owned(),
            to: "gz.main".to_owned(),
            state: if applied { MigrationTargetState::Applied } else { MigrationTargetState::Waiting },
            why: (!applied).then(|| "it is paused".to_owned()),
            missing: Vec::from_iter((!applied).then(|| "DROP TABLE\n  t".to_owned())),
        };
        let migration = migration(instance, MigrationState::Finished);
        ready(Ok(MigrationProgress { migration, statements: 1, applied, targets: vec![target] })).boxed()
    }
}

impl HeldDetails for FakeMigrations {
    fn describe(&self, mut all: Vec<HeldTables>) -> BoxFuture<'_, Vec<HeldTables>> {
        for one in &mut all {
            one.sizes = vec![HeldTableSize { table: "shop.t".to_owned(), rows: 2 }];
            let (scn, statement) = ("1-1-9".to_owned(), "CREATE TABLE t (id INT)".to_owned());
            one.waiting = vec![WaitingStatement { scn, statement, destroys: false }];
        }
        ready(all).boxed()
    }

    fn pass_waiting<'a>(&'a self, _: &'a HeldTables) -> BoxFuture<'a, Result<(), CommandError>> {
        ready(Ok(())).boxed()
    }
}

#[tokio::test]
async fn a_migration_succeeds_only_if_its_command_did_and_every_site_has_applied_it() {
    let (node, server, address) = start().await;
    let migrate = |from: &str, rest: &str| {
        command(words(&format!("migrate orders --from {from} --wait 0s --admin {address} -- {rest}")))
    };
    let done = migrate("sh.main", "echo --wait $HOME").await;
    assert_eq!((done.status, done.stdout.as_str()), (0, "--wait $HOME\n"), "{done:?}");
    let records = std::mem::take(&mut *node.records.lock().expect("nobody panicked"));
    let audited: Vec<&str> =
        records.iter().filter(|one| one.outcome.is_some()).map(|one| &*one.action).collect();
    assert_eq!(audited, ["migrate", "finish"]);
    for (from, program, named) in [
        ("sh.main", "false", "exit status: 1"),
        ("sh.main", "/no/such/program", "/no/such/program"),
        ("bj.main", "true", "missing: DROP TABLE t"),
        ("gz.main", "true", "1-1-9"),
    ] {
        let failed = migrate(from, program).await;
        assert!(failed.status == 1 && failed.stderr.contains(named), "{failed:?}");
    }
    for (except, status) in [("gz.main", 0), ("hk.main", 1), ("gz", 2)] {
        let ended = migrate(&format!("bj.main --except {except}"), "true").await;
        assert_eq!(ended.status, status, "{ended:?}");
    }
    assert_eq!(migrate("main", "true").await.status, 2);
    server.stop().await;
}

#[tokio::test]
async fn only_the_named_changes_are_passed_and_a_check_fails_while_anything_is_held() {
    let (node, server, address) = start().await;
    let held = |line: &str| command(words(&format!("held {line} --admin {address}")));
    for (line, status) in [("list --check", 0), ("pass --all", 0), ("pass", 2), ("pass 123456 --all", 2)] {
        assert_eq!(held(line).await.status, status, "{line}");
    }
    node.hold();
    assert_eq!((held("list").await.status, held("list --check").await.status), (0, 1));
    let statement = |scn| serde_json::json!({ "channel": "orders", "to": "bj.main", "scn": scn });
    let body =
        serde_json::json!({ "numbers": [654_321], "statements": [statement("1-1-9"), statement("1-1-10")] });
    let answer =
        reqwest::Client::new().post(format!("http://{address}/v1/held/pass")).json(&body).send().await;
    let answer: serde_json::Value = answer.expect("answered").json().await.expect("JSON");
    assert_eq!(answer, serde_json::json!({ "passed": 1, "gone": 2, "problems": [] }));
    // The history shows this pass, but not the earlier one, which found nothing to pass.
    let records = std::mem::take(&mut *node.records.lock().expect("nobody panicked"));
    let effects: Vec<&AuditEffect> = records.iter().filter_map(|record| record.effect.as_deref()).collect();
    assert_eq!(effects, [&AuditEffect::PassedTogether { channels: ["orders".to_owned()].into(), count: 1 }]);
    server.stop().await;
}
