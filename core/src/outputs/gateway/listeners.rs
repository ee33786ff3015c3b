//! The listeners that wait for changes of their shapes. They are filed under the same keys as the changes, so a change
//! costs a few lookups however many listeners there are.
//!
//! A listener has no queue. It is either at the window's position, or it remembers the position at which it fell behind.

use std::sync::Arc;

use hashbrown::{HashMap, HashSet};
use xxhash_rust::xxh3::xxh3_64;

use super::error::GatewayError;
use super::index::IndexKey;
use super::shape::Shape;
use crate::common::scn::Scn;

/// The most different conditions on one table for which every change must be checked.
pub const UNINDEXED_SHAPES_MAX: usize = 200;

/// Identifies a group of listeners that are woken together, such as those of one socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SubscriberId(u64);

/// A table's number and a key. Without a key, it stands for all changes of the table.
pub(super) type Topic = (usize, Option<IndexKey>);

/// `W` is what wakes a subscriber.
#[derive(Debug)]
pub(super) struct Listeners<W> {
    subscribers: HashMap<SubscriberId, SubscriberEntry<W>>,
    subscribers_made: u64,
    slots: Vec<Option<ListenerSlot>>,
    free_slots: Vec<u32>,
    by_topic: HashMap<Topic, HashSet<u32>>,
    /// By table number: how many listeners each unindexed condition has.
    unindexed: HashMap<usize, HashMap<u64, usize>>,
}

#[derive(Debug)]
struct SubscriberEntry<W> {
    waker: W,
    /// The slots of its listeners, by their tags.
    slots: HashMap<u64, u32>,
    /// The tags of the listeners that have fallen behind.
    behind: Vec<u64>,
}

#[derive(Debug)]
struct ListenerSlot {
    subscriber: SubscriberId,
    tag: u64,
    shape: Arc<Shape>,
    behind_at: Option<Scn>,
    /// The digest of its condition, if that is unindexed.
    unindexed: Option<u64>,
}

fn topics(shape: &Shape) -> impl Iterator<Item = Topic> {
    shape.with_memberships().flat_map(|shape| {
        let keys = shape.keys.iter().flatten().map(|key| Some(*key));
        keys.chain(shape.keys.is_none().then_some(None)).map(move |key| (shape.layout.number, key))
    })
}

impl<W: Clone> Listeners<W> {
    pub fn new() -> Listeners<W> {
        Listeners {
            subscribers: HashMap::new(),
            subscribers_made: 0,
            slots: Vec::new(),
            free_slots: Vec::new(),
            by_topic: HashMap::new(),
            unindexed: HashMap::new(),
        }
    }

    pub fn subscribe(&mut self, waker: W) -> SubscriberId {
        self.subscribers_made += 1;
        let id = SubscriberId(self.subscribers_made);
        self.subscribers.insert(id, SubscriberEntry { waker, slots: HashMap::new(), behind: Vec::new() });
        id
    }

    pub fn unsubscribe(&mut self, id: SubscriberId) {
        let slots = self.subscribers.remove(&id).map(|entry| entry.slots).unwrap_or_default();
        slots.into_values().for_each(|slot| self.free(slot));
    }

    /// The listener starts behind, at `after`. It replaces any other with its tag.
    pub fn listen(
        &mut self,
        id: SubscriberId,
        tag: u64,
        shape: Arc<Shape>,
        after: Scn,
    ) -> Result<(), GatewayError> {
        self.unlisten(id, tag);
        let Some(entry) = self.subscribers.get_mut(&id) else { return Ok(()) };
        let unindexed = shape.keys.is_none().then(|| xxh3_64(shape.condition_text().as_bytes()));
        if let Some(digest) = unindexed {
            let counts = self.unindexed.entry(shape.layout.number).or_default();
            if counts.len() >= UNINDEXED_SHAPES_MAX && !counts.contains_key(&digest) {
                return Err(GatewayError::Limited(format!(
                    "the table already has {UNINDEXED_SHAPES_MAX} different shapes that use no indexed column"
                )));
            }
            *counts.entry(digest).or_default() += 1;
        }
        let slot = self.free_slots.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() as u32 - 1
        });
        for topic in topics(&shape) {
            self.by_topic.entry(topic).or_default().insert(slot);
        }
        self.slots[slot as usize] =
            Some(ListenerSlot { subscriber: id, tag, shape, behind_at: Some(after), unindexed });
        entry.slots.insert(tag, slot);
        entry.behind.push(tag);
        Ok(())
    }

    pub fn unlisten(&mut self, id: SubscriberId, tag: u64) {
        if let Some(slot) = self.subscribers.get_mut(&id).and_then(|entry| entry.slots.remove(&tag)) {
            self.free(slot);
        }
    }

    fn free(&mut self, slot: u32) {
        let Some(ListenerSlot { shape, unindexed, .. }) = self.slots[slot as usize].take() else { return };
        self.free_slots.push(slot);
        for topic in topics(&shape) {
            if self.by_topic.get_mut(&topic).is_some_and(|slots| slots.remove(&slot) && slots.is_empty()) {
                self.by_topic.remove(&topic);
            }
        }
        if let Some((digest, counts)) = unindexed.zip(self.unindexed.get_mut(&shape.layout.number)) {
            match counts.get_mut(&digest) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = counts.remove(&digest),
            }
        }
    }

    pub fn has_topic(&self, topic: &Topic) -> bool {
        self.by_topic.contains_key(topic)
    }

    /// Marks the topic's listeners as behind at `position`, and adds the subscribers that must be woken.
    pub fn wake(&mut self, topic: &Topic, position: Scn, woken: &mut Vec<W>) {
        for slot in self.by_topic.get(topic).into_iter().flatten() {
            if let Some(listener) = &mut self.slots[*slot as usize] {
                listener.fall_behind(position, &mut self.subscribers, woken);
            }
        }
    }

    /// Like [`Listeners::wake`], for all listeners that depend on a table.
    pub fn wake_table(&mut self, number: usize, position: Scn, woken: &mut Vec<W>) {
        for listener in self.slots.iter_mut().flatten() {
            if listener.shape.with_memberships().any(|shape| shape.layout.number == number) {
                listener.fall_behind(position, &mut self.subscribers, woken);
            }
        }
    }

    /// Returns the tags, shapes and positions of the subscriber's listeners that are behind. They then count as current.
    pub fn take_behind(&mut self, id: SubscriberId) -> Vec<(u64, Arc<Shape>, Scn)> {
        let Some(entry) = self.subscribers.get_mut(&id) else { return Vec::new() };
        let mut taken = Vec::with_capacity(entry.behind.len());
        for tag in entry.behind.drain(..) {
            let listener = entry.slots.get(&tag).and_then(|slot| self.slots[*slot as usize].as_mut());
            taken.extend(listener.and_then(|one| Some((tag, one.shape.clone(), one.behind_at.take()?))));
        }
        taken
    }
}

impl ListenerSlot {
    fn fall_behind<W: Clone>(
        &mut self,
        position: Scn,
        subscribers: &mut HashMap<SubscriberId, SubscriberEntry<W>>,
        woken: &mut Vec<W>,
    ) {
        if self.behind_at.is_none()
            && let Some(entry) = subscribers.get_mut(&self.subscriber)
        {
            self.behind_at = Some(position);
            if entry.behind.is_empty() {
                woken.push(entry.waker.clone());
            }
            entry.behind.push(self.tag);
        }
    }
}
