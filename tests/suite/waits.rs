//! Tests `weft wait` and the routes for positions and waiting, against a fake node.

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use weft::admin::CommandError;
use weft::admin::waits::{WaitError, WaitOrder, WaitPoint, Waited, Waits};
use weft_core::outputs::feed::position::FeedPosition;

use crate::admin::{command, get, start, words};

const POSITION: &str = "1.0000002a.00001-0000000002-000000000001234.0-11-500";

/// It has every position, and no GTID. The channel `slow` never catches up.
pub struct FakeWaits;

impl Waits for FakeWaits {
    fn current_position(&self, _: String) -> BoxFuture<'_, Result<FeedPosition, WaitError>> {
        ready(Ok(POSITION.parse().expect("a position"))).boxed()
    }

    fn wait(&self, order: WaitOrder) -> BoxFuture<'_, Result<(), WaitError>> {
        let result = match (&order.up_to, order.channel.as_deref()) {
            (WaitPoint::Gtids(gtids), _) => Err(CommandError::Conflict(format!("{gtids} is missing")).into()),
            (_, Some("slow")) => Err(WaitError::TimedOut(format!("after {:?}", order.timeout))),
            _ => Ok(()),
        };
        ready(result).boxed()
    }
}

#[tokio::test]
async fn each_outcome_of_a_wait_has_its_own_status() {
    let (_, server, address) = start().await;
    for (query, status) in [
        ("from=sh.main".to_owned(), 200),
        (format!("from=sh.main&position={POSITION}&timeout=1d"), 200),
        ("from=sh.main&gtid=0-11-500".to_owned(), 409),
        ("from=sh.main&channel=slow".to_owned(), 504),
        (String::new(), 400),
        ("from=sh.main&position=now".to_owned(), 400),
        ("from=sh.main&position=".to_owned(), 400),
        ("from=sh.main&gtid=".to_owned(), 400),
        ("from=sh.main&gtid=7".to_owned(), 400),
        (format!("from=sh.main&gtid=0-11-500&position={POSITION}"), 400),
        ("from=sh.main&timeout=0s".to_owned(), 400),
        ("from=sh.main&timeout=2d".to_owned(), 400),
    ] {
        let response = get(&address, &format!("/v1/instances/bj.main/wait?{query}")).await;
        assert_eq!(response.0, status, "{query}: {}", response.1);
    }
    server.stop().await;
}

#[tokio::test]
async fn the_command_passes_its_options_on_and_exits_with_1_unless_the_changes_have_arrived() {
    let (_, server, address) = start().await;
    let position = command(words(&format!("instance position sh.main --admin {address}"))).await;
    assert_eq!(position.stdout, format!("{POSITION}\n"));
    let wait = async |options: &str| {
        command(words(&format!("wait --from sh.main --to bj.main {options} --admin {address}"))).await
    };
    let arrived = wait(&format!("--position {POSITION} --json")).await;
    let waited: Waited = serde_json::from_str(&arrived.stdout).expect("JSON");
    assert_eq!((arrived.status, waited.from.as_str(), waited.to.as_str()), (0, "sh.main", "bj.main"));
    for (options, status, said) in [
        ("--channel slow", 1, "after 30s"),
        ("--channel slow --timeout 1500ms", 1, "after 1.5s"),
        ("--gtid 0-11-500", 1, "0-11-500 is missing"),
        ("--gtid 7", 2, "--gtid"),
    ] {
        let ended = wait(options).await;
        assert!(ended.status == status && ended.stderr.contains(said), "{options}: {ended:?}");
    }
    server.stop().await;
}
