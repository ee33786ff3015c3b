//! Reads the existing rows of a shape, one page at a time and without locks.
//!
//! The source commits a barrier, selects the page, and then takes a fence. So the page shows the table at some moment between
//! the client's position and the fence. Every row that changed in that time is taken from the window instead.

use std::sync::Arc;

use hashbrown::HashMap;
use tokio::time::{Instant, sleep};
use weft_core::common::scn::Scn;
use weft_core::outputs::feed::change::RowOperation;
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::error::{GatewayError, ResetReason};
use weft_core::outputs::gateway::merge::{RowDelta, ShapeChanges};
use weft_core::outputs::gateway::offset::{PageCursor, ShapeOffset};
use weft_core::outputs::gateway::row::ShapeRow;
use weft_core::outputs::gateway::shape::Shape;
use weft_core::outputs::gateway::source::{PageQuery, SourceContent, SourceRequest};

use super::{AppReads, wake};

impl AppReads {
    /// Reads the first page, or the page after a position and a key.
    pub(in crate::gateway) async fn page(
        &self,
        shape: &Arc<Shape>,
        claims: &Claims,
        from: Option<(Scn, PageCursor)>,
    ) -> Result<(ShapeChanges, ShapeOffset), GatewayError> {
        let turn = self.admission.snapshot_turn(claims.subject()).await?;
        let (began, is_first) = (Instant::now(), from.is_none());
        let (after, cursor) = from.unzip();
        let after = after.unwrap_or_else(|| self.window().position().scn);
        self.window().covers(shape, after)?;
        let reply = self.ask(SourceRequest::Page(PageQuery::new(shape, cursor))).await?;
        drop(turn);
        if !is_first {
            let pause = self.source.pause_after(began.elapsed());
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
        self.reach(reply.fence).await?;
        let (candidates, position) = self.candidates(shape, after)?;
        let page = match reply.content {
            SourceContent::Page(page) => page.rows(&shape.layout).map(|rows| (rows, page.next)),
            _ => None,
        };
        // The window has seen no DDL, so the table was changed without logging.
        let Some((rows, cursor)) = page else {
            let woken = self.window().discard_layout(shape);
            wake(woken);
            return Err(ResetReason::Schema.into());
        };
        self.snapshots.increment(is_first.into());
        Ok((candidates.merge_page(rows)?, ShapeOffset { position, cursor }))
    }

    /// Takes a whole snapshot. Returns its rows in no particular order, and the position at which the shape had them.
    ///
    /// # Errors
    /// The shape has more than `rows_max` rows, must be opened again, or cannot be read now.
    pub async fn rows(
        &self,
        shape: &Arc<Shape>,
        claims: &Claims,
        rows_max: usize,
    ) -> Result<(Vec<Arc<ShapeRow>>, Scn), GatewayError> {
        let (mut rows, mut from) = (HashMap::new(), None);
        loop {
            let (changes, ShapeOffset { position, cursor }) =
                Box::pin(self.page(shape, claims, from)).await?;
            for RowDelta { operation, row } in changes.rows {
                match operation {
                    RowOperation::Delete => rows.remove(row.key()),
                    _ => rows.insert(row.key().to_owned(), row),
                };
            }
            if rows.len() > rows_max {
                return Err(GatewayError::TooLarge(format!("the query selects more than {rows_max} rows")));
            }
            match cursor {
                Some(cursor) => from = Some((position.scn, cursor)),
                None => return Ok((rows.into_values().collect(), position.scn)),
            }
        }
    }
}
