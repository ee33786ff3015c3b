//! Three members whose statements and rows are given to a [`MergedSchema`].

use weft_core::apply::applier::printed;
use weft_core::capture::binlog::classify::{Statement, classify};
use weft_core::capture::binlog::image::Values;
use weft_core::capture::binlog::pack::{self, MapHead};
use weft_core::capture::binlog::table_map::TableMap;
use weft_core::common::catalog::sql_type::SqlType;
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::flavour::Flavour;
use weft_core::common::tables::{TableFilter, TableName};
use weft_core::outputs::global::route::{GlobalRoute, GlobalRoutes};
use weft_core::outputs::global::schema::{
    LoggedStatement, MemberTables, MergedRows, MergedSchema, ServerTraits,
};

pub const MEMBERS: [&str; 3] = ["s1", "s2", "s3"];
const FLAVOUR: Flavour = Flavour::MariaDb;
const UTF8MB4: u16 = 45;

pub fn routes() -> GlobalRoutes {
    let to = Some(TableName::new("shop", "t"));
    let list = vec![GlobalRoute { tables: TableFilter::new(["shop.t_?"]), to, only_from: None }];
    GlobalRoutes { tables: TableFilter::new(["shop.*"]), list }
}

/// A member with these tables of the schema `shop`, each with its elements.
pub fn member(tables: &[(&str, &str)]) -> MemberTables {
    let collation = "utf8mb4_general_ci".to_owned();
    let server = ServerTraits {
        collation_ids: [(collation.clone(), UTF8MB4), ("latin1_swedish_ci".to_owned(), 8)].into(),
        default_collations: [
            ("utf8mb4".to_owned(), collation.clone()),
            ("latin1".to_owned(), "latin1_swedish_ci".to_owned()),
        ]
        .into(),
        ..ServerTraits::of(FLAVOUR)
    };
    let table = |(name, elements): &(&str, &str)| {
        (
            TableName::new("shop", *name),
            format!("CREATE TABLE t ({elements}) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4"),
        )
    };
    MemberTables {
        server,
        collation,
        schemas: Default::default(),
        tables: tables.iter().map(table).collect(),
    }
}

/// Without quotes and the usual collation, so that tests are easy to read.
pub fn brief(log: Vec<LoggedStatement>) -> Vec<String> {
    let brief = |one: LoggedStatement| {
        let sql = one.sql.replace('`', "").replace(" CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci", "");
        Vec::from_iter(sql.split_whitespace()).join(" ").replace("ALTER TABLE shop.t ", "")
    };
    log.into_iter().map(brief).collect()
}

pub struct Shards(pub MergedSchema);

impl Shards {
    /// Member `i` has the table `shop.t_i`.
    pub fn with(elements: &str) -> Shards {
        let mut schema = MergedSchema::new(routes());
        for (number, name) in MEMBERS.iter().enumerate() {
            schema.join(name, member(&[(format!("t_{number}").as_str(), elements)]));
        }
        Shards(schema)
    }

    /// `@` stands for the member's table.
    pub fn run(&mut self, shard: usize, sql: &str) -> Vec<String> {
        let Statement::Ddl(ddl) = classify("shop", &sql.replace('@', &format!("t_{shard}"))) else {
            panic!("{sql} is not DDL")
        };
        brief(self.0.statement(MEMBERS[shard], &ddl))
    }

    /// What is logged as the statement reaches each member, with the statements of one step joined by `;`.
    pub fn roll(&mut self, sql: &str) -> [String; 3] {
        [0, 1, 2].map(|shard| self.run(shard, sql).join("; "))
    }

    /// A row in the log as `name=value`, from its columns at the shard as `name type=value`.
    pub fn row(&mut self, shard: usize, cells: &[&str]) -> Result<String, String> {
        let (mut columns, mut values) = (Vec::new(), Vec::new());
        for cell in cells {
            let (definition, value) = cell.split_once('=').expect("it has a value");
            let (name, column_type) = definition.split_once(' ').expect("it has a type");
            columns.push(column(name, column_type));
            values.push((value != "NULL").then(|| value.as_bytes().to_vec()));
        }
        let image = pack::image(&columns, &values, |_| false).expect("the values fit");
        let bytes =
            |column: &Column| Vec::from_iter(column.labels.iter().map(|label| label.clone().into_bytes()));
        let labels: Vec<_> = columns.iter().map(bytes).collect();
        let name = TableName::new("shop", format!("t_{shard}"));
        let version = TableVersion {
            name,
            columns,
            primary_key: vec![0],
            unique_keys: vec![],
            foreign_keys: vec![],
            exact: true,
        };
        let head = MapHead { flavour: FLAVOUR, server_id: 1, timestamp: 0, has_hidden_key: false };
        let plan = self.0.rows(MEMBERS[shard], &version, &pack::table_map_of_typed(&version, &labels, head));
        let MergedRows::Write(writer) = plan.map_err(|stop| stop.to_string())? else {
            return Ok("omitted".to_owned());
        };
        let mut logged = Vec::new();
        match &writer.conversion {
            Some(conversion) => conversion.convert(&image, &mut logged).expect("the image is the table's"),
            None => logged = image,
        }
        let merged = TableMap::parse_of(&writer.table_map, FLAVOUR).expect("a table map");
        let merged = merged.to_table_version(None).expect("it names its columns");
        assert_eq!(merged.name.to_string(), "shop.t");
        let cells = Values::new(&merged.columns, &logged).zip(&merged.columns).map(|(value, column)| {
            let text = printed::text(&value.expect("the image fits the table map"), column);
            format!("{}={}", column.name, text.as_deref().unwrap_or("NULL"))
        });
        Ok(Vec::from_iter(cells).join(" "))
    }
}

fn column(name: &str, column_type: &str) -> Column {
    let kind = SqlType::read(column_type);
    let column = Column {
        name: name.to_owned(),
        type_code: 0,
        meta: 0,
        nullable: true,
        unsigned: kind.unsigned,
        collation: if kind.characters().is_some() || kind.is_labelled() { UTF8MB4 } else { 0 },
        column_type: Some(column_type.to_owned()),
        default: None,
        generated: false,
        labels: kind.labels(),
    };
    pack::typed(&column, FLAVOUR).expect("a known type")
}
