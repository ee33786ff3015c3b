//! What nodes ask each other besides frames and status.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use weft_actors::ports::{Answers, CallError, Calls};
use weft_actors::site::Group;
use weft_core::site::Member;

use crate::node::configuration::editions;
use crate::node::peers::keys::GossipKeys;
use crate::node::view::status::NodeState;

/// Who is asked at the other node. The byte goes in front of the question.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum QuestionKind {
    /// The site's group: its members talk so.
    Group = b'g',
    /// Operators' commands.
    Orders = b'o',
    Conflicts = b'c',
    Databases = b'd',
    /// Keys of gossip.
    Keys = b'k',
    /// Queries that nodes run for each other.
    Readers = b'r',
    /// Another site is told its new configuration.
    Settings = b's',
    /// Whether a node could use a configuration.
    Trials = b't',
    /// Whether a later configuration was applied at another site.
    Editions = b'e',
    /// Who had what changed.
    Audit = b'a',
    /// Which nodes are to serve nothing.
    Seats = b'n',
}

impl QuestionKind {
    const ALL: [QuestionKind; 11] = [
        QuestionKind::Group,
        QuestionKind::Orders,
        QuestionKind::Conflicts,
        QuestionKind::Databases,
        QuestionKind::Keys,
        QuestionKind::Readers,
        QuestionKind::Settings,
        QuestionKind::Trials,
        QuestionKind::Editions,
        QuestionKind::Audit,
        QuestionKind::Seats,
    ];

    /// Calls with this kind of question alone.
    pub fn calls(self, calls: &Arc<dyn Calls>) -> Arc<dyn Calls> {
        Arc::new(CallsOfKind { kind: self, calls: calls.clone() })
    }

    /// None: a newer release asks.
    fn of(byte: u8) -> Option<QuestionKind> {
        QuestionKind::ALL.into_iter().find(|kind| *kind as u8 == byte)
    }
}

struct CallsOfKind {
    kind: QuestionKind,
    calls: Arc<dyn Calls>,
}

impl Calls for CallsOfKind {
    fn call<'a>(&'a self, to: &'a Member, question: Vec<u8>) -> BoxFuture<'a, Result<Vec<u8>, CallError>> {
        let mut marked = Vec::with_capacity(question.len() + 1);
        marked.push(self.kind as u8);
        marked.extend_from_slice(&question);
        self.calls.call(to, marked)
    }
}

/// Answers all kinds. A question of another kind, from a newer release, gets an empty answer.
pub struct NodeAnswers {
    pub group: Group,
    pub state: Arc<NodeState>,
    pub keys: GossipKeys,
}

impl Answers for NodeAnswers {
    fn answer(&self, question: Vec<u8>) -> BoxFuture<'_, Vec<u8>> {
        async move {
            let Some((&kind, question)) = question.split_first() else { return Vec::new() };
            let state = &self.state;
            match QuestionKind::of(kind) {
                Some(QuestionKind::Group) => self.group.answer(question.to_vec()).await,
                Some(QuestionKind::Orders) => state.orders.answer(question).await,
                Some(QuestionKind::Conflicts) => state.conflicts.answer(question).await,
                Some(QuestionKind::Databases) => state.instances.answer(question).await,
                Some(QuestionKind::Keys) => self.keys.answer(&state.node.id, question),
                Some(QuestionKind::Readers) => state.comparisons.readers.answer(question).await,
                Some(QuestionKind::Settings) => state.settings.answer(question).await,
                Some(QuestionKind::Trials) => state.settings.trial.answer(question).await,
                Some(QuestionKind::Editions) => editions::answer(&self.group.state().borrow(), question),
                Some(QuestionKind::Audit) => state.audit.answer(question).await,
                Some(QuestionKind::Seats) => state.seats.answer(question).await,
                None => Vec::new(),
            }
        }
        .boxed()
    }
}
