//! The database sessions with which the capturing node reads an application's snapshots, for all nodes of its site.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use weft_actors::gateway::shared_call::SharedCall;
use weft_actors::ports::TargetError;
use weft_actors::shared_cell::SharedCell;
use weft_core::common::scn::LogPosition;
use weft_core::outputs::gateway::source::{SourceContent, SourceRequest};

use super::TableSession;
use super::shape_pages::PageSession;
use crate::servers::{Primary, Servers};

const WARN_EVERY: Duration = Duration::from_secs(60);

/// What was read, the server's id, and the end of its binlog afterwards.
pub type ShapeRead = (SourceContent, (u32, LogPosition));

/// Sessions are opened when they are first needed, and then kept.
pub struct ShapeSessions {
    /// The instance's full name.
    pub instance: String,
    servers: Arc<Servers>,
    permits: Semaphore,
    /// A request takes a session out, and does not put it back if it fails or is cancelled.
    idle: Mutex<Vec<(Primary, PageSession)>>,
    barriers: SharedCall<()>,
    warned: SharedCell<Option<Instant>>,
}

impl ShapeSessions {
    pub fn new(instance: &str, servers: Arc<Servers>, sessions_max: usize) -> ShapeSessions {
        let (instance, permits) = (instance.to_owned(), Semaphore::new(sessions_max.max(1)));
        ShapeSessions {
            instance,
            servers,
            permits,
            idle: Mutex::default(),
            barriers: SharedCall::default(),
            warned: SharedCell::new(None),
        }
    }

    /// Whether a failure should be logged. Thousands of clients may be retrying.
    pub fn is_warning_due(&self) -> bool {
        self.warned.update(|warned| {
            let is_due = warned.is_none_or(|then| then.elapsed() >= WARN_EVERY);
            if is_due {
                *warned = Some(Instant::now());
            }
            is_due
        })
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Primary, PageSession)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// # Errors
    /// The server does not respond, is read-only, or rejects the query.
    pub async fn read(&self, request: &SourceRequest) -> Result<ShapeRead, TargetError> {
        let (_permit, primary) = (self.permits.acquire().await, self.servers.primary());
        let reused = self.idle().pop().filter(|(of, _)| *of == primary);
        if let Some((_, session)) = reused {
            match self.read_in(primary.clone(), session, request).await {
                // The server may have closed the idle session.
                Err(TargetError::Unreachable(_)) => {}
                read => return read,
            }
        }
        let session =
            PageSession::new(TableSession::open(primary.endpoint.clone(), &self.instance).await?).await?;
        self.read_in(primary, session, request).await
    }

    async fn read_in(
        &self,
        of: Primary,
        mut own: PageSession,
        request: &SourceRequest,
    ) -> Result<ShapeRead, TargetError> {
        let content = match request {
            SourceRequest::Fence => SourceContent::Nothing,
            SourceRequest::Describe(table) => own.describe(table).await?,
            SourceRequest::Page(query) => {
                self.barriers.run(own.session.see_all_that_is_logged()).await?;
                own.page(query).await?
            }
        };
        let position = own.session.position().await?;
        // After a refusal, a transaction may still be open.
        if !matches!(content, SourceContent::Missing(_)) {
            self.idle().push((of, own));
        }
        Ok((content, position))
    }
}
