//! Tests `weft switchover` against a fake node whose switchovers end at once.

use std::fs;

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use weft::admin::CommandError;
use weft::admin::switchovers::{StartSwitchover, Switchovers, WritesView};
use weft_core::cluster::switchover::record::{
    Switchover, SwitchoverId, SwitchoverPhase, UnprovenSource, WriteAccess,
};

use crate::access::accounts;
use crate::admin::{command, start_as, words};

/// The switchover to bj.main is proven, the one to gz.main is forced, and all others are aborted.
pub struct FakeSwitchovers;

fn started(to: &str) -> Switchover {
    Switchover::new(SwitchoverId(7), "orders", ("sh.main", to), false, 0, 30_000)
}

fn ended(to: String) -> BoxFuture<'static, Result<WritesView, CommandError>> {
    let done = Switchover { phase: SwitchoverPhase::Done, writes_closed_ms: Some(123), ..started(&to) };
    let (instance, channel) = ("sh.main".to_owned(), "orders".to_owned());
    let switchover = match to.as_str() {
        "bj.main" => Switchover { old_site_fenced: true, ..done },
        "gz.main" => {
            let unproven = UnprovenSource { instance, channel, scn: None, time_ms: Some(86_400_000) };
            Switchover { at_risk: vec![unproven], ..done }
        }
        _ => {
            Switchover { phase: SwitchoverPhase::Aborted, problem: Some("connection 42".to_owned()), ..done }
        }
    };
    let view = WritesView {
        instance: to,
        writes: WriteAccess::Open,
        fence: None,
        bypassed_at: None,
        waits_for: None,
        switchover: Some(switchover.into()),
    };
    ready(Ok(view)).boxed()
}

impl Switchovers for FakeSwitchovers {
    fn start(&self, wanted: StartSwitchover) -> BoxFuture<'_, Result<Switchover, CommandError>> {
        ready(Ok(started(&wanted.to))).boxed()
    }

    fn show(&self, instance: String) -> BoxFuture<'_, Result<WritesView, CommandError>> {
        ended(instance)
    }

    fn abort(&self, instance: String) -> BoxFuture<'_, Result<WritesView, CommandError>> {
        ended(instance)
    }

    fn release(&self, instance: String) -> BoxFuture<'_, Result<WritesView, CommandError>> {
        ended(instance)
    }
}

#[tokio::test]
async fn the_command_reports_the_outcome_and_only_an_admin_may_force_it() {
    let (_, server, address) = start_as(accounts(), None).await;
    for (who, options, status, printed) in [
        ("oncall", "--to bj.main", 0, "123 ms"),
        ("oncall", "--to xa.main", 1, "connection 42"),
        ("oncall", "--to xa.main --abort", 0, "connection 42"),
        ("oncall", "--to gz.main --force", 1, "role admin"),
        ("deploy", "--to gz.main --force", 0, "1970-01-02 00:00:00"),
        ("grafana", "--to bj.main", 1, "role operator"),
    ] {
        let token = tempfile::NamedTempFile::new().expect("a file");
        fs::write(token.path(), who).expect("writable");
        let token = token.path().display();
        let line =
            format!("switchover orders --from sh.main {options} --admin {address} --token-file {token}");
        let ended = command(words(&line)).await;
        let is_printed = ended.stdout.contains(printed) || ended.stderr.contains(printed);
        assert!(ended.status == status && is_printed, "{options} as {who}: {ended:?}");
    }
    server.stop().await;
}
