//! Tests which roles may read the console's history, table lists and node logs.

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use weft::admin::insights::{ChannelTables, Insights, InstanceTables, LogLines, NodeMachine};
use weft::admin::{CommandError, routes};
use weft::config::Role;
use weft::history::report::HistoryReport;

/// Knows of nothing.
pub struct FakeInsights;

fn nothing<T: Default + Send + 'static>() -> BoxFuture<'static, Result<T, CommandError>> {
    ready(Ok(T::default())).boxed()
}

impl Insights for FakeInsights {
    fn history(&self, _: Option<String>) -> BoxFuture<'_, Result<HistoryReport, CommandError>> {
        nothing()
    }

    fn tables_of_channel(&self, _: String) -> BoxFuture<'_, Result<ChannelTables, CommandError>> {
        nothing()
    }

    fn tables_of_instance(&self, _: String) -> BoxFuture<'_, Result<InstanceTables, CommandError>> {
        nothing()
    }

    fn machine(&self, _: String) -> BoxFuture<'_, Result<NodeMachine, CommandError>> {
        nothing()
    }

    fn log(&self, _: String) -> BoxFuture<'_, Result<LogLines, CommandError>> {
        nothing()
    }
}

/// A log may have rows of any table, and an instance has tables that no channel takes.
#[test]
fn only_an_admin_sees_log_lines_and_the_tables_of_no_channel() {
    for path in ["/v1/nodes/{name}/log", "/v1/instances/{name}/tables"] {
        let route = routes().into_iter().find(|route| route.path == path).expect(path);
        assert_eq!(route.needs, Some(Role::Admin), "{path}");
    }
}
