//! The numbers of collations, by which binlogs and the catalog know them.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use super::ask::Ask;
use super::conn::Conn;

/// Numbers by name.
pub type CollationIds = HashMap<String, u16>;

/// All collations of a server. MariaDB makes their list up anew for each column that it is joined to, which costs
/// more than all else that a table is asked for.
///
/// # Errors
/// The server does not answer.
pub async fn read(conn: &mut Conn) -> Result<CollationIds, mysql_async::Error> {
    let collations = conn.dialect().collations();
    let ids: Vec<(String, u64)> = conn.query(collations).await?;
    Ok(ids.into_iter().filter_map(|(name, id)| Some((name, u16::try_from(id).ok()?))).collect())
}

/// Remembers them: a name has one number on all servers of a flavour.
#[derive(Debug, Default)]
pub struct KnownCollations(RwLock<Arc<CollationIds>>);

impl KnownCollations {
    /// The numbers of these names, and of others. What the server does not know either is not in it.
    ///
    /// # Errors
    /// The server does not answer.
    pub async fn of<'a>(
        &self,
        conn: &mut Conn,
        mut names: impl Iterator<Item = &'a str>,
    ) -> Result<Arc<CollationIds>, mysql_async::Error> {
        let known = self.0.read().unwrap_or_else(PoisonError::into_inner).clone();
        if names.all(|name| known.contains_key(name)) {
            return Ok(known);
        }
        let read = Arc::new(read(conn).await?);
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = read.clone();
        Ok(read)
    }
}
