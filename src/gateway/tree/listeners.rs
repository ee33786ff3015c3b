//! The listeners of one connection. They advance to the same position together, and take a new snapshot when DDL, a
//! change of membership or a new token requires one.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};
use weft_actors::gateway::admission::SubscriptionPermit;
use weft_actors::gateway::subscriber::Subscriber;
use weft_core::outputs::feed::change::RowOperation;
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::merge::ShapeChanges;
use weft_core::outputs::gateway::row::ShapeRow;
use weft_core::outputs::gateway::tree::view::{TouchedRow, TreeSelection, TreeView, ViewUpdate};

use super::source::{self, SelectedRows};
use crate::gateway::problem::{GatewayProblem, ProblemCode};
use crate::gateway::state::GatewayApp;
use crate::gateway::tree_usage::ByteShare;

/// The pause before a listener whose table is unavailable tries again.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// When the updates of one step exceed this, the remaining listeners get snapshots instead, one at a time.
const STEP_BYTES_MAX: usize = 16 << 20;

/// What a listener must be sent. After an error, the listener has been removed.
pub(super) type ListenerNews = (u64, Result<ViewUpdate, GatewayProblem>);

struct TreeListener {
    selection: TreeSelection,
    /// `None` while the listener waits for a snapshot.
    view: Option<TreeView>,
    _permit: SubscriptionPermit,
}

/// Listeners by numbers that are never reused.
pub(super) struct ListenerSet {
    app: Arc<GatewayApp>,
    claims: Arc<Claims>,
    subscriber: Subscriber,
    /// Boxed, because a map reserves room for more entries than it has.
    listeners: HashMap<u64, Box<TreeListener>>,
    last_number: u64,
    /// Listeners that take a snapshot in the next steps.
    due: VecDeque<u64>,
    /// Listeners whose tables were unavailable, and the time at which they become due.
    postponed: Option<(Instant, Vec<u64>)>,
    query_rows: ByteShare,
}

impl ListenerSet {
    pub fn new(app: Arc<GatewayApp>, claims: Arc<Claims>) -> ListenerSet {
        ListenerSet {
            claims,
            subscriber: Subscriber::new(app.reads.clone()),
            listeners: HashMap::new(),
            last_number: 0,
            due: VecDeque::new(),
            postponed: None,
            query_rows: ByteShare::new(&app.tree.query_rows),
            app,
        }
    }

    /// Adds a listener, and returns its number. A later [`ListenerSet::step`] returns its value.
    pub fn add(&mut self, selection: TreeSelection) -> Result<u64, GatewayProblem> {
        let permit = self.app.reads.admit(&self.claims)?;
        self.last_number += 1;
        self.listeners
            .insert(self.last_number, Box::new(TreeListener { selection, view: None, _permit: permit }));
        self.due.push_back(self.last_number);
        Ok(self.last_number)
    }

    pub fn remove(&mut self, number: u64) {
        self.stop(number);
        self.listeners.remove(&number);
        self.postponed.iter_mut().for_each(|(_, numbers)| numbers.retain(|other| *other != number));
    }

    pub fn is_empty(&self) -> bool {
        self.listeners.is_empty()
    }

    /// Returns whether [`ListenerSet::step`] has more to do at once.
    pub fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Makes every listener start again under other claims. Returns those that the new user has no room for.
    pub fn set_claims(&mut self, claims: Arc<Claims>) -> Vec<ListenerNews> {
        let before = std::mem::replace(&mut self.claims, claims);
        if before.grants_the_same_as(&self.claims) {
            return Vec::new();
        }
        let mut numbers: Vec<u64> = self.listeners.keys().copied().collect();
        numbers.sort_unstable();
        self.postponed = None;
        let mut refused = Vec::new();
        for number in numbers {
            self.stop(number);
            let Some(selection) = self.listeners.remove(&number).map(|listener| listener.selection) else {
                continue;
            };
            match self.app.reads.admit(&self.claims) {
                Ok(permit) => {
                    self.listeners
                        .insert(number, Box::new(TreeListener { selection, view: None, _permit: permit }));
                    self.due.push_back(number);
                }
                Err(error) => refused.push((number, Err(error.into()))),
            }
        }
        refused
    }

    /// Returns when [`ListenerSet::step`] may have news. It is safe to cancel.
    pub async fn woken(&mut self) {
        let Some((retry_at, _)) = &self.postponed else { return self.subscriber.woken().await };
        tokio::select! {
            () = self.subscriber.woken() => {}
            () = Box::pin(sleep_until(*retry_at)) => {}
        }
    }

    /// Takes at most one snapshot, and then advances all listeners to the reader's position.
    pub async fn step(&mut self) -> Vec<ListenerNews> {
        if let Some((_, numbers)) = self.postponed.take_if(|(retry_at, _)| *retry_at <= Instant::now()) {
            self.due.extend(numbers);
        }
        let (mut news, mut opened) = (Vec::new(), None);
        if let Some(number) = self.due.pop_front() {
            // Boxing keeps this large future out of the memory of idle connections.
            match Box::pin(self.open(number)).await {
                Ok(snapshot) => opened = snapshot.map(|snapshot| (number, snapshot)),
                Err(problem) if problem.code == ProblemCode::Unavailable => self.postpone(number),
                Err(problem) => self.report(number, Err(problem), &mut news),
            }
        }
        let mut bytes = 0;
        for (number, changes) in self.subscriber.take() {
            match (changes, opened.as_mut().filter(|(new, _)| *new == number)) {
                (Ok(changes), Some((_, snapshot))) => catch_up(&mut snapshot.rows, changes),
                (Ok(changes), None) if bytes <= STEP_BYTES_MAX => {
                    let update = self.apply(number, changes);
                    if let Ok(Some(ViewUpdate::Replace(json) | ViewUpdate::Merge(json))) = &update {
                        bytes += json.len();
                    }
                    self.report(number, update, &mut news);
                }
                _ => {
                    opened.take_if(|(new, _)| *new == number);
                    self.stop(number);
                    self.due.push_back(number);
                }
            }
        }
        if let Some((number, snapshot)) = opened {
            let update = self.start(number, snapshot);
            self.report(number, update, &mut news);
        }
        news
    }

    /// Returns `None` if the listener has been removed meanwhile.
    async fn open(&mut self, number: u64) -> Result<Option<SelectedRows>, GatewayProblem> {
        let Some(listener) = self.listeners.get(&number) else { return Ok(None) };
        let snapshot = source::rows(&self.app, &self.claims, &listener.selection).await?;
        self.subscriber.listen(number, snapshot.of.shape.clone(), snapshot.position)?;
        Ok(Some(snapshot))
    }

    /// Postpones a listener with all others of its table, so that they do not each wait for the same failure.
    fn postpone(&mut self, number: u64) {
        let table_of =
            |number: &u64| self.listeners.get(number).and_then(|one| one.selection.path.keys().first());
        let (same, others): (Vec<u64>, Vec<u64>) =
            self.due.iter().partition(|other| table_of(other) == table_of(&number));
        self.due = others.into();
        let (retry_at, numbers) = self.postponed.get_or_insert_with(|| (Instant::now(), Vec::new()));
        *retry_at = Instant::now() + RETRY_AFTER;
        numbers.extend(same.into_iter().chain([number]));
    }

    fn start(&mut self, number: u64, snapshot: SelectedRows) -> Result<Option<ViewUpdate>, GatewayProblem> {
        let Some(listener) = self.listeners.get_mut(&number) else { return Ok(None) };
        let SelectedRows { of, rows, .. } = snapshot;
        let (view, update) = TreeView::start(&listener.selection, of.table, of.is_narrowed, rows)?;
        let held_bytes = listener.view.insert(view).held_bytes();
        self.account(0, held_bytes).map(|()| Some(update))
    }

    fn apply(&mut self, number: u64, changes: ShapeChanges) -> Result<Option<ViewUpdate>, GatewayProblem> {
        let Some(TreeListener { selection, view: Some(view), .. }) =
            self.listeners.get_mut(&number).map(Box::as_mut)
        else {
            return Ok(None);
        };
        let before = view.held_bytes();
        let update = view.apply(selection, touched(changes));
        let after = view.held_bytes();
        self.account(before, after)?;
        Ok(update?)
    }

    fn account(&mut self, bytes_before: usize, bytes_after: usize) -> Result<(), GatewayProblem> {
        if self.query_rows.set(self.query_rows.bytes() - bytes_before + bytes_after) {
            return Ok(());
        }
        Err(GatewayProblem::new(
            ProblemCode::Limited,
            "the application's queries hold too many rows in memory",
        ))
    }

    fn report(
        &mut self,
        number: u64,
        update: Result<Option<ViewUpdate>, GatewayProblem>,
        news: &mut Vec<ListenerNews>,
    ) {
        if update.is_err() {
            self.remove(number);
        }
        news.extend(update.transpose().map(|update| (number, update)));
    }

    /// Ends a listener's subscription, and frees its rows.
    fn stop(&mut self, number: u64) {
        self.subscriber.unlisten(number);
        if let Some(view) = self.listeners.get_mut(&number).and_then(|listener| listener.view.take()) {
            self.query_rows.set(self.query_rows.bytes() - view.held_bytes());
        }
    }
}

fn touched(changes: ShapeChanges) -> Vec<TouchedRow> {
    let rows = changes.rows.into_iter();
    rows.map(|delta| TouchedRow { has_left: delta.operation == RowOperation::Delete, row: delta.row })
        .collect()
}

/// Applies the changes that were committed since a snapshot to its rows.
fn catch_up(rows: &mut Vec<Arc<ShapeRow>>, changes: ShapeChanges) {
    let changes = touched(changes);
    let keys: HashSet<&str> = changes.iter().map(|change| change.row.key()).collect();
    rows.retain(|row| !keys.contains(row.key()));
    rows.extend(changes.iter().filter(|change| !change.has_left).map(|change| change.row.clone()));
}
