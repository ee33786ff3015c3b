//! A shape is what one client follows: a table, some of its columns, and the rows that both the read rule and the
//! client's own condition admit.

use std::sync::Arc;

use hashbrown::HashMap;

use super::condition::{BoundCondition, SqlCondition};
use super::error::GatewayError;
use super::index::{IndexKeys, condition_keys};
use super::layout::TableLayout;
use super::row::ShapeRow;
use crate::common::scn::Scn;
use crate::transport::filter::transform::parse::Expr;

/// A shape as a client asks for it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShapeRequest {
    /// `schema.table`, or the name alone.
    pub table: String,
    /// `None` means all exposed columns.
    pub columns: Option<Vec<String>>,
    pub filter: Option<Expr>,
}

#[derive(Debug)]
pub struct Shape {
    pub layout: Arc<TableLayout>,
    /// Indexes into the layout, in ascending order.
    pub columns: Vec<usize>,
    rule: Arc<BoundCondition>,
    filter: Option<BoundCondition>,
    /// `None` if every change of the table must be checked.
    pub(super) keys: Option<IndexKeys>,
    /// The shapes of the rule's subqueries, each with the position at which its values were filled in.
    pub(super) memberships: Vec<(Arc<Shape>, Scn)>,
}

impl Shape {
    /// `rule` must be tied to the layout's version.
    ///
    /// # Errors
    /// The request names a column that is hidden or missing, omits the key, or has a value that does not fit its column.
    pub fn new(
        layout: Arc<TableLayout>,
        request: &ShapeRequest,
        rule: Arc<BoundCondition>,
        memberships: Vec<(Arc<Shape>, Scn)>,
    ) -> Result<Shape, GatewayError> {
        let exposed = |name: &str| {
            let found = layout.exposed_column(name);
            found.ok_or_else(|| GatewayError::Invalid(format!("the table has no column {name}")))
        };
        let mut columns: Vec<usize> = match &request.columns {
            Some(names) => names.iter().map(|name| exposed(name)).collect::<Result<_, _>>()?,
            None => (0..layout.exposed).collect(),
        };
        columns.sort_unstable();
        columns.dedup();
        if let Some(at) = layout.key().find(|at| request.columns.is_some() && !columns.contains(at)) {
            let name = &layout.version.columns[at].name;
            return Err(GatewayError::Invalid(format!("columns must include the primary key column {name}")));
        }
        let mut filter = None;
        if let Some(expr) = &request.filter {
            let mut named = Ok(0);
            expr.for_each_column(&mut |name| named = named.clone().and_then(|_| exposed(name)));
            named?;
            let bound = BoundCondition::new(expr.clone(), &layout.version);
            filter = Some(bound.map_err(|error| GatewayError::Invalid(error.to_string()))?);
        }
        let conditions: Vec<&Expr> = filter.iter().chain([&*rule]).map(BoundCondition::expr).collect();
        let keys = condition_keys(&layout, &conditions);
        Ok(Shape { layout, columns, rule, filter, keys, memberships })
    }

    pub fn contains(&self, row: &ShapeRow) -> bool {
        let holds = |condition: &BoundCondition| condition.holds(&row.layout().version.columns, row.image());
        self.filter.as_ref().is_none_or(holds) && holds(&self.rule)
    }

    /// The SQL that selects the shape's rows.
    pub fn sql(&self) -> SqlCondition {
        let rule = self.rule.sql(&self.layout.version);
        match &self.filter {
            Some(filter) => rule.and(filter.sql(&self.layout.version)),
            None => rule,
        }
    }

    /// A text that is the same for shapes with the same rows, whatever their columns.
    pub fn condition_text(&self) -> String {
        format!("{:?} {:?}", self.rule.expr(), self.filter.as_ref().map(BoundCondition::expr))
    }

    /// This shape, and those of its subqueries.
    pub(super) fn with_memberships(&self) -> impl Iterator<Item = &Shape> {
        [self].into_iter().chain(self.memberships.iter().map(|(shape, _)| &**shape))
    }
}

/// Lets all shapes of a user share one copy of a rule, which may have a thousand values.
#[derive(Debug, Default)]
pub struct SharedRules {
    /// By the table's number and the rule's condition.
    rules: HashMap<(usize, Expr), Arc<BoundCondition>>,
    /// Unused rules are dropped when there are this many.
    prune_at: usize,
}

impl SharedRules {
    pub fn share(&mut self, layout: &TableLayout, rule: BoundCondition) -> Arc<BoundCondition> {
        if self.rules.len() >= self.prune_at {
            self.rules.retain(|_, rule| Arc::strong_count(rule) > 1);
            self.prune_at = 2 * self.rules.len() + 64;
        }
        let key = (layout.number, rule.expr().clone());
        // After DDL, the same condition may compare differently.
        if let Some(known) = self.rules.get(&key).filter(|known| ***known == rule) {
            return known.clone();
        }
        let rule = Arc::new(rule);
        self.rules.insert(key, rule.clone());
        rule
    }
}
