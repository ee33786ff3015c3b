//! The list of a binlog server's client sessions, with their users and dump positions. It also lets one
//! session end another.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;
use weft_actors::status::archive::ReplicaStatus;
use weft_core::outputs::archive::file::ArchivePosition;
use weft_core::outputs::archive::listing::Listing;

const SESSIONS_MAX: usize = 4_000;
/// Far above the database's session ids, so that an id from the database never names a session of the binlog
/// server.
const IDS: std::ops::Range<u32> = 1 << 30..1 << 31;

/// Why a session is to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SessionEnd {
    Killed,
    /// The same replica has begun another dump.
    Replaced,
}

/// A session's dump.
#[derive(Debug, Clone, Default)]
pub(super) struct DumpInfo {
    pub address: String,
    pub server_id: u32,
    /// The UUID by which MySQL identifies a replica, if the replica has set it.
    pub uuid: Option<String>,
    pub by_gtid: bool,
    /// The position sent so far, and the time of the last transaction. `None` while the dump waits for the
    /// archive.
    pub sent: Option<(ArchivePosition, u32)>,
}

#[derive(Debug, Default)]
struct ListedClient {
    /// `None` until the client has logged in.
    user: Option<String>,
    dump: Option<DumpInfo>,
    end: watch::Sender<Option<SessionEnd>>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Clients(Arc<Mutex<BTreeMap<u32, ListedClient>>>);

/// A session's entry in the list. Dropping it removes the entry.
pub(super) struct ClientEntry {
    pub id: u32,
    pub end: watch::Receiver<Option<SessionEnd>>,
    clients: Clients,
}

impl Clients {
    fn all(&self) -> MutexGuard<'_, BTreeMap<u32, ListedClient>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a session. Returns `None` if there are too many.
    pub fn enter(&self) -> Option<ClientEntry> {
        let mut all = Some(self.all()).filter(|all| all.len() < SESSIONS_MAX)?;
        // Ids are random, so that nodes behind a load balancer do not use the same ones.
        let id = std::iter::repeat_with(|| rand::random_range(IDS)).find(|id| !all.contains_key(id))?;
        Some(ClientEntry { id, end: all.entry(id).or_default().end.subscribe(), clients: self.clone() })
    }

    /// Ends a session of this user. Returns `Some(false)` if it belongs to another user, and `None` if it
    /// does not exist.
    pub fn kill(&self, id: u64, user: &str) -> Option<bool> {
        let all = self.all();
        let client = all.get(&u32::try_from(id).ok()?)?;
        let is_own = client.user.as_deref() == Some(user);
        if is_own {
            client.end.send_replace(Some(SessionEnd::Killed));
        }
        Some(is_own)
    }

    pub fn replicas(&self, listing: &Listing) -> Vec<ReplicaStatus> {
        let status = |(id, client): (&u32, &ListedClient)| {
            let DumpInfo { address, server_id, by_gtid, sent, .. } = client.dump.clone()?;
            let at = sent.and_then(|(place, _)| Some((&listing.get(place.number)?.file, place.position)));
            let behind_bytes = sent.map_or(0, |(place, _)| listing.bytes_behind(place));
            let behind_s = sent
                .filter(|(_, time_s)| behind_bytes > 0 && *time_s > 0)
                .map(|(_, time_s)| listing.time_s.saturating_sub(time_s));
            Some(ReplicaStatus {
                id: *id,
                user: client.user.clone()?,
                address,
                server_id,
                by_gtid,
                place: at.map(|(file, position)| format!("{}:{position}", file.name())),
                place_at_server: at.map(|(file, position)| format!("{}:{position}", file.log_name)),
                of_server: at.map(|(file, _)| file.server.server_id),
                behind_bytes,
                behind_ms: u64::from(behind_s.unwrap_or(0)) * 1_000,
                is_behind_known: false,
            })
        };
        let mut replicas: Vec<ReplicaStatus> = self.all().iter().filter_map(status).collect();
        replicas.sort_by_key(|replica| (std::cmp::Reverse(replica.behind_bytes), replica.server_id));
        replicas
    }
}

impl ClientEntry {
    fn update(&self, change: impl FnOnce(&mut ListedClient)) {
        self.clients.all().get_mut(&self.id).map(change);
    }

    pub fn is_of(&self, user: &str) {
        self.update(|client| client.user = Some(user.to_owned()));
    }

    /// Registers a dump, and ends the same replica's previous one, which may never notice that its connection
    /// broke.
    pub fn attach(&self, new: DumpInfo) {
        let is_same = |old: &DumpInfo| match (&old.uuid, &new.uuid) {
            (None, None) => old.server_id == new.server_id && new.server_id != 0,
            (old, new) => old == new,
        };
        for client in self.clients.all().values().filter(|client| client.dump.as_ref().is_some_and(is_same)) {
            client.end.send_replace(Some(SessionEnd::Replaced));
        }
        self.update(|client| client.dump = Some(new));
    }

    pub fn has_sent(&self, place: ArchivePosition, time_s: u32) {
        self.update(|client| client.dump.iter_mut().for_each(|dump| dump.sent = Some((place, time_s))));
    }
}

impl Drop for ClientEntry {
    fn drop(&mut self) {
        self.clients.all().remove(&self.id);
    }
}
