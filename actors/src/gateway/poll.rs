//! Handles one request of Electric's protocol: checks the client's offset, and responds with the next page of a snapshot or
//! with the changes after the offset.

use std::sync::Arc;

use tokio::time::{Instant, timeout_at};
use weft_core::common::scn::Scn;
use weft_core::outputs::feed::position::FeedPosition;
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::electric::{ShapeQuery, response_body, schema_header};
use weft_core::outputs::gateway::error::{GatewayError, ResetReason};
use weft_core::outputs::gateway::merge::ShapeChanges;
use weft_core::outputs::gateway::offset::ShapeOffset;
use weft_core::outputs::gateway::shape::Shape;

use super::reads::AppReads;
use super::subscriber::Subscriber;

/// How often a request starts again because its table or a membership changed while it was handled.
const ATTEMPTS_MAX: usize = 5;

#[derive(Debug)]
pub struct ShapeResponse {
    /// A JSON array of messages.
    pub body: Vec<u8>,
    pub offset: String,
    pub schema: String,
    /// No further pages of a snapshot follow.
    pub is_up_to_date: bool,
}

/// Responds to a request. A live one waits for a change until the deadline.
///
/// # Errors
/// The request is refused, cannot be served now, or the client needs a new snapshot.
pub async fn poll(
    reads: &Arc<AppReads>,
    query: &ShapeQuery,
    claims: &Claims,
    deadline: Instant,
) -> Result<ShapeResponse, GatewayError> {
    reads.exposed(&query.shape, claims)?;
    let _permit = reads.admit(claims)?;
    // The first page takes a fence of its own.
    if query.is_fresh && query.offset.is_some() {
        Box::pin(reads.fence()).await?;
    }
    for _ in 0..ATTEMPTS_MAX {
        let result = attempt(reads, query, claims, deadline).await;
        if let Err(GatewayError::Reset(reason)) = &result {
            reads.resets(*reason).increment(1);
        }
        if let Some(response) = result? {
            return Ok(response);
        }
    }
    Err(GatewayError::unavailable("the table changes too quickly for a snapshot at the moment"))
}

/// Returns `None` if the shape must be opened again. That need not reset the client, so the offset is checked again.
///
/// A client erases its rows when it is reset. So that is decided only after the shape has been opened, which shows that a new
/// snapshot is possible.
async fn attempt(
    reads: &Arc<AppReads>,
    query: &ShapeQuery,
    claims: &Claims,
    deadline: Instant,
) -> Result<Option<ShapeResponse>, GatewayError> {
    reads.layout(&reads.exposed(&query.shape, claims)?.name).await?;
    let key = reads.offset_key()?;
    let verified = query.offset.as_deref().map(|text| key.verify(text));
    if let Some(Some((_, offset))) = &verified {
        reads.reach(offset.position.scn).await?;
    }
    let shape = match Box::pin(reads.shape(&query.shape, claims)).await {
        Err(GatewayError::Reset(_)) => return Ok(None),
        opened => opened?,
    };
    let tag = key.tag(&shape);
    let from = match verified {
        None => None,
        Some(None) => return Err(ResetReason::Offset.into()),
        Some(Some((signed_for, _))) if signed_for != tag => return Err(ResetReason::Rules.into()),
        Some(Some((_, offset))) => Some((Box::pin(reads.locate(&offset.position)).await?, offset.cursor)),
    };
    let is_page = from.as_ref().is_none_or(|(_, cursor)| cursor.is_some());
    let read = match from {
        Some((after, None)) => {
            let changes = match query.is_live && !query.is_fresh {
                true => next_changes(reads, &shape, after, deadline).await,
                false => reads.changes(&shape, after).map_err(GatewayError::from),
            };
            changes.map(|(changes, position)| (changes, ShapeOffset { position, cursor: None }))
        }
        from => {
            Box::pin(reads.page(&shape, claims, from.and_then(|(after, cursor)| Some((after, cursor?)))))
                .await
        }
    };
    let (changes, offset) = match read {
        Err(GatewayError::Reset(reason))
            if query.offset.is_none()
                || reason == ResetReason::Rules
                || !reads.window().is_current(&shape) =>
        {
            return Ok(None);
        }
        read => read?,
    };
    reads.count_delivered(if is_page { 0 } else { changes.rows.len() });
    Ok(Some(ShapeResponse {
        body: response_body(&shape, &changes, &offset, is_page),
        offset: key.sign(&tag, &offset),
        schema: schema_header(&shape),
        is_up_to_date: offset.cursor.is_none(),
    }))
}

/// Waits until the shape has changed after a position. At the deadline, it returns no changes and a later position.
async fn next_changes(
    reads: &Arc<AppReads>,
    shape: &Arc<Shape>,
    after: Scn,
    deadline: Instant,
) -> Result<(ShapeChanges, FeedPosition), GatewayError> {
    let subscriber = Subscriber::new(reads.clone());
    subscriber.listen(0, shape.clone(), after)?;
    loop {
        let is_due = timeout_at(deadline, subscriber.woken()).await.is_err() || Instant::now() >= deadline;
        if is_due {
            // The client must not be told that it is up to date while no changes arrive.
            reads.reach(after).await?;
        }
        let (mut news, position) = subscriber.advance();
        match news.pop() {
            Some((_, changes)) => return Ok((changes?, position)),
            None if is_due => return Ok((ShapeChanges::default(), position)),
            None => {}
        }
    }
}
