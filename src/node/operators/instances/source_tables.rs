//! Implements the port [`SourceTables`], through which a direction asks about tables at other instances while
//! it handles DDL. Each call becomes a request to the node that serves that instance.

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::Deserialize;
use weft_actors::copier::sites::{CopyRequest, DirectionRequest};
use weft_actors::ports::holding::{SourceTables, TableAtServer};
use weft_core::apply::applier::rekey::RenameProgress;
use weft_core::apply::copy::job::{CopyConditions, TableJob};
use weft_core::apply::hold::approval::Coverage;
use weft_core::capture::ddl::objects::definition::{ObjectListing, ObjectRequest};
use weft_core::capture::ddl::origin::StatementId;
use weft_core::common::instance::DirectionName;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::common::time::Micros;

use super::{InstanceQueries, InstanceQuery, InstanceReply};
use crate::copy::route::CopyRoute;
use crate::node::operators::migrations::{MigrationReply, MigrationRequest};
use crate::node::operators::new_tables;
use crate::node::peers::forward::other_release;

impl SourceTables for InstanceQueries {
    fn objects<'a>(
        &'a self,
        instance: &'a str,
        question: &'a ObjectRequest,
    ) -> BoxFuture<'a, Result<ObjectListing, String>> {
        async move {
            let answer = self.0.ask(instance.to_owned(), CopyRequest::Objects(question.clone())).await;
            let look = answer.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
            ObjectListing::deserialize(look).map_err(|_| other_release().to_string())
        }
        .boxed()
    }

    fn copy_missing<'a>(
        &'a self,
        direction: &'a DirectionName,
        tables: &'a [TableName],
        are_new: bool,
    ) -> BoxFuture<'a, Result<Vec<TableName>, String>> {
        async move {
            new_tables::order(&self.0, self, direction, tables, are_new)
                .await
                .map_err(|error| error.to_string())
        }
        .boxed()
    }

    fn coverage<'a>(
        &'a self,
        statement: StatementId,
        tables: &'a [TableName],
        destroys: bool,
    ) -> BoxFuture<'a, Result<Coverage, String>> {
        let deployment = self.0.current.get().neighbours.deployment.clone();
        let origin =
            deployment.instances.values().find(|one| one.id == statement.origin).map(|one| one.name.clone());
        async move {
            let Some(origin) = origin else { return Ok(Coverage::NotApproved) };
            let request =
                MigrationRequest::Coverage { scn: statement.scn, tables: tables.to_vec(), destroys };
            match self.0.ask(origin, request).await {
                Ok(MigrationReply::Coverage(coverage)) => Ok(coverage),
                other => Err(other.err().unwrap_or_else(other_release).to_string()),
            }
        }
        .boxed()
    }

    fn look<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        time: Micros,
    ) -> BoxFuture<'a, Result<TableAtServer, String>> {
        async move {
            match self.0.ask(instance.to_owned(), InstanceQuery::Look(table.clone(), time)).await {
                Ok(InstanceReply::Look(look)) => Ok(look),
                other => Err(other.err().unwrap_or_else(other_release).to_string()),
            }
        }
        .boxed()
    }

    fn altered_by<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        since: Scn,
    ) -> BoxFuture<'a, Result<Vec<InstanceId>, String>> {
        async move {
            match self
                .0
                .ask(instance.to_owned(), InstanceQuery::AlteredBy(table.clone(), since.to_string()))
                .await
            {
                Ok(InstanceReply::AlteredBy(origins)) => Ok(origins.into_iter().map(InstanceId).collect()),
                other => Err(other.err().unwrap_or_else(other_release).to_string()),
            }
        }
        .boxed()
    }

    fn rename_progress<'a>(
        &'a self,
        direction: &'a DirectionName,
        table: &'a TableName,
        scns: (Scn, Scn),
    ) -> BoxFuture<'a, Result<RenameProgress, String>> {
        async move {
            match self
                .0
                .ask(
                    direction.from.clone(),
                    InstanceQuery::RenameProgress(direction.clone(), table.clone(), scns),
                )
                .await
            {
                Ok(InstanceReply::RenameProgress(answer)) => Ok(answer),
                other => Err(other.err().unwrap_or_else(other_release).to_string()),
            }
        }
        .boxed()
    }

    fn has_seen<'a>(
        &'a self,
        instance: &'a str,
        table: &'a TableName,
        scn: Scn,
    ) -> BoxFuture<'a, Result<bool, String>> {
        async move {
            match self.0.ask(instance.to_owned(), InstanceQuery::HasSeen(table.clone(), scn)).await {
                Ok(InstanceReply::HasSeen(answer)) => Ok(answer),
                other => Err(other.err().unwrap_or_else(other_release).to_string()),
            }
        }
        .boxed()
    }

    fn order_copy<'a>(
        &'a self,
        direction: &'a DirectionName,
        tables: &'a [TableName],
        statement: Scn,
        source_is_right: bool,
    ) -> BoxFuture<'a, Result<(), String>> {
        async move {
            let deployment = self.0.current.get().neighbours.deployment.clone();
            let route = CopyRoute::find(&deployment, &direction.channel, &direction.to)
                .ok_or_else(|| format!("{direction} is no longer configured"))?;
            // Neither table is counted first, so it is both filled and compared.
            let job = |table: &TableName| {
                let terms = CopyConditions { is_shared: true, ..route.terms(table) };
                let right = source_is_right.then(|| direction.from.clone());
                TableJob {
                    right,
                    followed_to: Some(statement),
                    ..TableJob::plan(table.clone(), route.target_of(table), (0, Some(0)), terms)
                }
            };
            let order = DirectionRequest::Order(tables.iter().map(job).collect());
            let answer =
                self.0.ask(direction.to.clone(), CopyRequest::Direction(direction.clone(), order)).await;
            answer.map_err(|error| error.to_string())?.map(drop).map_err(|error| error.to_string())
        }
        .boxed()
    }
}
