//! Handles `weft migrate` and the details of `weft held list`. The node that receives a request collects the
//! replies of the nodes that serve the instances.
//!
//! | Module | Purpose |
//! |---|---|
//! | `requests` | The requests to those nodes, and their handlers. |
//! | `progress` | Follows a migration from site to site. |
//! | `held` | Adds the sizes of held tables, and the statements that wait for them. |

mod held;
mod progress;
mod requests;

use std::collections::HashMap;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::shared_cell::SharedCell;
use weft_core::apply::hold::approval::Approval;
use weft_core::common::scn::Scn;

use crate::admin::CommandError;
use crate::admin::migrations::{Migration, MigrationProgress, Migrations, NewApproval, Renewal};
use crate::node::peers::forward::{InstanceRouter, other_release};
pub use requests::{MigrationReply, MigrationRequest};

pub struct NodeMigrations {
    pub router: InstanceRouter,
    /// By the id of a migration and a relaying instance: an SCN of that instance up to which it has logged the whole
    /// migration. Without this, the sites after a busy relay would chase the end of its binlog. Losing it is harmless.
    relayed: SharedCell<HashMap<(String, String), Scn>>,
}

impl NodeMigrations {
    pub fn new(router: InstanceRouter) -> NodeMigrations {
        NodeMigrations { router, relayed: SharedCell::default() }
    }

    async fn approval(&self, instance: &str, request: MigrationRequest) -> Result<Approval, CommandError> {
        match self.router.ask(instance.to_owned(), request).await? {
            MigrationReply::Approval(approval) => Ok(approval),
            _ => Err(other_release()),
        }
    }
}

impl Migrations for NodeMigrations {
    fn start(
        &self,
        instance: String,
        request: NewApproval,
    ) -> BoxFuture<'_, Result<Migration, CommandError>> {
        // The id is chosen before the request is sent, because a request may arrive twice.
        let request = MigrationRequest::Start(format!("{:016x}", rand::random::<u64>()), request);
        async move { Ok(Migration::of(&instance, self.approval(&instance, request).await?)) }.boxed()
    }

    fn renew(&self, instance: String, renewal: Renewal) -> BoxFuture<'_, Result<Migration, CommandError>> {
        let request = MigrationRequest::Renew(renewal);
        async move { Ok(Migration::of(&instance, self.approval(&instance, request).await?)) }.boxed()
    }

    fn progress(
        &self,
        instance: String,
        id: String,
    ) -> BoxFuture<'_, Result<MigrationProgress, CommandError>> {
        async move {
            let approval = self.approval(&instance, MigrationRequest::Get(id)).await?;
            self.follow(&instance, approval).await
        }
        .boxed()
    }
}
