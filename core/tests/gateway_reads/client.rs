//! A client that polls both nodes with its offset, and one that listens at a single node. After each response, their rows
//! must be those that the database had at the response's position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::Rng;
use serde_json::json;
use weft_core::common::scn::Scn;
use weft_core::outputs::feed::change::RowOperation;
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::listeners::SubscriberId;
use weft_core::outputs::gateway::merge::ShapeChanges;
use weft_core::outputs::gateway::offset::{OffsetKey, ShapeOffset};

use crate::fixture;
use crate::world::{Item, LISTS, Woken, World};

const PAGE_ROWS: usize = 2;

/// A step of handling a request that the model can leave out, to show that it would notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Barrier,
    Fence,
    ShapeCheck,
    GtidCheck,
    WaitForLaggingNode,
}

/// Values by exact name.
type Rows = BTreeMap<String, String>;

enum Response {
    Reset,
    Unavailable,
    Changes(ShapeChanges, Box<ShapeOffset>, String),
}

fn claims(list: u32) -> Claims {
    fixture::claims(json!({ "sub": "ann", "lists": [list] }))
}

fn allowed_lists(world: &World, index: usize, claimed: u32) -> BTreeSet<u32> {
    if world.has_membership() { world.tables(index).lists.clone() } else { [claimed].into() }
}

fn expected(world: &World, index: usize, claimed: u32) -> Rows {
    let lists = allowed_lists(world, index, claimed);
    let items = world.tables(index).items.values().filter(|item| lists.contains(&item.list));
    items.map(|item| (item.name.clone(), item.value.to_string())).collect()
}

fn apply(rows: &mut Rows, changes: &ShapeChanges) -> Result<(), &'static str> {
    for delta in &changes.rows {
        let name = delta.row.key_parts().concat();
        match delta.operation {
            RowOperation::Update if !rows.contains_key(&name) => return Err("an update of an unknown row"),
            RowOperation::Delete => rows.remove(&name),
            _ => rows.insert(name, delta.row.value(1).expect("it is not NULL").to_owned()),
        };
    }
    Ok(())
}

struct Poller {
    key: OffsetKey,
    without: Option<Step>,
    list: u32,
    rows: Rows,
    offset: Option<(String, Scn)>,
    /// How often its rows were compared with the table.
    compared: usize,
}

impl Poller {
    fn does(&self, step: Step) -> bool {
        self.without != Some(step)
    }

    fn respond(&self, world: &mut World, node: usize) -> Response {
        let verified = self.offset.as_ref().map(|(text, _)| self.key.verify(text).expect("it is genuine"));
        let is_ahead =
            verified.as_ref().is_some_and(|(_, at)| at.position.scn > world.nodes[node].position().scn);
        if is_ahead && self.does(Step::WaitForLaggingNode) {
            return Response::Unavailable;
        }
        let (shape, lists) =
            (world.shape(node, &claims(self.list)), allowed_lists(world, world.read_to(node), self.list));
        let tag = self.key.tag(&shape);
        let (after, cursor) = match verified {
            None => (world.nodes[node].position().scn, Some(String::new())),
            Some((signed_for, _)) if signed_for != tag && self.does(Step::ShapeCheck) => {
                return Response::Reset;
            }
            Some((_, at))
                if !is_ahead && !world.nodes[node].has_passed(&at.position) && self.does(Step::GtidCheck) =>
            {
                return Response::Reset;
            }
            Some((_, at)) => {
                (at.position.scn, at.cursor.map(|key| String::from_utf8_lossy(&key[0]).to_lowercase()))
            }
        };
        let page = cursor.map(|cursor| self.select(world, node, &lists, &cursor));
        let next = page
            .as_ref()
            .and_then(|page| page.get(PAGE_ROWS - 1))
            .map(|item| vec![item.name.clone().into_bytes()]);
        let merged = world.nodes[node].candidates(&shape, after).and_then(|candidates| match page {
            Some(page) => {
                candidates.merge_page(page.iter().map(|item| Arc::new(world.item_row(item))).collect())
            }
            None => candidates.merge(),
        });
        let Ok(changes) = merged else { return Response::Reset };
        let offset = ShapeOffset { position: world.nodes[node].position().clone(), cursor: next };
        let text = self.key.sign(&tag, &offset);
        Response::Changes(changes, Box::new(offset), text)
    }

    fn select(&self, world: &mut World, node: usize, lists: &BTreeSet<u32>, cursor: &str) -> Vec<Item> {
        if self.does(Step::Barrier) {
            world.visible = world.tip();
        }
        world.disturb();
        let items = world.tables(world.visible).items.iter();
        let found = items.filter(|(key, item)| key.as_str() > cursor && lists.contains(&item.list));
        let page = found.map(|(_, item)| item.clone()).take(PAGE_ROWS).collect();
        world.disturb();
        if self.does(Step::Fence) {
            world.advance(node, world.tip());
        }
        page
    }

    fn poll(&mut self, world: &mut World) -> Result<(), &'static str> {
        let node = world.random.random_range(0..2);
        match self.respond(world, node) {
            Response::Reset => (self.rows, self.offset) = (Rows::new(), None),
            Response::Unavailable => {}
            // The response is lost.
            Response::Changes(..) if world.random.random_bool(0.1) => {}
            Response::Changes(changes, offset, text) => {
                let ShapeOffset { position, cursor } = *offset;
                if self
                    .offset
                    .replace((text, position.scn))
                    .is_some_and(|(_, earlier)| earlier > position.scn)
                {
                    return Err("the client went back in time");
                }
                apply(&mut self.rows, &changes)?;
                self.compared += usize::from(cursor.is_none());
                if cursor.is_none() && self.rows != expected(world, position.scn.log_pos as usize, self.list)
                {
                    return Err("the polling client differs from the table");
                }
            }
        }
        Ok(())
    }
}

/// Listens at the first node, and takes its changes only after it was woken.
struct Socket {
    id: SubscriberId,
    woken: Woken,
    rows: Rows,
}

impl Socket {
    fn listen(&mut self, world: &mut World) {
        let (shape, at) = (world.shape(0, &claims(LISTS[1])), world.nodes[0].position().scn);
        world.nodes[0].listen(self.id, 0, shape, at).expect("it is the only listener");
        self.rows = expected(world, world.read_to(0), LISTS[1]);
        self.woken.set(true);
    }

    fn look(&mut self, world: &mut World) -> Result<(), &'static str> {
        let behind = if self.woken.take() { world.nodes[0].take(self.id) } else { Vec::new() };
        for (_, candidates) in behind {
            match candidates.and_then(|candidates| candidates.merge()) {
                Ok(changes) => apply(&mut self.rows, &changes)?,
                Err(_) => self.listen(world),
            }
        }
        let is_equal = self.rows == expected(world, world.read_to(0), LISTS[1]);
        if is_equal { Ok(()) } else { Err("the listening client differs from the table") }
    }
}

/// Returns how often the polling client had a complete and correct copy.
pub fn run(seed: u64, without: Option<Step>) -> Result<usize, &'static str> {
    let (mut world, woken) = (World::new(seed), Woken::default());
    let key = OffsetKey::new(b"secret", "app");
    let mut poller = Poller { key, without, list: LISTS[0], rows: Rows::new(), offset: None, compared: 0 };
    let mut socket = Socket { id: world.nodes[0].subscribe(woken.clone()), woken, rows: Rows::new() };
    socket.listen(&mut world);
    for _ in 0..25 {
        world.disturb();
        match world.random.random_range(0..100) {
            0..3 => poller.list = LISTS[world.random.random_range(0..LISTS.len())],
            3..8 => world.fail_over(),
            _ => {}
        }
        poller.poll(&mut world)?;
        if world.random.random_bool(0.5) {
            socket.look(&mut world)?;
        }
    }
    Ok(poller.compared)
}
