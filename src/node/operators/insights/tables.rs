//! Lists an instance's tables with their estimated sizes and recent conflicts, for the console. The sizes
//! come from `information_schema`, so no application rows are read.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use weft_core::common::tables::{NameCase, TableName};
use weft_mysql::checked_query::CheckedQuery;
use weft_mysql::connect::{Endpoint, SessionRole, connect};

use crate::admin::CommandError;
use crate::admin::insights::{InstanceTables, TableFigures};
use crate::config::Channel;
use crate::node::peers::forward::{InstanceRequest, refused};
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;

const ANSWER_MAX: Duration = Duration::from_secs(20);
const TABLES_MAX: usize = 20_000;

/// MySQL would otherwise return statistics that are up to a day old. MariaDB ignores the versioned comment.
const FRESH: &str = "SET /*!80003 information_schema_stats_expiry = 0, */ time_zone = '+00:00'";
const TABLES: &str = "SELECT TABLE_SCHEMA, TABLE_NAME, TABLE_ROWS, CAST(UNIX_TIMESTAMP(UPDATE_TIME) AS UNSIGNED) FROM \
                      information_schema.TABLES WHERE TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED') AND TABLE_SCHEMA \
                      NOT IN ('mysql', 'information_schema', 'performance_schema', 'sys')";
/// For each table, the number of conflicts and the number of repairs.
const CONFLICTS: &str = "SELECT table_schema, table_name, COUNT(IF(verdict IN ('repaired', 'discarded'), NULL, 1)), \
                         COUNT(IF(verdict = 'repaired', 1, NULL)) FROM weft.conflict WHERE channel = ? AND at > NOW() - \
                         INTERVAL 1 DAY GROUP BY table_schema, table_name";
/// `weft.conflict` does not exist until Weft has applied something at the instance.
const NO_SUCH_TABLE: u16 = 1146;

/// Asks for the tables of an instance.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TablesRequest {
    /// Limits the list to this channel's tables, named as at its first instance, and adds their conflicts.
    pub channel: Option<String>,
}

impl InstanceRequest for TablesRequest {
    const KIND: RequestKind = RequestKind::Tables;
    const IS_SLOW: bool = true;
    type Answer = InstanceTables;

    /// An instance without a channel has no serving node, but any node of its site can connect to it.
    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        let neighbours = &runtime.neighbours;
        let site = neighbours.deployment.instances.get(instance).map(|instance| instance.site.clone());
        let is_here = site == neighbours.site_of(&neighbours.own);
        is_here && (runtime.serves(instance) || neighbours.served_with(instance).is_none())
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<InstanceTables, CommandError> {
        let deployment = &runtime.neighbours.deployment;
        let unknown = || {
            refused(format!("the site of {instance} runs a different configuration at the moment. Try again"))
        };
        let channel =
            self.channel.map(|name| deployment.channels.get(&name).ok_or_else(unknown)).transpose()?;
        let endpoint = match runtime.servers.get(instance) {
            Some(servers) => servers.primary().endpoint,
            None => {
                let servers = deployment.instances.get(instance).ok_or_else(unknown)?.servers();
                servers.map_err(|error| refused(error.to_string()))?.first().ok_or_else(unknown)?.endpoint()
            }
        };
        let read = timeout(ANSWER_MAX, read(&endpoint, instance, channel)).await;
        let read = read.unwrap_or_else(|_| Err("the database did not respond in time".to_owned()));
        let mut tables =
            read.map_err(|cause| refused(format!("the tables of {instance} cannot be listed: {cause}")))?;
        tables.sort_by(|a, b| a.table.cmp(&b.table));
        let problem = (tables.len() > TABLES_MAX).then(|| {
            format!("{instance} has {} tables. Only the first {TABLES_MAX} are listed", tables.len())
        });
        tables.truncate(TABLES_MAX);
        Ok(InstanceTables { instance: instance.to_owned(), tables, problem })
    }
}

async fn read(
    endpoint: &Endpoint,
    instance: &str,
    channel: Option<&Channel>,
) -> Result<Vec<TableFigures>, String> {
    let mut conn = connect(endpoint, SessionRole::Control).await.map_err(|error| error.to_string())?;
    let said = |error: mysql_async::Error| error.to_string();
    conn.query_drop(FRESH).await.map_err(said)?;
    let case: Option<u8> = conn.query_first("SELECT @@lower_case_table_names").await.map_err(said)?;
    let case = NameCase::of_setting(case.unwrap_or(0));
    let found: Vec<(String, String, Option<u64>, Option<u64>)> = conn.query(TABLES).await.map_err(said)?;
    let counts: Vec<(String, String, u64, u64)> = match channel {
        None => Vec::new(),
        Some(channel) => match conn.exec(CONFLICTS, (&*channel.name,)).await {
            Err(mysql_async::Error::Server(error)) if error.code == NO_SUCH_TABLE => Vec::new(),
            counts => counts.map_err(said)?,
        },
    };
    // The results are complete, so a failure to disconnect does not matter.
    let _ = conn.disconnect().await;
    let named = |schema: String, table: String| case.name(TableName::new(schema, table));
    let counts: BTreeMap<TableName, (u64, u64)> = counts
        .into_iter()
        .map(|(schema, table, conflicts, repairs)| (named(schema, table), (conflicts, repairs)))
        .collect();
    let chosen = channel.map(|channel| case.filter(channel.tables_at(instance)));
    let into_here = channel.filter(|channel| channel.directions[0].to == instance);
    let transforms = into_here.map(|channel| channel.transforms(&channel.directions[0]));
    let figures = |(schema, table, rows, changed_s): (String, String, Option<u64>, Option<u64>)| {
        let name = named(schema, table);
        if !chosen.as_ref().map_or(!name.is_internal(), |chosen| chosen.chooses(&name)) {
            return None;
        }
        let mut renamed = transforms.iter().flat_map(|transforms| &transforms.list);
        let at_source =
            renamed.find(|one| one.rename_table.as_ref() == Some(&name)).map_or(&name, |one| &one.table);
        let (conflicts_24h, repairs_24h) = counts.get(&name).copied().unwrap_or_default();
        Some(TableFigures {
            table: at_source.to_string(),
            rows: rows.unwrap_or(0),
            changed_ms: changed_s.filter(|seconds| *seconds > 0).map(|seconds| seconds.saturating_mul(1_000)),
            conflicts_24h,
            repairs_24h,
        })
    };
    Ok(found.into_iter().filter_map(figures).collect())
}
