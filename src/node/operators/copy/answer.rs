//! Handles the requests of a copy at the node that serves its source or target, such as inspecting tables and
//! starting or stopping jobs. The copy itself may run on any node.

use std::time::Duration;

use futures::FutureExt;
use serde_json::{Value, json};
use weft_actors::binlog::chunk::captured_up_to;
use weft_actors::binlog::gap;
use weft_actors::copier::book::CopyBook;
use weft_actors::copier::sites::{CopyRequest, DirectionRequest};
use weft_actors::node::fill::CopyError;
use weft_actors::node::post::Post;
use weft_core::copy::moves::TableMoves;
use weft_core::instance::DirectionName;
use weft_core::tables::TableFilter;
use weft_mysql::apply::table_session::TableSession;

use crate::admin::CommandError;
use crate::copy::instance::ServedInstance;
use crate::copy::questions::answer_question;
use crate::copy::route::CopyRoute;
use crate::node::peers::forward::{InstanceRequest, capture_is_behind, refused};
use crate::node::rpc::RequestKind;
use crate::node::runtime::Runtime;

/// This is slightly shorter than the timeout of the requesting node.
pub const SILENCE_MAX: Duration = Duration::from_secs(50);

impl InstanceRequest for CopyRequest {
    const KIND: RequestKind = RequestKind::Copies;
    const IS_SLOW: bool = true;
    type Answer = Result<Value, CopyError>;

    fn is_for(&self, runtime: &Runtime, instance: &str) -> bool {
        runtime.serves(instance)
    }

    async fn answer(self, runtime: &Runtime, instance: &str) -> Result<Self::Answer, CommandError> {
        let silent = || refused(format!("{instance} does not respond"));
        let post = runtime.served(instance).ok_or_else(silent)?;
        tokio::time::timeout(SILENCE_MAX, carry_out(self, runtime, post).boxed()).await.map_err(|_| silent())
    }
}

async fn carry_out(request: CopyRequest, runtime: &Runtime, post: &Post) -> Result<Value, CopyError> {
    let capture = || post.captured.as_ref().map(|captured| &*captured.args).ok_or_else(|| disagrees(post));
    Ok(match request {
        CopyRequest::Look { channel, tables, question } => {
            require_captured(runtime, post, &channel, &tables)?;
            let catalog = capture().map(|capture| capture.buffer.catalog()).unwrap_or_default();
            answer_question(&question, &mut open(runtime, post).await?, &tables, &catalog).await?
        }
        CopyRequest::NewestVersion => json!(capture()?.ledger.newest_time()),
        CopyRequest::Tip => json!(gap::tip_behind(capture()?).ok_or_else(|| not_captured(post))?),
        CopyRequest::Moves(_) if capture()?.board.get().is_at_gap() => Value::Null,
        CopyRequest::Moves(after) => {
            let mut session = open(runtime, post).await?;
            let upto = captured_up_to(capture()?, session.position().await?)
                .await
                .ok_or_else(|| not_captured(post))?;
            let case = session.name_case().await?;
            json!(TableMoves::of(&capture()?.buffer.catalog(), case, after.unwrap_or(upto), upto))
        }
        CopyRequest::Objects(question) => {
            let endpoint = runtime.servers[&post.instance].primary().endpoint;
            let look = weft_mysql::objects::at(&endpoint, &question).await;
            json!(look.map_err(|why| CopyError::Waits(format!("{}: {why}", post.instance)))?)
        }
        CopyRequest::List => {
            let books = runtime.books.iter().filter(|book| book.direction.to == post.instance);
            json!(books.map(CopyBook::report).collect::<Vec<_>>())
        }
        CopyRequest::Direction(name, request) => of_direction(runtime, post, &name, request).await?,
    })
}

async fn of_direction(
    runtime: &Runtime,
    post: &Post,
    name: &DirectionName,
    request: DirectionRequest,
) -> Result<Value, CopyError> {
    let route = CopyRoute::find(&runtime.neighbours.deployment, &name.channel, &name.to);
    let book = runtime.books.iter().find(|book| book.direction.name() == *name);
    let (route, book) = route.zip(book).ok_or_else(|| disagrees(post))?;
    Ok(match request {
        DirectionRequest::Order(jobs) => {
            json!(book.order(&route, &mut open(runtime, post).await?, jobs, None).await?)
        }
        DirectionRequest::Stop(table) => {
            json!(book.stop(&route, &mut open(runtime, post).await?, table.as_deref()).await?)
        }
        DirectionRequest::Approve(table) => {
            json!(book.approve(&route, &mut open(runtime, post).await?, table.as_deref()).await?)
        }
        DirectionRequest::IsFilling(table) => json!(book.is_filling(&table)),
        DirectionRequest::IsAtGap => json!(book.direction.is_at_gap()),
        DirectionRequest::Reach(tip) => {
            json!(book.direction.reach(tip).await.map_err(CopyError::Interrupted)?)
        }
    })
}

async fn open(runtime: &Runtime, post: &Post) -> Result<TableSession, CopyError> {
    ServedInstance { post, servers: &runtime.servers[&post.instance] }.open().await
}

/// Fails unless every future write to these tables will be captured for the channel, or capture is known to
/// be stopped at a gap.
pub fn require_captured(
    runtime: &Runtime,
    post: &Post,
    channel: &str,
    tables: &TableFilter,
) -> Result<(), CopyError> {
    let known = runtime.neighbours.deployment.channels.get(channel);
    let known =
        known.filter(|known| known.tables_at(&post.instance) == *tables).ok_or_else(|| disagrees(post))?;
    let is_read = known.directions.iter().any(|direction| direction.from == post.instance);
    let Some(captured) = post.captured.as_ref().filter(|_| is_read) else { return Ok(()) };
    (captured.args.board.get().is_at_gap() || captured.args.starts.get().contains_key(channel))
        .then_some(())
        .ok_or_else(|| not_captured(post))
}

pub fn not_captured(post: &Post) -> CopyError {
    CopyError::Interrupted(capture_is_behind(&post.instance))
}

fn disagrees(post: &Post) -> CopyError {
    CopyError::Interrupted(format!(
        "the node that serves {} runs a different configuration. Run weft apply to give all sites the same \
         one",
        post.instance
    ))
}
