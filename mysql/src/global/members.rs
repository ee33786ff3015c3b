//! The members of a global instance, and the merged tables that their tables make up.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::try_join_all;
use mysql_async::Error;
use weft_actors::ports::SourceError;
use weft_actors::ports::holding::TableAtServer;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;
use weft_core::outputs::global::route::GlobalRoutes;
use weft_core::outputs::global::tables::{MergedListing, TablePart};

use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::connect::Endpoint;
use crate::reusable_session::ReusableSession;
use crate::servers::Servers;
use crate::table_snapshot;

const CONTROL_TIMEOUT: Duration = Duration::from_secs(30);

/// One member.
#[derive(Debug)]
pub struct MemberServers {
    /// Its full name.
    pub name: String,
    pub(super) servers: Arc<Servers>,
    control: ReusableSession,
}

/// A member's table, with a description of its columns and its estimated number of rows.
type MemberTable = (TableName, String, u64);

impl MemberServers {
    /// Does not connect yet.
    pub fn new(name: &str, endpoints: Vec<Endpoint>) -> MemberServers {
        let servers = Arc::new(Servers::new(name, endpoints));
        let control = ReusableSession::new(servers.clone(), CONTROL_TIMEOUT);
        MemberServers { name: name.to_owned(), servers, control }
    }

    /// Finds the member's primary. It is looked for each time, because another node may be the one that captures it.
    ///
    /// # Errors
    /// The member has several servers, and none of them is found to be the primary.
    pub async fn primary(&self) -> Result<Endpoint, SourceError> {
        if !self.servers.is_one() {
            self.servers.find_to_read(None).await?;
        }
        Ok(self.servers.primary().endpoint)
    }

    /// A session at the primary.
    pub(super) async fn control(&self) -> Result<&ReusableSession, SourceError> {
        self.primary().await.map(|_| &self.control)
    }

    async fn tables(&self) -> Result<Vec<MemberTable>, SourceError> {
        self.control().await?.run("listing the tables", |conn| read_tables(conn).boxed()).await
    }
}

async fn read_tables(conn: &mut Conn) -> Result<Vec<MemberTable>, Error> {
    const OF_USERS: &str =
        "TABLE_SCHEMA NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema', 'weft')";
    let columns = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, CONCAT_WS(' ', COLUMN_NAME, COLUMN_TYPE, COLLATION_NAME) \
         FROM information_schema.COLUMNS WHERE {OF_USERS} ORDER BY ORDINAL_POSITION"
    );
    let mut layouts = BTreeMap::<TableName, String>::new();
    for (schema, table, column) in conn.query::<(String, String, Vec<u8>), _>(columns).await? {
        let layout = layouts.entry(TableName::new(schema, table)).or_default();
        layout.push_str(&String::from_utf8_lossy(&column));
        layout.push('\0');
    }
    let tables = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, IFNULL(TABLE_ROWS, 0) FROM information_schema.TABLES \
         WHERE TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED') AND {OF_USERS}"
    );
    let with_layout = |(schema, table, rows): (String, String, u64)| {
        let (name, layout) = layouts.remove_entry(&TableName::new(schema, table))?;
        Some((name, layout, rows))
    };
    Ok(conn.query::<(String, String, u64), _>(tables).await?.into_iter().filter_map(with_layout).collect())
}

/// All members of one global instance.
#[derive(Debug)]
pub struct GlobalMembers {
    /// The global instance's full name.
    pub instance: String,
    pub routes: GlobalRoutes,
    /// In the order of the configuration. There is at least one.
    pub all: Vec<MemberServers>,
}

impl GlobalMembers {
    /// Lists the merged tables as the members have them now.
    ///
    /// # Errors
    /// A member does not respond.
    pub async fn list(&self) -> Result<MergedListing, SourceError> {
        let mut listing = MergedListing::default();
        for (member, tables) in
            self.all.iter().zip(try_join_all(self.all.iter().map(MemberServers::tables)).await?)
        {
            self.add(&mut listing, member, tables);
        }
        Ok(listing)
    }

    /// Like [`Self::list`], with the tables of one member.
    pub(super) async fn list_one(&self, member: &MemberServers) -> Result<MergedListing, SourceError> {
        let mut listing = MergedListing::default();
        self.add(&mut listing, member, member.tables().await?);
        Ok(listing)
    }

    fn add(&self, listing: &mut MergedListing, member: &MemberServers, tables: Vec<MemberTable>) {
        for (table, layout, rows) in tables {
            if let Some(merged) = self.routes.route(&member.name, &table) {
                listing.add(merged, TablePart { member: member.name.clone(), table }, layout, rows);
            }
        }
    }

    /// The facts about a merged table that a channel needs to run DDL. They are those of its first part.
    ///
    /// # Errors
    /// A one-line description of the failure.
    pub async fn look(&self, table: &TableName, time: Micros) -> Result<TableAtServer, String> {
        let listing = self.list().await.map_err(|error| error.to_string())?;
        let part = listing.0.get(table).and_then(|parts| parts.parts().next());
        let (member, name) = part.map_or((&self.all[0], table), |part| (self.of(part), &part.table));
        let look =
            table_snapshot::at(&member.primary().await.map_err(|error| error.to_string())?, name, time)
                .await?;
        // A part may be ahead of the merged table or behind it, so the digest is one that equals no target's.
        Ok(TableAtServer { definition: part.map(|_| "merged".to_owned()), unlogged_cascades: None, ..look })
    }

    /// The member that has a part from [`Self::list`].
    pub fn of(&self, part: &TablePart) -> &MemberServers {
        self.all
            .iter()
            .find(|member| member.name == part.member)
            .expect("parts are listed from these members")
    }
}
