//! Runs the copy planner's requests about tables and schemas on one database server, and returns the replies
//! as JSON.

use std::sync::Arc;

use serde_json::{Value, json};
use weft_actors::copier::sites::TableQuestion;
use weft_actors::node::fill::CopyError;
use weft_core::capture::ddl::online_tools::helper_finder::HelperFinder;
use weft_core::common::catalog::CatalogEntry;
use weft_core::common::tables::TableFilter;

use super::source::SourceSession;

/// `catalog` is empty where the instance is not captured.
///
/// # Errors
/// The server does not answer.
pub async fn run_table_request(
    question: &TableQuestion,
    mut session: SourceSession,
    tables: &TableFilter,
    catalog: &[Arc<CatalogEntry>],
) -> Result<Value, CopyError> {
    Ok(match question {
        TableQuestion::Helpers => {
            let all = session.tables(&TableFilter::new(["*"]), &TableFilter::default()).await?;
            json!((HelperFinder::of(catalog, session.name_case().await?), all))
        }
        TableQuestion::Tables { without } => json!(session.tables(tables, without).await?),
        TableQuestion::Schemas => json!(session.into_server()?.schemas(tables).await?),
        TableQuestion::Inspect(names) => json!(session.inspect(names).await?),
        TableQuestion::IsTied(name) => json!(session.into_server()?.is_tied(name).await?),
    })
}
