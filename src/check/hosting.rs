//! Reads how a server is hosted: in a managed service, in a Galera cluster, or behind a proxy.

use std::collections::BTreeMap;

use mysql_async::Error;
use serde::{Deserialize, Serialize};
use weft_mysql::checked_query::CheckedQuery;
use weft_mysql::conn::Conn;
use weft_mysql::connect::is_connection_lost;
use weft_mysql::galera;

/// What a server's variables do not tell about it. A node of an earlier release does not send it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct HostingFacts {
    /// A proxy that speaks the MySQL protocol is in between.
    pub is_proxied: bool,
    pub rds_retention: RdsRetention,
    /// The id of the MariaDB Galera cluster that the server belongs to.
    pub cluster: Option<String>,
    /// The global variables of that cluster's other nodes, as far as the instance lists them.
    pub peer_variables: Vec<BTreeMap<String, String>>,
}

/// The setting `binlog retention hours` of Amazon RDS and Aurora.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RdsRetention {
    /// The server has no such setting, or the account may not read it.
    #[default]
    Unknown,
    /// It is NULL, so the service deletes binlogs whenever it no longer needs them itself.
    Unset,
    Hours(u64),
}

impl HostingFacts {
    pub(super) async fn read(conn: &mut Conn) -> Result<HostingFacts, Error> {
        let question =
            "SELECT `value` FROM `mysql`.`rds_configuration` WHERE `name` = 'binlog retention hours'";
        let rds_retention = match conn.query_first::<Option<String>, _>(question).await {
            Ok(Some(hours)) => hours
                .and_then(|hours| hours.trim().parse().ok())
                .map_or(RdsRetention::Unset, RdsRetention::Hours),
            Err(error) if is_connection_lost(&error) => return Err(error),
            Ok(None) | Err(_) => RdsRetention::Unknown,
        };
        let cluster = galera::member(conn).await?.map(|member| member.cluster);
        Ok(HostingFacts { is_proxied: conn.is_proxied(), rds_retention, cluster, peer_variables: Vec::new() })
    }
}
