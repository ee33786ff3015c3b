//! Maps collation names to the numeric ids that binlog events and Weft's catalog use.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use super::checked_query::CheckedQuery;
use super::conn::Conn;

/// Collation ids by name.
pub type CollationIds = HashMap<String, u16>;

/// Reads all collations of a server. This is a separate query because MariaDB rebuilds the list for each
/// column that it is joined to, which costs more than reading the rest of a table's definition.
///
/// # Errors
/// The server does not respond.
pub async fn read(conn: &mut Conn) -> Result<CollationIds, mysql_async::Error> {
    let collations = conn.dialect().collations();
    let ids: Vec<(String, u64)> = conn.query(collations).await?;
    Ok(ids.into_iter().filter_map(|(name, id)| Some((name, u16::try_from(id).ok()?))).collect())
}

/// A cache of collation ids. A name has the same id on all servers of one flavour.
#[derive(Debug, Default)]
pub struct CollationCache(RwLock<Arc<CollationIds>>);

impl CollationCache {
    /// Returns a map that includes these names, and reloads it if one is missing. Names that the server does
    /// not know are absent.
    ///
    /// # Errors
    /// The server does not respond.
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
