//! Fuzzes the classification of SQL statements from the binlog, and their rewriting for another site.

use weft_core::capture::binlog::classify::{Statement, classify};
use weft_core::capture::ddl::online_tools::HelperTables;
use weft_core::capture::ddl::origin::StatementId;
use weft_core::capture::ddl::statement::{Locking, SchemaChange};
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::tables::NameCase;

pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let Statement::Ddl(ddl) = classify("shop", &text) else { return };
    assert_eq!(ddl.statement, text, "a statement is kept as it came");
    let id = StatementId { origin: InstanceId(1), scn: Scn::of_transaction(1, 1, 4) };
    HelperTables::before::<weft_core::common::catalog::CatalogEntry>(&[], id.scn, NameCase::Ignored)
        .take(&ddl);
    let tables = ddl.tables.clone();
    let signed = SchemaChange::read(ddl).text(id, &tables, Locking::Never);
    assert!(signed.contains(&id.to_string()), "without its signature it would come back: {signed}");
}
