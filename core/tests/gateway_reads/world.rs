//! A database and two nodes that lag independently. Transactions are logged before they become visible, windows evict
//! changes, the table is truncated, and a failover loses the end of the log. Keys compare without case.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use weft_core::outputs::gateway::app::AppSpec;
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::error::ResetReason;
use weft_core::outputs::gateway::layout::TableLayout;
use weft_core::outputs::gateway::membership::{MemberRows, member_shape};
use weft_core::outputs::gateway::row::ShapeRow;
use weft_core::outputs::gateway::shape::{Shape, ShapeRequest};
use weft_core::outputs::gateway::window::{ChangeWindow, WindowTransaction};

use crate::fixture::{self, MEMBERSHIP, position};

pub const LISTS: [u32; 3] = [7, 8, 9];
const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    pub name: String,
    pub value: u64,
    pub list: u32,
}

#[derive(Debug, Clone, Default)]
pub struct Tables {
    /// By the name in lower case.
    pub items: BTreeMap<String, Item>,
    /// The lists of the only user.
    pub lists: BTreeSet<u32>,
}

enum Logged {
    Items(Vec<(Option<Item>, Option<Item>)>),
    /// The user joins or leaves this list.
    Member(u32),
    Truncate,
}

pub type Woken = Rc<Cell<bool>>;

pub struct World {
    pub random: StdRng,
    pub spec: AppSpec,
    /// Each transaction's GTID and changes, and the tables after it.
    log: Vec<(u64, Logged, Tables)>,
    gtids: u64,
    /// The index of the last transaction that queries see.
    pub visible: usize,
    pub nodes: [ChangeWindow<Woken>; 2],
    /// As the binlog describes the tables.
    layouts: Vec<Arc<TableLayout>>,
}

impl World {
    pub fn new(seed: u64) -> World {
        let mut random = StdRng::seed_from_u64(seed);
        // The second rule cannot use the index.
        let spec = fixture::spec(["list IN $lists", "NOT list NOT IN $lists", MEMBERSHIP][seed as usize % 3]);
        let mut layouts = vec![fixture::layout(&spec, &fixture::item_table())];
        if seed % 3 == 2 {
            layouts.push(fixture::layout(&spec, &fixture::member_table()));
        }
        let nodes = [(); 2]
            .map(|()| ChangeWindow::new(layouts.len(), random.random_range(3_000..30_000), position(0, 0)));
        let first = Tables { lists: [LISTS[0]].into(), ..Tables::default() };
        let mut world = World {
            random,
            spec,
            log: vec![(0, Logged::Truncate, first)],
            gtids: 0,
            visible: 0,
            nodes,
            layouts,
        };
        (0..6).for_each(|_| world.commit());
        world
    }

    pub fn has_membership(&self) -> bool {
        self.layouts.len() > 1
    }

    pub fn tip(&self) -> usize {
        self.log.len() - 1
    }

    pub fn read_to(&self, node: usize) -> usize {
        self.nodes[node].position().scn.log_pos as usize
    }

    pub fn tables(&self, index: usize) -> &Tables {
        &self.log[index].2
    }

    fn append(&mut self, logged: Logged, tables: Tables) {
        self.gtids += 1;
        self.log.push((self.gtids, logged, tables));
    }

    fn commit(&mut self) {
        let (mut tables, mut changes) = (self.tables(self.tip()).clone(), Vec::new());
        for _ in 0..self.random.random_range(1..4) {
            let key = NAMES[self.random.random_range(0..NAMES.len())];
            let before = tables.items.remove(key);
            let name = if self.random.random_bool(0.3) { key.to_uppercase() } else { key.to_owned() };
            let (value, list) =
                (self.random.random_range(0..3), LISTS[self.random.random_range(0..LISTS.len())]);
            let after =
                (before.is_none() || self.random.random_bool(0.75)).then_some(Item { name, value, list });
            tables.items.extend(after.clone().map(|item| (key.to_owned(), item)));
            changes.push((before, after));
        }
        self.append(Logged::Items(changes), tables);
    }

    pub fn disturb(&mut self) {
        for _ in 0..self.random.random_range(0..4) {
            let (node, mut tables) = (self.random.random_range(0..2), self.tables(self.tip()).clone());
            match self.random.random_range(0..100) {
                0..55 => self.commit(),
                55..70 => self.visible = self.random.random_range(self.visible..self.log.len()),
                70..96 => {
                    let range = self.read_to(node)..self.log.len();
                    let to = self.random.random_range(range);
                    self.advance(node, to);
                }
                96..99 => {
                    let list = LISTS[self.random.random_range(0..LISTS.len())];
                    if !tables.lists.remove(&list) {
                        tables.lists.insert(list);
                    }
                    self.append(Logged::Member(list), tables);
                }
                _ => self.append(Logged::Truncate, Tables { items: BTreeMap::new(), ..tables }),
            }
        }
    }

    /// Loses up to three transactions. Later ones reuse their SCNs.
    pub fn fail_over(&mut self) {
        let keep = self.tip().saturating_sub(self.random.random_range(0..4));
        self.log.truncate(keep + 1);
        self.visible = keep;
        for node in 0..2 {
            if self.read_to(node) > keep {
                self.nodes[node].restart(position(0, 0)).iter().for_each(|woken| woken.set(true));
                self.advance(node, keep);
            }
        }
    }

    pub fn advance(&mut self, node: usize, to: usize) {
        let transactions: Vec<_> =
            (self.read_to(node) + 1..=to).map(|index| self.transaction(index)).collect();
        self.nodes[node].publish(transactions).iter().for_each(|woken| woken.set(true));
    }

    fn transaction(&self, index: usize) -> WindowTransaction {
        let (gtid, logged, tables) = &self.log[index];
        let mut transaction = WindowTransaction::new(position(index, *gtid));
        let row = |item: &Option<Item>| item.as_ref().map(|item| self.item_row(item));
        match logged {
            Logged::Items(changes) => {
                changes.iter().for_each(|(old, new)| transaction.add(0, row(old), row(new)))
            }
            Logged::Member(_) if !self.has_membership() => {}
            Logged::Member(list) if tables.lists.contains(list) => {
                transaction.add(1, None, Some(self.member_row(*list)))
            }
            Logged::Member(list) => transaction.add(1, Some(self.member_row(*list)), None),
            Logged::Truncate => transaction.reset(0, ResetReason::Schema),
        }
        transaction
    }

    pub fn item_row(&self, item: &Item) -> ShapeRow {
        fixture::row(&self.layouts[0], &[item.name.clone(), item.value.to_string(), item.list.to_string()])
    }

    fn member_row(&self, list: u32) -> ShapeRow {
        fixture::row(&self.layouts[1], &["ann".to_owned(), list.to_string()])
    }

    fn layout(&mut self, node: usize, number: usize) -> Arc<TableLayout> {
        if let Err(generation) = self.nodes[node].layout(number) {
            self.nodes[node].install(Arc::new(TableLayout::clone(&self.layouts[number])), generation);
        }
        self.nodes[node].layout(number).expect("it was installed")
    }

    /// Opens the user's shape at the node's position.
    pub fn shape(&mut self, node: usize, claims: &Claims) -> Arc<Shape> {
        let (table, layout) = (self.spec.tables[0].clone(), self.layout(node, 0));
        let (mut values, mut memberships) = (Vec::new(), Vec::new());
        for subquery in table.read.memberships() {
            let shape =
                Arc::new(member_shape(subquery, self.layout(node, 1), claims).expect("the claims fit"));
            let lists = &self.tables(self.read_to(node)).lists;
            let rows: Vec<_> = lists.iter().map(|list| Arc::new(self.member_row(*list))).collect();
            let members = MemberRows::new(subquery, shape, &rows, self.nodes[node].position().scn);
            values.push(members.values().expect("there are few"));
            memberships.push((members.shape, members.position));
        }
        let rule = table.read.bind(&layout.version, claims, &values).expect("the claims fit");
        Arc::new(
            Shape::new(layout, &ShapeRequest::default(), Arc::new(rule), memberships)
                .expect("the request is valid"),
        )
    }
}
