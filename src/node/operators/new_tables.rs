//! Orders the copies of tables that a direction finds missing at its target.

use weft_actors::node::fill::CopyError;
use weft_actors::ports::holding::SourceTables;
use weft_core::common::instance::DirectionName;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;

use super::repair::ServingNodes;
use crate::copy::plan::CopyPlanner;
use crate::copy::route::CopyRoute;
use crate::node::peers::forward::InstanceRouter;

/// See [`SourceTables::copy_missing`].
pub(super) async fn order(
    router: &InstanceRouter,
    instances: &dyn SourceTables,
    direction: &DirectionName,
    tables: &[TableName],
    are_new: bool,
) -> Result<Vec<TableName>, CopyError> {
    let deployment = router.current.get().neighbours.deployment.clone();
    let Some(route) = CopyRoute::find(&deployment, &direction.channel, &direction.to) else {
        return Ok(Vec::new());
    };
    let mut wanted = Vec::new();
    for table in tables {
        if !route.copies_by_itself(table) {
            continue;
        }
        // In a two-way channel, the target may have dropped or renamed the table, and the source may not have
        // followed yet.
        if !are_new && route.channel.is_two_way() {
            let statements = instances.altered_by(&direction.to, &route.target_of(table), Scn::ZERO).await;
            if !statements.map_err(CopyError::Interrupted)?.is_empty() {
                continue;
            }
        }
        wanted.push(table.clone());
    }
    if wanted.is_empty() {
        return Ok(wanted);
    }
    let sites =
        ServingNodes::new(InstanceRouter { current: router.current.clone(), rpc: router.rpc.clone() });
    CopyPlanner { route, sites: &sites }.order_missing(wanted).await
}
