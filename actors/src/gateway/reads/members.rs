//! Keeps the results of the users' membership subqueries. Only a user's first request asks the database. Later ones bring the
//! result up to date from the window.

use std::sync::Arc;

use hashbrown::HashMap;
use weft_core::common::scn::Scn;
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::error::GatewayError;
use weft_core::outputs::gateway::membership::{MEMBER_ROWS_MAX, MemberRows, member_shape};
use weft_core::outputs::gateway::rule::MemberValues;
use weft_core::outputs::gateway::shape::Shape;
use weft_core::transport::filter::transform::parse::Subquery;

use super::AppReads;
use crate::gateway::admission::lock;

/// The weight of one generation of the cache, which is about 50 MiB. A row weighs 1.
const GENERATION_WEIGHT_MAX: usize = 500_000;
const ENTRY_WEIGHT: usize = 10;

/// The table's number, the selected column, and the condition.
type MemberKey = (usize, String, String);
type MemberEntry = Arc<tokio::sync::Mutex<Option<MemberRows>>>;

/// An entry that is not used during a whole generation is dropped.
#[derive(Default)]
pub(super) struct MemberCache {
    current: HashMap<MemberKey, MemberEntry>,
    previous: HashMap<MemberKey, MemberEntry>,
    weight: usize,
}

impl MemberCache {
    /// Also returns whether the entry is new in this generation, so that its rows must be added to the weight.
    fn entry(&mut self, key: MemberKey) -> (MemberEntry, bool) {
        if let Some(entry) = self.current.get(&key) {
            return (entry.clone(), false);
        }
        let entry = self.previous.remove(&key).unwrap_or_default();
        if self.weight > GENERATION_WEIGHT_MAX {
            (self.previous, self.weight) = (std::mem::take(&mut self.current), 0);
        }
        self.weight += ENTRY_WEIGHT;
        self.current.insert(key, entry.clone());
        (entry, true)
    }
}

impl AppReads {
    /// Returns the subquery's values for a user, its shape, and the position at which it had those values.
    pub(super) async fn member_values(
        &self,
        subquery: &Subquery,
        claims: &Claims,
    ) -> Result<(MemberValues, (Arc<Shape>, Scn)), GatewayError> {
        let shape = Arc::new(member_shape(subquery, self.layout(&subquery.table).await?, claims)?);
        let key = (shape.layout.number, subquery.column.clone(), shape.condition_text());
        let (entry, is_new) = lock(&self.members).entry(key);
        let mut entry = entry.lock().await;
        let advanced = entry.take().and_then(|mut known| {
            let (changes, position) = self.changes(&known.shape, known.position).ok()?;
            known.advance(&changes.rows, position.scn);
            Some(known)
        });
        let members = match advanced {
            Some(known) => known,
            None => {
                let (rows, position) =
                    self.rows(&shape, claims, MEMBER_ROWS_MAX).await.map_err(|error| match error {
                        GatewayError::TooLarge(_) => {
                            GatewayError::Forbidden("the user has too many memberships".to_owned())
                        }
                        other => other,
                    })?;
                MemberRows::new(subquery, shape, &rows, position)
            }
        };
        let members = entry.insert(members);
        if is_new {
            lock(&self.members).weight += members.row_count();
        }
        Ok((members.values()?, (members.shape.clone(), members.position)))
    }
}
