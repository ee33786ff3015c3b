//! Implements the copier's `CopySession` port by delegating to [`TableSession`].

use futures::{FutureExt, TryFutureExt};
use weft_actors::copier::ports::{CopySession, SessionFuture};
use weft_core::apply::copy::job::{StoredJob, StoredJobs, TableJob};
use weft_core::common::instance::DirectionName;
use weft_core::common::tables::{NameCase, TableFilter, TableName};
use weft_core::common::time::Micros;

use super::TableSession;

impl CopySession for TableSession {
    fn jobs<'a>(&'a mut self, of: &'a DirectionName) -> SessionFuture<'a, StoredJobs> {
        TableSession::jobs(self, of).boxed()
    }

    fn order<'a>(
        &'a mut self,
        of: &'a DirectionName,
        jobs: &'a [TableJob],
        planned: Option<&'a TableFilter>,
    ) -> SessionFuture<'a, ()> {
        TableSession::order(self, of, jobs, planned).boxed()
    }

    fn save<'a>(&'a mut self, of: &'a DirectionName, job: &'a StoredJob) -> SessionFuture<'a, ()> {
        TableSession::save(self, of, job).boxed()
    }

    fn forget_if_missing<'a>(
        &'a mut self,
        of: &'a DirectionName,
        job: &'a StoredJob,
    ) -> SessionFuture<'a, bool> {
        TableSession::forget_if_missing(self, of, job).boxed()
    }

    fn has_evicted<'a>(&'a mut self, of: &'a DirectionName, table: &'a TableName) -> SessionFuture<'a, bool> {
        TableSession::has_evicted(self, of, table).boxed()
    }

    fn create<'a>(
        &'a mut self,
        table: &'a TableName,
        statement: &'a str,
        collation: &'a str,
    ) -> SessionFuture<'a, ()> {
        TableSession::create(self, table, statement, collation).map_ok(|_| ()).boxed()
    }

    fn set_aside<'a>(&'a mut self, table: &'a TableName, aside: &'a TableName) -> SessionFuture<'a, ()> {
        TableSession::set_aside(self, table, aside).boxed()
    }

    fn count_from<'a>(&'a mut self, table: &'a TableName, number: u64) -> SessionFuture<'a, ()> {
        TableSession::count_from(self, table, number).boxed()
    }

    fn name_case(&mut self) -> SessionFuture<'_, NameCase> {
        TableSession::name_case(self).boxed()
    }

    fn packet_bytes(&mut self) -> SessionFuture<'_, u64> {
        TableSession::packet_bytes(self).boxed()
    }

    fn clock(&mut self) -> SessionFuture<'_, Micros> {
        TableSession::clock(self).boxed()
    }
}
